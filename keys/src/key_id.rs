//! The ids by which sealed values, messages and operators name a key without showing it.

use std::fmt;
use std::str::FromStr;

use proto::InvalidInput;
use proto::text::from_hex;

/// The public name of a sealing key or a tenant key. It is a hash of the key, and never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub u64);

impl KeyId {
    /// The key that has sealed a value; `None` for format 1. The sealed key of an object names a tenant key.
    pub fn of_sealed(sealed: &[u8]) -> Option<Self> {
        Some(proto::keys::sealed_by(sealed)).filter(|id| *id != 0).map(Self)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for KeyId {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let id = from_hex(text).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes);
        id.map(Self).ok_or_else(|| InvalidInput::new("the id of a key has 16 hexadecimal digits"))
    }
}
