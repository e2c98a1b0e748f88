//! The credentials with which a process proves its identity.
//!
//! [`Credentials::load`] refuses at the start whatever peers would refuse later. Its errors say what to do.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::Clock;
use proto::{Confinement, Identity, Timestamp};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{CipherSuite, InconsistentKeys, RootCertStore, SupportedCipherSuite};
use serde::{Deserialize, Serialize};

use crate::certificate::{self, Certificate, Shown};
use crate::clock::OsClock;
use crate::text;

/// The three files of the credentials, in PEM. This is also the section `[tls]` of each configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "struct Tls")]
pub struct CredentialPaths {
    /// The authority's certificate.
    pub ca: PathBuf,
    /// The holder's certificate.
    pub certificate: PathBuf,
    /// The holder's private key.
    pub key: PathBuf,
}

impl CredentialPaths {
    /// `ca.crt`, `ROLE-NAME.crt` and `ROLE-NAME.key` in `directory`, as the authority writes them.
    pub fn of(directory: &Path, identity: &Identity) -> Self {
        let stem = identity.to_string().replace('/', "-");
        Self {
            ca: directory.join("ca.crt"),
            certificate: directory.join(format!("{stem}.crt")),
            key: directory.join(format!("{stem}.key")),
        }
    }

    /// Reads and checks the files: see [`Credentials::load`].
    ///
    /// # Errors
    ///
    /// When the credentials cannot be used.
    pub fn credentials(&self) -> Result<Credentials, CredentialsError> {
        Credentials::load(self)
    }
}

/// Why credentials cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {error}; `cadoled ca issue` writes it")]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        error: io::Error,
    },
    /// The content of a file is not valid.
    #[error("{path} cannot be used: {reason}")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Why the content is not valid.
        reason: String,
    },
    /// The certificate has expired.
    #[error(
        "certificate {path} of {identity} expired on {not_after}; issue a new one with `{}`",
        .identity.issue_command()
    )]
    Expired {
        /// The file of the certificate.
        path: PathBuf,
        /// The holder of the certificate.
        identity: Identity,
        /// The end of the certificate's validity.
        not_after: Timestamp,
    },
    /// The certificate is not valid yet.
    #[error("certificate {path} is not valid before {not_before}; check this machine's clock (now {now})")]
    NotYetValid {
        /// The file of the certificate.
        path: PathBuf,
        /// The start of the certificate's validity.
        not_before: Timestamp,
        /// The time of this machine's clock.
        now: Timestamp,
    },
    /// The certificate was issued by another authority.
    #[error(
        "certificate {path} was not issued by the authority in {ca} ({reason}); take both files from the same cluster, and check tls.ca and tls.certificate"
    )]
    WrongAuthority {
        /// The file of the certificate.
        path: PathBuf,
        /// The authority's certificate.
        ca: PathBuf,
        /// The reason that the check gave.
        reason: String,
    },
    /// The key belongs to another certificate.
    #[error(
        "key {key} does not belong to certificate {certificate}; check tls.key and tls.certificate, or issue both anew with `{}`",
        .identity.issue_command()
    )]
    KeyMismatch {
        /// The key.
        key: PathBuf,
        /// The certificate.
        certificate: PathBuf,
        /// The holder of the certificate.
        identity: Identity,
    },
    /// The renewed credentials belong to another holder.
    #[error(
        "certificate {path} is of {found}, and this process is {own}: put the one of {own} there, from `{}`",
        .own.issue_command()
    )]
    OtherHolder {
        /// The file of the certificate.
        path: PathBuf,
        /// The holder of the certificate.
        found: Identity,
        /// The identity of this process.
        own: Identity,
    },
}

/// A certificate with its key, and the authority against which this certificate and those of all peers are checked.
/// Clones are cheap.
#[derive(Clone)]
pub struct Credentials(Arc<Inner>);

struct Inner {
    paths: CredentialPaths,
    origin: Origin,
    facts: Certificate,
    confinement: Option<Confinement>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Files,
    /// The paths only name the three texts in errors.
    Memory,
}

impl Credentials {
    /// Checks credentials in PEM that come from elsewhere than files, such as a store of secrets.
    ///
    /// # Errors
    ///
    /// As [`load`](Self::load).
    pub fn from_pem(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, CredentialsError> {
        let paths = CredentialPaths {
            ca: "the authority in memory".into(),
            certificate: "the certificate in memory".into(),
            key: "the key in memory".into(),
        };
        let decode =
            |bytes, path: &Path| text::decode_pem(bytes).map_err(|error| invalid(path, error.to_string()));
        let chain = parse_certificates(&decode(certificate, &paths.certificate)?, &paths.certificate)?;
        let roots = to_roots(parse_certificates(&decode(ca, &paths.ca)?, &paths.ca)?, &paths.ca)?;
        let key = PrivateKeyDer::from_pem_slice(decode(key, &paths.key)?.as_bytes())
            .map_err(|error| invalid(&paths.key, format!("it holds no private key ({error})")))?;
        Self::checked(&paths, Origin::Memory, chain, roots, key, OsClock::new().wall())
    }

    /// Reads and checks the three files. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// Every problem for which a peer would refuse the credentials later: see [`CredentialsError`].
    pub fn load(paths: &CredentialPaths) -> Result<Self, CredentialsError> {
        Self::load_at(paths, OsClock::new().wall())
    }

    /// Reads the files again; none when their content is the same as before. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// As [`load`](Self::load), for example while only the certificate or only the key has been replaced;
    /// [`OtherHolder`](CredentialsError::OtherHolder).
    pub(crate) fn renewed(&self, now: Timestamp) -> Result<Option<Self>, CredentialsError> {
        if self.0.origin == Origin::Memory {
            return Ok(None);
        }
        let paths = &self.0.paths;
        let is_same = read_certificates(&paths.certificate)? == self.0.chain
            && read_roots(&paths.ca)?.roots == self.0.roots.roots;
        if is_same {
            return Ok(None);
        }
        let found = Self::load_at(paths, now)?;
        self.check_successor(&found)?;
        Ok(Some(found))
    }

    /// A process keeps its identity when its certificate is replaced.
    pub(crate) fn check_successor(&self, next: &Self) -> Result<(), CredentialsError> {
        if next.identity() == self.identity() {
            return Ok(());
        }
        Err(CredentialsError::OtherHolder {
            path: next.0.paths.certificate.clone(),
            found: next.identity().clone(),
            own: self.identity().clone(),
        })
    }

    fn load_at(paths: &CredentialPaths, now: Timestamp) -> Result<Self, CredentialsError> {
        let chain = read_certificates(&paths.certificate).map_err(of_key("tls.certificate"))?;
        let roots = read_roots(&paths.ca).map_err(of_key("tls.ca"))?;
        let key = PrivateKeyDer::from_pem_slice(read(&paths.key).map_err(of_key("tls.key"))?.as_bytes())
            .map_err(|error| {
                invalid(&paths.key, format!("it holds no private key ({error}); check tls.key"))
            })?;
        Self::checked(paths, Origin::Files, chain, roots, key, now)
    }

    fn checked(
        paths: &CredentialPaths,
        origin: Origin,
        chain: Vec<CertificateDer<'static>>,
        roots: Arc<RootCertStore>,
        key: PrivateKeyDer<'static>,
        now: Timestamp,
    ) -> Result<Self, CredentialsError> {
        let Shown { certificate: facts, confinement } = read_first(&chain, &paths.certificate)?;
        check_validity(&facts, now, &paths.certificate)?;
        check_chain(&facts, &chain, &roots, now, paths)?;
        check_key(&facts, &chain, &key, paths)?;
        Ok(Self(Arc::new(Inner { paths: paths.clone(), origin, facts, confinement, chain, key, roots })))
    }

    /// The limits in the certificate, if it opens only a part of its tenant.
    pub fn confinement(&self) -> Option<&Confinement> {
        self.0.confinement.as_ref()
    }

    /// The identity of this process.
    pub fn identity(&self) -> &Identity {
        &self.0.facts.identity
    }

    /// The certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.0.facts
    }

    /// The files of the credentials.
    pub fn paths(&self) -> &CredentialPaths {
        &self.0.paths
    }

    /// The end of the certificate's validity.
    pub fn not_after(&self) -> Timestamp {
        self.0.facts.not_after
    }

    /// The error for credentials that cannot be used.
    pub(crate) fn unusable(&self, reason: String) -> CredentialsError {
        invalid(&self.0.paths.certificate, reason)
    }

    pub(crate) fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.0.chain.clone()
    }

    pub(crate) fn key(&self) -> PrivateKeyDer<'static> {
        self.0.key.clone_key()
    }

    pub(crate) fn roots(&self) -> Arc<RootCertStore> {
        self.0.roots.clone()
    }
}

impl Certificate {
    /// Reads the first certificate of a PEM file, without checking that it is genuine. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// When the file cannot be read, or has no certificate of Cadole.
    pub fn open(path: &Path) -> Result<Self, CredentialsError> {
        Ok(Self::open_confined(path)?.0)
    }

    /// Like [`open`](Self::open), and also returns the limits of the certificate.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_confined(path: &Path) -> Result<(Self, Option<Confinement>), CredentialsError> {
        let Shown { certificate, confinement } = read_first(&read_certificates(path)?, path)?;
        Ok((certificate, confinement))
    }
}

fn read_first(chain: &[CertificateDer<'_>], path: &Path) -> Result<Shown, CredentialsError> {
    let own = chain.first().ok_or_else(|| invalid(path, "it holds no certificate"))?;
    certificate::read(own).map_err(|error| invalid(path, error.to_string()))
}

/// The debug text leaves out the key.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("identity", self.identity())
            .field("not_after", &self.not_after())
            .finish_non_exhaustive()
    }
}

/// The cryptography of all connections. AES-128-GCM comes first, because it is the fastest cipher on machines with
/// AES instructions, and strong enough.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let (all, rest) = library();
    let wanted = [
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        CipherSuite::TLS13_AES_256_GCM_SHA384,
        CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    let of_name = |name| all.iter().find(|suite| suite.suite() == name).copied();
    Arc::new(CryptoProvider { cipher_suites: wanted.into_iter().filter_map(of_name).collect(), ..rest })
}

/// The cryptography of HTTPS, whose clients may need TLS 1.2.
#[cfg(feature = "http")]
pub(crate) fn https_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    let older =
        rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().filter(|suite| suite.tls13().is_none());
    provider.cipher_suites.extend(older);
    Arc::new(provider)
}

/// The ciphers of the library that is faster on this processor, and the provider of everything else.
#[cfg(feature = "aws-lc")]
fn library() -> (&'static [SupportedCipherSuite], CryptoProvider) {
    use rustls::crypto::{aws_lc_rs, ring};
    let ciphers =
        if has_two_lanes_of_aes() { ring::DEFAULT_CIPHER_SUITES } else { aws_lc_rs::DEFAULT_CIPHER_SUITES };
    (ciphers, aws_lc_rs::default_provider())
}

/// The ciphers, and the provider of everything else.
#[cfg(not(feature = "aws-lc"))]
#[allow(deprecated, reason = "a service that wants a post-quantum key exchange selects the feature `aws-lc`")]
fn library() -> (&'static [SupportedCipherSuite], CryptoProvider) {
    use rustls::crypto::ring;
    (ring::DEFAULT_CIPHER_SUITES, ring::default_provider())
}

/// Whether the processor encrypts two AES blocks with one instruction, but not four. `ring` makes use of two blocks,
/// `aws-lc` only of four (`docs/internals/decisions/0013-two-libraries-for-aes.md`).
#[cfg(feature = "aws-lc")]
fn has_two_lanes_of_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("vaes")
        && is_x86_feature_detected!("vpclmulqdq")
        && !is_x86_feature_detected!("avx512f");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

fn read(path: &Path) -> Result<String, CredentialsError> {
    text::read_pem(path).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => invalid(path, error.to_string()),
        _ => CredentialsError::Read { path: path.to_owned(), error },
    })
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    parse_certificates(&read(path)?, path)
}

fn parse_certificates(pem: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| invalid(path, format!("it is not PEM ({error})")))
}

pub(crate) fn read_roots(path: &Path) -> Result<Arc<RootCertStore>, CredentialsError> {
    to_roots(read_certificates(path)?, path)
}

fn to_roots(
    certificates: Vec<CertificateDer<'static>>,
    path: &Path,
) -> Result<Arc<RootCertStore>, CredentialsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate).map_err(|error| invalid(path, error.to_string()))?;
    }
    if roots.is_empty() {
        return Err(invalid(path, "it holds no certificate"));
    }
    Ok(Arc::new(roots))
}

fn check_validity(facts: &Certificate, now: Timestamp, path: &Path) -> Result<(), CredentialsError> {
    let path = path.to_owned();
    if now > facts.not_after {
        let (identity, not_after) = (facts.identity.clone(), facts.not_after);
        return Err(CredentialsError::Expired { path, identity, not_after });
    }
    if now < facts.not_before {
        return Err(CredentialsError::NotYetValid { path, not_before: facts.not_before, now });
    }
    Ok(())
}

/// Checks the certificate as a peer would.
fn check_chain(
    facts: &Certificate,
    chain: &[CertificateDer<'static>],
    roots: &Arc<RootCertStore>,
    now: Timestamp,
    paths: &CredentialPaths,
) -> Result<(), CredentialsError> {
    let wrong = |reason: String| CredentialsError::WrongAuthority {
        path: paths.certificate.clone(),
        ca: paths.ca.clone(),
        reason,
    };
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider())
        .build()
        .map_err(|error| invalid(&paths.ca, error.to_string()))?;
    let name = ServerName::try_from(certificate::server_name(facts.identity.role()))
        .map_err(|error| wrong(error.to_string()))?;
    let Some((own, intermediates)) = chain.split_first() else {
        return Err(invalid(&paths.certificate, "it holds no certificate"));
    };
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_millis(now.as_millis()));
    verifier
        .verify_server_cert(own, intermediates, &name, &[], now)
        .map(|_| ())
        .map_err(|error| wrong(error.to_string()))
}

fn check_key(
    facts: &Certificate,
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    paths: &CredentialPaths,
) -> Result<(), CredentialsError> {
    match CertifiedKey::from_der(chain.to_vec(), key.clone_key(), &provider()) {
        Ok(_) => Ok(()),
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(CredentialsError::KeyMismatch {
                key: paths.key.clone(),
                certificate: paths.certificate.clone(),
                identity: facts.identity.clone(),
            })
        }
        Err(error) => Err(invalid(&paths.key, error.to_string())),
    }
}

/// Adds the configuration key that names the file to an error.
fn of_key(key: &str) -> impl Fn(CredentialsError) -> CredentialsError {
    move |error| match error {
        CredentialsError::Read { path, error } => CredentialsError::Read {
            path,
            error: io::Error::new(error.kind(), format!("{error}; check {key}")),
        },
        CredentialsError::Invalid { path, reason } => invalid(&path, format!("{reason}; check {key}")),
        other => other,
    }
}

fn invalid(path: &Path, reason: impl Into<String>) -> CredentialsError {
    CredentialsError::Invalid { path: path.to_owned(), reason: reason.into() }
}
