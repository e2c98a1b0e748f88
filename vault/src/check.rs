//! Proves recovery points without their source: it computes their digests again from the rows, and reads bytes.

use std::sync::Arc;

use client::Cluster;
use env::{Env, Rng};
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use proto::prost::Message;
use proto::text::quoted;
use proto::wire::{self, Collection, CopyRow, Point, RowName, Summary};
use s3::SealingKey;
use s3::cipher::Cipher;
use s3::verify::EtagCheck;
use serde::{Deserialize, Serialize};

use crate::route::read;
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
    /// With this key, all access keys and all keys of objects are opened, and encrypted versions are compared with their ETags.
    pub sealing: Option<SealingKey>,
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
    /// The versions that were decrypted, and match their ETags.
    pub decrypted: u64,
    /// The access keys that the sealing key opens.
    pub access_keys: u64,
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
    /// The sealing key does not open the key of this subject.
    Unopened(String),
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
        let (mut summary, stated, mut has_encrypted) = (summary.unwrap_or_default(), point.summary(), false);
        let rows = try_unfold(Rows::new(&self.vault, of, point.number, after), |mut rows| async {
            Ok(rows.next().await.map_err(Error::Local)?.map(|row| (row, rows)))
        });
        let inspect = |row: CopyRow| {
            let is_first_encrypted = encryption(&row).is_some_and(|it| !it.is_customers)
                && !std::mem::replace(&mut has_encrypted, true);
            let is_drawn = self
                .sample
                .is_none_or(|sample| self.vault.env().rng().u64() % stated.versions.max(1) < sample);
            let (check, of, reads) = (self.clone(), of.clone(), is_drawn || is_first_encrypted);
            let work = async move { Ok::<_, Error>((check.row(&of, &row, reads).await, row)) }.boxed();
            if reads { spawned(self.vault.env(), "check a version", work) } else { work }
        };
        let mut inspected = rows.map_ok(inspect).try_buffered(READS_AT_ONCE).boxed();
        while let Some((seen, row)) = inspected.try_next().await? {
            match seen {
                Ok(Seen::Row) => {}
                Ok(Seen::AccessKey) => state.access_keys += 1,
                Ok(Seen::Unopened(subject)) => {
                    state.unopened += 1;
                    state.fault(of, &format!("the sealing key does not open {subject}"));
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
                (state.versions, state.bytes) = (state.versions + 1, state.bytes + row.object().size);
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

    async fn row(&self, of: &Collection, row: &CopyRow, reads: bool) -> Result<Seen, Error> {
        let object = row.object();
        if row.is_record() {
            let Some(sealing) = self.sealing.as_ref().filter(|_| !of.is_audit() && !object.key.is_empty())
            else {
                return Ok(Seen::Row);
            };
            let key = wire::AccessKey::decode(row.record.clone()).unwrap_or_default();
            return Ok(match sealing.open(&key.id, &key.sealed_secret) {
                Ok(_) => Seen::AccessKey,
                Err(_) => Seen::Unopened(format!("access key {}", quoted(&object.key))),
            });
        }
        let sealed = self.sealing.as_ref().zip(encryption(row).filter(|it| !it.is_customers));
        let cipher = sealed.and_then(|(sealing, encryption)| Cipher::open(sealing, encryption));
        if sealed.is_some() && cipher.is_none() {
            return Ok(Seen::Unopened(format!("version {:016x} of {}", object.version, quoted(&object.key))));
        }
        if !reads || object.is_marker {
            return Ok(Seen::Row);
        }
        let bytes = self.sample.map_or(object.size, |_| object.size.min(SAMPLE_BYTES_MAX));
        let facts = object.s3.clone().filter(|facts| bytes == object.size && !facts.md5.is_empty());
        let mut etag = cipher.zip(facts).map(|(cipher, facts)| EtagCheck::new(cipher, facts));
        let mut stream = read(self.vault.clone(), of.clone(), row.name(), None, 0..bytes);
        while let Some(piece) = stream.try_next().await? {
            self.link.pass(self.vault.env().clock(), piece.len()).await;
            etag.iter_mut()
                .try_for_each(|etag| etag.update(piece.clone()))
                .map_err(|error| Error::Unreadable(error.to_string()))?;
        }
        match etag.map(EtagCheck::matches) {
            Some(false) => Err(Error::Unreadable("its decrypted bytes do not match its ETag".to_owned())),
            matches => Ok(Seen::Bytes { bytes, is_decrypted: matches.is_some() }),
        }
    }
}
