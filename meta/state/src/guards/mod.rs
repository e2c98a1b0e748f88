//! The rules that keep a single person, key or server from destroying data. `docs/auditors/security.md` has the threat model.
//!
//! | module | rule |
//! | --- | --- |
//! | [`watch`] | each change of a tenant is admitted before its handler, and counted afterwards |
//! | [`freeze`] | a frozen tenant loses no version |
//! | [`activity`], [`scratch`] | the changes of each author are counted by bucket and hour, and scratch objects are told from losses |
//! | [`losses`] | the losses of 24 hours stay within the limits of the tenant and of the access key |
//! | [`alarm`], [`tenant_alarm`] | large losses raise an alarm for each suspect; below level 5, one for the tenant |
//! | [`traffic`], [`theft`] | reported reads are counted, stay within the limit of their key, and raise an alarm if they are unusual |
//! | [`purge`] | a deleted version stays for its whole grace, unless disks are proven to be full |
//! | [`time`] | cluster time needs the signatures of a majority, and its jumps end no retention |
//! | [`requests`] | operators sign the changes that weaken protection |
//! | [`revocations`] | one operator can stop a client, but no server, node or other operator |
//! | [`identity`] | a new tenant inherits nothing from a removed one of its name |
//! | [`audit`] | administrative acts leave a chain of records |
//! | [`allowance`], [`extensions`] | a tenant adds a limited number of bytes to the audit on one day |
//! | [`drops`] | a node learns from each server which shards are still needed |
//!
//! [Object lock](crate::versions::lock) is a part of the versions, so that no layer can remove a version without asking it.
//!
//! The state machine takes signatures for genuine. Each server verifies them before it stores an entry: see
//! [`Approval::Signatures`](proto::commands::Approval).

pub mod activity;
pub(crate) mod alarm;
pub(crate) mod allowance;
pub mod audit;
pub mod drops;
pub(crate) mod extensions;
mod freeze;
pub(crate) mod identity;
pub(crate) mod losses;
pub mod purge;
pub(crate) mod requests;
pub(crate) mod revocations;
pub(crate) mod scratch;
mod tenant_alarm;
#[cfg(test)]
mod testing;
mod theft;
pub mod time;
mod traffic;
pub mod watch;

use std::collections::{BTreeMap, BTreeSet};

use env::{KvRead, StorageError};
use proto::limits::DAY_MS;
use proto::{CommandId, Identity, Serial, wire};
use wire::outcome::Outcome;

use crate::db::cow::CopyOnWrite;
use crate::db::error::Result;
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::{Tx, for_each_row, load_rows};
use crate::guards::requests::Request;
use crate::versions::VersionLayer;

/// The longest retention, until operators set another one.
const LONGEST_RETENTION_MS: u64 = 400 * DAY_MS;

/// The signed requests and the revoked certificates, and the layers below.
#[derive(Clone, Debug, Default)]
pub struct GuardLayer {
    below: VersionLayer,
    requests: CopyOnWrite<BTreeMap<CommandId, Request>>,
    revoked: CopyOnWrite<BTreeSet<Serial>>,
}

stands_on!(GuardLayer, VersionLayer);

impl GuardLayer {
    /// Reads the memory of this layer, and of those below it.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut layer = Self { below: VersionLayer::load(kv)?, ..Self::default() };
        load_rows(kv, t::CHANGES, |signed| {
            let (id, request) = Request::parse(signed)?;
            layer.requests.insert(id, request);
            Ok(())
        })?;
        for_each_row(kv, t::REVOKED, t::whole_table(), |_, serial| {
            layer.revoked.insert(Serial::new(&serial));
            Ok(())
        })?;
        Ok(layer)
    }

    /// The revoked certificates.
    pub fn revoked(&self) -> &BTreeSet<Serial> {
        &self.revoked
    }

    /// The state of protection, for operators.
    pub fn protection_status(&self) -> Option<wire::ProtectionStatus> {
        let (keys, keys_total) = self.key_notices(self.totals.cluster_time_ms);
        Some(wire::ProtectionStatus {
            has_ledgers: self.has_ledgers(),
            keys,
            keys_total,
            safeguards: Some(self.protection().safeguards?),
            held_back_ms: self.protection().held_back_ms,
            deleted_versions: self.totals.deleted_versions,
            deleted_bytes: self.totals.deleted_bytes,
            full_ms: self.full_ms(),
            changes_waiting: u32::try_from(self.waiting_changes().count()).unwrap_or(u32::MAX),
            alarm: self.protection().alarm.clone(),
            ..Default::default()
        })
    }

    pub(crate) fn begin_protection(
        &mut self,
        tx: &mut Tx<'_>,
        begin: wire::BeginProtection,
    ) -> Result<Outcome> {
        if !self.is_protected() {
            let (grace_ms, time_ms) = (begin.grace_ms, tx.now.as_millis());
            self.change_protection(tx, |row| {
                row.safeguards = Some(wire::Safeguards {
                    grace_ms,
                    longest_retention_ms: LONGEST_RETENTION_MS,
                    on_full_disks: begin.on_full_disks,
                    ..Default::default()
                });
                row.grant_key = begin.grant_key;
                row.time = Some(wire::Witnessed { time_ms, testimonies: Vec::new() });
            });
        }
        Ok(Outcome::Done(true))
    }

    /// Takes over the voters, in ascending order, as they are after the entry `index` of the log.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn follow_voters(
        &mut self,
        kv: &dyn KvRead,
        index: u64,
        voters: Vec<u64>,
        pending: &mut Pending,
    ) -> Result<(), StorageError> {
        if !self.is_protected() || self.protection().voters == voters {
            return Ok(());
        }
        let mut tx = Tx::new(kv, pending, index, self.cluster_time());
        self.record(&mut tx, None, audit::Act::new("set-voters", format!("{voters:?}")))?;
        self.change_protection(&mut tx, |row| {
            row.former_members.append(&mut row.voters);
            row.former_members.retain(|id| !voters.contains(id));
            row.has_several_witnesses |= voters.len() > 1;
            row.voters = voters;
        });
        tx.put(t::TOTALS, t::totals_key(), &self.totals);
        self.settle_charges(&mut tx)
    }

    /// The signer, unless its certificate is revoked.
    pub(crate) fn signer(&self, signature: &wire::Signature) -> Option<Identity> {
        let holder = signature.holder.as_ref()?;
        holder.identity.parse().ok().filter(|_| !self.is_revoked(holder))
    }
}
