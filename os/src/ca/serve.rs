//! The authority's server. It renews the certificates of daemons and redeems tokens, and can issue nothing else.
//!
//! ```text
//! tokens/node-7            the secret, the end of the token in ms, and the validity of the certificate in s
//! tokens/used-HASH         the serial number and the public key for which a token was used
//! ```

use std::convert::Infallible;
use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use env::{Clock, Rng};
use proto::text::from_hex;
use proto::wire::certificate_request::Request;
use proto::{Identity, Serial, Statement, wire};
use rcgen::{SerialNumber, SubjectPublicKeyInfo};
use ring::hmac;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::{debug, info, warn};

use super::enrol::{SECRET_BYTES, TIMEOUT, Token, fingerprint, receive, send};
use super::{Authority, AuthorityError, CLOCK_SKEW, KEY_MODE, io_error, new_serial, replace, write_new};
use crate::clock::OsClock;
use crate::rng::OsRng;
use crate::signature;

/// Most connections at once.
const CONNECTIONS_MAX: usize = 64;
const TOKENS: &str = "tokens";

/// Answers requests until it is dropped.
pub async fn serve(authority: Authority, listener: TcpListener) -> Infallible {
    let (authority, room) = (Arc::new(authority), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    loop {
        let turn = room.clone().acquire_owned().await;
        match listener.accept().await {
            Ok((stream, peer)) => {
                let answering = tokio::time::timeout(TIMEOUT, answer(authority.clone(), stream));
                tokio::spawn(async move {
                    let result = answering.await;
                    debug!(%peer, ?result, "connection ended");
                    drop(turn);
                });
            }
            Err(error) => {
                warn!(%error, "no connection can be accepted");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

async fn answer(authority: Arc<Authority>, mut stream: TcpStream) -> std::io::Result<()> {
    let (wire::CertificateRequest { request }, peer) = (receive(&mut stream).await?, stream.peer_addr()?);
    let reply = tokio::task::spawn_blocking(move || {
        let issued = match request {
            Some(Request::Renewal(signature)) => authority.renew(&signature),
            Some(Request::Join(join)) => authority.redeem(&join),
            None => Err("it does not know this request".into()),
        };
        match issued {
            Ok((holder, certificate_pem)) => {
                info!(%peer, %holder, "certificate issued");
                wire::CertificateReply {
                    certificate_pem,
                    ca_pem: authority.certificate_pem.clone(),
                    refusal: String::new(),
                }
            }
            Err(error) => {
                warn!(%peer, %error, "request refused");
                wire::CertificateReply { refusal: error.to_string(), ..Default::default() }
            }
        }
    });
    send(&mut stream, &reply.await?).await
}

impl Authority {
    /// Lets [`serve`] renew the certificates of these readers, which belong to the pullers of vaults. Operators also get readers'
    /// certificates for a restore, and those must end.
    #[must_use]
    pub fn renewing_readers(self, renewed_readers: Vec<proto::OperatorName>) -> Self {
        Self { renewed_readers, ..self }
    }

    /// Makes a token that works once within `lifetime`, for a certificate of this `validity`. It replaces an earlier token of the
    /// same holder. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// When the directory cannot be written.
    pub fn token(
        &self,
        identity: &Identity,
        address: &str,
        lifetime: Duration,
        validity: Duration,
    ) -> Result<Token, AuthorityError> {
        let mut secret = vec![0; SECRET_BYTES];
        OsRng::new().fill(&mut secret);
        let (secret, end_ms) = (Bytes::from(secret), OsClock::new().wall().after(lifetime).as_millis());
        fs::create_dir_all(self.directory.join(TOKENS)).map_err(|error| io_error(&self.directory, error))?;
        replace(
            &self.token_path(identity),
            format!("{secret:x} {end_ms} {}\n", validity.as_secs()).as_bytes(),
            KEY_MODE,
        )?;
        Ok(Token {
            identity: identity.clone(),
            address: address.to_owned(),
            fingerprint: fingerprint(&self.certificate_pem),
            secret,
        })
    }

    /// The serial number of the certificate for which the holder's latest token was used. `None` while it is unused. Blocks on
    /// the disk.
    pub fn redeemed(&self, identity: &Identity) -> Option<Serial> {
        let stored = fs::read_to_string(self.token_path(identity)).ok()?;
        let first_use = fs::read(self.path_of_use(&stored)).ok()?;
        Some(Serial::new(first_use.get(..Serial::BYTES)?))
    }

    /// `stored` is the content of the token's file.
    fn path_of_use(&self, stored: &str) -> PathBuf {
        self.directory.join(TOKENS).join(format!("used-{:x}", fingerprint(stored)))
    }

    fn token_path(&self, identity: &Identity) -> PathBuf {
        self.directory.join(TOKENS).join(identity.to_string().replace('/', "-"))
    }

    fn redeem(&self, join: &wire::JoinRequest) -> Result<(Identity, String), Box<dyn Error>> {
        let identity: Identity = join.identity.parse()?;
        let unknown = "it does not know this token: make a new one with `cadoled ca token`";
        let path = self.token_path(&identity);
        let stored = fs::read_to_string(&path).map_err(|_| unknown)?;
        let [secret, end_ms, validity_s] = stored.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(unknown.into());
        };
        let proof_key = hmac::Key::new(hmac::HMAC_SHA256, &from_hex(secret).ok_or(unknown)?);
        hmac::verify(&proof_key, &join.public_key, &join.proof).map_err(|_| unknown)?;
        if OsClock::new().wall().as_millis() >= end_ms.parse()? {
            return Err("the token has expired: make a new one with `cadoled ca token`".into());
        }
        let key = SubjectPublicKeyInfo::from_der(&join.public_key)?;
        // Of two requests at once, only one creates the file. A repeated request gets a renewal of the first certificate.
        let used = self.path_of_use(&stored);
        match write_new(&used, &[&new_serial(&identity).to_wire()[..], &join.public_key].concat(), KEY_MODE) {
            Err(AuthorityError::Exists { .. }) => {}
            written => written?,
        }
        let first = fs::read(&used)?;
        let serial = first
            .strip_suffix(&join.public_key[..])
            .ok_or("another machine has used the token: if that was not yours, revoke its certificate")?;
        let validity = Duration::from_secs(validity_s.parse()?);
        let pem = self.certify(
            (&identity, None),
            &key,
            successor(&Serial::new(serial)),
            SystemTime::now().into(),
            validity,
            &[],
        )?;
        Ok((identity, pem))
    }

    fn renew(&self, signature: &wire::Signature) -> Result<(Identity, String), Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.certificate_pem.as_bytes())?)?;
        let old = signature::verify(&roots, &Statement::Renewal.encode(&[]), signature)?;
        if let Identity::Reader(name) = &old.identity
            && !self.renewed_readers.contains(name)
        {
            return Err(format!("it renews this reader only if it runs with `--renew-reader {name}`").into());
        }
        let is_daemon = matches!(
            old.identity,
            Identity::Meta(_)
                | Identity::Node(_)
                | Identity::Gateway(_)
                | Identity::Importer(_)
                | Identity::Reader(_)
        );
        if !is_daemon || old.not_after < OsClock::new().wall() || old.serial.to_wire().len() != Serial::BYTES
        {
            return Err(format!(
                "it renews only valid certificates of daemons: issue a new one with `{}`",
                old.identity.issue_command()
            )
            .into());
        }
        let der = CertificateDer::from(&signature.certificates.first().ok_or("there is no certificate")?[..]);
        let key = SubjectPublicKeyInfo::from_der(
            &webpki::EndEntityCert::try_from(&der)?.subject_public_key_info(),
        )?;
        let validity = old.not_after.since(old.not_before).saturating_sub(CLOCK_SKEW);
        let pem = self.certify(
            (&old.identity, None),
            &key,
            successor(&old.serial),
            SystemTime::now().into(),
            validity,
            &[],
        )?;
        Ok((old.identity, pem))
    }
}

/// A new serial number that a revocation of `serial` covers.
fn successor(serial: &Serial) -> SerialNumber {
    let mut suffix = [0; 4];
    OsRng::new().fill(&mut suffix);
    [&serial.to_wire()[..], &suffix].concat().into()
}
