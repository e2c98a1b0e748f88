//! Turns the data directory of a stopped server into the first member of a cluster that has lost its majority.
//!
//! The state comes from a backup, or from the server's own state and log. It is built in a store that is not in use, so a crash
//! changes nothing. One write of the store `raft` then makes it the server's state, with an empty log. The server invites the
//! other members when it starts. They are empty, elect it, and receive its snapshot.
//!
//! The members may keep their ids, although they have forgotten their votes: the term leaps beyond all terms in which they can
//! have voted.
//!
//! A restore can end before an entry that cannot be applied. It then [describes](Discarded) the later entries instead.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use env::rpc::Local;
use env::{Batch, KeyRange, Kv, Kvs, Purpose};
use proto::limits::VERSIONS_PER_MS_MAX;
use proto::{ClusterId, Level, MetaId, Timestamp, wire};

use super::discarded::Discarded;
use super::handle::{Handle, User, corrupt, io_error};
use super::log::{COMMITTED, PURGED, VOTE};
use super::replica::{Live, Replica, TABLES, put_meta, store_name};
use super::root::{CLUSTER, INVITED, LOG, META, RaftStore, STATE};
use super::snapshot::place_of;
use super::trial::TrialError;
use super::types::{CommittedLeaderId, Entry, LogId, Membership, RaftPeer, StoredMembership};
use super::{encoding, inspect};
use crate::raft::snapshot::transfer::known_table;

/// Entries of the log that are applied as one batch.
const APPLY_ENTRIES: usize = 64;

/// A state that is being restored. Dropping it leaves the server as it was.
pub struct Restore<S: Kvs> {
    stores: S,
    id: MetaId,
    root: RaftStore<S::Kv>,
    number: u64,
    kv: Handle<S::Kv>,
    /// Loaded when all rows are there.
    replica: Option<Replica<S::Kv>>,
    discarded: Option<Discarded>,
    /// The tenants of this state that were removed later.
    removed: Vec<String>,
}

impl<S: Kvs> Restore<S> {
    /// Begins with no rows, in the data directory of the server `id`.
    ///
    /// # Errors
    ///
    /// `ResourceBusy` when the server runs; when it belongs to a cluster; those of the stores.
    pub async fn empty(stores: S, id: MetaId) -> io::Result<Self> {
        let (root, user, number) = prepare(&stores, id).await?;
        if let Some(cluster) = root.cluster().map_err(io::Error::other)? {
            return Err(io::Error::other(format!(
                "meta-{id} has data of cluster {cluster}: go on from them with `clusterctl meta recover`, or move the data \
                 directory away"
            )));
        }
        Self::open(stores, id, root, &user, number).await
    }

    /// Begins with the state of the server `id` after all entries of its log. The last entries may not have been committed. Their
    /// senders had no answer, so they may take effect. `end` is as in [`end_before`](Self::end_before).
    ///
    /// # Errors
    ///
    /// `ResourceBusy` when the server runs; when it has no data; those of the stores.
    pub async fn survivor(stores: S, id: MetaId, end: Option<u64>) -> io::Result<Self> {
        let (root, user, number) = prepare(&stores, id).await?;
        if root.cluster().map_err(io::Error::other)?.is_none() {
            return Err(io::Error::other(format!(
                "meta-{id} has no data: choose a server that has, or use `clusterctl meta restore`"
            )));
        }
        let state =
            stores.open_for(Purpose::State, &store_name(number - 1), &TABLES).await.map_err(io_error)?;
        state.checkpoint(&store_name(number)).await.map_err(io_error)?;
        let mut restore = Self::open(stores, id, root, &user, number).await?;
        restore.end_before(end);
        restore.replay_log()?;
        Ok(restore)
    }

    fn replay_log(&mut self) -> io::Result<()> {
        loop {
            let next = self.next_unread()?;
            let read = |limit| inspect::entries(&**self.root.kv(), next, limit);
            // The entries in front of a damaged one are read one by one.
            match (read(APPLY_ENTRIES).or_else(|_| read(1)), &mut self.discarded) {
                (Ok(entries), _) if entries.is_empty() => return Ok(()),
                (Ok(entries), _) => self.apply(entries)?,
                (Err(_), Some(discarded)) if next >= discarded.first_index => {
                    discarded.has_unreadable_rest = true;
                    return Ok(());
                }
                (Err(error), _) => {
                    return Err(with_way_out(
                        next,
                        format!("entry {next} of the log is unreadable: {error}"),
                    ));
                }
            }
        }
    }

    /// Leaves out the entry `end`, if there is one, and all later entries. Call this before the first entry is added.
    pub fn end_before(&mut self, end: Option<u64>) {
        self.discarded = end.map(|first_index| Discarded { first_index, ..Discarded::default() });
    }

    /// The entries that were left out; `None` without an end. Call this after the last entry was added.
    ///
    /// # Errors
    ///
    /// When the state does not end just before the named entry, or there is no such entry.
    pub fn discarded(&mut self) -> io::Result<Option<Discarded>> {
        let Some(discarded) = self.discarded.clone() else { return Ok(None) };
        let end = discarded.first_index;
        let last = self.next_index()?.saturating_sub(1);
        let problem = if last >= end {
            format!(
                "this state has applied the entries up to {last}, and cannot go back before entry {end}: use another server, or an earlier full backup"
            )
        } else if discarded.entries == 0 && !discarded.has_unreadable_rest {
            format!(
                "there is no entry {end} here, the last one is {last}: check the number, or leave out --before-entry"
            )
        } else {
            return Ok(Some(discarded));
        };
        Err(io::Error::other(problem))
    }

    async fn open(
        stores: S,
        id: MetaId,
        root: RaftStore<S::Kv>,
        user: &User,
        number: u64,
    ) -> io::Result<Self> {
        let kv = stores.open_for(Purpose::State, &store_name(number), &TABLES).await.map_err(io_error)?;
        Ok(Self {
            stores,
            id,
            root,
            number,
            kv: user.holding(kv),
            replica: None,
            discarded: None,
            removed: Vec::new(),
        })
    }

    /// Adds a page of a backup. All rows come before the first entry. Entries that the state has already are passed over.
    ///
    /// # Errors
    ///
    /// When the page does not follow the earlier ones, or needs a newer version; those of the stores.
    pub fn add(&mut self, page: wire::BackupPage) -> io::Result<()> {
        if !page.rows.is_empty() {
            if self.replica.is_some() {
                return Err(io::Error::other("rows of a full backup follow other backups"));
            }
            let mut batch = Batch::new();
            for row in page.rows {
                batch.put(known_table(&row.table).map_err(corrupt)?, row.key, row.value);
            }
            self.kv.write(batch).map_err(io_error)?;
        }
        let entries: Result<Vec<Entry>, _> = page.entries.into_iter().map(encoding::parse_entry).collect();
        entries.map_err(corrupt)?.chunks(APPLY_ENTRIES).try_for_each(|entries| self.apply(entries.to_vec()))
    }

    fn apply(&mut self, mut entries: Vec<Entry>) -> io::Result<()> {
        let next = self.next_unread()?;
        entries.retain(|entry| entry.log_id.index >= next);
        if let Some((missing, _)) = (next..).zip(&entries).find(|(index, entry)| *index != entry.log_id.index)
        {
            return Err(io::Error::other(format!("entry {missing} of the log is missing")));
        }
        let end = self.discarded.as_ref().map_or(u64::MAX, |discarded| discarded.first_index);
        let later = entries.split_off(entries.partition_point(|entry| entry.log_id.index < end));
        let replica = self.replica()?;
        replica.apply(entries).map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref::<TrialError>()) {
                Some(failed) if !failed.is_of_store => with_way_out(failed.index, failed),
                _ => error,
            }
        })?;
        if let Some(discarded) = &mut self.discarded {
            replica.read_memory(|state| later.iter().for_each(|entry| discarded.add(state, entry)));
        }
        Ok(())
    }

    /// The state so far, loaded as a server loads it.
    ///
    /// # Errors
    ///
    /// When the rows are not a state.
    pub fn replica(&mut self) -> io::Result<Replica<S::Kv>> {
        if let Some(replica) = &self.replica {
            return Ok(replica.clone());
        }
        let live = Live::load(self.kv.clone(), self.number, Level::NEWEST)?;
        Ok(self.replica.insert(Replica::new(live)).clone())
    }

    /// The index of the first entry that the state does not have.
    ///
    /// # Errors
    ///
    /// As [`replica`](Self::replica).
    pub fn next_index(&mut self) -> io::Result<u64> {
        Ok(self.replica()?.live().meta().last_log_id.map_or(0, |applied| applied.index + 1))
    }

    /// The index of the first entry that was neither applied nor left out.
    ///
    /// # Errors
    ///
    /// As [`replica`](Self::replica).
    pub fn next_unread(&mut self) -> io::Result<u64> {
        Ok(self.next_index()? + self.discarded.as_ref().map_or(0, |discarded| discarded.entries))
    }

    /// Takes the tombstones from the rows of a later state. The tenants that they name keep their data, but none of their
    /// credentials. Returns these tenants with the times of their removal. Call this after the last entry was added.
    ///
    /// # Errors
    ///
    /// As [`replica`](Self::replica).
    pub fn keep_removals(&mut self, later: &[wire::TenantKeys]) -> io::Result<BTreeMap<String, u64>> {
        let removals: BTreeMap<String, u64> = self.replica()?.read_memory(|state| {
            let rows = later.iter().filter(|row| state.lacks_removal(row));
            rows.map(|row| (row.tenant.clone(), row.removed_ms)).collect()
        });
        self.removed = removals.keys().cloned().collect();
        Ok(removals)
    }

    /// The members that the cluster will have: the `named` ones, or without names the voters of the state.
    ///
    /// # Errors
    ///
    /// When this server is not among them, or one of them was removed from the cluster.
    pub fn members(&mut self, named: &[wire::Member]) -> io::Result<Vec<wire::Member>> {
        let replica = self.replica()?;
        let live = replica.live();
        let known = &live.meta().last_membership;
        let voters = known.nodes().filter(|(id, _)| known.voter_ids().any(|voter| voter == **id));
        let voters =
            voters.map(|(id, peer)| wire::Member { id: *id, address: peer.address.clone(), voter: true });
        let members: Vec<_> = if named.is_empty() { voters.collect() } else { named.to_vec() };
        let ids = BTreeSet::from_iter(members.iter().map(|member| member.id));
        let problem =
            if let Some(id) = live.state().protection().former_members.iter().find(|id| ids.contains(id)) {
                format!("meta-{id} was removed from the cluster, and its id is never used again")
            } else if !ids.contains(&self.id.0) {
                format!("this server, meta-{}, is not among the members {ids:?}", self.id)
            } else if ids.len() != members.len() || ids.contains(&0) {
                "each member needs an id of its own above 0".to_owned()
            } else {
                return Ok(members);
            };
        Err(io::Error::other(format!("{problem}: name the members as ID=HOST:PORT")))
    }

    /// Makes the state that of the server, durably. `named` is as in [`members`](Self::members), and `now` is the wall clock.
    ///
    /// # Errors
    ///
    /// Those of `members`, and of the stores.
    pub async fn finish(mut self, named: &[wire::Member], now: Timestamp) -> io::Result<()> {
        let members = self.members(named)?;
        let (state, next_index) = (self.replica()?.read_memory(Clone::clone), self.next_index()?);
        let cluster = ClusterId::from_wire(state.cluster_id()).map_err(corrupt)?;
        let now = now.max(state.cluster_time());
        let voted = inspect::vote(&**self.root.kv())?.map(|vote| vote.leader_id.term);
        let applied = inspect::applied(&*self.kv)?.map(|applied| applied.leader_id.term);
        let term = now.as_millis().max(voted.max(applied).unwrap_or(0) + 1);
        let index = now.as_millis().saturating_mul(VERSIONS_PER_MS_MAX).max(next_index);
        let last = LogId { leader_id: CommittedLeaderId::new(term), index };

        let peer = |member: &wire::Member| (member.id, RaftPeer { address: member.address.clone() });
        let peers: BTreeMap<u64, RaftPeer> = members.iter().map(peer).collect();
        let voters: Vec<u64> = peers.keys().copied().collect();
        let membership =
            Membership::new(vec![voters.iter().copied().collect()], peers).map_err(io::Error::other)?;
        let level = state.level().max(Level::PROTECTION);
        let restored = state.restored(&*self.kv, (next_index, index), voters, &self.removed, now);
        let mut batch = restored.map_err(io_error)?.into_batch();
        put_meta(&mut batch, Some(&last), Some(&StoredMembership::new(Some(last), membership)));
        self.kv.write(batch).map_err(io_error)?;
        self.kv.flush().await.map_err(io_error)?;
        // A server without a snapshot makes one of its state when it starts.
        for name in self.stores.list().await.map_err(io_error)? {
            if place_of(&name).is_some() {
                self.stores.remove(&name).await.map_err(io_error)?;
            }
        }

        let others = members.into_iter().filter(|member| member.id != self.id.0).collect();
        let mut batch = Batch::new();
        batch.delete_range(LOG, KeyRange::all());
        batch.delete(META, COMMITTED);
        batch.put(META, PURGED, encoding::bytes(&encoding::log_id(&last)));
        batch.put(META, VOTE, encoding::bytes(&wire::Vote { term, leader: self.id.0, committed: false }));
        batch.put(META, CLUSTER, cluster.to_wire());
        batch.put(META, INVITED, encoding::bytes(&wire::Bootstrap { members: others }));
        batch.put(META, STATE, self.number.to_be_bytes().to_vec());
        self.root.write_at(level, batch).map_err(io_error)?;
        self.root.kv().flush().await.map_err(io_error)
    }
}

fn with_way_out(index: u64, problem: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!(
        "{problem}. As a last resort, `clusterctl meta recover` and `meta restore` discard this entry and all later ones with \
         --before-entry {index}: see docs/operators/emergencies/metadata-servers-are-down.md"
    ))
}

/// Opens the store `raft`, which no running server has open. Returns it with the number of a state store that does not exist.
async fn prepare<S: Kvs>(stores: &S, id: MetaId) -> io::Result<(RaftStore<S::Kv>, User, u64)> {
    let (user, _closed) = User::first();
    let root = match RaftStore::open(stores, id, &user, &Local::new()).await {
        Ok(root) => root,
        Err(error) if error.is_locked() => return Err(io::Error::new(io::ErrorKind::ResourceBusy, error)),
        Err(error) => return Err(io::Error::other(error)),
    };
    let number = root.state_number().map_err(io::Error::other)? + 1;
    stores.remove(&store_name(number)).await.map_err(io_error)?;
    Ok((root, user, number))
}
