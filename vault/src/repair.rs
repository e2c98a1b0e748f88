//! Writes the lost shards of a version again, from its copy in a vault.
//!
//! A version that has lost too many disks still has its row, its id and its lock. Nobody may delete a locked one, so it cannot be
//! replaced. Its bytes therefore return under the names that the row has, and the metadata does not change.
//!
//! The vault is not trusted. All its bytes are compared with the checksums in the cluster's own row before the first shard is
//! written. The storage nodes do not trust this code either: see `node::repair::offer`.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use client::Cluster;
use client::read_back::{Depth, Findings, ReadBack, Selection, Unreadable};
use client::rewrite::{Occasion, Rewrite};
use codec::SlotMask;
use env::Env;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use keys::verify::EtagCheck;
use proto::digest::Digest;
use proto::limits::OPEN_POINT;
use proto::text::with_causes;
use proto::wire::{self, Collection, CopyRow, ListRows, Object, RowName};
use proto::{CommandId, ErrorCode, ExtentId, Level, ObjectHint, TenantTag};

use crate::pieces::pieces;
use crate::{Error, Link, Rows, route};

/// The versions that are repaired at the same time.
const VERSIONS_AT_ONCE: usize = 4;
/// A larger version is read twice: once to verify it, and once to write it.
const HELD_BYTES_MAX: u64 = 64 << 20;
/// The rows of a key among which a copy with the same bytes is searched.
const ROWS_MAX: usize = 1000;

/// Reads the versions of a cluster back, and repairs the unreadable ones.
#[derive(Clone, Debug)]
pub struct Repair<E: Env> {
    /// The vault, with the certificate of a reader.
    pub vault: Cluster<E>,
    /// The cluster, with the certificate of an operator.
    pub target: Cluster<E>,
    /// The bucket in the vault, if it has another name than in the cluster.
    pub from: Option<Collection>,
    /// Limits the bandwidth.
    pub link: Arc<Link>,
}

/// The result of [`Repair::run`].
#[derive(Clone, Debug, Default)]
pub struct RepairCounts {
    /// The versions that can be read again.
    pub repaired: u64,
    /// The versions that were checked, and those that stay unreadable.
    pub read: Findings,
}

/// An extent of the version.
struct Target<E: Env> {
    rewrite: Rewrite<E>,
    start: u64,
    /// The slots that have each stripe. `None` if the extent can be read.
    present: Option<Vec<SlotMask>>,
    /// For each stripe of a broken extent: the bytes that were verified, or only their digest.
    verified: Vec<(Digest, Option<Bytes>)>,
}

/// Cuts a stream into stripes.
struct Cutter {
    stream: BoxStream<'static, Result<Bytes, Error>>,
    unread: Bytes,
}

impl Cutter {
    async fn take(&mut self, length: usize) -> Result<Bytes, Error> {
        let mut bytes = BytesMut::with_capacity(length);
        while bytes.len() < length {
            if self.unread.is_empty() {
                let next = self.stream.try_next().await?;
                self.unread =
                    next.ok_or_else(|| Error::Unreadable("the vault's copy is too short".to_owned()))?;
            }
            bytes.extend_from_slice(&self.unread.split_to(self.unread.len().min(length - bytes.len())));
        }
        Ok(bytes.freeze())
    }
}

impl<E: Env> Repair<E> {
    /// Checks a selection, and repairs its unreadable versions, also those in their grace period.
    ///
    /// # Errors
    ///
    /// When a site refuses or does not answer. A version that cannot be repaired is in the result, with the reason.
    pub async fn run(
        &self,
        selection: &Selection,
        depth: Depth,
        progress: &mut (dyn FnMut(&Findings) + Send),
    ) -> Result<RepairCounts, Error> {
        let mut check = ReadBack::new(&self.target, selection.clone(), depth).await.map_err(Error::Local)?;
        let mut repaired = 0;
        while let Some(page) = check.next().await.map_err(Error::Local)? {
            let unreadable = page.len();
            let left = self.repair_all(page).await?;
            repaired += (unreadable - left.len()) as u64;
            left.into_iter().for_each(|version| check.findings.note(version));
            progress(&check.findings);
        }
        // A proof covers the deleted versions, too. They can only have been lost together with others.
        let status = self.target.admin().status().await.map_err(Error::Local)?;
        if repaired + check.findings.unreadable + status.groups_unreadable > 0 {
            repaired += self.repair_deleted(selection).await?;
        }
        Ok(RepairCounts { repaired, read: check.findings })
    }

    /// Nobody has asked for these versions, so those that stay unreadable are not counted.
    async fn repair_deleted(&self, selection: &Selection) -> Result<u64, Error> {
        if self.target.level().await.map_err(Error::Local)? < Level::AUTHORS {
            return Ok(0);
        }
        let Selection { tenant, bucket, prefix, is_key, .. } = selection.clone();
        let mut trace = wire::TraceVersions { tenant, bucket, prefix, is_key, ..Default::default() };
        let mut repaired = 0;
        loop {
            let page = match self.target.admin().trace_versions(&trace).await {
                Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => return Ok(repaired),
                page => page.map_err(Error::Local)?,
            };
            let mut unreadable = Vec::new();
            for version in page.versions.into_iter().filter(|it| it.is_deleted && !it.is_marker) {
                let of = Collection::new(&trace.tenant, &version.bucket);
                let object = Object { key: version.key, version: version.version, ..Default::default() };
                let get = name_of(&object).to_get(&of);
                let failure = self
                    .target
                    .read_located(get, 0..version.size, Depth::Ends)
                    .await
                    .map_err(Error::Local)?;
                unreadable.extend(failure.map(|reason| Unreadable { of, object, reason }));
            }
            let count = unreadable.len();
            repaired += (count - self.repair_all(unreadable).await?.len()) as u64;
            trace.after = page.next;
            if trace.after.is_none() {
                return Ok(repaired);
            }
        }
    }

    /// Returns the versions that stay unreadable.
    async fn repair_all(&self, versions: Vec<Unreadable>) -> Result<Vec<Unreadable>, Error> {
        let repairs =
            Vec::from_iter(versions.iter().map(|it| self.repair(&it.of, name_of(&it.object)).boxed()));
        let results: Vec<_> = stream::iter(repairs).buffered(VERSIONS_AT_ONCE).collect().await;
        let mut left = Vec::new();
        for (version, result) in versions.into_iter().zip(results) {
            match result {
                Ok(()) => {}
                Err(error @ (Error::Unreadable(_) | Error::Gone)) => {
                    left.push(Unreadable { reason: error.to_string(), ..version })
                }
                Err(error) => return Err(error),
            }
        }
        Ok(left)
    }

    async fn repair(&self, of: &Collection, name: RowName) -> Result<(), Error> {
        let get = name.to_get(of);
        let own = match self.target.ask(get.clone()).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchObject) => return Ok(()),
            own => own.map_err(Error::Local)?,
        };
        let object = own.object.unwrap_or_default();
        let from = self.from.as_ref().unwrap_or(of);
        let copy = self.find_copy(from, &object).await?;
        let mut targets = self.targets(&get, &own.extents).await?;
        self.verify(from, &copy, &object, &mut targets).await?;
        let hint = hint_of(of, &object, &own.extents);
        for target in &mut targets {
            self.write(from, &copy, hint.as_ref(), target).await?;
        }
        match self.target.read_located(get, 0..object.size, Depth::Ends).await.map_err(Error::Local)? {
            Some(reason) => {
                Err(Error::Unreadable(format!("it is still unreadable after its repair: {reason}")))
            }
            None => Ok(()),
        }
    }

    /// The row in the vault that has the bytes of a version, in whichever point.
    async fn find_copy(&self, from: &Collection, object: &Object) -> Result<RowName, Error> {
        let md5 = |object: &Object| object.s3.as_ref().map(|facts| facts.md5.clone()).unwrap_or_default();
        // A restore may have given the same bytes another id. Only an MD5 shows that well enough.
        let fits = |row: &CopyRow| {
            let copy = row.object();
            let is_same =
                copy.version == object.version || (!md5(object).is_empty() && md5(copy) == md5(object));
            is_same && !row.is_missing && (copy.size, copy.crc32c) == (object.size, object.crc32c)
        };
        for version in [object.version.saturating_add(1), u64::MAX] {
            let after = Some(RowName { key: object.key.clone(), version, point: 0 });
            let list = ListRows {
                collection: Some(from.clone()),
                point: OPEN_POINT,
                after,
                with_history: true,
                lost_locks: false,
            };
            let mut rows = Rows::of(&self.vault, list);
            for _ in 0..ROWS_MAX {
                match rows.next().await {
                    Ok(Some(row)) if row.object().key != object.key => break,
                    Ok(Some(row)) if fits(&row) => return Ok(row.name()),
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => break,
                    Err(error) => return Err(Error::Remote(error)),
                }
            }
        }
        Err(Error::Unreadable("its shards are lost, and the vault has no copy of it".to_owned()))
    }

    async fn targets(
        &self,
        get: &wire::GetObject,
        extents: &[wire::Extent],
    ) -> Result<Vec<Target<E>>, Error> {
        let tenant = TenantTag::of(&get.tenant.parse()?);
        let mut targets = Vec::new();
        let mut start = 0;
        for &wire::Extent { ref id, group, length, .. } in extents {
            let extent = wire::ExtentRef { id: id.clone(), group, length };
            let rewrite = Rewrite::new(self.target.admin(), &extent, tenant, Occasion::Offer)
                .await
                .map_err(Error::Local)?;
            let present = rewrite.present_slots().await;
            // A disk also lists its damaged shards.
            let is_readable = present.iter().all(|slots| rewrite.is_decodable(*slots))
                && self
                    .target
                    .read_located(get.clone(), start..start + length, Depth::Whole)
                    .await
                    .map_err(Error::Local)?
                    .is_none();
            if !is_readable && !rewrite.has_places() {
                return Err(Error::Unreadable(format!(
                    "too many disks of group {group} are down: start them, or give them up with `clusterctl disk fail ID --no-wait`, and \
                     repeat this command when their slots have moved"
                )));
            }
            targets.push(Target {
                rewrite,
                start,
                present: if is_readable { None } else { Some(present) },
                verified: Vec::new(),
            });
            start += length;
        }
        Ok(targets)
    }

    fn read(&self, from: &Collection, copy: &RowName, range: std::ops::Range<u64>) -> Cutter {
        Cutter {
            stream: route::read(self.vault.clone(), from.clone(), copy.clone(), None, range),
            unread: Bytes::new(),
        }
    }

    /// Compares the vault's bytes with all that the cluster has recorded of the version.
    async fn verify(
        &self,
        from: &Collection,
        copy: &RowName,
        object: &Object,
        targets: &mut [Target<E>],
    ) -> Result<(), Error> {
        let mut source = self.read(from, copy, 0..object.size);
        let mut etag = object.s3.as_ref().and_then(EtagCheck::of_plain);
        let mut crc32c = 0;
        let mut is_right = true;
        for target in targets {
            for length in target.rewrite.stripe_lengths() {
                let stripe = source.take(length).await?;
                self.link.pass(self.target.env().clock(), length).await;
                crc32c = crc32c::crc32c_append(crc32c, &stripe);
                if let Some(etag) = &mut etag {
                    is_right &= etag.update(stripe.clone()).is_ok();
                }
                if target.present.is_some() {
                    target
                        .verified
                        .push((Digest::of_bytes(&stripe), (object.size <= HELD_BYTES_MAX).then_some(stripe)));
                }
            }
        }
        if is_right && crc32c == object.crc32c && etag.is_none_or(EtagCheck::matches) {
            return Ok(());
        }
        Err(Error::Unreadable(
            "the vault's bytes do not have the checksums that the cluster has recorded".to_owned(),
        ))
    }

    async fn write(
        &self,
        from: &Collection,
        copy: &RowName,
        hint: Option<&ObjectHint>,
        target: &mut Target<E>,
    ) -> Result<(), Error> {
        let Some(present) = target.present.take() else { return Ok(()) };
        let lengths = target.rewrite.stripe_lengths();
        // The stream asks for nothing before its first read.
        let mut source =
            self.read(from, copy, target.start..target.start + lengths.iter().sum::<usize>() as u64);
        let stripes = lengths.into_iter().zip(present).zip(std::mem::take(&mut target.verified));
        for (index, ((length, present), (digest, held))) in (0..).zip(stripes) {
            let stripe = match held {
                Some(stripe) => stripe,
                None => {
                    self.link.pass(self.target.env().clock(), length).await;
                    source.take(length).await?
                }
            };
            if Digest::of_bytes(&stripe) != digest {
                return Err(Error::Unreadable("the vault has sent other bytes the second time".to_owned()));
            }
            let written = target.rewrite.write_stripe(index, stripe, hint, present).await;
            written.map_err(|error| {
                Error::Unreadable(format!("a storage node refuses its repair: {}", with_causes(&error)))
            })?;
        }
        Ok(())
    }
}

fn name_of(object: &Object) -> RowName {
    RowName { key: object.key.clone(), version: object.version, point: 0 }
}

/// The hint for the stripes of which no shard is left. The row tells how a version was put only if it has one extent and one part.
fn hint_of(of: &Collection, object: &Object, extents: &[wire::Extent]) -> Option<ObjectHint> {
    let [extent] = extents else { return None };
    let put = ExtentId::from_wire(&extent.id).ok().filter(|id| !id.is_of_recoding())?;
    let pieces = pieces(object, CommandId(0));
    let first = pieces.first().filter(|_| object.s3.as_ref().is_none_or(|facts| facts.parts == 0))?;
    Some(ObjectHint {
        tenant: of.tenant.parse().ok()?,
        tenant_created_ms: 0,
        bucket: of.bucket.parse().ok()?,
        key: proto::ObjectKey::parse(object.key.clone()).ok()?,
        put,
        extent: 0,
        extent_offset: 0,
        object_bytes: Some(object.size),
        part: None,
        encryption: first.encryption.clone(),
        origin: None,
        // The encoding of a stripe sets the rest.
        stripe_bytes: 0,
        k: 0,
        m: 0,
        shard_bytes: 0,
        matrix: 0,
    })
}
