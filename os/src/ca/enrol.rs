//! The side of a daemon that gets its certificate from the authority's server.
//!
//! Nothing secret is sent, so the connection is plain TCP. A private key never leaves its machine. A request proves that its
//! sender has a token or a certificate, and a repeated request only yields a certificate for the same key. A reply counts only
//! if the authority that the daemon knows has signed it.

use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, fs, io};

use bytes::Bytes;
use proto::prost::Message;
use proto::text::from_hex;
use proto::wire::certificate_request::Request;
use proto::{Identity, InvalidInput, Statement, check_address, wire};
use rcgen::{KeyPair, PublicKeyData};
use ring::{digest, hmac};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{
    AuthorityError, CERTIFICATE_MODE, KEY_MODE, invalid, io_error, is_same_certificate, new_key, read,
    write_new,
};
use crate::file::NewFile;
use crate::{Certificate, CredentialPaths, Credentials, signature};

/// The time limit of a request and its reply.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const MESSAGE_BYTES_MAX: u64 = 16 * 1024;
pub(super) const SECRET_BYTES: usize = 16;

/// Lets one machine get one certificate. The text form is `HOLDER,HOST:PORT,FINGERPRINT,SECRET`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The holder of the certificate.
    pub identity: Identity,
    /// `host:port` of the authority's server.
    pub address: String,
    pub(super) fingerprint: Bytes,
    pub(super) secret: Bytes,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{:x},{:x}", self.identity, self.address, self.fingerprint, self.secret)
    }
}

impl FromStr for Token {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let wrong = || {
            InvalidInput::new("this is not a whole token: copy the line that `cadoled ca token` has printed")
        };
        let [identity, address, fingerprint, secret] = text.trim().split(',').collect::<Vec<_>>()[..] else {
            return Err(wrong());
        };
        check_address(address)?;
        let bytes = |text, length| {
            from_hex(text).filter(|bytes| bytes.len() == length).map(Bytes::from).ok_or_else(wrong)
        };
        Ok(Self {
            identity: identity.parse()?,
            address: address.to_owned(),
            fingerprint: bytes(fingerprint, digest::SHA256_OUTPUT_LEN)?,
            secret: bytes(secret, SECRET_BYTES)?,
        })
    }
}

/// The hash of the whole text, so that no second authority can be appended to it.
pub(super) fn fingerprint(ca_pem: &str) -> Bytes {
    Bytes::copy_from_slice(digest::digest(&digest::SHA256, ca_pem.as_bytes()).as_ref())
}

/// Makes a key, and writes it with its certificate and that of the authority to `paths`. A call that broke off can be repeated.
/// Blocks on the disk.
///
/// # Errors
///
/// When there is a certificate already, the files cannot be written, or the authority refuses or is another one.
pub async fn join(token: &Token, paths: &CredentialPaths) -> Result<(), AuthorityError> {
    if paths.certificate.exists() {
        return Err(invalid(&paths.certificate, "it exists already; remove it and its key to join again"));
    }
    for directory in [&paths.ca, &paths.certificate, &paths.key].into_iter().filter_map(|path| path.parent())
    {
        fs::create_dir_all(directory).map_err(|error| io_error(directory, error))?;
    }
    if !paths.key.exists() {
        write_new(&paths.key, new_key(&token.identity)?.serialize_pem().as_bytes(), KEY_MODE)?;
    }
    let key =
        KeyPair::from_pem(&read(&paths.key)?).map_err(|error| invalid(&paths.key, error.to_string()))?;
    let public_key = key.subject_public_key_info();
    let proof =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &token.secret), &public_key).as_ref().to_vec().into();
    let request =
        wire::JoinRequest { identity: token.identity.to_string(), public_key: public_key.into(), proof };
    let reply = ask(&token.address, Request::Join(request)).await?;
    if fingerprint(&reply.ca_pem) != token.fingerprint {
        return Err(remote(&token.address, "it is not the authority that made the token"));
    }
    if !paths.ca.exists() {
        write_new(&paths.ca, reply.ca_pem.as_bytes(), CERTIFICATE_MODE)?;
    } else if !is_same_certificate(&read(&paths.ca)?, &reply.ca_pem) {
        return Err(invalid(&paths.ca, "it is the certificate of another authority"));
    }
    install(&token.address, paths, &reply.certificate_pem, |new| new.identity == token.identity)
}

/// Replaces the file of the certificate by one with a later end. The key stays, so no crash leaves files that do not fit
/// together. Blocks on the disk.
///
/// # Errors
///
/// When the authority refuses or does not answer, or the file cannot be written. Then the old certificate stays.
pub async fn renew(address: &str, credentials: &Credentials) -> Result<(), AuthorityError> {
    let signature = signature::sign(credentials, &Statement::Renewal.encode(&[]));
    let signature = signature.map_err(|error| invalid(&credentials.paths().key, error.to_string()))?;
    let (reply, old) = (ask(address, Request::Renewal(signature)).await?, credentials.certificate());
    install(address, credentials.paths(), &reply.certificate_pem, |new| {
        new.identity == old.identity && new.not_after >= old.not_after
    })
}

/// Writes a certificate if it is genuine, is for the own key, and `fits`.
fn install(
    address: &str,
    paths: &CredentialPaths,
    pem: &str,
    fits: impl Fn(&Certificate) -> bool,
) -> Result<(), AuthorityError> {
    let file =
        new_certificate_file(&paths.certificate, pem).map_err(|error| io_error(&paths.certificate, error))?;
    let trial = CredentialPaths { certificate: file.path().to_owned(), ..paths.clone() };
    if !fits(trial.credentials().map_err(|error| remote(address, error))?.certificate()) {
        return Err(remote(address, "it has sent another certificate"));
    }
    file.replace(&paths.certificate).map_err(|error| io_error(&paths.certificate, error))
}

/// A renewed certificate keeps the owner and the mode of its file. The units have the umask 0077, and backups read the certificate
/// of a metadata server through its group.
fn new_certificate_file(path: &Path, pem: &str) -> io::Result<NewFile> {
    let file = NewFile::beside(path, pem.as_bytes(), CERTIFICATE_MODE)?;
    let old = match path.metadata() {
        Ok(old) => old,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(file),
        Err(error) => return Err(error),
    };
    // A daemon cannot give a file to another user. Its renewal must not fail for that, so the file then becomes its own.
    if fchown(file.as_file(), Some(old.uid()), Some(old.gid())).is_err() {
        drop(fchown(file.as_file(), None, Some(old.gid())));
    }
    file.as_file().set_permissions(old.permissions())?;
    Ok(file)
}

async fn ask(address: &str, request: Request) -> Result<wire::CertificateReply, AuthorityError> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        send(&mut stream, &wire::CertificateRequest { request: Some(request) }).await?;
        receive::<wire::CertificateReply>(&mut stream).await
    };
    let reply = tokio::time::timeout(TIMEOUT, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let reply =
        reply.map_err(|error| remote(address, format!("{error}; does `cadoled ca serve` run there?")))?;
    if reply.refusal.is_empty() { Ok(reply) } else { Err(remote(address, proto::printable(&reply.refusal))) }
}

pub(super) async fn send(stream: &mut TcpStream, message: &impl Message) -> io::Result<()> {
    stream.write_all(&message.encode_to_vec()).await?;
    stream.shutdown().await
}

pub(super) async fn receive<M: Message + Default>(stream: &mut TcpStream) -> io::Result<M> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(M::decode(&bytes[..])?)
}

fn remote(address: &str, reason: impl fmt::Display) -> AuthorityError {
    AuthorityError::Remote { address: address.to_owned(), reason: reason.to_string() }
}
