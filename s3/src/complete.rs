//! The completion of a multipart upload.
//!
//! The gateway reads the parts, and derives the object's ETag, checksums and salts from them. A part may be sent again before the
//! command is applied, so the metadata service compares the command with the parts that it joins. It cannot correct the
//! salts under a MAC, so then the gateway reads the parts again.

use bytes::Bytes;
use env::Env;
use keys::cipher::{plain_part_sizes, stored_part_sizes};
use proto::text::from_hex;
use proto::wire::{ChecksumKind, Encryption, NamedPart, Part, PartSizes, Right, S3Facts};

use crate::access::RequestContext;
use crate::digest;
use crate::error::{Code, Error};
use crate::put::{Condition, PutResult, Target, conflict, precondition};
use crate::uploads::UploadRef;

/// How often a completion begins when other requests keep sending its parts again.
const ATTEMPTS: u32 = 5;

/// A part in the list with which a client completes an upload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedPart {
    /// Its number.
    pub number: u32,
    /// Its ETag, without quotes.
    pub etag: String,
    /// The checksums that the client expects of the part.
    pub checksums: Vec<(ChecksumKind, Bytes)>,
}

/// The properties that a client expects of the completed object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedObject {
    /// Its length in bytes.
    pub size: Option<u64>,
    /// Its checksums.
    pub checksums: Vec<(ChecksumKind, Bytes)>,
    /// Whether its checksum is composite (computed from the parts' checksums) instead of covering all bytes.
    pub is_composite: Option<bool>,
}

impl<E: Env> RequestContext<E> {
    /// Assembles the object from the listed parts. A repeated request gets the response of the first one.
    ///
    /// # Errors
    ///
    /// `BadDigest`, `InvalidPart`, `InvalidPartOrder`, `EntityTooSmall`, `MalformedXML` when the list is wrong; `NoSuchUpload`,
    /// `PreconditionFailed`.
    pub async fn complete_upload(
        &self,
        upload_ref: UploadRef<'_>,
        listed: &[ListedPart],
        condition: Condition,
        expected: ExpectedObject,
    ) -> Result<PutResult, Error> {
        for _ in 0..ATTEMPTS {
            if let Some(completed) = self.try_complete(upload_ref, listed, &condition, &expected).await? {
                return Ok(completed);
            }
        }
        Err(Error::new(Code::SlowDown, "other requests keep sending parts of the upload: try again"))
    }

    /// Returns `None` when a part under the MAC was sent again meanwhile.
    async fn try_complete(
        &self,
        upload_ref: UploadRef<'_>,
        listed: &[ListedPart],
        condition: &Condition,
        expected: &ExpectedObject,
    ) -> Result<Option<PutResult>, Error> {
        let (key, upload) = upload_ref.parse()?;
        let bucket = self.bucket(Right::Write, upload_ref.bucket, key.as_bytes())?;
        let requested = name_parts(listed)?;
        let md5 = digest::md5(&requested.iter().flat_map(|part| part.md5.to_vec()).collect::<Vec<u8>>());
        // The condition counts only if the upload is still open afterwards. Otherwise it may have met the upload's own object.
        let precondition = precondition(&bucket, &key, condition).await;
        let (facts, precondition) = match self.all_parts(upload_ref).await {
            Ok((created, stored)) => {
                let parts = find_parts(&stored, listed, self.limits().part_bytes_min)?;
                expected.check(&created, &parts)?;
                let mut facts = S3Facts { md5: md5.clone(), ..combine_parts(&created, &parts) };
                if let Some(parts_key) = self.parts_key_of(&created).await? {
                    parts
                        .iter()
                        .try_for_each(|(part, facts)| parts_key.check_part(part.number, part.size, facts))?;
                    facts.part_sizes = stored_part_sizes(&facts);
                    parts_key.sign_list(&mut facts);
                }
                (facts, precondition?)
            }
            // If the upload is completed already, the cluster returns the first result.
            Err(error) if error.code == Code::NoSuchUpload => Default::default(),
            Err(error) => return Err(error),
        };
        let has_mac = facts.encryption.as_ref().is_some_and(|encryption| !encryption.mac.is_empty());
        match bucket.complete_upload(&key, upload, requested, facts, precondition).await.map_err(Error::from)
        {
            Ok(made) if made.facts.md5 == md5 && expected.fits(&made.facts) => {
                Ok(Some(PutResult::of(made, 0)))
            }
            Ok(_) => Err(Error::new(
                Code::NoSuchUpload,
                "the upload was already completed with different parts or a different size",
            )),
            // Another request has just replaced a part.
            Err(error) if error.code == Code::InvalidArgument && has_mac => Ok(None),
            Err(error) if error.code == Code::InvalidArgument => {
                Err(Error { code: Code::InvalidPart, ..error })
            }
            Err(error) if error.code == Code::PreconditionFailed => {
                Err(conflict(&Target { bucket, key, precondition }, condition).await)
            }
            Err(error) => Err(error),
        }
    }
}

/// A stored part with its S3 metadata.
type Stored<'a> = (&'a Part, &'a S3Facts);

impl ExpectedObject {
    /// Whether a repeated request describes the size of the object that the first one has made.
    fn fits(&self, made: &S3Facts) -> bool {
        let size: u64 = plain_part_sizes(made).iter().map(|alike| u64::from(alike.parts) * alike.size).sum();
        self.size.is_none_or(|expected| expected == size)
    }

    fn check(&self, created: &S3Facts, parts: &[Stored<'_>]) -> Result<(), Error> {
        let size: u64 = parts.iter().map(|(part, _)| part.size).sum();
        if let Some(expected) = self.size.filter(|expected| *expected != size) {
            let text = format!("the parts total {size} bytes, but x-amz-mp-object-size is {expected}");
            return Err(Error::new(Code::InvalidRequest, text));
        }
        let declared =
            (created.checksum_kind() != ChecksumKind::Unspecified).then_some(created.checksum_of_parts);
        if declared.zip(self.is_composite).is_some_and(|(declared, expected)| declared != expected) {
            let text = "x-amz-checksum-type differs from the checksum type that the upload was created with";
            return Err(Error::new(Code::BadDigest, text));
        }
        for (kind, value) in &self.checksums {
            if parts.iter().any(|(_, facts)| facts.checksum_kind() != *kind) {
                let text = format!(
                    "the object's {0} checksum cannot be verified, because the parts use a different algorithm: create the upload with the checksum algorithm {0}",
                    digest::name(*kind)
                );
                return Err(Error::new(Code::InvalidRequest, text));
            }
            let fits = |is_composite| {
                declared.or(self.is_composite).is_none_or(|chosen| chosen == is_composite)
                    && digest::combined(*kind, is_composite, &checksums(parts)).as_ref() == Some(value)
            };
            if !fits(false) && !fits(true) {
                let text = "the checksum in the request does not match the uploaded parts: compare the parts with their source";
                return Err(Error::new(Code::BadDigest, text));
            }
        }
        Ok(())
    }
}

/// Converts the client's list of parts for the metadata service.
fn name_parts(listed: &[ListedPart]) -> Result<Vec<NamedPart>, Error> {
    if listed.is_empty() {
        return Err(Error::new(Code::MalformedXML, "the request must list at least one part"));
    }
    if !listed.is_sorted_by(|before, later| before.number < later.number) {
        return Err(Error::new(
            Code::InvalidPartOrder,
            "the parts must be listed in ascending order of their part numbers",
        ));
    }
    let name = |part: &ListedPart| {
        let md5 = from_hex(&part.etag).ok_or_else(|| wrong_part(part.number))?;
        Ok(NamedPart { number: part.number, md5: md5.into() })
    };
    listed.iter().map(name).collect()
}

fn wrong_part(number: u32) -> Error {
    let text = format!(
        "part {number} was not uploaded, or has a different ETag or checksum: use the values that UploadPart returned"
    );
    Error::new(Code::InvalidPart, text)
}

/// The stored parts that the list names.
fn find_parts<'a>(
    stored: &'a [Part],
    listed: &[ListedPart],
    part_bytes_min: u64,
) -> Result<Vec<Stored<'a>>, Error> {
    let find = |listed: &ListedPart| {
        let part = stored.get(stored.binary_search_by_key(&listed.number, |part| part.number).ok()?)?;
        let facts =
            part.s3.as_ref().filter(|facts| from_hex(&listed.etag).is_some_and(|md5| facts.md5 == md5))?;
        let is_own = |(kind, value): &(ChecksumKind, Bytes)| {
            *kind == facts.checksum_kind() && *value == facts.checksum
        };
        listed.checksums.iter().all(is_own).then_some((part, facts))
    };
    let parts = listed.iter().map(|listed| find(listed).ok_or_else(|| wrong_part(listed.number)));
    let parts: Vec<Stored<'_>> = parts.collect::<Result<_, _>>()?;
    let but_last = parts.split_last().map(|(_, but_last)| but_last).unwrap_or_default();
    if let Some((part, _)) = but_last.iter().find(|(part, _)| part.size < part_bytes_min) {
        let text = format!(
            "part {} has {} bytes: every part except the last must have at least {part_bytes_min} bytes",
            part.number, part.size
        );
        return Err(Error::new(Code::EntityTooSmall, text));
    }
    Ok(parts)
}

fn checksums(parts: &[Stored<'_>]) -> Vec<(Bytes, u64)> {
    parts.iter().map(|(part, facts)| (facts.checksum.clone(), part.size)).collect()
}

/// Combines the checksums, sizes and salts of the parts into those of the object.
fn combine_parts(created: &S3Facts, parts: &[Stored<'_>]) -> S3Facts {
    let kind = parts.first().map_or(0, |(_, facts)| facts.checksum_kind);
    let is_alike = parts.iter().all(|(_, facts)| facts.checksum_kind == kind);
    let kind = ChecksumKind::try_from(kind).unwrap_or_default();
    let sums = checksums(parts);
    let checksum = is_alike.then(|| digest::combined(kind, created.checksum_of_parts, &sums)).flatten();
    let of_parts = created.checksum_of_parts && checksum.is_some();
    let part_checksums: Vec<u8> =
        sums.iter().filter(|_| checksum.is_some()).flat_map(|(sum, _)| sum.to_vec()).collect();
    let salts: Vec<u64> =
        parts.iter().filter_map(|(_, facts)| facts.encryption.as_ref()?.salts.first().copied()).collect();
    let encryption = created.encryption.clone().map(|encryption| Encryption { salts, ..encryption });
    S3Facts {
        parts: u32::try_from(parts.len()).unwrap_or(u32::MAX),
        checksum_kind: checksum.as_ref().map_or(0, |_| kind.into()),
        checksum: checksum.unwrap_or_default(),
        checksum_of_parts: of_parts,
        part_sizes: sizes(parts),
        part_checksums: part_checksums.into(),
        encryption,
        ..Default::default()
    }
}

fn sizes(parts: &[Stored<'_>]) -> Vec<PartSizes> {
    let alike = parts.chunk_by(|(one, _), (other, _)| one.size == other.size);
    let count = |parts: &[_]| u32::try_from(parts.len()).unwrap_or(u32::MAX);
    alike.filter_map(|alike| Some(PartSizes { parts: count(alike), size: alike.first()?.0.size })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PART_BYTES_MIN: u64 = 5 << 20;

    fn part(number: u32, size: u64, byte: u8) -> Part {
        let facts = S3Facts {
            md5: vec![byte; 16].into(),
            checksum_kind: ChecksumKind::Crc32.into(),
            checksum: vec![byte; 4].into(),
            ..Default::default()
        };
        Part { number, size, modified_ms: 0, s3: Some(facts) }
    }

    fn listed(number: u32, byte: u8) -> ListedPart {
        ListedPart { number, etag: format!("{byte:02x}").repeat(16), checksums: Vec::new() }
    }

    /// Each mistake in a list has its own code.
    #[test]
    fn lists_are_checked() {
        let stored = [part(1, PART_BYTES_MIN, 1), part(2, PART_BYTES_MIN - 1, 2), part(7, 1, 7)];
        let of = |listed: &[ListedPart]| {
            let parts = name_parts(listed).and_then(|_| find_parts(&stored, listed, PART_BYTES_MIN));
            parts.map(|parts| combine_parts(&S3Facts::default(), &parts)).map_err(|error| error.code)
        };
        let with = |kind, byte| ListedPart { checksums: vec![(kind, vec![byte; 4].into())], ..listed(1, 1) };
        let made = of(&[with(ChecksumKind::Crc32, 1), listed(7, 7)]).unwrap();
        assert_eq!((made.parts, made.checksum.len()), (2, 4));
        assert_eq!(made.part_checksums, [[1; 4], [7; 4]].concat());
        assert_eq!(made.part_sizes, [PART_BYTES_MIN, 1].map(|size| PartSizes { parts: 1, size }));
        assert!(of(&[listed(1, 1), listed(2, 2)]).is_ok());
        for (listed, code) in [
            (vec![], Code::MalformedXML),
            (vec![listed(2, 2), listed(1, 1)], Code::InvalidPartOrder),
            (vec![listed(1, 1), listed(1, 1)], Code::InvalidPartOrder),
            (vec![listed(1, 2)], Code::InvalidPart),
            (vec![listed(3, 3)], Code::InvalidPart),
            (vec![with(ChecksumKind::Crc32, 9)], Code::InvalidPart),
            (vec![with(ChecksumKind::Crc32c, 1)], Code::InvalidPart),
            (vec![listed(2, 2), listed(7, 7)], Code::EntityTooSmall),
        ] {
            assert_eq!(of(&listed), Err(code), "{listed:?}");
        }
    }

    /// An expectation is compared, or refused when it cannot be compared.
    #[test]
    fn expectations_are_compared() {
        let stored = [part(1, 5, 1)];
        let parts = find_parts(&stored, &[listed(1, 1)], 0).unwrap();
        let created = S3Facts { checksum_kind: ChecksumKind::Crc32.into(), ..Default::default() };
        let check = |expected: ExpectedObject| expected.check(&created, &parts).map_err(|error| error.code);
        let sum = |kind, byte| ExpectedObject {
            checksums: vec![(kind, vec![byte; 4].into())],
            ..Default::default()
        };
        assert_eq!(check(ExpectedObject { size: Some(5), ..sum(ChecksumKind::Crc32, 1) }), Ok(()));
        assert_eq!(check(sum(ChecksumKind::Crc32, 2)), Err(Code::BadDigest));
        assert_eq!(check(sum(ChecksumKind::Crc32c, 1)), Err(Code::InvalidRequest));
        assert_eq!(check(ExpectedObject { size: Some(6), ..Default::default() }), Err(Code::InvalidRequest));
        assert_eq!(
            check(ExpectedObject { is_composite: Some(true), ..Default::default() }),
            Err(Code::BadDigest)
        );
    }
}
