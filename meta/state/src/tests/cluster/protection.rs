//! Signed changes, signed clocks and deleted versions in the test cluster.

use std::ops::Range;

use proto::limits::DAY_MS;
use proto::prost::Message;
use state::features::{get, undelete};
use state::guards::{audit, drops};
use wire::change_request::Change;

use super::*;

/// The state machine assumes that signatures are genuine.
pub(crate) fn signature(identity: &str) -> Option<wire::Signature> {
    let holder = wire::Holder { identity: identity.into(), serial: identity.to_owned().into() };
    Some(wire::Signature { holder: Some(holder), certificate_end_ms: u64::MAX, ..Default::default() })
}

pub(crate) fn testimonies(signers: &[&str], time_ms: u64) -> Vec<wire::Testimony> {
    signers.iter().map(|signer| wire::Testimony { time_ms, signature: signature(signer) }).collect()
}

pub(crate) fn sign(request: &Bytes, signer: &str) -> wire::SignChange {
    wire::SignChange { request: request.clone(), signature: signature(signer) }
}

impl Cluster {
    /// A cluster with three voters, and a grace of three days.
    pub(crate) fn protected() -> Self {
        Self::with_protection(Self::with_racks(4))
    }

    /// Gives another cluster the voters and the grace of [`protected`](Self::protected).
    pub(crate) fn with_protection(mut cluster: Self) -> Self {
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::PROTECTION.number() }));
        cluster.done(Action::BeginProtection(wire::BeginProtection {
            grant_key: "key".into(),
            grace_ms: 3 * DAY_MS,
            ..Default::default()
        }));
        cluster.state.follow_voters(&cluster.kv, cluster.index, vec![1, 2, 3], &mut cluster.pending).unwrap();
        cluster
    }

    /// The clocks advance by `step_ms`, of which `elapsed_ms` have really passed.
    pub(crate) fn step_clocks(&mut self, step_ms: u64, elapsed_ms: u64) {
        self.now_ms += step_ms;
        self.done(Action::WitnessTime(wire::WitnessTime {
            clocks: testimonies(&["meta/1", "meta/2"], self.now_ms),
            elapsed_ms,
        }));
    }

    pub(crate) fn request(&mut self, change: Change) -> Bytes {
        wire::ChangeRequest { id: self.command_id(), change: Some(change) }.encode_to_vec().into()
    }

    /// Alice signs a new request.
    pub(crate) fn ask_for(&mut self, change: Change) -> Bytes {
        let request = self.request(change);
        self.done(Action::SignChange(sign(&request, "operator/alice")));
        request
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.step_clocks(ms, ms);
        self.done(Action::Purge(wire::Purge::default()));
    }

    pub(crate) fn store(&mut self, key: &str, size: u64) -> wire::ExtentName {
        let commit = self.extents(key, &[size]).unwrap();
        let name = wire::ExtentName { group: commit.extents[0].group, extent: commit.extents[0].id.clone() };
        self.commit(commit);
        name
    }

    pub(crate) fn remove(&mut self, key: &'static str) {
        let (tenant, bucket, command_id) = ("t".into(), "b".into(), self.command_id());
        self.done(Action::DeleteObject(wire::DeleteObject {
            tenant,
            bucket,
            command_id,
            key: key.into(),
            ..Default::default()
        }));
    }

    pub(crate) fn undeletion(&mut self, as_of_ms: u64) -> wire::Undelete {
        let find =
            wire::FindDeleted { tenant: "t".into(), bucket: "b".into(), as_of_ms, ..Default::default() };
        let versions = undelete::find_deleted(&self.state, &self.pending.over(&self.kv), &find)
            .unwrap_or_default()
            .versions;
        wire::Undelete { tenant: find.tenant, bucket: find.bucket, command_id: self.command_id(), versions }
    }

    /// Undeletes, and returns the sizes of the objects `a`, `b` and `c`.
    pub(crate) fn restore(&mut self, as_of_ms: u64) -> [Option<u64>; 3] {
        let undelete = self.undeletion(as_of_ms);
        self.done(Action::Undelete(undelete));
        self.verify();
        ["a", "b", "c"].map(|key| Some(self.read(key.into(), 0)?.object?.size))
    }

    pub(crate) fn read(&self, key: Bytes, version: u64) -> Option<wire::GetObjectReply> {
        let get =
            wire::GetObject { tenant: "t".into(), bucket: "b".into(), key, version, ..Default::default() };
        get::get_object(&self.state, &self.pending.over(&self.kv), &get).ok()
    }

    pub(crate) fn needs(&self, extent: &wire::ExtentName) -> bool {
        let confirm = wire::ConfirmDrops { extents: vec![extent.clone()] };
        drops::confirm_drops(&self.state, &self.pending.over(&self.kv), &confirm).unwrap().stripes_needed
            != [0]
    }

    pub(crate) fn records(&self) -> Vec<wire::AuditRecord> {
        audit::list_audit(&self.state, &self.pending.over(&self.kv), &wire::ListAudit { after: 0 })
            .unwrap()
            .records
    }

    /// The code of a refusal. Unlike [`Self::refused`], this allows a record in the audit log.
    pub(crate) fn refusal(&mut self, action: Action) -> u32 {
        match self.apply(action) {
            Outcome::Failure(failure) => failure.code,
            answer => panic!("{answer:?}"),
        }
    }

    /// A protected cluster at level 3, whose tenant has the access keys `THIEF` and `NIGHTLY`.
    pub(crate) fn with_ledgers() -> Self {
        let mut cluster = Self::protected();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::RECOVERY.number() }));
        for id in ["THIEF", "NIGHTLY"] {
            let grant = message!(Grant, rights: [i32::from(wire::Right::Read)]);
            let key = message!(AccessKey, id: id, tenant: "t", sealed_secret: "secret", grants: [grant]);
            let command_id = cluster.command_id();
            cluster.done(Action::AddAccessKey(message!(AddAccessKey, command_id: command_id, key: key)));
        }
        cluster
    }

    /// The same at level 5, with the further access key `OTHER` and the further bucket `c`.
    pub(crate) fn with_authors() -> Self {
        let mut cluster = Self::with_ledgers();
        for level in [Level::HISTORIES, Level::AUTHORS] {
            cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
        }
        let grant = message!(Grant, rights: [i32::from(wire::Right::Read)]);
        let key = message!(AccessKey, id: "OTHER", tenant: "t", sealed_secret: "secret", grants: [grant], description: "reception");
        let command_id = cluster.command_id();
        cluster.done(Action::AddAccessKey(message!(AddAccessKey, command_id: command_id, key: key)));
        let create = cluster.bucket("c", "rs-2-1");
        cluster.done(create);
        cluster
    }

    /// Puts the files with these numbers, a millisecond apart. Their content is the name of the sender.
    pub(crate) fn put_files(&mut self, sender: &str, bucket: &str, numbers: Range<u32>) {
        for number in numbers {
            self.now_ms += 1;
            let commit = self.inline(&number.to_string(), sender.as_bytes());
            let commit = wire::CommitObject { bucket: bucket.into(), ..commit };
            assert_eq!(self.send(sender, Action::CommitObject(commit)), None, "file {number}");
        }
    }

    /// Deletes the files with these numbers, a millisecond apart.
    pub(crate) fn delete_files(&mut self, sender: &str, bucket: &str, numbers: Range<u32>) {
        for number in numbers {
            self.now_ms += 1;
            let id = self.command_id();
            let delete =
                message!(DeleteObject, tenant: "t", bucket: bucket, key: number.to_string(), command_id: id);
            assert_eq!(self.send(sender, Action::DeleteObject(delete)), None, "file {number}");
        }
    }

    /// Changes the settings of bucket `b`, and returns the code of a refusal.
    pub(crate) fn set_as(&mut self, sender: &str, set: wire::SetBucket) -> Option<ErrorCode> {
        self.now_ms += 1;
        let set =
            wire::SetBucket { tenant: "t".into(), bucket: "b".into(), command_id: self.command_id(), ..set };
        self.send(sender, Action::SetBucket(set))
    }

    /// Applies the action of an operator, or that of a gateway for an access key. Returns the code of its refusal.
    pub(crate) fn send(&mut self, sender: &str, action: Action) -> Option<ErrorCode> {
        let (holder, access_key) = if sender.contains('/') { (sender, "") } else { ("gateway/s3", sender) };
        let caller = signature(holder).unwrap().holder;
        let command = wire::Command {
            proposed_ms: self.now_ms,
            caller,
            access_key: access_key.into(),
            action: Some(action),
            ..Default::default()
        };
        match self.apply_command(command) {
            Outcome::Failure(failure) => Some(state::apply::refused(failure).code),
            _ => None,
        }
    }
}
