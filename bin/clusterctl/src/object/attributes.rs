//! The attributes of a file that an object stores besides its bytes: two entries of its user metadata.
//!
//! | name | value |
//! | --- | --- |
//! | `mtime` | when the file was modified: seconds since 1970, with up to nine decimals |
//! | `mode` | type and permissions of the file, octal: `0100644` |
//!
//! These are the names and forms that rclone and s3fs use.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::limits::USER_METADATA_BYTES_MAX;

const MTIME: &str = "mtime";
const MODE: &str = "mode";

const NANOS: u64 = 1_000_000_000;
const TYPE_MASK: u32 = 0o170_000;
const TYPE_FILE: u32 = 0o100_000;
const PERMISSIONS: u32 = 0o777;
/// The permissions of new files, minus the umask, if the object has no mode.
const PERMISSIONS_DEFAULT: u32 = 0o666;

/// The known attributes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Attributes {
    modified: Option<SystemTime>,
    mode: Option<u32>,
}

impl Attributes {
    /// Reads the attributes of a file.
    pub(super) fn of_file(metadata: &Metadata) -> Self {
        Self { modified: metadata.modified().ok(), mode: Some(metadata.mode()) }
    }

    /// Reads the attributes that an object stores. Invalid entries are ignored.
    pub(super) fn of_object(user_metadata: &BTreeMap<String, String>) -> Self {
        Self {
            modified: user_metadata.get(MTIME).and_then(|text| parse_time(text)),
            mode: user_metadata.get(MODE).and_then(|text| parse_mode(text)),
        }
    }

    /// Adds the attributes to the user metadata of an object. An entry that the user gave under the same name stays. An
    /// attribute that does not fit into the limit of the user metadata is omitted, so that the file can still be stored.
    pub(super) fn add_to(self, user_metadata: &mut BTreeMap<String, String>) {
        let entries =
            [(MTIME, self.modified.map(time_text)), (MODE, self.mode.map(|mode| format!("0{mode:o}")))];
        let mut bytes: usize = user_metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
        for (name, value) in entries {
            let Some(value) = value else { continue };
            let more = name.len() + value.len();
            if !user_metadata.contains_key(name) && bytes + more <= USER_METADATA_BYTES_MAX {
                user_metadata.insert(name.to_owned(), value);
                bytes += more;
            }
        }
    }

    /// The permissions of a new file. Every writer of the bucket can choose them, so `setuid` and similar bits, which would
    /// give others the rights of the file's owner, are removed.
    pub(super) fn permissions(self) -> u32 {
        self.mode.map_or(PERMISSIONS_DEFAULT, |mode| mode & PERMISSIONS)
    }

    /// Sets the modification time of the file, after all bytes are written.
    ///
    /// # Errors
    ///
    /// When the file system cannot store this time.
    pub(super) fn set_time(self, file: &File) -> io::Result<()> {
        self.modified.map_or(Ok(()), |modified| file.set_modified(modified))
    }
}

fn time_text(time: SystemTime) -> String {
    let (sign, since) = match time.duration_since(UNIX_EPOCH) {
        Ok(since) => ("", since),
        Err(before) => ("-", before.duration()),
    };
    let text = format!("{sign}{}.{:09}", since.as_secs(), since.subsec_nanos());
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn parse_time(text: &str) -> Option<SystemTime> {
    let (is_before, digits) = text.strip_prefix('-').map_or((false, text), |digits| (true, digits));
    let (seconds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit())
        || !seconds.bytes().all(|byte| byte.is_ascii_digit())
    {
        return None;
    }
    let nanos = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanos = nanos.fold(0, |nanos: u64, digit| nanos * 10 + u64::from(digit - b'0'));
    let since = Duration::new(seconds.parse().ok()?, u32::try_from(nanos % NANOS).ok()?);
    if is_before { UNIX_EPOCH.checked_sub(since) } else { UNIX_EPOCH.checked_add(since) }
}

fn parse_mode(text: &str) -> Option<u32> {
    let mode = u32::from_str_radix(text, 8).ok()?;
    // Some programs write the mode in decimal. Read as octal, such a mode does not have the type of a regular file.
    (mode & TYPE_MASK == TYPE_FILE || mode & TYPE_MASK == 0).then_some(mode)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn kept(mtime: &str, mode: &str) -> Attributes {
        let entries = [(MTIME, mtime), (MODE, mode)].map(|(name, value)| (name.to_owned(), value.to_owned()));
        Attributes::of_object(&BTreeMap::from(entries))
    }

    /// Times are restored to the nanosecond, also those before 1970. A text that is not a time is ignored.
    #[test]
    fn times_come_back() {
        for (nanos, text) in [
            (0, "0"),
            (1_700_000_000_123_456_789, "1700000000.123456789"),
            (1_500_000_000, "1.5"),
            (10_000_000_000, "10"),
            (-1_500_000_000, "-1.5"),
            (-1, "-0.000000001"),
        ] {
            let distance = Duration::from_nanos(i64::unsigned_abs(nanos));
            let time = if nanos < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance };
            assert_eq!((time_text(time).as_str(), parse_time(text)), (text, Some(time)));
        }
        for bad in
            ["", ".5", "now", "1.x", "--1", "1.5.2", "+1", "99999999999999999999", "2026-01-02T03:04:05Z"]
        {
            assert_eq!(parse_time(bad), None, "{bad:?}");
        }
        assert_eq!(parse_time("1.0000000019"), parse_time("1.000000001"));
    }

    /// The permissions to read, write and execute are restored, and no other bits. Without a mode, the file has the
    /// permissions of any new file.
    #[test]
    fn permissions_come_back() {
        for (mode, permissions) in [
            ("0100640", 0o640),
            ("100755", 0o755),
            ("600", 0o600),
            ("0104755", 0o755),
            ("0", 0),
            ("33188", 0o666),
            ("rw", 0o666),
        ] {
            assert_eq!(kept("", mode).permissions(), permissions, "{mode}");
        }
        assert_eq!(Attributes::default().permissions(), 0o666);
    }

    /// The object stores the attributes of the file. The user's own entries take precedence, and full user metadata is no
    /// error.
    #[test]
    fn files_and_objects_agree() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_permissions(PermissionsExt::from_mode(0o640)).expect("set");
        let time = UNIX_EPOCH + Duration::from_nanos(1_234_567_891_234_567_891);
        file.as_file().set_modified(time).expect("set");
        let attributes = Attributes::of_file(&file.as_file().metadata().expect("known"));
        let mut user_metadata = BTreeMap::new();
        attributes.add_to(&mut user_metadata);
        assert_eq!((&*user_metadata[MTIME], &*user_metadata[MODE]), ("1234567891.234567891", "0100640"));
        assert_eq!(Attributes::of_object(&user_metadata), attributes);

        let mut own = BTreeMap::from([(MODE.to_owned(), "mine".to_owned())]);
        attributes.add_to(&mut own);
        assert_eq!((own.len(), &*own[MODE]), (2, "mine"));
        let mut full = BTreeMap::from([("a".to_owned(), "x".repeat(USER_METADATA_BYTES_MAX - 2))]);
        attributes.add_to(&mut full);
        assert_eq!(full.len(), 1);
    }
}
