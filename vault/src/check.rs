//! Proves recovery points without their source: it computes their digests again from the rows, and reads bytes.

use std::sync::Arc;

use client::Cluster;
use env::{Env, Rng};
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use keys::verify::{Verdict, cipher_of, sample_bytes};
use keys::{KeyError, KeyId, SealingKeyRing, TenantKeychain};
use proto::prost::Message;
use proto::text::quoted;
use proto::wire::{self, Collection, CopyRow, Point, RowName, Summary};
use serde::{Deserialize, Serialize};

use crate::task::spawned;
use crate::{Error, Link, Rows};

/// The versions that are read at once.
const READS_AT_ONCE: usize = 16;
/// A sample has at most this many bytes of a version.
const SAMPLE_BYTES_MAX: u64 = 1 << 30;
/// Further faults are only counted.
const FAULTS_MAX: usize = 1000;

/// The check of a vault.
#[derive(Debug)]
pub struct Check<E: Env> {
    /// The vault, with the certificate of an operator or a reader.
    pub vault: Cluster<E>,
    /// About this many versions of each bucket are read; `None` for all.
    pub sample: Option<u64>,
    /// With this ring, all tenant keys, access keys and keys of objects are opened, and encrypted versions are compared with their ETags.
    pub sealing: Option<SealingKeyRing>,
    /// Limits the reads.
    pub link: Arc<Link>,
}

/// The results so far, and the place at which a check continues.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckState {
    /// The versions and markers whose rows were checked.
    pub versions: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The versions that were read.
    pub versions_read: u64,
    /// The bytes that were read.
    pub bytes_read: u64,
    /// The versions that were decrypted. Those that were read whole match their ETags.
    pub decrypted: u64,
    /// The access keys that the sealing key opens.
    pub access_keys: u64,
    /// The tenant keys that it opens.
    pub tenant_keys: u64,
    /// The versions that no key opens any more, since the source has erased their tenant key.
    pub erased: u64,
    /// The versions that only their owners can decrypt (SSE-C).
    pub with_customer_keys: u64,
    /// The number of all faults.
    pub faults: u64,
    /// The faults that are keys which the sealing key does not open.
    pub unopened: u64,
    /// The first faults.
    pub findings: Vec<String>,
    /// The last collection that was checked to its end.
    finished: Option<(String, String)>,
    /// Within the next collection: the encoded name of the last row, and the encoded summary up to it.
    partial: Option<(Vec<u8>, Vec<u8>)>,
}

impl CheckState {
    fn fault(&mut self, of: &Collection, text: &str) {
        self.faults += 1;
        self.findings.extend((self.findings.len() < FAULTS_MAX).then(|| format!("{of}: {text}")));
    }
}

/// The result for one row.
enum Seen {
    Row,
    AccessKey,
    TenantKeys(u64),
    Erased,
    /// The sealing key does not open the key of this subject, for this reason.
    Unopened(String, KeyError),
    Bytes {
        bytes: u64,
        is_decrypted: bool,
    },
}

fn encryption(row: &CopyRow) -> Option<&wire::Encryption> {
    row.object().s3.as_ref()?.encryption.as_ref()
}

impl<E: Env> Check<E> {
    /// Checks one point. One `state` serves several collections in the order of their names, and lets a repeated call continue.
    /// `progress` gets it after each row.
    ///
    /// # Errors
    ///
    /// When the vault's metadata service fails, or the point expires. Faults of the point are in `state`.
    pub async fn point(
        self: &Arc<Self>,
        of: &Collection,
        point: &Point,
        state: &mut CheckState,
        progress: &mut (dyn FnMut(&CheckState) + Send),
    ) -> Result<(), Error> {
        let names = Some((of.tenant.clone(), of.bucket.clone()));
        if state.finished >= names {
            return Ok(());
        }
        let partial = state
            .partial
            .as_ref()
            .and_then(|(name, sum)| RowName::decode(&name[..]).ok().zip(Summary::decode(&sum[..]).ok()));
        let (after, summary) = partial.unzip();
        let mut summary = summary.unwrap_or_default();
        let stated = point.summary();
        let mut has_encrypted = false;
        let rows = try_unfold(Rows::new(&self.vault, of, point.number, after), |mut rows| async {
            Ok(rows.next().await.map_err(Error::Local)?.map(|row| (row, rows)))
        });
        let keys = Arc::new(self.keys_for(of).await.map_err(Error::Local)?);
        let inspect = |row: CopyRow| {
            let is_first_encrypted = encryption(&row).is_some_and(|it| !it.is_customers)
                && !std::mem::replace(&mut has_encrypted, true);
            let is_drawn = self
                .sample
                .is_none_or(|sample| self.vault.env().rng().u64() % stated.versions.max(1) < sample);
            let check = self.clone();
            let of = of.clone();
            let reads = is_drawn || is_first_encrypted;
            let keys = keys.clone();
            let work = async move {
                Ok::<_, Error>((check.row(&of, &row, Option::as_ref(&keys), reads).await, row))
            }
            .boxed();
            if reads { spawned(self.vault.env(), "check a version", work) } else { work }
        };
        let mut inspected = rows.map_ok(inspect).try_buffered(READS_AT_ONCE).boxed();
        while let Some((seen, row)) = inspected.try_next().await? {
            match seen {
                Ok(Seen::Row) => {}
                Ok(Seen::AccessKey) => state.access_keys += 1,
                Ok(Seen::TenantKeys(keys)) => state.tenant_keys += keys,
                Ok(Seen::Erased) => state.erased += 1,
                Ok(Seen::Unopened(subject, reason)) => {
                    state.unopened += 1;
                    state.fault(of, &format!("the sealing key does not open {subject}: {reason}"));
                }
                Ok(Seen::Bytes { bytes, is_decrypted }) => {
                    (state.versions_read, state.bytes_read) =
                        (state.versions_read + 1, state.bytes_read + bytes);
                    state.decrypted += u64::from(is_decrypted);
                }
                Err(Error::Remote(error)) => return Err(Error::Local(error)),
                Err(error) => state.fault(of, &error.of(row.object()).to_string()),
            }
            if !row.is_record() {
                state.versions += 1;
                state.bytes = state.bytes.saturating_add(row.object().size);
            }
            state.with_customer_keys += u64::from(encryption(&row).is_some_and(|it| it.is_customers));
            summary.insert(&row);
            state.partial = Some((row.name().encode_to_vec(), summary.encode_to_vec()));
            progress(state);
        }
        if summary != stated {
            state.fault(
                of,
                &format!("the rows of point {} do not have the digest that the source stated", point.number),
            );
        }
        (state.finished, state.partial) = (names, None);
        Ok(())
    }

    async fn keys_for(&self, of: &Collection) -> Result<Option<TenantKeychain>, client::Error> {
        let Some(ring) = self.sealing.as_ref().filter(|_| of.is_bucket()) else { return Ok(None) };
        let (row, mut chain) = (
            crate::keys::of_tenant(&self.vault, &of.tenant).await?,
            TenantKeychain::new(ring.with_retired()),
        );
        // A key that stays closed keeps its last error, and an erasure is no fault.
        row.keys.iter().chain(&row.erased).for_each(|key| drop(chain.add(&of.tenant, key)));
        Ok(Some(chain))
    }

    /// Opens the keys in a record of a tenant. A take-over gets exactly these wraps, so those of other points do not count.
    fn record(&self, of: &Collection, row: &CopyRow) -> Seen {
        let Some(ring) = self
            .sealing
            .as_ref()
            .filter(|_| !of.is_audit() && !of.is_bucket())
            .map(SealingKeyRing::with_retired)
        else {
            return Seen::Row;
        };
        if let Some(record) = row.tenant_record() {
            let keys = record.keys.unwrap_or_default().keys;
            let mut chain = TenantKeychain::new(ring);
            let unopened = |key: &wire::TenantKey| {
                Some(Seen::Unopened(
                    format!("tenant key {}", KeyId(key.id)),
                    chain.add(&of.tenant, key).err()?,
                ))
            };
            return keys.iter().find_map(unopened).unwrap_or(Seen::TenantKeys(keys.len() as u64));
        }
        if row.author_record().is_some() {
            return Seen::Row;
        }
        match ring.open_secret(&wire::AccessKey::decode(row.record.clone()).unwrap_or_default()) {
            Ok(_) => Seen::AccessKey,
            Err(error) => Seen::Unopened(format!("access key {}", quoted(&row.object().key)), error),
        }
    }

    async fn row(
        &self,
        of: &Collection,
        row: &CopyRow,
        keys: Option<&TenantKeychain>,
        reads: bool,
    ) -> Result<Seen, Error> {
        let object = row.object();
        if row.is_record() {
            return Ok(self.record(of, row));
        }
        let cipher = match keys
            .zip(object.s3.as_ref())
            .map_or(Ok(None), |(keys, facts)| cipher_of(keys, &of.tenant, facts))
        {
            Ok(cipher) => cipher,
            Err(KeyError::Erased(..)) => return Ok(Seen::Erased),
            Err(error) => {
                return Ok(Seen::Unopened(
                    format!("version {:016x} of {}", object.version, quoted(&object.key)),
                    error,
                ));
            }
        };
        if !reads || object.is_marker || row.is_missing {
            return Ok(Seen::Row);
        }
        let bytes =
            sample_bytes(cipher.as_ref(), object.size, self.sample.map_or(u64::MAX, |_| SAMPLE_BYTES_MAX));
        let stream = self.vault.open_row(of, &row.name(), None, 0..bytes).await?;
        match keys::verify::object(stream, cipher, |bytes| self.link.pass(self.vault.env().clock(), bytes))
            .await?
        {
            Verdict::Spoilt(reason) => Err(Error::Unreadable(reason)),
            verdict => Ok(Seen::Bytes { bytes, is_decrypted: verdict == Verdict::Decrypted }),
        }
    }
}
