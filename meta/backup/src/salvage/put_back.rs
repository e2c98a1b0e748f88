//! Reads a version from its shards, and puts it under its key.
//!
//! Encrypted bytes stay as they are. The hints have the sealed key and the salts, so the gateways decrypt the new object like the lost
//! one. Only the MAC of a list of parts has to be made again, with the tenant key.

use std::collections::{BTreeMap, VecDeque};
use std::future::ready;

use bytes::Bytes;
use client::{Bucket, Precondition, PutError, PutOptions, Source, SourceError};
use env::Env;
use keys::TenantKeychain;
use proto::prost::Message;
use proto::text::with_causes;
use proto::wire::{Encryption, S3Facts};
use proto::{CommandId, ErrorCode, InvalidInput, ObjectKey, Version, wire};

use super::decide::{Candidate, StoredParts};
use super::plan::Part;
use super::read::{self, Disks};
use super::{Fate, MARK};

/// Puts a version if the precondition holds. Returns the new version of the key, or else the fate.
pub(super) async fn put_back<E: Env>(
    disks: &impl Disks,
    bucket: &Bucket<E>,
    key: &ObjectKey,
    candidate: &Candidate<'_>,
    precondition: Precondition,
    keys: Option<&TenantKeychain>,
) -> Result<Version, Fate> {
    let mark = BTreeMap::from([(MARK.to_owned(), candidate.version.put.to_string())]);
    let put = Put { disks, bucket, key, stripes: &candidate.version.parts, precondition, keys };
    let done = match (&candidate.version.upload, &candidate.stored) {
        (None, _) => put.whole(mark).await,
        (Some((upload, _)), Some(stored)) => put.complete(*upload, stored.clone()).await,
        (Some(_), None) => put.upload(mark).await,
    };
    done.map_err(|error| match error.code() {
        Some(ErrorCode::PreconditionFailed) => Fate::Superseded,
        _ => Fate::Failed(with_causes(&error)),
    })
}

struct Put<'a, E: Env, D> {
    disks: &'a D,
    bucket: &'a Bucket<E>,
    key: &'a ObjectKey,
    stripes: &'a [Part],
    precondition: Precondition,
    keys: Option<&'a TenantKeychain>,
}

impl<E: Env, D: Disks> Put<'_, E, D> {
    async fn whole(&self, user_metadata: BTreeMap<String, String>) -> Result<Version, PutError> {
        let (size_hint, precondition) = (Some(size_of_stripes(self.stripes)), self.precondition);
        let options = PutOptions { user_metadata, precondition, size_hint, ..PutOptions::default() };
        let facts = with_key(encryption_of(self.stripes)?.1);
        let source = StripeSource::new(self.disks, self.stripes);
        Ok(self.bucket.put_described(self.key, source, options, facts).await?.0.version)
    }

    /// Puts the version as a new upload with the same parts, since each part may have a salt of its own.
    async fn upload(&self, user_metadata: BTreeMap<String, String>) -> Result<Version, PutError> {
        let s3 = with_key(encryption_of(self.stripes)?.1);
        let create = wire::CreateUpload { user_metadata, s3, is_hidden: true, ..Default::default() };
        let upload = self.bucket.create_upload(self.key, create).await?;
        let done = self.complete(upload, StoredParts::new()).await;
        if done.is_err() {
            // If this fails, the cluster aborts the upload after a week.
            drop(self.bucket.abort_upload(self.key, upload).await);
        }
        done
    }

    /// Puts the parts that an open upload lacks, and completes it.
    async fn complete(&self, upload: CommandId, mut parts: StoredParts) -> Result<Version, PutError> {
        for stripes in self.stripes.chunk_by(|one, other| one.number == other.number) {
            let number = stripes.first().map_or(0, |stripe| stripe.number);
            if parts.contains_key(&number) {
                continue;
            }
            let ((hinted, encryption), size) = (encryption_of(stripes)?, size_of_stripes(stripes));
            let s3 =
                encryption.map(|encryption| S3Facts { encryption: Some(encryption), ..Default::default() });
            let (source, facts) = (StripeSource::new(self.disks, stripes), ready(Ok(s3.clone())));
            self.bucket.put_part(self.key, (upload, number), source, Some(size), hinted, facts).await?;
            parts.insert(number, wire::Part { number, size, s3, modified_ms: 0 });
        }
        let md5 = |part: &wire::Part| part.s3.as_ref().map(|facts| facts.md5.clone()).unwrap_or_default();
        let named =
            parts.values().map(|part| wire::NamedPart { number: part.number, md5: md5(part) }).collect();
        let mut facts = completed(encryption_of(self.stripes)?.1, &parts);
        if let Some(keys) = self.keys {
            keys.authenticate_parts(self.bucket.tenant().as_str(), &mut facts)
                .map_err(|error| InvalidInput::new(error.to_string()))?;
        }
        Ok(self.bucket.complete_upload(self.key, upload, named, facts, self.precondition).await?.version)
    }
}

fn size_of_stripes(stripes: &[Part]) -> u64 {
    stripes.iter().map(|stripe| u64::from(stripe.bytes)).sum()
}

/// The encryption of the put that wrote the first stripe: as its hints have it, and as the metadata has it.
fn encryption_of(stripes: &[Part]) -> Result<(Bytes, Option<Encryption>), InvalidInput> {
    let hinted = stripes.first().map(|stripe| stripe.encryption.clone()).unwrap_or_default();
    let parsed = (!hinted.is_empty()).then(|| Encryption::decode(hinted.clone())).transpose();
    let parsed =
        parsed.map_err(|error| InvalidInput::new(format!("its hint has an invalid encryption: {error}")))?;
    Ok((hinted, parsed.map(|encryption| Encryption { from: 0, ..encryption })))
}

/// The S3 metadata of an object that has only the salt 0.
fn with_key(encryption: Option<Encryption>) -> Option<S3Facts> {
    let encryption = Some(Encryption { salts: Vec::new(), ..encryption? });
    Some(S3Facts { encryption, ..Default::default() })
}

/// The S3 metadata of a completed upload. The parts of a long put share the salt 0; those of other uploads each have their own.
fn completed(encryption: Option<Encryption>, parts: &StoredParts) -> S3Facts {
    let salt = |part: &wire::Part| part.s3.as_ref()?.encryption.as_ref()?.salts.first().copied();
    let salts: Vec<u64> = parts.values().filter_map(salt).collect();
    if salts.iter().all(|salt| *salt == 0) {
        return with_key(encryption).unwrap_or_default();
    }
    let count = |parts: usize| u32::try_from(parts).unwrap_or(u32::MAX);
    let sizes: Vec<u64> = parts.values().map(|part| part.size).collect();
    let run = |alike: &[u64]| Some(wire::PartSizes { parts: count(alike.len()), size: *alike.first()? });
    S3Facts {
        parts: count(parts.len()),
        part_sizes: sizes.chunk_by(|one, other| one == other).filter_map(run).collect(),
        encryption: encryption.map(|encryption| Encryption { salts, ..encryption }),
        ..Default::default()
    }
}

/// The bytes of the stripes of one put. One stripe is in memory at a time.
struct StripeSource<'a, D> {
    disks: &'a D,
    codecs: read::Codecs,
    waiting: std::slice::Iter<'a, Part>,
    ready: VecDeque<Bytes>,
}

impl<'a, D> StripeSource<'a, D> {
    fn new(disks: &'a D, stripes: &'a [Part]) -> Self {
        Self { disks, codecs: read::Codecs::default(), waiting: stripes.iter(), ready: VecDeque::new() }
    }
}

impl<D: Disks> Source for StripeSource<'_, D> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.ready.is_empty()
            && let Some(stripe) = self.waiting.next()
        {
            let pieces = if stripe.is_recoded() {
                read::verified(self.disks, &self.codecs, stripe).await
            } else {
                read::part(self.disks, &self.codecs, stripe).await
            };
            self.ready = pieces.map_err(SourceError::new)?.into();
        }
        self.ready.read(max).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A completed upload has the salts and sizes with which a gateway decrypts it. A long put has one key stream.
    #[test]
    fn encryption_survives() {
        let key = |salts: &[u64]| Encryption {
            sealed_key: "key".into(),
            salts: salts.to_vec(),
            ..Default::default()
        };
        let facts = |salts: [u64; 3]| {
            let part = |(number, (salt, size))| {
                let s3 = Some(S3Facts { encryption: Some(key(&[salt])), ..Default::default() });
                (number, wire::Part { number, size, s3, modified_ms: 0 })
            };
            completed(
                Some(key(&salts[..1])),
                &(1..).zip(salts.into_iter().zip([20, 20, 7])).map(part).collect(),
            )
        };
        let part_sizes = [(2, 20), (1, 7)].map(|(parts, size)| wire::PartSizes { parts, size }).to_vec();
        let salted =
            S3Facts { parts: 3, part_sizes, encryption: Some(key(&[5, 6, 9])), ..Default::default() };
        assert_eq!(facts([5, 6, 9]), salted);
        assert_eq!(facts([0; 3]), S3Facts { encryption: Some(key(&[])), ..Default::default() });
    }
}
