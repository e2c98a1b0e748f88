//! Signatures with the keys of certificates, in the schemes of TLS 1.3.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use proto::{InvalidInput, wire};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{RootCertStore, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

use crate::certificate::{self, Certificate};
use crate::credentials::{Credentials, provider, read_roots};

/// Signs a message.
pub(crate) fn sign(credentials: &Credentials, message: &[u8]) -> Result<wire::Signature, InvalidInput> {
    let attempt = || -> Result<_, Box<dyn Error>> {
        let provider = provider();
        let schemes = provider.signature_verification_algorithms.supported_schemes();
        let key = provider.key_provider.load_private_key(credentials.key())?;
        let signer = key.choose_scheme(&schemes).ok_or("it has no signature scheme")?;
        Ok(wire::Signature {
            holder: Some(wire::Holder::new(credentials.identity(), &credentials.certificate().serial)),
            certificate_end_ms: credentials.not_after().as_millis(),
            certificates: credentials.chain().iter().map(|der| Bytes::copy_from_slice(der)).collect(),
            scheme: u16::from(signer.scheme()).into(),
            value: signer.sign(message)?.into(),
        })
    };
    attempt().map_err(|error| {
        InvalidInput::new(format!("the key of {} cannot sign: {error}", credentials.identity()))
    })
}

/// Checks a signature, and returns the signer's certificate. The chain is checked as of the beginning of that certificate,
/// so every server comes to the same result, however late it sees the signature.
pub(crate) fn verify(
    roots: &RootCertStore,
    message: &[u8],
    signature: &wire::Signature,
) -> Result<Certificate, InvalidInput> {
    let attempt = || -> Result<_, Box<dyn Error>> {
        let chain: Vec<_> = signature.certificates.iter().map(|der| CertificateDer::from(&der[..])).collect();
        let (own, intermediates) = chain.split_first().ok_or("it has no certificate")?;
        // A signature says who has signed. What the signer may do is for the caller to decide.
        let facts = certificate::read(own)?.certificate;
        if signature.holder != Some(wire::Holder::new(&facts.identity, &facts.serial))
            || signature.certificate_end_ms != facts.not_after.as_millis()
        {
            return Err("its certificate says something else".into());
        }
        let algorithms = provider().signature_verification_algorithms;
        let began = UnixTime::since_unix_epoch(Duration::from_millis(facts.not_before.as_millis()));
        let own = EndEntityCert::try_from(own)?;
        own.verify_for_usage(
            algorithms.all,
            &roots.roots,
            intermediates,
            began,
            KeyUsage::client_auth(),
            None,
            None,
        )?;
        let scheme = SignatureScheme::from(u16::try_from(signature.scheme)?);
        let algorithm =
            algorithms.mapping.iter().find(|(known, _)| *known == scheme).and_then(|(_, all)| all.first());
        own.verify_signature(*algorithm.ok_or("its scheme is unknown")?, message, &signature.value)?;
        Ok(facts)
    };
    attempt().map_err(|error| InvalidInput::new(format!("a signature is not genuine: {error}")))
}

/// Checks a signature with nothing but the authority's certificate in the file `ca`, and returns the signer's certificate,
/// which may have expired or been revoked. Blocks on the disk.
///
/// # Errors
///
/// When the file cannot be used, or the signature is not genuine.
pub fn verify_signature(
    ca: &Path,
    message: &[u8],
    signature: &wire::Signature,
) -> Result<Certificate, InvalidInput> {
    let roots = read_roots(ca).map_err(|error| InvalidInput::new(error.to_string()))?;
    verify(&roots, message, signature)
}
