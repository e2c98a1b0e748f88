//! Tenants cannot add to the audit log without a bound, and no record hides a rule.

use proto::limits::DAY_MS;

use super::*;
use crate::guards::allowance::{REFUSAL_BYTES_PER_DAY, SETTINGS_BYTES_PER_DAY};
use crate::guards::audit::list_audit;

const GATEWAY: &str = "gateway/s3-1";

fn limited() -> Cluster {
    let mut cluster = Cluster::protected();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::TENANT_LIMITS.number() }));
    cluster
}

/// Rules with long ids.
fn rules(count: usize, after_ms: u64) -> Vec<wire::ExpiryRule> {
    (0..count)
        .map(|number| wire::ExpiryRule { id: format!("{number:0200}"), after_ms, ..Default::default() })
        .collect()
}

impl Cluster {
    /// Returns the code of the refusal, if there is one, and the new records.
    fn asked_by(&mut self, identity: &str, action: Action) -> (Option<ErrorCode>, Vec<wire::AuditRecord>) {
        let list = wire::ListAudit { after: self.state.totals().audit_newest };
        let caller = Some(wire::Holder { identity: identity.into(), serial: "1".into() });
        let command =
            wire::Command { proposed_ms: self.now_ms, caller, action: Some(action), ..Default::default() };
        let code = match self.apply_command(command) {
            Outcome::Failure(failure) => Some(ErrorCode::from_number(failure.code)),
            _ => None,
        };
        self.flush();
        (code, list_audit(&self.state, &self.kv, &list).unwrap().records)
    }

    fn change(
        &mut self,
        identity: &str,
        set: wire::SetBucket,
    ) -> (Option<ErrorCode>, Vec<wire::AuditRecord>) {
        let (tenant, bucket, command_id) = ("t".into(), "b".into(), self.command_id());
        self.asked_by(identity, Action::SetBucket(wire::SetBucket { tenant, bucket, command_id, ..set }))
    }

    fn set_rules(
        &mut self,
        identity: &str,
        rules: Vec<wire::ExpiryRule>,
    ) -> (Option<ErrorCode>, Vec<wire::AuditRecord>) {
        self.change(
            identity,
            wire::SetBucket { expiry: Some(wire::ExpiryRules { rules }), ..Default::default() },
        )
    }

    /// One change of each kind that tenants can make, in the bucket `locked`.
    fn changes(&mut self) -> Vec<Action> {
        let (tenant, bucket) = (|| "t".to_owned(), || "locked".to_owned());
        let Action::CreateBucket(create) = self.bucket("locked", "rs-2-1") else { panic!("no creation") };
        let commit = wire::CommitObject { bucket: bucket(), ..self.inline("k", b"x") };
        let mode = wire::LockMode::Governance.into();
        let default_retention =
            Some(wire::DefaultRetention { mode, period_ms: DAY_MS, ..Default::default() });
        vec![
            Action::CreateBucket(wire::CreateBucket { with_lock: true, ..create }),
            Action::CommitObject(commit),
            Action::SetBucket(wire::SetBucket {
                tenant: tenant(),
                bucket: bucket(),
                command_id: self.command_id(),
                encrypts: Some(true),
                ..Default::default()
            }),
            Action::SetBucketLock(wire::SetBucketLock {
                tenant: tenant(),
                bucket: bucket(),
                command_id: self.command_id(),
                default_retention,
                longest_retention_ms: None,
            }),
            self.hold(),
        ]
    }

    fn hold(&mut self) -> Action {
        let (tenant, bucket, key, command_id) = ("t".into(), "locked".into(), "k".into(), self.command_id());
        Action::SetLock(wire::SetLock {
            tenant,
            bucket,
            key,
            command_id,
            hold: Some(true),
            ..Default::default()
        })
    }

    fn bypass(&mut self) -> Action {
        let (tenant, bucket, key, command_id) = ("t".into(), "b".into(), "k".into(), self.command_id());
        let (version, precondition) = (0, None);
        Action::DeleteObject(wire::DeleteObject {
            tenant,
            bucket,
            key,
            command_id,
            version,
            precondition,
            bypass: true,
        })
    }
}

fn detail_bytes(records: &[wire::AuditRecord]) -> u64 {
    records.iter().map(|record| record.detail.len() as u64).sum()
}

/// A tenant's change is recorded once. An operator's is always recorded, and so is each change at level 2.
#[test]
fn a_change_without_effect_leaves_no_record() {
    for (mut cluster, identity, again) in
        [(limited(), GATEWAY, 0), (limited(), "operator/alice", 1), (Cluster::protected(), GATEWAY, 1)]
    {
        let commit = cluster.inline("k", b"x");
        cluster.commit(commit);
        let mut rounds = [cluster.changes(), cluster.changes()];
        rounds[1].retain(|action| !matches!(action, Action::CommitObject(_)));
        for (mut actions, expected) in rounds.into_iter().zip([1, again]) {
            actions.push(cluster.bypass());
            for action in actions {
                let expected = if matches!(action, Action::CommitObject(_)) { 0 } else { expected };
                let (code, records) = cluster.asked_by(identity, action.clone());
                assert_eq!((code, records.len()), (None, expected), "{identity}: {action:?}");
            }
        }
        cluster.verify();
    }
}

/// Beyond its allowance a change is refused and has no effect. Locks, operators and the next day are not affected.
#[test]
fn a_flood_of_changes_is_refused() {
    let mut cluster = limited();
    cluster.changes().into_iter().take(2).for_each(|action| drop(cluster.done(action)));
    let (mut bytes, mut after_ms) = (0, 1);
    let refusal = loop {
        match cluster.set_rules(GATEWAY, rules(1000, after_ms)) {
            (None, records) => bytes += detail_bytes(&records),
            refusal => break refusal,
        }
        assert!(bytes <= SETTINGS_BYTES_PER_DAY, "{bytes}");
        after_ms += 1;
    };
    assert!(bytes > SETTINGS_BYTES_PER_DAY * 9 / 10, "{bytes}");
    assert_eq!((refusal.0, &refusal.1[0].refusal[..]), (Some(ErrorCode::QuotaExceeded), "quota-exceeded"));
    let list = wire::ListBuckets { tenant: "t".into(), bucket: "b".into() };
    let stored = crate::tenants::list::list_buckets(&cluster.state, &cluster.kv, &list).unwrap();
    assert_eq!(stored.buckets[0].expiry[0].after_ms, after_ms - 1);

    let hold = cluster.hold();
    assert_eq!(cluster.asked_by(GATEWAY, hold).1[0].refusal, "");
    assert_eq!(cluster.set_rules("operator/alice", rules(1000, 1)).0, None);
    assert_eq!(cluster.set_rules("tenant/t", rules(1000, after_ms)).0, Some(ErrorCode::QuotaExceeded));
    cluster.step_clocks(DAY_MS, DAY_MS);
    assert_eq!(cluster.set_rules(GATEWAY, rules(1000, after_ms)).0, None);
    cluster.verify();
}

/// Refusals and forbidden calls are recorded up to a limit, and the last record says so.
#[test]
fn a_flood_of_refusals_ends_with_a_note() {
    let mut cluster = limited();
    let mut records = Vec::new();
    for _ in 0..100 {
        let (code, new) = cluster.set_rules(GATEWAY, rules(30, 0));
        assert_eq!(code, Some(ErrorCode::InvalidRequest));
        records.extend(new);
    }
    assert!(
        detail_bytes(&records) < REFUSAL_BYTES_PER_DAY + 5_000 && records.len() > 50,
        "{}",
        records.len()
    );
    let notes: Vec<_> = records.iter().filter(|record| record.act == "omit-refusals").collect();
    assert_eq!(notes, [records.last().unwrap()]);
    for (identity, expected) in [("tenant/t", 0), ("viewer/pager", 1)] {
        let holder = Some(wire::Holder { identity: identity.into(), serial: "1".into() });
        let counts = vec![wire::CallCount { holder, call: "get-map".into(), is_forbidden: true, count: 1 }];
        let note = Action::NoteCalls(wire::NoteCalls { counts, alarm: String::new() });
        assert_eq!(cluster.asked_by("node/1", note).1.len(), expected, "{identity}");
    }
    cluster.verify();
}

/// The records name each enabled rule with all its conditions. At level 2 the text stays cut.
#[test]
fn no_rule_is_hidden() {
    let last = wire::ExpiryRule {
        id: "last".into(),
        tags: [("a".to_owned(), "b".to_owned())].into(),
        larger_than: Some(1),
        smaller_than: Some(9),
        markers: true,
        older_after_ms: DAY_MS,
        older_kept: 2,
        uploads_after_ms: DAY_MS,
        ..Default::default()
    };
    let mut all = [rules(40, DAY_MS), vec![last]].concat();
    all[0].is_off = true;
    let (_, records) = limited().set_rules(GATEWAY, all.clone());
    let acts: Vec<_> = records.iter().map(|record| &record.act[..]).collect();
    assert_eq!(acts, ["set-bucket", "continued", "continued"]);
    assert!(records[0].detail.starts_with(r#""t/b", expiry rules 41, disabled 1; "0"#), "{records:?}");
    assert!(all[1..].iter().all(|rule| records.iter().any(|record| record.detail.contains(&rule.id))));
    let text = r#"; "last" under "": objects not by age, older versions 1d, keeping the newest 2, delete markers too, uploads 1d, larger than 1, smaller than 9, tag "a" = "b""#;
    assert!(records[2].detail.ends_with(text), "{records:?}");

    let (_, records) = Cluster::protected().set_rules(GATEWAY, all.clone());
    let first =
        format!(r#""t/b", expiry rules 41; "{}" under "": objects 1d, older versions 0s; "#, all[0].id);
    assert!(records[0].detail.starts_with(&first) && records[0].detail.ends_with('…'), "{records:?}");
    assert_eq!((records.len(), detail_bytes(&records)), (1, 4_099));
}
