//! Multipart uploads.

use bytes::Bytes;
use client::{Precondition, Source};
use env::{Env, Rng};
use proto::limits::{LIST_PAGE_MAX, PARTS_MAX};
use proto::wire::{
    ChecksumKind, CreateUpload, Encryption, ListUploads, ListUploadsReply, NamedPart, Part, PartSizes, Right,
    S3Facts,
};
use proto::{CommandId, ObjectKey};

use crate::access::Work;
use crate::cipher::{CustomerKey, DataKey, Encrypted};
use crate::digest::{self, Announced, digested};
use crate::error::{Code, Refusal};
use crate::etag::{from_hex, hex};
use crate::get::{Bytewise, GetAsked};
use crate::put::{Attributes, Condition, Done, check, precondition};

/// Which upload, as requests name it.
#[derive(Clone, Copy, Debug)]
pub struct Named<'a> {
    /// Its bucket.
    pub bucket: &'a str,
    /// The key of the object that it becomes.
    pub key: &'a str,
    /// Id that the creation of the upload returned.
    pub upload: &'a str,
    /// The key that the client encrypts the object with, if it has one.
    pub customer_key: Option<&'a CustomerKey>,
}

impl Named<'_> {
    fn parse(&self) -> Result<(ObjectKey, CommandId), Refusal> {
        let id = from_hex(self.upload).and_then(|id| CommandId::from_wire(&id).ok());
        let id = id
            .ok_or_else(|| Refusal::new(Code::NoSuchUpload, format!("there is no upload {}", self.upload)))?;
        Ok((self.key.parse()?, id))
    }
}

impl<E: Env> Work<E> {
    /// Begins an upload, and returns its id. `checksum` is the kind that its parts will have, and whether that of the object is
    /// one of the parts' checksums. Also returns how the object will be encrypted.
    ///
    /// # Errors
    ///
    /// `AccessDenied`, `NoSuchBucket`.
    pub async fn create_upload(
        &self,
        bucket: &str,
        key: &str,
        attributes: Attributes,
        checksum: Option<(ChecksumKind, bool)>,
    ) -> Result<(String, Option<Encryption>), Refusal> {
        let key: ObjectKey = key.parse()?;
        let bucket = self.bucket(Right::Write, bucket, key.as_bytes())?;
        check(&attributes, None)?;
        self.check_new_lock(&bucket, &key, attributes.lock).await?;
        let (kind, checksum_of_parts) = checksum.unwrap_or((ChecksumKind::Unspecified, false));
        let data_key = self.new_data_key(bucket.name(), &attributes.encryption).await?;
        let create = attributes.upload(data_key.as_ref());
        let facts = create.s3.map(|facts| S3Facts { checksum_kind: kind.into(), checksum_of_parts, ..facts });
        let id = bucket.create_upload(&key, CreateUpload { s3: facts, ..create }).await?;
        Ok((hex(&id.to_bytes()), data_key.map(|data_key| data_key.encryption)))
    }

    /// Puts a part.
    ///
    /// # Errors
    ///
    /// The errors of a put; `NoSuchUpload`.
    pub async fn put_part<S: Source>(
        &self,
        named: Named<'_>,
        number: u32,
        source: S,
        announced: Announced,
    ) -> Result<Done, Refusal> {
        let _turn = self.turn(announced.size.unwrap_or(u64::MAX)).await?;
        self.write_part(named, number, source, announced).await
    }

    async fn write_part<S: Source>(
        &self,
        named: Named<'_>,
        number: u32,
        source: S,
        announced: Announced,
    ) -> Result<Done, Refusal> {
        let (key, upload) = named.parse()?;
        let bucket = self.bucket(Right::Write, named.bucket, key.as_bytes())?;
        if !(1..=PARTS_MAX).contains(&number) {
            let text = format!("parts are numbered from 1 to {PARTS_MAX}");
            return Err(Refusal::new(Code::InvalidArgument, text));
        }
        let created = self.list_parts(named, PARTS_MAX, 1).await?.0;
        let data_key = self.cipher_of(&created, named.customer_key)?.zip(created.encryption);
        let data_key = data_key.map(|(cipher, encryption)| DataKey { cipher, encryption });
        let salt = if data_key.is_some() { self.env().rng().u64() } else { 0 };
        let size = announced.size;
        let (source, sums) = digested(self.env(), source, announced);
        let source =
            Encrypted { source, cipher: data_key.as_ref().map(|data_key| &data_key.cipher), salt, offset: 0 };
        let hint_encryption =
            data_key.as_ref().map(|data_key| data_key.encryption_of(salt, 0)).unwrap_or_default();
        let encryption =
            data_key.as_ref().map(|data_key| Encryption { salts: vec![salt], ..data_key.encryption.clone() });
        let mut kept = S3Facts::default();
        let facts = async {
            kept = S3Facts { encryption, ..sums.await? };
            Ok(Some(kept.clone()))
        };
        let put = bucket.put_part(&key, (upload, number), source, size, hint_encryption, facts);
        let receipt = Box::pin(put).await?;
        Ok(Done { etag: hex(&kept.md5), modified: receipt.modified, facts: kept, version: None })
    }

    /// Copies another object, or a range of it, into a part. Also returns the version id of the source.
    ///
    /// # Errors
    ///
    /// The errors of a get and of a put.
    pub async fn copy_part(
        &self,
        named: Named<'_>,
        number: u32,
        from: (&str, GetAsked),
    ) -> Result<(Done, Option<String>), Refusal> {
        let range = from.1.range;
        let found = Box::pin(self.get_object(from.0, from.1)).await?;
        let (version, size) = (found.head.version.clone(), found.head.object.info.size);
        if matches!(range, Some(Bytewise::From(_, Some(last))) if last >= size) {
            let text = format!("the range ends behind the source, which has {size} bytes");
            return Err(Refusal::new(Code::InvalidRange, text));
        }
        let size = Some(found.range.end - found.range.start);
        let done = self.write_part(named, number, found, Announced { size, ..Default::default() }).await?;
        Ok((done, version))
    }

    /// Puts the object together from parts, each with the ETag that it had. `is_expected` judges its checksums before anything becomes
    /// visible.
    ///
    /// # Errors
    ///
    /// `BadDigest`, `InvalidPart`, `InvalidPartOrder`, `EntityTooSmall`, `MalformedXML` when the list is wrong; `NoSuchUpload`,
    /// `PreconditionFailed`.
    pub async fn complete_upload(
        &self,
        named: Named<'_>,
        parts: &[(u32, String)],
        condition: Condition,
        is_expected: impl Fn(&S3Facts) -> bool,
    ) -> Result<Done, Refusal> {
        let (key, upload) = named.parse()?;
        let bucket = self.bucket(Right::Write, named.bucket, key.as_bytes())?;
        check_order(parts)?;
        let asked: Vec<NamedPart> = parts
            .iter()
            .map(|(number, etag)| {
                let md5 = from_hex(etag).ok_or_else(|| wrong_part(*number))?;
                Ok(NamedPart { number: *number, md5: md5.into() })
            })
            .collect::<Result<_, Refusal>>()?;
        let facts = match self.all_parts(named).await {
            Ok((created, there)) => {
                let made = put_together(&created, &there, &asked, self.limits().part_bytes_min)?;
                if !is_expected(&made) {
                    let text = "the checksum of the object is not the one that the request expects: compare the parts with their source";
                    return Err(Refusal::new(Code::BadDigest, text));
                }
                made
            }
            // If the upload is completed already, the cluster returns the first result.
            Err(refusal) if refusal.code == Code::NoSuchUpload => S3Facts::default(),
            Err(refusal) => return Err(refusal),
        };
        let precondition = match condition {
            Condition::None => Precondition::None,
            condition => precondition(&bucket, &key, &condition).await?,
        };
        let made =
            bucket.complete_upload(&key, upload, asked, facts, precondition).await.map_err(|error| {
                let refusal = Refusal::from(error);
                // Another request sent a part again just now.
                let is_part = refusal.code == Code::InvalidArgument;
                if is_part { Refusal { code: Code::InvalidPart, ..refusal } } else { refusal }
            })?;
        Ok(Done::of(made, 0))
    }

    /// Gives up an upload.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`, `AccessDenied`.
    pub async fn abort_upload(&self, named: Named<'_>) -> Result<(), Refusal> {
        let (key, upload) = named.parse()?;
        let bucket = self.bucket(Right::Write, named.bucket, key.as_bytes())?;
        Ok(bucket.abort_upload(&key, upload).await?)
    }

    /// A page of the uploads of a bucket that are neither completed nor aborted.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn list_uploads(&self, bucket: &str, ask: ListUploads) -> Result<ListUploadsReply, Refusal> {
        let bucket = self.bucket(Right::List, bucket, &ask.prefix)?;
        Ok(bucket.uploads(ask).await?)
    }

    /// A page of the parts of an upload behind one, and whether there are more.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`, `AccessDenied`.
    pub async fn list_parts(
        &self,
        named: Named<'_>,
        after: u32,
        limit: usize,
    ) -> Result<(S3Facts, Vec<Part>, bool), Refusal> {
        let (key, upload) = named.parse()?;
        let bucket = self.bucket(Right::Write, named.bucket, key.as_bytes())?;
        let limit = u32::try_from(limit.clamp(1, LIST_PAGE_MAX)).unwrap_or(u32::MAX);
        let reply = bucket.parts(&key, upload, after, limit).await?;
        Ok((reply.s3.unwrap_or_default(), reply.parts, reply.more))
    }

    async fn all_parts(&self, named: Named<'_>) -> Result<(S3Facts, Vec<Part>), Refusal> {
        let mut all: Vec<Part> = Vec::new();
        loop {
            let after = all.last().map_or(0, |part| part.number);
            let (created, parts, more) = self.list_parts(named, after, LIST_PAGE_MAX).await?;
            all.extend(parts);
            if !more {
                return Ok((created, all));
            }
        }
    }
}

fn check_order(parts: &[(u32, String)]) -> Result<(), Refusal> {
    if parts.is_empty() {
        return Err(Refusal::new(Code::MalformedXML, "an upload is completed with one part at least"));
    }
    if parts.windows(2).any(|pair| pair[0].0 >= pair[1].0) {
        return Err(Refusal::new(Code::InvalidPartOrder, "the parts are not in the order of their numbers"));
    }
    Ok(())
}

fn wrong_part(number: u32) -> Refusal {
    let text =
        format!("part {number} was not sent, or its ETag is another one: name what its last answer said");
    Refusal::new(Code::InvalidPart, text)
}

/// Combines the checksums of the parts into those of the object.
fn put_together(
    created: &S3Facts,
    there: &[Part],
    asked: &[NamedPart],
    part_bytes_min: u64,
) -> Result<S3Facts, Refusal> {
    let mut parts: Vec<(&Part, &S3Facts)> = Vec::with_capacity(asked.len());
    for named in asked {
        let found = there.binary_search_by_key(&named.number, |part| part.number).ok();
        let part = found.and_then(|at| there.get(at)).and_then(|part| Some((part, part.s3.as_ref()?)));
        let part =
            part.filter(|(_, facts)| facts.md5 == named.md5).ok_or_else(|| wrong_part(named.number))?;
        parts.push(part);
    }
    let but_last = parts.split_last().map(|(_, but_last)| but_last).unwrap_or_default();
    if let Some((part, _)) = but_last.iter().find(|(part, _)| part.size < part_bytes_min) {
        let text = format!(
            "part {} has {} bytes: each part but the last has {part_bytes_min} or more",
            part.number, part.size
        );
        return Err(Refusal::new(Code::EntityTooSmall, text));
    }
    let md5s: Vec<u8> = parts.iter().flat_map(|(_, facts)| facts.md5.to_vec()).collect();
    let kind = parts.first().map_or(0, |(_, facts)| facts.checksum_kind);
    let is_alike = parts.iter().all(|(_, facts)| facts.checksum_kind == kind);
    let kind = ChecksumKind::try_from(kind).unwrap_or_default();
    let sums: Vec<(Bytes, u64)> =
        parts.iter().map(|(part, facts)| (facts.checksum.clone(), part.size)).collect();
    let checksum = is_alike.then(|| digest::combined(kind, created.checksum_of_parts, &sums)).flatten();
    let of_parts = created.checksum_of_parts && checksum.is_some();
    let part_checksums: Vec<u8> =
        sums.iter().filter(|_| checksum.is_some()).flat_map(|(sum, _)| sum.to_vec()).collect();
    let salts: Vec<u64> =
        parts.iter().filter_map(|(_, facts)| facts.encryption.as_ref()?.salts.first().copied()).collect();
    let encryption = created.encryption.clone().map(|encryption| Encryption { salts, ..encryption });
    Ok(S3Facts {
        md5: digest::md5(&md5s),
        parts: u32::try_from(parts.len()).unwrap_or(u32::MAX),
        checksum_kind: checksum.as_ref().map_or(0, |_| kind.into()),
        checksum: checksum.unwrap_or_default(),
        checksum_of_parts: of_parts,
        part_sizes: sizes(&parts),
        part_checksums: part_checksums.into(),
        encryption,
        ..Default::default()
    })
}

fn sizes(parts: &[(&Part, &S3Facts)]) -> Vec<PartSizes> {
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

    fn named(number: u32, byte: u8) -> NamedPart {
        NamedPart { number, md5: vec![byte; 16].into() }
    }

    /// The list has to be right in every way; what is wrong with it has a code of its own.
    #[test]
    fn lists_are_checked() {
        let there = [part(1, PART_BYTES_MIN, 1), part(2, PART_BYTES_MIN - 1, 2), part(7, 1, 7)];
        let of = |asked: &[NamedPart]| {
            put_together(&S3Facts::default(), &there, asked, PART_BYTES_MIN).map_err(|refusal| refusal.code)
        };
        let made = of(&[named(1, 1), named(7, 7)]).unwrap();
        assert_eq!((made.parts, made.checksum.len()), (2, 4));
        assert_eq!(made.part_checksums, [[1; 4], [7; 4]].concat());
        assert_eq!(
            made.part_sizes,
            [(1, PART_BYTES_MIN), (1, 1)].map(|(parts, size)| PartSizes { parts, size })
        );
        // MD5 of 16 bytes 01 and 16 bytes 07.
        assert_eq!(hex(&made.md5), hex(&digest::md5(&[vec![1; 16], vec![7; 16]].concat())));
        assert_eq!(of(&[named(1, 2)]), Err(Code::InvalidPart));
        assert_eq!(of(&[named(3, 3)]), Err(Code::InvalidPart));
        assert_eq!(of(&[named(1, 1), named(2, 2), named(7, 7)]), Err(Code::EntityTooSmall));
        let order = |numbers: &[u32]| {
            let parts: Vec<(u32, String)> = numbers.iter().map(|number| (*number, String::new())).collect();
            check_order(&parts).map_err(|refusal| refusal.code)
        };
        assert_eq!(order(&[1, 2]), Ok(()));
        assert_eq!(order(&[]), Err(Code::MalformedXML));
        assert_eq!([order(&[2, 1]), order(&[1, 1])], [Err(Code::InvalidPartOrder); 2]);
    }
}
