//! Serial numbers of certificates.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::text::from_hex;
use crate::{Identity, InvalidInput, Timestamp, wire};

/// The first 16 bytes of a certificate's serial number, without leading zeros.
///
/// A renewed certificate has a longer number that begins with the same bytes. So a revocation covers all renewals, and a
/// thief cannot escape it by renewing.
///
/// ```text
/// 0x3c | 1 for a client, else 0 | time of the first issue in milliseconds, 48 bits | 64 random bits
/// ```
///
/// The time is here because a renewal changes all other dates of a certificate. Authorities before 0.3.0 made random numbers,
/// whose first byte is at least 0x40.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Serial(Bytes);

impl Serial {
    /// Bytes of a serial number that count.
    pub const BYTES: usize = 16;

    const DATED: u8 = 0x3c;

    /// The number of a new certificate.
    pub fn issue(holder: &Identity, now: Timestamp, random: u64) -> Self {
        let [_, _, time @ ..] = now.as_millis().to_be_bytes();
        Self([&[Self::DATED, holder.is_client().into()][..], &time, &random.to_be_bytes()].concat().into())
    }

    /// When the certificate was first issued. Zero if the number does not say so.
    pub fn issued(&self) -> Timestamp {
        let time = self.dated().and_then(|rest| rest.get(1..7)).unwrap_or_default();
        Timestamp::from_millis(time.iter().fold(0, |ms, byte| (ms << 8) | u64::from(*byte)))
    }

    /// Whether the number says that its holder [is a client](Identity::is_client).
    pub fn is_of_client(&self) -> bool {
        matches!(self.dated(), Some([1, ..]))
    }

    fn dated(&self) -> Option<&[u8]> {
        self.0.strip_prefix(&[Self::DATED]).filter(|_| self.0.len() == Self::BYTES)
    }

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

impl Identity {
    /// Whether the cluster and its operators can work without this holder.
    pub fn is_client(&self) -> bool {
        matches!(self, Self::Tenant(_) | Self::Writer(_) | Self::Gateway(_) | Self::Viewer(_))
    }
}

impl wire::Holder {
    /// The holder of the certificate with this serial number.
    pub fn new(identity: &Identity, serial: &Serial) -> Self {
        Self { identity: identity.to_string(), serial: serial.to_wire() }
    }

    /// Whether the holder is a service of a tenant.
    pub fn is_service(&self) -> bool {
        self.identity.starts_with("tenant/") || self.identity.starts_with("writer/")
    }

    /// Whether the holder is an operator.
    pub fn is_operator(&self) -> bool {
        matches!(self.identity.parse(), Ok(Identity::Operator(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number keeps the time of its issue and the kind of its holder through a renewal. A random number has neither.
    #[test]
    fn a_renewal_keeps_the_time_of_issue() {
        let now = Timestamp::from_millis(0x0102_0304_0506);
        let [tenant, meta] =
            ["tenant/t", "meta/1"].map(|holder| Serial::issue(&holder.parse().unwrap(), now, 7));
        assert_eq!(tenant.to_string(), "3c010102030405060000000000000007");
        let renewed: Serial = format!("{tenant}01020304").parse().unwrap();
        assert_eq!((renewed.issued(), renewed.is_of_client(), meta.is_of_client()), (now, true, false));
        let random: Serial = "4001".repeat(8).parse().unwrap();
        assert_eq!((random.issued(), random.is_of_client()), (Timestamp::ZERO, false));
    }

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
