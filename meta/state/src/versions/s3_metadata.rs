//! Validation of the S3 metadata of objects.

use proto::InvalidInput;
use proto::limits::{S3_HEADERS_BYTES_MAX, STORAGE_CLASS_BYTES_MAX, TAGS_MAX};
use proto::wire::{self, ChecksumKind, S3Facts};

use crate::tenants::rules::check_tags;

const MD5_BYTES: usize = 16;
const SEALED_KEY_BYTES_MAX: usize = 100;
pub(super) const MAC_BYTES: usize = 32;

/// Checks the form of all S3 metadata of an object.
pub(crate) fn check(facts: &S3Facts) -> Result<(), InvalidInput> {
    let wrong = |problem: String| Err(InvalidInput::new(problem));
    if ![0, MD5_BYTES].contains(&facts.md5.len()) {
        return wrong(format!("an MD5 has {MD5_BYTES} bytes, this one {}", facts.md5.len()));
    }
    let expected = match ChecksumKind::try_from(facts.checksum_kind) {
        Ok(ChecksumKind::Unspecified) => 0,
        Ok(ChecksumKind::Crc32 | ChecksumKind::Crc32c) => 4,
        Ok(ChecksumKind::Crc64nvme) => 8,
        Ok(ChecksumKind::Sha1) => 20,
        Ok(ChecksumKind::Sha256) => 32,
        Err(_) => return wrong(format!("there is no checksum of kind {}", facts.checksum_kind)),
    };
    if !facts.checksum.is_empty() && facts.checksum.len() != expected {
        return wrong(format!("the checksum has {} bytes, expected {expected}", facts.checksum.len()));
    }
    if facts.part_checksums.len() > facts.parts as usize * expected {
        return wrong(format!(
            "{} parts have no {} bytes of checksums",
            facts.parts,
            facts.part_checksums.len()
        ));
    }
    if let Some(wire::Encryption { sealed_key, salts, mac, .. }) = &facts.encryption
        && (sealed_key.len() > SEALED_KEY_BYTES_MAX
            || salts.len() > facts.parts.max(1) as usize
            || mac.len() > MAC_BYTES)
    {
        return wrong("the description of the encryption is too long".to_owned());
    }
    let class = &facts.storage_class;
    if class.len() > STORAGE_CLASS_BYTES_MAX || !class.chars().all(|c| c.is_ascii_graphic()) {
        return wrong(format!("the storage class {class:?} is too long, or no word"));
    }
    let bytes =
        facts.headers.iter().fold(0usize, |sum, (name, value)| sum.saturating_add(name.len() + value.len()));
    if bytes > S3_HEADERS_BYTES_MAX {
        return wrong(format!(
            "Cache-Control, Content-Disposition and similar headers have {bytes} bytes together; at most {S3_HEADERS_BYTES_MAX} \
             are allowed"
        ));
    }
    check_tags(&facts.tags, TAGS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Valid metadata passes, and each rule refuses metadata that breaks it.
    #[test]
    fn facts_are_checked() {
        let good = S3Facts {
            md5: vec![1; 16].into(),
            checksum_kind: ChecksumKind::Crc64nvme.into(),
            checksum: vec![1; 8].into(),
            storage_class: "STANDARD".into(),
            tags: [("é".repeat(128), "ü".repeat(256))].into(),
            ..Default::default()
        };
        assert_eq!(check(&good), Ok(()));
        assert_eq!(check(&S3Facts::default()), Ok(()));
        let tag = |name: &str, value: &str| [(name.to_owned(), value.to_owned())].into();
        for bad in [
            S3Facts { md5: vec![1; 15].into(), ..good.clone() },
            S3Facts { checksum: vec![1; 4].into(), ..good.clone() },
            S3Facts { checksum_kind: 99, ..good.clone() },
            S3Facts { part_checksums: vec![1; 9].into(), parts: 1, ..good.clone() },
            S3Facts {
                encryption: Some(wire::Encryption { salts: vec![1; 2], ..Default::default() }),
                ..good.clone()
            },
            S3Facts { storage_class: "a b".into(), ..good.clone() },
            S3Facts { headers: tag("cache-control", &"x".repeat(2048)), ..good.clone() },
            S3Facts { tags: tag("", "x"), ..good.clone() },
            S3Facts { tags: tag("x", &"x".repeat(257)), ..good.clone() },
            S3Facts { tags: (0..11).map(|i| (i.to_string(), String::new())).collect(), ..good.clone() },
        ] {
            assert!(check(&bad).is_err(), "{bad:?}");
        }
    }
}
