//! Reading certificates.
//!
//! rustls' verifiers alone decide whether a certificate is genuine. This module only reads what they leave to Cadole:
//! the holder and its limits, the serial number, and the end of validity.

use proto::{Confinement, Identity, InvalidInput, Role, Serial, Timestamp};
use rustls::pki_types::CertificateDer;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::time::Time;

/// The prefix of the holder in the certificate's URI.
pub(crate) const URI_SCHEME: &str = "cadole:";

/// The DNS name in the certificate of a holder of `role`, which a connecting client expects. The name is never looked
/// up.
pub(crate) fn server_name(role: Role) -> &'static str {
    match role {
        Role::Meta => "meta.cadole.internal",
        Role::Node => "node.cadole.internal",
        Role::Tenant => "tenant.cadole.internal",
        Role::Operator => "operator.cadole.internal",
    }
}

/// The fields of a certificate that Cadole uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The holder.
    pub identity: Identity,
    /// The serial number.
    pub serial: Serial,
    /// First moment of validity.
    pub not_before: Timestamp,
    /// Last moment of validity.
    pub not_after: Timestamp,
}

/// A certificate with its limits. Code that admits its holder has to enforce them, or to refuse a certificate that has any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shown {
    pub(crate) certificate: Certificate,
    pub(crate) confinement: Option<Confinement>,
}

/// Reads a certificate.
///
/// # Errors
///
/// When the bytes are not a certificate, or do not name exactly one holder.
pub(crate) fn read(der: &CertificateDer<'_>) -> Result<Shown, InvalidInput> {
    let certificate = x509_cert::Certificate::from_der(der)
        .map_err(|error| InvalidInput::new(format!("it is not an X.509 certificate ({error})")))?;
    let certificate = certificate.tbs_certificate();
    let names = certificate
        .get_extension::<SubjectAltName>()
        .map_err(|error| InvalidInput::new(format!("its alternative names cannot be read ({error})")))?;
    let mut holders = names.iter().flat_map(|(_, names)| &names.0).filter_map(|name| match name {
        GeneralName::UniformResourceIdentifier(uri) => uri.as_str().strip_prefix(URI_SCHEME),
        _ => None,
    });
    let (Some(holder), None) = (holders.next(), holders.next()) else {
        return Err(InvalidInput::new(format!(
            "it does not name its holder in one URI {URI_SCHEME}ROLE/NAME"
        )));
    };
    let validity = certificate.validity();
    let (identity, confinement) = Confinement::parse_holder(holder)?;
    let certificate = Certificate {
        identity,
        serial: Serial::new(certificate.serial_number().as_bytes()),
        not_before: timestamp(validity.not_before),
        not_after: timestamp(validity.not_after),
    };
    Ok(Shown { certificate, confinement })
}

fn timestamp(time: Time) -> Timestamp {
    Timestamp::from_millis(time.to_unix_duration().as_secs().saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        /// Bytes that are no certificate are an error, never a panic.
        #[test]
        fn garbage_is_refused(bytes: Vec<u8>) {
            proptest::prop_assert!(read(&CertificateDer::from(bytes)).is_err());
        }
    }
}
