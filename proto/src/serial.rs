//! Serial numbers of certificates.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::text::from_hex;
use crate::{Identity, InvalidInput, wire};

/// The first 16 bytes of a certificate's serial number, without leading zeros.
///
/// A renewed certificate has a longer number that begins with the same bytes. So a revocation covers all renewals, and a
/// thief cannot escape it by renewing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Serial(Bytes);

impl Serial {
    /// Bytes of a serial number that count.
    pub const BYTES: usize = 16;

    /// From the big-endian bytes of a serial number.
    pub fn new(number: &[u8]) -> Self {
        Self(number.iter().copied().skip_while(|byte| *byte == 0).take(Self::BYTES).collect())
    }

    /// The bytes in messages.
    pub fn to_wire(&self) -> Bytes {
        self.0.clone()
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// Reads hexadecimal digits, also in the forms that `openssl x509` prints.
impl FromStr for Serial {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let digits = text.trim().trim_start_matches("serial=").replace(':', "");
        let serial = from_hex(&digits).filter(|bytes| bytes.len() <= 20).map(|bytes| Self::new(&bytes));
        serial.filter(|serial| !serial.0.is_empty()).ok_or_else(|| {
InvalidInput::new(format!("{text:?} is no serial number: expected pairs of hexadecimal digits, as `cadoled ca list` shows them"))
})
    }
}

impl wire::Holder {
    /// The holder of the certificate with this serial number.
    pub fn new(identity: &Identity, serial: &Serial) -> Self {
        Self { identity: identity.to_string(), serial: serial.to_wire() }
    }

    /// Whether the holder is an operator.
    pub fn is_operator(&self) -> bool {
        matches!(self.identity.parse(), Ok(Identity::Operator(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All spellings of a number, and the number of a renewal, name the same certificate.
    #[test]
    fn spellings() {
        let plain = "4a".repeat(16);
        for text in [
            format!("serial={}\r\n", "4A".repeat(16)),
            ["4a"; 16].join(":"),
            format!("00{plain}"),
            format!("{plain}01020304"),
        ] {
            assert_eq!(text.parse::<Serial>().unwrap().to_string(), plain);
        }
        for wrong in ["", "00", "4a4", "+4", "é4a", "alice.crt", &"4a".repeat(21)] {
            assert!(wrong.parse::<Serial>().is_err(), "{wrong}");
        }
    }
}
