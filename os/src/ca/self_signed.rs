//! A certificate for HTTPS that no authority has signed.
//!
//! The cluster's authority does not sign it. A client that trusted that authority would trust it for every name on the web.

use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, PKCS_ECDSA_P256_SHA256};
use time::OffsetDateTime;

use super::{CLOCK_SKEW, common_name, random_serial};

/// A certificate that clients have to be told to trust, and its key.
pub struct SelfSigned {
    /// The certificate.
    pub certificate_pem: String,
    /// Its private key.
    pub key_pem: String,
}

impl SelfSigned {
    /// Makes a certificate for these DNS names and IP addresses.
    ///
    /// # Errors
    ///
    /// When a name is not valid.
    pub fn new(names: &[String], validity: Duration) -> Result<Self, rcgen::Error> {
        let now = OffsetDateTime::from(SystemTime::now());
        let mut params = CertificateParams::new(names)?;
        params.not_before = now - CLOCK_SKEW;
        params.not_after = now + validity;
        params.serial_number = Some(random_serial());
        params.distinguished_name = common_name(names.first().cloned().unwrap_or_default());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Self { certificate_pem: params.self_signed(&key)?.pem(), key_pem: key.serialize_pem() })
    }
}
