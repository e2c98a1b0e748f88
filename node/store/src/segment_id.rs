//! The name of a segment, and of its file.

use std::fmt;

use env::FileName;
use proto::InvalidInput;

const FILE_PREFIX: &str = "seg-";

/// Names a segment of a disk. The text form is the name of the segment's file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SegmentId(pub(crate) u32);

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FILE_PREFIX}{:08x}", self.0)
    }
}

impl fmt::Debug for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The name of a segment's file.
pub(crate) fn segment_file(segment: SegmentId) -> FileName {
    segment
        .to_string()
        .parse()
        .unwrap_or_else(|error: InvalidInput| unreachable!("a segment's text is a file's name: {error}"))
}

/// The segment whose file has this name. Only the exact text that [`segment_file`] returns is accepted.
pub(crate) fn parse_segment_file(file: &FileName) -> Option<SegmentId> {
    let digits = file.as_str().strip_prefix(FILE_PREFIX)?;
    let segment = SegmentId(u32::from_str_radix(digits, 16).ok()?);
    (segment.to_string() == file.as_str()).then_some(segment)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Ids survive the way through file names, in the same order; only exact texts are accepted.
        #[test]
        fn file_names_round_trip(a: u32, b: u32, text in "seg-[0-9a-fA-F.]{0,10}") {
            let (a, b) = (SegmentId(a), SegmentId(b));
            prop_assert_eq!(segment_file(a).cmp(&segment_file(b)), a.cmp(&b));
            prop_assert_eq!(parse_segment_file(&segment_file(a)), Some(a));
            let longer: FileName = format!("{a}0").parse().unwrap();
            prop_assert_eq!(parse_segment_file(&longer), None);
            let file: FileName = text.parse().unwrap();
            let exact = parse_segment_file(&file).is_none_or(|segment| segment_file(segment) == file);
            prop_assert!(exact, "{:?} was taken", text);
        }
    }
}
