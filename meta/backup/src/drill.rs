//! Proves that a restored state is whole, and leads to the bytes of its objects.

use client::{Admin, GetError, GetOptions};
use env::{Env, Snapshots};
use keys::verify::{Verdict, cipher_of, sample_bytes};
use keys::{SealingKeyRing, TenantKeychain};
use meta::raft::Replica;
use meta::state::apply::restored::{Census, census};
use meta::state::checks::verify;
use meta::state::features::get;
use proto::limits::NULL_VERSION;
use proto::text::quoted;
use proto::{ErrorCode, wire};

use crate::Error;
use crate::keys::KeyCounts;

/// Larger states are only counted, since the check of all references keeps each extent in memory.
const VERIFIED_EXTENTS_MAX: u64 = 2_000_000;
/// Of a larger object only this beginning is read.
const READ_BYTES_MAX: u64 = 64 << 20;

/// The results of a drill.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evidence {
    /// The counted rows.
    pub census: Census,
    /// Whether every reference between rows was followed.
    pub are_references_verified: bool,
    /// Objects that were read with the restored state, with valid checksums.
    pub objects_read: u64,
    /// Their bytes.
    pub bytes_read: u64,
    /// Sampled objects that cannot be read, and that the cluster has deleted or replaced since the backup.
    pub objects_gone: u64,
    /// The keys, and the versions that need them.
    pub keys: KeyCounts,
    /// The objects that were read, and decrypted too.
    pub objects_decrypted: u64,
    /// Each discrepancy, in a sentence. The drill has passed if there is none.
    pub findings: Vec<String>,
    /// The number of findings that are about keys.
    pub key_findings: usize,
}

/// Checks the state, and reads about `sample` of its objects from the storage nodes. With a ring, it also opens all keys, and decrypts
/// the sample.
///
/// # Errors
///
/// When the state cannot be read.
pub async fn run<E: Env, K: Snapshots>(
    admin: &Admin<E>,
    state: &Replica<K>,
    sample: u64,
    ring: Option<SealingKeyRing>,
) -> Result<Evidence, Error> {
    let mut keychain = ring.map(TenantKeychain::new);
    let mut evidence = state.read(|state, kv| {
        let (census, totals) = (census(state, kv, sample)?, state.totals());
        let are_references_verified = totals.extents <= VERIFIED_EXTENTS_MAX;
        let mut findings = if are_references_verified { verify::verify(state, kv)? } else { Vec::new() };
        let (counted, expected) = (
            [census.objects, census.object_bytes, census.extents],
            [totals.objects, totals.object_bytes, totals.extents],
        );
        if counted != expected {
            findings.push(format!(
                "the rows have {counted:?} objects, bytes and extents, and the counters say {expected:?}"
            ));
        }
        let others = findings.len();
        let keys = crate::keys::check(state, kv, keychain.as_mut(), &mut findings)?;
        let key_findings = findings.len() - others;
        Ok::<_, Error>(Evidence {
            census,
            keys,
            key_findings,
            are_references_verified,
            findings,
            ..Default::default()
        })
    })?;
    for call in std::mem::take(&mut evidence.census.sample) {
        let name = format!("{}/{}/{}", call.tenant, call.bucket, quoted(&call.key));
        let read = match state.read(|state, kv| get::get_object(state, kv, &call)) {
            Ok(answer) => read(admin, call, answer, keychain.as_ref()).await,
            Err(error) => Err(error.to_string()),
        };
        match read {
            Ok(Some((bytes, is_decrypted))) => {
                evidence.objects_decrypted += u64::from(is_decrypted);
                (evidence.objects_read, evidence.bytes_read) =
                    (evidence.objects_read + 1, evidence.bytes_read + bytes)
            }
            Ok(None) => evidence.objects_gone += 1,
            Err(error) => evidence.findings.push(format!("{name} cannot be read: {error}")),
        }
    }
    Ok(evidence)
}

/// The bytes that were read, and whether they were decrypted. `None` if the places of the restored state have failed, and the
/// cluster no longer has the version.
async fn read<E: Env>(
    admin: &Admin<E>,
    call: wire::GetObject,
    answer: wire::GetObjectReply,
    keychain: Option<&TenantKeychain>,
) -> Result<Option<(u64, bool)>, String> {
    let wire::Object { size, version, named, s3: facts, .. } = answer.object.clone().unwrap_or_default();
    let version = if named { version } else { NULL_VERSION };
    // The check of the keys has reported those that do not open.
    let cipher = keychain.zip(facts).and_then(|(keys, facts)| cipher_of(keys, &call.tenant, &facts).ok()?);
    let bytes = sample_bytes(cipher.as_ref(), size, READ_BYTES_MAX);
    let options = GetOptions { range: (bytes < size).then_some(0..bytes), timeout: None };
    let stream = admin
        .open_described(wire::GetObject { version, ..call }, answer, options)
        .map_err(|error| error.to_string())?;
    match keys::verify::object(stream.keep_extents(), cipher, |_| async {}).await {
        Ok(Verdict::Spoilt(reason)) => Err(reason),
        Ok(verdict) => Ok(Some((bytes, verdict == Verdict::Decrypted))),
        Err(GetError::Changed { .. }) => Ok(None),
        Err(error) => match error.code() {
            Some(ErrorCode::NoSuchBucket | ErrorCode::NoSuchTenant) => Ok(None),
            _ => Err(error.to_string()),
        },
    }
}
