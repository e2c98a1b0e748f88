//! Reads the lists of a cluster page by page. Memory and time stay bounded whatever a hostile source answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use client::Cluster;
use env::Env;
use proto::limits::{COPIES_MAX, TENANT_COPIES_MAX};
use proto::prost::Message;
use proto::wire::{Collection, CollectionState, CopyHead, CopyRow, ListRows, Point, RowName};
use proto::{ClusterId, Level, wire};

use crate::Error;

/// Most pages of a source's list of collections.
const PAGES_MAX: usize = 10_000;
/// Most tenants that are named for having too many buckets.
pub(crate) const OVERFLOWING_MAX: usize = 500;

/// The settings and the copies of a vault.
#[derive(Clone, Debug, Default)]
pub struct VaultState {
    /// The settings, and the phase.
    pub row: wire::VaultRow,
    /// All copies.
    pub heads: BTreeMap<Collection, CopyHead>,
    /// The newest proven points that were complete at the time that was asked for.
    pub points: BTreeMap<Collection, Point>,
    /// The tenants that have an alarm, with the time at which it began.
    pub alarms_ms: BTreeMap<String, u64>,
    /// From level 5 on: the losses of each tenant that has lost a large share of its data.
    pub mass_changes: Vec<wire::TenantCopy>,
    /// The level of the cluster.
    pub level: u32,
    /// The vault's time before the copies were read.
    pub time_ms: u64,
}

impl VaultState {
    /// Reads a cluster, which need not be a vault. `as_of_ms` is `u64::MAX` for the newest points, and 0 for none.
    ///
    /// # Errors
    ///
    /// When the cluster refuses, or does not answer.
    pub async fn read<E: Env>(cluster: &Cluster<E>, as_of_ms: u64) -> Result<Self, client::Error> {
        let mut state = Self::default();
        loop {
            let page = cluster
                .ask(wire::GetVault { after: state.heads.keys().next_back().cloned(), as_of_ms })
                .await?;
            if state.heads.is_empty() {
                (state.row, state.level, state.time_ms) =
                    (page.vault.unwrap_or_default(), page.level, page.time_ms);
            }
            state.alarms_ms.extend(page.alarms_ms);
            state.mass_changes.extend(page.mass_changes);
            for (head, point) in page.copies.into_iter().filter_map(|copy| Some((copy.head?, copy.point))) {
                state.points.extend(point.map(|point| (head.collection().clone(), point)));
                state.heads.insert(head.collection().clone(), head);
            }
            if !page.more {
                return Ok(state);
            }
        }
    }

    /// Like [`read`](Self::read), but some tenants have the points of their own times.
    ///
    /// # Errors
    ///
    /// When the cluster refuses, or does not answer.
    pub async fn read_by_tenant<E: Env>(
        cluster: &Cluster<E>,
        as_of_ms: u64,
        tenants: &[wire::TenantTime],
    ) -> Result<Self, client::Error> {
        let mut state = Self::read(cluster, as_of_ms).await?;
        for own in tenants.iter().filter(|own| own.points_ms(as_of_ms) != as_of_ms) {
            let earlier = Self::read(cluster, own.as_of_ms).await?;
            state.points.retain(|name, _| name.tenant != own.tenant);
            state.points.extend(earlier.points.into_iter().filter(|(name, _)| name.tenant == own.tenant));
        }
        Ok(state)
    }

    /// Whether the vault knows gaps, freezes, final take-overs and the keys of drills.
    pub fn has_guards(&self) -> bool {
        self.level >= Level::VAULT_GUARDS.number()
    }

    /// Whether the vault keeps the source's times, and the authors of removals.
    pub fn records_decisions(&self) -> bool {
        self.level >= Level::EXACT_RECOVERIES.number()
    }

    /// The source that the vault follows, or has followed last.
    pub fn source(&self) -> Option<&wire::Lineage> {
        self.row.follow.as_ref()?.source.as_ref()
    }
}

/// The collections of a source.
#[derive(Clone, Debug, Default)]
pub struct SourceState {
    /// The cluster and its last restore.
    pub lineage: wire::Lineage,
    /// The collections for which the vault has room in its list.
    pub collections: BTreeMap<Collection, CollectionState>,
    /// The tenants that have further collections.
    pub overflowing: BTreeSet<String>,
    /// The source's time before the collections were read.
    pub time_ms: u64,
}

impl SourceState {
    /// Reads a source on behalf of a vault.
    ///
    /// # Errors
    ///
    /// [`Error::Remote`]; [`Error::Invalid`] if the levels of the two clusters do not fit.
    pub async fn read<E: Env>(source: &Cluster<E>, vault: &VaultState) -> Result<Self, Error> {
        let (mut state, mut after) = (Self::default(), None);
        let (mut total, mut by_tenant) = (vault.heads.len(), BTreeMap::<_, usize>::new());
        vault.heads.keys().for_each(|name| *by_tenant.entry(name.tenant.clone()).or_default() += 1);
        for _ in 0..PAGES_MAX {
            let page =
                source.ask(wire::ListCollections { after: after.clone() }).await.map_err(Error::Remote)?;
            check_levels(page.level, vault.level)?;
            if after.is_none() {
                (state.lineage, state.time_ms) = (page.lineage.unwrap_or_default(), page.time_ms);
                ClusterId::from_wire(&state.lineage.cluster_id)?;
            }
            for mut listed in page.collections {
                let name = Collection::parse(&listed.collection)?.clone();
                if after.replace(name.clone()).is_some_and(|before| before >= name) {
                    return Err(Error::invalid("the source lists its buckets out of order"));
                }
                if !vault.heads.contains_key(&name) {
                    if total >= COPIES_MAX || by_tenant.get(&name.tenant) >= Some(&TENANT_COPIES_MAX) {
                        state.overflowing.extend(
                            (state.overflowing.len() < OVERFLOWING_MAX && !name.is_audit())
                                .then_some(name.tenant),
                        );
                        continue;
                    }
                    *by_tenant.entry(name.tenant.clone()).or_default() += 1;
                    total += 1;
                }
                // The digest would keep its whole page in memory.
                listed
                    .summary
                    .iter_mut()
                    .for_each(|it| it.digest = proto::digest::Digest::from_wire(&it.digest).to_wire());
                state.collections.insert(name, listed);
            }
            if !page.more {
                return Ok(state);
            }
        }
        Err(Error::invalid("the source's list of buckets does not end"))
    }
}

fn check_levels(source: u32, vault: u32) -> Result<(), Error> {
    let needed = Level::VAULT.number().max(source);
    let (site, level) =
        if source < needed { ("source", source) } else { ("vault", vault.min(Level::NEWEST.number())) };
    if level >= needed {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the {site} is at level {level}{}{needed}: upgrade its programs, then type `clusterctl upgrade finalize` there",
        proto::wire::PullState::NEEDS_LEVEL
    )))
}

/// The settings of a bucket in a recovery point.
///
/// # Errors
///
/// When the vault refuses, or does not answer.
pub async fn bucket_settings<E: Env>(
    vault: &Cluster<E>,
    of: &Collection,
    point: u64,
) -> Result<wire::Bucket, client::Error> {
    let first = Rows::new(vault, of, point, None).next().await?.unwrap_or_default();
    // The vault has checked the record at its arrival.
    Ok(wire::BucketRecord::decode(first.record).unwrap_or_default().into())
}

/// The rows of a collection, in their order.
#[derive(Debug)]
pub struct Rows<E: Env> {
    cluster: Cluster<E>,
    /// `None` behind the last page.
    next: Option<ListRows>,
    page: VecDeque<CopyRow>,
}

impl<E: Env> Rows<E> {
    /// The rows of a point, or with the point 0 the cluster's own rows. This sends no request.
    pub fn new(cluster: &Cluster<E>, of: &Collection, point: u64, after: Option<RowName>) -> Self {
        Self::of(cluster, ListRows { collection: Some(of.clone()), point, after, ..Default::default() })
    }

    pub(crate) fn of(cluster: &Cluster<E>, list: ListRows) -> Self {
        Self { cluster: cluster.clone(), next: Some(list), page: VecDeque::new() }
    }

    /// The row that [`next`](Self::next) will return.
    ///
    /// # Errors
    ///
    /// When the cluster refuses, does not answer, or answers out of order. The call may be repeated.
    pub async fn peek(&mut self) -> Result<Option<&CopyRow>, client::Error> {
        while self.page.is_empty()
            && let Some(list) = &self.next
        {
            let page = self.cluster.ask(list.clone()).await?;
            let names: Vec<_> =
                list.after.iter().cloned().chain(page.rows.iter().map(CopyRow::name)).collect();
            // Only the rows of a point are filtered, so only their pages may be empty.
            let advances = |next: &RowName| {
                Some(next) > list.after.as_ref() && (list.point != 0 || names.last() == Some(next))
            };
            if !names.is_sorted_by(|one, next| one < next) || !page.next.iter().all(advances) {
                return Err(proto::InvalidInput::new("the cluster lists its versions out of order").into());
            }
            (self.page, self.next) =
                (page.rows.into(), page.next.map(|next| ListRows { after: Some(next), ..list.clone() }));
        }
        Ok(self.page.front())
    }

    /// The next row, and `None` after the last.
    ///
    /// # Errors
    ///
    /// As [`peek`](Self::peek).
    pub async fn next(&mut self) -> Result<Option<CopyRow>, client::Error> {
        self.peek().await?;
        Ok(self.take())
    }

    /// The row that was peeked at.
    pub(crate) fn take(&mut self) -> Option<CopyRow> {
        self.page.pop_front()
    }
}

/// The authors whose changes a tenant's point may have.
///
/// # Errors
///
/// When the vault refuses, or does not answer.
pub async fn authors<E: Env>(
    vault: &Cluster<E>,
    tenant: &str,
    point: u64,
) -> Result<Vec<wire::Author>, client::Error> {
    let mut rows = Rows::new(vault, &Collection::new(tenant, ""), point, None);
    let mut authors = Vec::new();
    while let Some(row) = rows.next().await? {
        if wire::Author::has_record_key(&row.object().key) {
            // The vault has checked the record at its arrival.
            authors.extend(wire::Author::decode(row.record));
        }
    }
    Ok(authors)
}
