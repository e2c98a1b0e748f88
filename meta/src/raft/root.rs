//! The store `raft`: the log, the vote, and the identity of this server.
//!
//! ```text
//! table log    index, u64 big endian  -> wire::Entry
//! table meta   "vote"                 -> wire::Vote
//!              "committed", "purged"  -> wire::LogId
//!              "format"               -> format of all stores of the server, u64 big endian: the highest level that
//!                                        an entry or the state has needed, see proto::level
//!              "server"               -> id of this server, u64 big endian
//!              "cluster"              -> id of its cluster, 16 bytes
//!              "founding"             -> wire::Bootstrap, on the server that founded the cluster
//!              "invited"              -> wire::Bootstrap, after a restore: the members that have not joined yet
//!              "voter"                -> nothing, once this server has been a voter
//!              "state"                -> number n of the current store `state-<n>`, u64 big endian
//! ```
//!
//! All of this is in one store, so that a crash keeps a prefix of the writes in their order.

use bytes::Bytes;
use env::rpc::Local;
use env::{Batch, Kv, Kvs, Purpose, StorageError, StorageErrorKind, Table};
use proto::{ClusterId, InvalidInput, Level, MetaId, wire};

use super::encoding;
use super::handle::{Handle, User};

/// Name of the store.
const STORE: &str = "raft";
/// The table of log entries.
pub(crate) const LOG: Table = "log";
/// The table of all other rows.
pub(crate) const META: Table = "meta";

const FORMAT: &[u8] = b"format";
const SERVER: &[u8] = b"server";
pub(super) const CLUSTER: &[u8] = b"cluster";
const VOTER: &[u8] = b"voter";
const FOUNDING: &[u8] = b"founding";
pub(super) const INVITED: &[u8] = b"invited";
pub(super) const STATE: &[u8] = b"state";

/// The store `raft`. Clones are the same store.
#[derive(Clone, Debug)]
pub(crate) struct RaftStore<K> {
    kv: Handle<K>,
    local: Local,
}

/// Why this server cannot use a data directory.
#[derive(Debug, thiserror::Error)]
pub enum RaftStoreError {
    /// The store cannot be used.
    #[error("the data directory cannot be used: {0}")]
    Storage(#[from] StorageError),
    /// A row of the store cannot be parsed.
    #[error("the store {STORE:?} is damaged: {0}; restore this server by adding it under a new id")]
    Damaged(InvalidInput),
    /// A newer version of this software has written it.
    #[error("the data directory has format {found}, this version reads up to {known}: upgrade this server")]
    NewerFormat {
        /// The stored format.
        found: u64,
        /// The newest level that this version reads.
        known: Level,
    },
    /// The data directory belongs to another server.
    #[error(
        "the data directory belongs to meta-{found}, this server is meta-{own}: correct the id or the \
         directory; a server that lost its data must join under an id that was never used"
    )]
    OtherServer {
        /// The configured id.
        own: u64,
        /// The stored id.
        found: u64,
    },
}

impl RaftStoreError {
    /// Whether another process has the store open.
    pub(super) fn is_locked(&self) -> bool {
        matches!(self, Self::Storage(error) if error.kind() == StorageErrorKind::Locked)
    }
}

impl<K: Kv> RaftStore<K> {
    /// Opens the store of server `own`. A new store is assigned to this server. All rows that exist are durable when this
    /// returns. From then on, `local` requires the level that the stores have reached.
    ///
    /// # Errors
    ///
    /// See [`RaftStoreError`].
    pub(crate) async fn open<S: Kvs<Kv = K>>(
        stores: &S,
        own: MetaId,
        user: &User,
        local: &Local,
    ) -> Result<Self, RaftStoreError> {
        let root = Self {
            kv: user.holding(stores.open_for(Purpose::Log, STORE, &[LOG, META]).await?),
            local: local.clone(),
        };
        match root.number(FORMAT)? {
            Some(found) => {
                let level = u32::try_from(found).ok().map(Level::from_wire);
                let known = root.knows();
                let level = level.filter(|level| *level <= known);
                local.require(level.ok_or(RaftStoreError::NewerFormat { found, known })?);
            }
            None => root.put_durably(FORMAT, format_of(Level::FIRST)).await?,
        }
        match root.number(SERVER)? {
            Some(found) if found == own.0 => {}
            Some(found) => return Err(RaftStoreError::OtherServer { own: own.0, found }),
            None => root.put_durably(SERVER, Bytes::copy_from_slice(&own.0.to_be_bytes())).await?,
        }
        // A process that crashed leaves writes that it had not flushed. Raft takes all existing rows for durable, and
        // acknowledges them.
        root.kv.flush().await?;
        Ok(root)
    }

    pub(crate) fn kv(&self) -> &Handle<K> {
        &self.kv
    }

    /// The newest level that this software knows.
    pub(crate) fn knows(&self) -> Level {
        self.local.knows()
    }

    /// Writes a batch that needs `level`. Software that does not know the level can then neither open the stores nor connect to
    /// this server.
    pub(crate) fn write_at(&self, level: Level, mut batch: Batch) -> Result<(), StorageError> {
        if level > self.local.required() {
            batch.put(META, FORMAT, format_of(level));
        }
        self.kv.write(batch)?;
        self.local.require(level);
        Ok(())
    }

    /// The cluster that this server belongs to, once known.
    pub(crate) fn cluster(&self) -> Result<Option<ClusterId>, RaftStoreError> {
        let stored = self.kv.get(META, CLUSTER)?;
        stored.map(|id| ClusterId::from_wire(&id)).transpose().map_err(RaftStoreError::Damaged)
    }

    /// Stores durably that this server belongs to `cluster`.
    pub(crate) async fn set_cluster(&self, cluster: ClusterId) -> Result<(), StorageError> {
        self.put_durably(CLUSTER, cluster.to_wire()).await
    }

    /// The founding that this server began; `None` when it began none.
    pub(crate) fn founding(&self) -> Result<Option<wire::Bootstrap>, RaftStoreError> {
        let stored = self.kv.get(META, FOUNDING)?;
        stored
            .map(|bytes| encoding::message("the founding", bytes))
            .transpose()
            .map_err(RaftStoreError::Damaged)
    }

    /// Stores durably that this server founds `cluster` with these members.
    pub(crate) async fn found(
        &self,
        cluster: ClusterId,
        founding: &wire::Bootstrap,
    ) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(META, CLUSTER, cluster.to_wire());
        batch.put(META, FOUNDING, encoding::bytes(founding));
        self.kv.write(batch)?;
        self.kv.flush().await
    }

    /// The members that this server has to invite, since it was restored.
    pub(crate) fn invited(&self) -> Result<Vec<wire::Member>, RaftStoreError> {
        let stored = self.kv.get(META, INVITED)?.unwrap_or_default();
        Ok(encoding::message::<wire::Bootstrap>("the invited members", stored)
            .map_err(RaftStoreError::Damaged)?
            .members)
    }

    /// Stores durably which members are still to be invited.
    pub(crate) async fn set_invited(&self, members: &[wire::Member]) -> Result<(), StorageError> {
        self.put_durably(INVITED, encoding::bytes(&wire::Bootstrap { members: members.to_vec() })).await
    }

    /// Whether this server has ever been a voter. `is_voter` tells whether it is one now.
    pub(crate) fn was_voter(&self, is_voter: bool) -> Result<bool, StorageError> {
        let was = self.kv.get(META, VOTER)?.is_some();
        if is_voter && !was {
            // The row is durable before any later entry of the log.
            let mut batch = Batch::new();
            batch.put(META, VOTER, Bytes::new());
            self.kv.write(batch)?;
        }
        Ok(was || is_voter)
    }

    pub(crate) fn local(&self) -> &Local {
        &self.local
    }

    /// Number of the current state store; 0 for a new server.
    pub(crate) fn state_number(&self) -> Result<u64, RaftStoreError> {
        Ok(self.number(STATE)?.unwrap_or(0))
    }

    /// Makes another state store the current one. The state in it has reached `level`.
    pub(crate) async fn set_state_number(&self, number: u64, level: Level) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(META, STATE, Bytes::copy_from_slice(&number.to_be_bytes()));
        self.write_at(level, batch)?;
        self.kv.flush().await
    }

    fn number(&self, key: &'static [u8]) -> Result<Option<u64>, RaftStoreError> {
        let Some(stored) = self.kv.get(META, key)? else { return Ok(None) };
        let bytes = <[u8; 8]>::try_from(&stored[..]).map_err(|_| {
            RaftStoreError::Damaged(InvalidInput::new(format!(
                "{} has {} bytes, expected 8",
                key.escape_ascii(),
                stored.len()
            )))
        })?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }

    async fn put_durably(&self, key: &'static [u8], value: Bytes) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(META, key, value);
        self.kv.write(batch)?;
        self.kv.flush().await
    }
}

fn format_of(level: Level) -> Bytes {
    Bytes::copy_from_slice(&u64::from(level.number()).to_be_bytes())
}

impl From<RaftStoreError> for StorageError {
    fn from(error: RaftStoreError) -> Self {
        match error {
            RaftStoreError::Storage(error) => error,
            other => Self::new(StorageErrorKind::Corrupt, other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use env::{DaemonEnv, KvRead};
    use simhost::kv::SimKv;
    use simhost::{Death, SimEnv};

    use super::*;
    use crate::raft::tests::{crashed, on_servers};

    async fn open(server: &SimEnv, id: u64, local: &Local) -> Result<RaftStore<SimKv>, RaftStoreError> {
        let (user, _closed) = User::first();
        RaftStore::open(server.kvs(), MetaId(id), &user, local).await
    }

    /// A data directory still belongs to its server after a crash. Another id is refused, and so is damage.
    #[test]
    fn directory_belongs_to_one_server() {
        on_servers(async |server| {
            drop(open(&server, 1, &Local::new()).await.expect("new"));
            let server = crashed(&server);
            let other = open(&server, 2, &Local::new()).await.map(drop).expect_err("another id");
            assert!(matches!(other, RaftStoreError::OtherServer { own: 2, found: 1 }), "{other}");
            let root = open(&server, 1, &Local::new()).await.expect("same id");
            let mut batch = Batch::new();
            batch.put(META, SERVER, &b"x"[..]);
            root.kv.write(batch).expect("write");
            drop(root);
            let damaged = open(&server, 1, &Local::new()).await.map(drop).expect_err("damaged");
            assert!(matches!(damaged, RaftStoreError::Damaged(_)), "{damaged}");
        });
    }

    /// A directory that a newer version has written is refused. The server does not guess at its content.
    #[test]
    fn newer_format_is_refused() {
        on_servers(async |server| {
            let root = open(&server, 1, &Local::new()).await.expect("new");
            root.write_at(Level::NEWEST, Batch::new()).expect("written");
            drop(root);
            let local = Local::new();
            drop(open(&server, 1, &local).await.expect("known"));
            assert_eq!(local.required(), Level::NEWEST);
            let newest = Level::NEWEST.number();
            for older in (1..newest).map(Level::from_wire).map(Local::knowing) {
                let refused = open(&server, 1, &older).await.map(drop).expect_err("newer");
                let is_named = matches!(refused, RaftStoreError::NewerFormat { found, .. } if found == u64::from(newest));
                assert!(is_named, "{refused}");
            }
        });
    }

    /// A process dies before it flushes a write. The write is durable once the next process has opened the store.
    #[test]
    fn what_is_found_is_durable() {
        on_servers(async |server| {
            let root = open(&server, 1, &Local::new()).await.expect("new");
            let mut batch = Batch::new();
            batch.put(LOG, &b"entry"[..], &b"x"[..]);
            root.kv.write(batch).expect("write");
            server.life().host().kill(Death::Process);
            let server = server.life().host().boot();
            drop(open(&server, 1, &Local::new()).await.expect("again"));
            let root = open(&crashed(&server), 1, &Local::new()).await.expect("after a crash");
            assert_eq!(root.kv.get(LOG, b"entry").expect("read").as_deref(), Some(&b"x"[..]));
        });
    }

    /// The cluster's id survives a crash.
    #[test]
    fn cluster_survives_a_crash() {
        on_servers(async |server| {
            let root = open(&server, 1, &Local::new()).await.expect("new");
            assert_eq!(root.cluster().expect("read"), None);
            assert_eq!(root.state_number().expect("read"), 0);
            let founding =
                wire::Bootstrap { members: vec![wire::Member { id: 1, address: "a:1".into(), voter: true }] };
            root.found(ClusterId(7), &founding).await.expect("found");
            root.set_state_number(3, Level::FIRST).await.expect("set");
            let root = open(&crashed(&server), 1, &Local::new()).await.expect("again");
            assert_eq!(root.cluster().expect("read"), Some(ClusterId(7)));
            assert_eq!(root.founding().expect("read"), Some(founding));
            assert_eq!(root.state_number().expect("read"), 3);
        });
    }
}
