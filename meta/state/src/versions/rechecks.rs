//! Checks the decisions of gateways again. A gateway decides on rows that it has read, and these rows may change before its
//! command is applied.
//!
//! From level 3 on, `apply` makes these checks. Below that level the log must not have their fields, so the leader [removes
//! them](strip). Only the check of a completion cannot wait for the level: the leader makes it before it proposes the command.

use std::collections::BTreeMap;

use proto::prost::Message;
use proto::wire::command::Action;
use proto::{ErrorCode, Level, wire};

use super::s3_metadata::MAC_BYTES;
use crate::db::error::{Result, corrupt, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;

/// Removes the fields that only servers of level 3 know.
pub fn strip(action: &mut Action) {
    if let Action::CopyObject(copy) = action {
        copy.expected = None;
    }
    if let Action::CommitObject(wire::CommitObject { s3: Some(facts), .. })
    | Action::CreateUpload(wire::CreateUpload { s3: Some(facts), .. })
    | Action::CompleteUpload(wire::CompleteUpload { s3: Some(facts), .. })
    | Action::CopyObject(wire::CopyObject { s3: Some(facts), .. }) = action
    {
        facts.assumes_plain_bucket = false;
    }
}

/// The S3 metadata as it is stored in a row.
pub(crate) fn stored(facts: Option<wire::S3Facts>) -> Option<wire::S3Facts> {
    facts.map(|facts| wire::S3Facts { assumes_plain_bucket: false, ..facts })
}

/// Refuses an unencrypted object if its bucket has begun to ask for encryption since the gateway looked. From level 5 on, no service
/// puts such an object, whether it has looked or not.
pub(crate) fn check_plain_bucket(
    tx: &Tx<'_>,
    level: Level,
    bucket: &wire::BucketRow,
    facts: Option<&wire::S3Facts>,
) -> Result<()> {
    let assumes_plain_bucket = facts.is_some_and(|facts| facts.assumes_plain_bucket);
    let is_plain = facts.is_none_or(|facts| facts.encryption.is_none());
    let is_of_service = level >= Level::SERVICES && tx.caller.as_ref().is_some_and(wire::Holder::is_service);
    if !(assumes_plain_bucket || is_plain && is_of_service) {
        return Ok(());
    }
    let settings = tx.get(t::BUCKET_SETTINGS, &t::number_key(bucket.id))?.unwrap_or_default();
    let settings = wire::BucketEncryption::decode(settings)
        .map_err(|error| corrupt("a row of bucket_settings does not parse").because(error))?;
    if settings.encrypts {
        let remedy = if assumes_plain_bucket {
            " now: send the object again"
        } else {
            ": put the object with the crate cadole of 0.5.0 or later, or through an S3 gateway"
        };
        let sentence = format!("bucket {} asks for encryption{remedy}", bucket.name);
        return Err(refuse(ErrorCode::WrongBucketState, sentence));
    }
    Ok(())
}

/// Refuses a copy whose source is not as the gateway has seen it.
pub(crate) fn check_source(
    expected: &wire::SourceExpectation,
    source: &wire::ObjectRow,
    is_latest: bool,
) -> Result<()> {
    let wire::SourceExpectation { is_latest: must_be_latest, tags } = expected;
    let no_tags = BTreeMap::new();
    let found = source.s3.as_ref().map_or(&no_tags, |facts| &facts.tags);
    let change = if *must_be_latest && !is_latest {
        "was replaced or deleted"
    } else if tags.as_ref().is_some_and(|tags| tags.tags != *found) {
        "has other tags now"
    } else {
        return Ok(());
    };
    Err(refuse(ErrorCode::PreconditionFailed, format!("the source of the copy {change}: copy it again")))
}

/// Compares the S3 metadata that a gateway has `made` with the parts that become the object, and takes the salts from these parts.
///
/// A part that is sent again has the same MD5, but its bytes are encrypted with a new salt. `created` is the upload's S3 metadata.
pub(crate) fn completed_facts(
    created: Option<&wire::S3Facts>,
    parts: &[&wire::PartRow],
    mut made: wire::S3Facts,
) -> Result<wire::S3Facts> {
    let differs = |property: &str| {
        invalid(format!(
            "the parts have {property} than the completion names: list the parts, and complete again"
        ))
    };
    let key = key_of(created);
    if key_of(Some(&made)) != key
        || parts.iter().any(|part| part.s3.is_some() && key_of(part.s3.as_ref()) != key)
    {
        return Err(differs("another encryption"));
    }
    let mut salts: Vec<u64> = parts.iter().flat_map(|part| salts_of(part)).copied().collect();
    // An object that came in one request has no parts in its S3 metadata, and the salt 0.
    if made.parts == 0 {
        salts.retain(|salt| *salt != 0);
    } else if made.parts as usize != parts.len() {
        return Err(differs("another number"));
    }
    if key.is_some() && salts.len() != made.parts as usize {
        return Err(differs("other salts"));
    }
    let sizes =
        made.part_sizes.iter().flat_map(|alike| std::iter::repeat_n(alike.size, alike.parts as usize));
    if (!salts.is_empty() || !made.part_sizes.is_empty()) && !sizes.eq(parts.iter().map(|part| part.size)) {
        return Err(differs("other sizes"));
    }
    if !has_checksums(parts, &made) {
        return Err(differs("other checksums"));
    }
    if let Some(encryption) = &mut made.encryption {
        // The MAC of the authenticated format covers the salts, so only the gateway can correct them.
        if encryption.tenant_key().is_some() && made.parts > 0 {
            if encryption.mac.len() != MAC_BYTES {
                return Err(invalid("the completion does not authenticate its parts: upgrade the gateway"));
            }
            if encryption.salts != salts {
                return Err(differs("other salts"));
            }
        }
        encryption.salts = salts;
    }
    Ok(made)
}

fn key_of(facts: Option<&wire::S3Facts>) -> Option<(&[u8], bool)> {
    facts?.encryption.as_ref().map(|encryption| (&encryption.sealed_key[..], encryption.is_customers))
}

fn salts_of(part: &wire::PartRow) -> &[u64] {
    part.s3.as_ref().and_then(|facts| facts.encryption.as_ref()).map_or(&[], |encryption| &encryption.salts)
}

/// A part that was sent again with another kind of checksum cannot be compared. Its MD5 says that it has the same bytes.
fn has_checksums(parts: &[&wire::PartRow], made: &wire::S3Facts) -> bool {
    let length = made.part_checksums.len().checked_div(parts.len()).filter(|length| *length > 0);
    let Some(length) = length else { return made.part_checksums.is_empty() };
    parts.iter().zip(made.part_checksums.chunks(length)).all(|(part, checksum)| {
        let comparable = part.s3.as_ref().filter(|facts| facts.checksum_kind == made.checksum_kind);
        comparable.is_none_or(|facts| facts.checksum == checksum)
    })
}
