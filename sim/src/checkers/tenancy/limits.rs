//! A value at its limit is accepted and can be read again, and the next larger one is refused.

use std::collections::BTreeMap;

use meta::state::tenants::{self, access_keys};
use proto::ErrorCode;
use proto::limits::{
    ACCESS_KEY_BYTES_MAX, CORS_BYTES_MAX, DELETE_KEYS_MAX, EXPIRY_RULE_ID_BYTES_MAX, EXPIRY_RULES_MAX,
    GRANTS_MAX, KEY_BYTES_MAX, OLDER_KEPT_MAX, S3_HEADERS_BYTES_MAX, STORAGE_CLASS_BYTES_MAX,
    TAG_NAME_CHARS_MAX, TAGS_MAX,
};
use proto::wire::command::Action;
use proto::wire::{self, AccessKey, ChecksumKind, ExpiryRule, S3Facts};

use super::{Checked, NAME, Tenancy, of_bucket, same};

/// A limit, and the change that gives a message a value of some size.
type Limit<T> = (usize, fn(&mut T, usize));

const OF_FACTS: [Limit<S3Facts>; 9] = [
    (16, |facts, size| facts.md5 = text(size).into()),
    (4, |facts, size| checksum(facts, ChecksumKind::Crc32c, size)),
    (20, |facts, size| checksum(facts, ChecksumKind::Sha1, size)),
    (32, |facts, size| checksum(facts, ChecksumKind::Sha256, size)),
    (0, |facts, size| facts.part_checksums = text(size).into()),
    (STORAGE_CLASS_BYTES_MAX, |facts, size| facts.storage_class = text(size)),
    (S3_HEADERS_BYTES_MAX, |facts, size| facts.headers = named(size)),
    (TAG_NAME_CHARS_MAX, |facts, size| facts.tags = named(size)),
    (TAGS_MAX, |facts, size| facts.tags = (1..=size).flat_map(named).collect()),
];

const OF_KEYS: [Limit<AccessKey>; 5] = [
    (ACCESS_KEY_BYTES_MAX, |key, size| key.id = text(size)),
    (0, |key, size| key.description = "\n".repeat(size)),
    (512, |key, size| key.sealed_secret = text(size).into()),
    (GRANTS_MAX, |key, size| key.grants = vec![grant(0); size]),
    (KEY_BYTES_MAX, |key, size| key.grants = vec![grant(size)]),
];

const OF_RULES: [Limit<Vec<ExpiryRule>>; 4] = [
    (EXPIRY_RULES_MAX, |rules, size| rules.extend((0..size).map(|id| rule(id.to_string())))),
    (EXPIRY_RULE_ID_BYTES_MAX, |rules, size| rules.push(rule(text(size)))),
    (OLDER_KEPT_MAX as usize, |rules, size| {
        rules.push(ExpiryRule { older_kept: size.try_into().unwrap_or(u32::MAX), ..rule(text(1)) })
    }),
    (0, |rules, size| rules.resize(size, ExpiryRule::default())),
];

pub(super) fn check(tenancy: &mut Tenancy) -> Checked {
    for (limit, change) in OF_FACTS {
        around(tenancy, limit, |command_id, size| {
            let mut facts = S3Facts::default();
            change(&mut facts, size);
            Action::CommitObject(of_bucket!(CommitObject { key: NAME.into(), s3: Some(facts), command_id }))
        })?;
    }
    for (limit, change) in OF_RULES {
        around(tenancy, limit, |command_id, size| {
            let mut expiry = wire::ExpiryRules::default();
            change(&mut expiry.rules, size);
            Action::SetBucket(of_bucket!(SetBucket { expiry: Some(expiry), command_id }))
        })?;
    }
    around(tenancy, DELETE_KEYS_MAX, |command_id, size| {
        let (keys, versions) = (vec![NAME.into(); size], vec![1; size]);
        Action::DeleteObjects(wire::DeleteObjects {
            tenant: NAME.to_owned(),
            bucket: NAME.to_owned(),
            keys,
            versions,
            command_id,
            ..Default::default()
        })
    })?;
    check_cors(tenancy)?;
    check_keys(tenancy)
}

fn check_cors(tenancy: &mut Tenancy) -> Checked {
    let rules =
        |count| vec![wire::CorsRule { origins: vec![text(CORS_BYTES_MAX / 2)], ..Default::default() }; count];
    around(tenancy, 1, |command_id, count| {
        Action::SetBucket(of_bucket!(SetBucket {
            cors: Some(wire::CorsRules { rules: rules(count) }),
            command_id
        }))
    })?;
    let get = wire::GetCorsRules { bucket: NAME.to_owned() };
    same("CORS rules", tenants::list::get_cors_rules(&tenancy.machine, &tenancy.rows, &get)?.rules, rules(1))
}

/// The list has the accepted keys that were not deleted, and never a secret.
fn check_keys(tenancy: &mut Tenancy) -> Checked {
    // After a rotation, the cluster accepts only secrets that its present key has sealed.
    if !tenancy.machine.sealing().retired.is_empty() {
        return Ok(());
    }
    for (number, (limit, change)) in OF_KEYS.into_iter().enumerate() {
        around(tenancy, limit, |command_id, size| {
            let (id, tenant) = (format!("{number}-{size}"), NAME.to_owned());
            let mut key = AccessKey {
                id,
                tenant,
                sealed_secret: NAME.into(),
                grants: vec![grant(0)],
                ..Default::default()
            };
            change(&mut key, size);
            Action::AddAccessKey(wire::AddAccessKey { key: Some(key), command_id })
        })?;
    }
    tenancy.run(Action::DeleteAccessKey(wire::DeleteAccessKey {
        id: text(ACCESS_KEY_BYTES_MAX),
        command_id: tenancy.id(),
    }))?;
    let keys = access_keys::list(&tenancy.machine, &wire::ListAccessKeys { tenant: NAME.to_owned() })?.keys;
    same(
        "lengths of listed secrets",
        keys.iter().map(|key| key.sealed_secret.len()).collect(),
        vec![0; OF_KEYS.len() - 1],
    )
}

/// Executes the command for the size `limit`, and for the next size.
fn around(tenancy: &mut Tenancy, limit: usize, action: impl Fn(bytes::Bytes, usize) -> Action) -> Checked {
    tenancy.run(action(tenancy.id(), limit))?;
    let beyond = action(tenancy.id(), limit + 1);
    same(
        &format!("{:.300}", format!("{beyond:?}")),
        tenancy.refusal(beyond)?,
        Some(ErrorCode::InvalidRequest),
    )
}

fn text(size: usize) -> String {
    "x".repeat(size)
}

/// One empty value with a name of this size.
fn named(size: usize) -> BTreeMap<String, String> {
    [(text(size), String::new())].into()
}

fn checksum(facts: &mut S3Facts, kind: ChecksumKind, size: usize) {
    (facts.checksum_kind, facts.checksum) = (kind.into(), text(size).into());
}

fn grant(prefix_bytes: usize) -> wire::Grant {
    wire::Grant {
        bucket: NAME.to_owned(),
        prefix: text(prefix_bytes).into(),
        rights: vec![wire::Right::Read.into()],
    }
}

fn rule(id: String) -> ExpiryRule {
    ExpiryRule { id, markers: true, ..Default::default() }
}
