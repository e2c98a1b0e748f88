//! The cluster's own certificate authority.
//!
//! A certificate names its holder (URI `cadole:meta/1`), and the role in which the holder accepts connections (DNS
//! name `meta.cadole.internal`, which is never looked up). The cluster itself keeps the list of revoked certificates.
//!
//! The directory holds `ca.crt` and `ca.key`, copies of the certificates in `issued/`, and tokens in `tokens/`. The key
//! gives access to everything, and belongs on a machine that is not part of the cluster. There it can [`serve`] daemons that
//! [`join`] or [`renew`] their certificate.

mod enrol;
mod self_signed;
mod serve;

pub use enrol::{Token, join, renew};
pub use self_signed::SelfSigned;
pub use serve::serve;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use env::{Clock, Rng};
use proto::{Confinement, Identity, Serial};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::OffsetDateTime;
use x509_cert::Certificate;
use x509_cert::der::Decode;

use crate::certificate::{URI_SCHEME, server_name};
use crate::clock::OsClock;
use crate::credentials::CredentialPaths;
use crate::file::NewFile;
use crate::rng::OsRng;
use crate::text;

/// How long the authority itself is valid.
const AUTHORITY_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 60 * 60);
/// How far the clocks of the cluster may be behind the clock of the authority.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);
/// Random bytes of a serial number; RFC 5280 allows 20 and asks for a positive number.
const SERIAL_BYTES: usize = Serial::BYTES;

const ISSUED: &str = "issued";
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// Why the authority cannot do what was requested.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The directory has an authority already, whose certificates may be in use.
    #[error("{path} exists: this directory holds an authority already; it is never overwritten")]
    Exists {
        /// The file that was found.
        path: PathBuf,
    },
    /// The directory has no authority.
    #[error("{path} does not exist: there is no authority here; `cadoled ca init` makes one")]
    Missing {
        /// The file that is missing.
        path: PathBuf,
    },
    /// A file cannot be read or written.
    #[error("{path}: {error}")]
    Io {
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
    /// The authority's server did not issue a certificate.
    #[error("the authority at {address}: {reason}")]
    Remote {
        /// `host:port` of the server.
        address: String,
        /// The refusal, or the error of the network.
        reason: String,
    },
    /// The certificate would not be usable.
    #[error("cannot issue a certificate for {identity}: {reason}")]
    Refused {
        /// The holder for whom the certificate was requested.
        identity: Identity,
        /// Why the request was refused.
        reason: String,
    },
}

/// The certificate authority of a cluster, with its key.
pub struct Authority {
    directory: PathBuf,
    certificate_pem: String,
    not_after: OffsetDateTime,
    issuer: Issuer<'static, KeyPair>,
    /// The readers whose certificates are renewed.
    renewed_readers: Vec<proto::OperatorName>,
}

impl Authority {
    /// Creates a new authority in `directory`, which is created if it does not exist. The key is readable by its
    /// owner alone. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`Exists`](AuthorityError::Exists) when the directory has an authority; other errors when the directory cannot
    /// be written.
    pub fn init(directory: &Path) -> Result<Self, AuthorityError> {
        let (certificate_path, key_path) = paths(directory);
        for path in [&certificate_path, &key_path] {
            if path.symlink_metadata().is_ok() {
                return Err(AuthorityError::Exists { path: path.clone() });
            }
        }
        fs::create_dir_all(directory).map_err(|error| io_error(directory, error))?;

        let broken = |error: rcgen::Error| invalid(&certificate_path, error.to_string());
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(broken)?;
        let params = authority_params();
        let certificate_pem = params.self_signed(&key).map_err(broken)?.pem();
        // The certificate is written last. Once it is there, the authority exists.
        write_new(&key_path, key.serialize_pem().as_bytes(), KEY_MODE)?;
        write_new(&certificate_path, certificate_pem.as_bytes(), CERTIFICATE_MODE)?;
        Ok(Self {
            renewed_readers: Vec::new(),
            directory: directory.to_owned(),
            certificate_pem,
            not_after: params.not_after,
            issuer: Issuer::new(params, key),
        })
    }

    /// Opens the authority in `directory`. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`Missing`](AuthorityError::Missing) when the directory has no authority; other errors when the authority
    /// cannot be read.
    pub fn open(directory: &Path) -> Result<Self, AuthorityError> {
        let (certificate_path, key_path) = paths(directory);
        let certificate_pem = read(&certificate_path)?;
        let key_pem = read(&key_path)?;

        let certificate = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
            .map_err(|error| invalid(&certificate_path, error.to_string()))?;
        let key = KeyPair::from_pem(&key_pem).map_err(|error| invalid(&key_path, error.to_string()))?;
        let parsed = Certificate::from_der(&certificate)
            .map_err(|error| invalid(&certificate_path, error.to_string()))?;
        let parsed = parsed.tbs_certificate();
        if parsed.subject_public_key_info().subject_public_key.raw_bytes() != key.public_key_raw() {
            return Err(invalid(&key_path, "it is not the key of ca.crt"));
        }
        let not_after = OffsetDateTime::from(parsed.validity().not_after.to_system_time());
        let issuer = Issuer::from_ca_cert_der(&certificate, key)
            .map_err(|error| invalid(&certificate_path, error.to_string()))?;
        Ok(Self {
            directory: directory.to_owned(),
            certificate_pem,
            not_after,
            issuer,
            renewed_readers: Vec::new(),
        })
    }

    /// The authority's certificate, which every host needs besides its own.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Issues a certificate with a new key. The certificate is valid for `validity` from now on, and begins an hour
    /// ago for clocks that are behind. `extra_names` are further DNS names or IP addresses; Cadole itself needs none.
    ///
    /// # Errors
    ///
    /// [`Refused`](AuthorityError::Refused) when the certificate would outlive the authority, or an extra name is not
    /// valid.
    pub fn issue(
        &self,
        identity: &Identity,
        validity: Duration,
        extra_names: &[String],
    ) -> Result<Issued, AuthorityError> {
        self.issue_from((identity, None), OffsetDateTime::from(SystemTime::now()), validity, extra_names)
    }

    /// As [`issue`](Self::issue), for a certificate that opens only a part of its tenant.
    ///
    /// # Errors
    ///
    /// As [`issue`](Self::issue), and when the holder is neither a tenant nor a writer.
    pub fn issue_confined(
        &self,
        identity: &Identity,
        confinement: &Confinement,
        validity: Duration,
    ) -> Result<Issued, AuthorityError> {
        self.issue_from((identity, Some(confinement)), OffsetDateTime::from(SystemTime::now()), validity, &[])
    }

    /// As [`issue`](Self::issue), with a start of validity that the caller chooses, so that tests can issue
    /// certificates that have expired.
    ///
    /// # Errors
    ///
    /// As [`issue`](Self::issue).
    pub fn issue_at(
        &self,
        identity: &Identity,
        start: SystemTime,
        validity: Duration,
    ) -> Result<Issued, AuthorityError> {
        self.issue_from((identity, None), OffsetDateTime::from(start), validity, &[])
    }

    fn issue_from(
        &self,
        (identity, confinement): (&Identity, Option<&Confinement>),
        start: OffsetDateTime,
        validity: Duration,
        extra_names: &[String],
    ) -> Result<Issued, AuthorityError> {
        let key = new_key(identity)?;
        let serial = SerialNumber::from_slice(&new_serial(identity).to_wire());
        let certificate_pem =
            self.certify((identity, confinement), &key, serial, start, validity, extra_names)?;
        Ok(Issued {
            identity: identity.clone(),
            ca_pem: self.certificate_pem.clone(),
            certificate_pem,
            key_pem: key.serialize_pem(),
        })
    }

    /// The certificates that were issued from this directory, by holder. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// When a copy cannot be read.
    pub fn issued(&self) -> Result<Vec<crate::Certificate>, AuthorityError> {
        Ok(self.issued_with_limits()?.into_iter().map(|(certificate, _)| certificate).collect())
    }

    /// Like [`issued`](Self::issued), with the limits of each certificate.
    ///
    /// # Errors
    ///
    /// When a copy cannot be read.
    pub fn issued_with_limits(
        &self,
    ) -> Result<Vec<(crate::Certificate, Option<Confinement>)>, AuthorityError> {
        let (directory, mut all) = (self.directory.join(ISSUED), Vec::new());
        if !directory.exists() {
            return Ok(all);
        }
        for entry in fs::read_dir(&directory).map_err(|error| io_error(&directory, error))? {
            let path = entry.map_err(|error| io_error(&directory, error))?.path();
            if path.extension().is_some_and(|extension| extension == "crt") {
                all.push(
                    crate::Certificate::open_confined(&path)
                        .map_err(|error| invalid(&directory, error.to_string()))?,
                );
            }
        }
        all.sort_by_key(|(certificate, _)| (certificate.identity.clone(), certificate.not_before));
        Ok(all)
    }

    /// Signs a certificate, and keeps a copy of it.
    fn certify(
        &self,
        (identity, confinement): (&Identity, Option<&Confinement>),
        key: &impl PublicKeyData,
        serial: SerialNumber,
        start: OffsetDateTime,
        validity: Duration,
        extra_names: &[String],
    ) -> Result<String, AuthorityError> {
        let refused = |reason: String| AuthorityError::Refused { identity: identity.clone(), reason };
        let broken = |error: rcgen::Error| refused(error.to_string());

        let mut params = CertificateParams::new(extra_names).map_err(broken)?;
        params.not_before = start - CLOCK_SKEW;
        params.not_after = time::Duration::try_from(validity)
            .ok()
            .and_then(|validity| start.checked_add(validity))
            .filter(|end| *end <= self.not_after)
            .ok_or_else(|| {
                refused(format!("it would outlive the authority, which ends {}", self.not_after))
            })?;
        let holder = match confinement {
            Some(confinement) => {
                confinement.holder_text(identity).map_err(|error| refused(error.to_string()))?
            }
            None => identity.to_string(),
        };
        let uri = format!("{URI_SCHEME}{holder}").try_into().map_err(broken)?;
        let name = server_name(identity.role()).to_owned().try_into().map_err(broken)?;
        params.subject_alt_names.extend([SanType::URI(uri), SanType::DnsName(name)]);
        params.distinguished_name = common_name(identity.to_string());
        let copy = self.directory.join(ISSUED).join(format!("{}.crt", Serial::new(serial.as_ref())));
        params.serial_number = Some(serial);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let pem = params.signed_by(key, &self.issuer).map_err(broken)?.pem();
        // An authority on a read-only medium keeps no copies.
        if fs::create_dir_all(self.directory.join(ISSUED)).is_ok()
            && let Err(error) = replace(&copy, pem.as_bytes(), CERTIFICATE_MODE)
        {
            tracing::warn!(%error, "no copy of the certificate is kept");
        }
        Ok(pem)
    }
}

fn new_key(identity: &Identity) -> Result<KeyPair, AuthorityError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
        .map_err(|error| AuthorityError::Refused { identity: identity.clone(), reason: error.to_string() })
}

/// A new certificate and its key.
pub struct Issued {
    /// The holder.
    pub identity: Identity,
    /// The authority's certificate.
    pub ca_pem: String,
    /// The holder's certificate.
    pub certificate_pem: String,
    /// The holder's private key.
    pub key_pem: String,
}

impl Issued {
    /// Writes the files that [`Credentials::load`](crate::Credentials::load) reads into `directory`, which is created
    /// if it does not exist. Each file appears as a whole or not at all, and replaces an older one. The key is
    /// readable by its owner alone. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// When the directory holds another authority's certificate, or cannot be written.
    pub fn write(&self, directory: &Path) -> Result<CredentialPaths, AuthorityError> {
        fs::create_dir_all(directory).map_err(|error| io_error(directory, error))?;
        let paths = CredentialPaths::of(directory, &self.identity);
        match text::read_pem(&paths.ca) {
            Ok(present) if is_same_certificate(&present, &self.ca_pem) => {}
            Ok(_) => return Err(invalid(&paths.ca, "it is the certificate of another authority")),
            Err(_) => write_new(&paths.ca, self.ca_pem.as_bytes(), CERTIFICATE_MODE)?,
        }
        replace(&paths.key, self.key_pem.as_bytes(), KEY_MODE)?;
        replace(&paths.certificate, self.certificate_pem.as_bytes(), CERTIFICATE_MODE)?;
        Ok(paths)
    }
}

/// Whether two PEM files hold the same certificate, however they were saved.
fn is_same_certificate(a: &str, b: &str) -> bool {
    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).ok();
    parse(a).is_some_and(|certificate| parse(b) == Some(certificate))
}

fn authority_params() -> CertificateParams {
    let now = OffsetDateTime::from(SystemTime::now());
    let mut bytes = [0; 4];
    OsRng::new().fill(&mut bytes);
    let mut params = CertificateParams::default();
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + AUTHORITY_VALIDITY;
    params.serial_number = Some(random_serial());
    params.distinguished_name = common_name(format!("Cadole CA {:08x}", u32::from_be_bytes(bytes)));
    // The authority signs certificates of holders, but no further authorities.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn common_name(name: String) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn new_serial(identity: &Identity) -> Serial {
    Serial::issue(identity, OsClock::new().wall(), OsRng::new().u64())
}

fn random_serial() -> SerialNumber {
    let mut bytes = [0; SERIAL_BYTES];
    OsRng::new().fill(&mut bytes);
    // The number is positive, and never has a leading zero, about which encoders disagree.
    bytes[0] = bytes[0] & 0x7f | 0x40;
    SerialNumber::from_slice(&bytes)
}

fn paths(directory: &Path) -> (PathBuf, PathBuf) {
    (directory.join("ca.crt"), directory.join("ca.key"))
}

fn read(path: &Path) -> Result<String, AuthorityError> {
    text::read_pem(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => AuthorityError::Missing { path: path.to_owned() },
        _ => io_error(path, error),
    })
}

/// Writes a file that does not exist yet. The file appears as a whole, and no existing file is replaced.
fn write_new(path: &Path, bytes: &[u8], mode: u32) -> Result<(), AuthorityError> {
    NewFile::beside(path, bytes, mode).and_then(|file| file.place(path)).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => AuthorityError::Exists { path: path.to_owned() },
        _ => io_error(path, error),
    })
}

/// Writes a file, or replaces it as a whole.
///
/// # Errors
///
/// When the file cannot be written.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), AuthorityError> {
    NewFile::beside(path, bytes, mode)
        .and_then(|file| file.replace(path))
        .map_err(|error| io_error(path, error))
}

fn io_error(path: &Path, error: io::Error) -> AuthorityError {
    AuthorityError::Io { path: path.to_owned(), error }
}

fn invalid(path: &Path, reason: impl Into<String>) -> AuthorityError {
    AuthorityError::Invalid { path: path.to_owned(), reason: reason.into() }
}
