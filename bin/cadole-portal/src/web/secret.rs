//! The random values of sessions, forms and sign-ins.

use aws_lc_rs::{constant_time, hmac};
use env::Rng;
use os::rng::OsRng;
use proto::text::hex;

/// 256 random bits, as hexadecimal digits.
pub(crate) fn random() -> String {
    let mut bytes = [0; 32];
    OsRng::new().fill(&mut bytes);
    hex(&bytes)
}

/// Whether the text has the form of [`random`].
pub(crate) fn is_random(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A value for one purpose, which reveals neither the secret nor the values for other purposes.
pub(crate) fn derive(secret: &str, purpose: &str) -> String {
    hex(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), purpose.as_bytes()).as_ref())
}

/// Compares in constant time. An empty secret matches nothing.
pub(crate) fn matches(secret: &str, given: &str) -> bool {
    !secret.is_empty() && constant_time::verify_slices_are_equal(secret.as_bytes(), given.as_bytes()).is_ok()
}
