//! The error for an encrypted object that was changed after it was stored.

use std::fmt;

/// The piece of an encrypted object that differs from what its writer has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotAuthentic {
    /// A segment does not match its tag.
    Segment,
    /// The stored bytes do not fit the size of the object.
    Size,
    /// The part with this number does not match its MAC.
    Part(u32),
    /// The list of parts does not match its MAC.
    PartList,
}

impl NotAuthentic {
    /// The problem and its remedy, without an error code.
    pub fn message(self) -> String {
        let subject = match self {
            Self::Segment => "a segment",
            Self::Size => "the size",
            Self::Part(number) => &format!("part {number}"),
            Self::PartList => "the list of parts",
        };
        format!(
            "{subject} of the encrypted object is not authentic: tell an operator, and restore the object"
        )
    }
}

/// The text ends with the code that S3 clients get for the object, so operators and tenants see the same words.
impl fmt::Display for NotAuthentic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (InternalError)", self.message())
    }
}

impl std::error::Error for NotAuthentic {}
