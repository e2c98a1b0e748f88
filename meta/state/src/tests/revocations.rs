//! Who may revoke which certificates.

use proto::Serial;
use wire::change_request::Change;

use super::cluster::protection::sign;
use super::*;
use crate::checks::snapshot::Comparison;

fn certificate(identity: &str, issued_ms: u64) -> wire::Holder {
    let identity = identity.parse().unwrap();
    wire::Holder::new(&identity, &Serial::issue(&identity, Timestamp::from_millis(issued_ms), 7))
}

fn all_of(identity: &str, until_ms: u64) -> Change {
    Change::RevokeHolder(wire::RevokeHolder { identity: identity.into(), until_ms })
}

impl Cluster {
    /// The answer to a request that is signed with this certificate.
    fn sign_with(&mut self, request: &Bytes, holder: &wire::Holder) -> Result<wire::SignedChange, u32> {
        let mut signed = sign(request, "");
        signed.signature.as_mut().unwrap().holder = Some(holder.clone());
        match self.apply(Action::SignChange(signed)) {
            Outcome::SignChange(reply) => Ok(reply.change.unwrap()),
            Outcome::Failure(failure) => Err(failure.code),
            other => panic!("{other:?}"),
        }
    }

    /// Whether Alice's signature alone carries a change out.
    fn alone(&mut self, change: Change) -> Result<bool, u32> {
        let request = self.request(change);
        self.sign_with(&request, &certificate("operator/alice", 500)).map(|signed| signed.is_done())
    }
}

#[test]
fn one_operator_stops_only_clients() {
    let mut cluster = Cluster::newest();
    cluster.alone(Change::NeedsTwoPersons(true)).unwrap();
    for (holder, is_done) in [
        ("tenant/t", true),
        ("writer/t", true),
        ("gateway/g", true),
        ("meta/1", false),
        ("node/1", false),
        ("operator/bob", false),
    ] {
        assert_eq!(cluster.alone(Change::Revoke(certificate(holder, 1).serial)), Ok(is_done), "{holder}");
        assert_eq!(cluster.alone(all_of(holder, 1)), Ok(is_done), "{holder}");
    }
    assert_eq!(cluster.alone(Change::Revoke(vec![0x4a; 16].into())), Ok(false), "its holder is unknown");
    assert_eq!(cluster.alone(all_of("tenant/t", u64::MAX)), Err(ErrorCode::InvalidRequest.number()));
}

/// The thief cannot reject the revocation. The owner revokes the stolen certificate alone, with a newer one.
#[test]
fn a_stolen_operator_certificate_is_revoked() {
    let (mut cluster, stolen) = (Cluster::newest(), certificate("operator/alice", 100));
    cluster.alone(Change::NeedsTwoPersons(true)).unwrap();
    let request = cluster.request(all_of("operator/alice", 100));
    let number = cluster.sign_with(&request, &certificate("operator/bob", 1)).unwrap().number;
    let action = Some(Action::RejectChange(wire::RejectChange { number }));
    cluster.apply_command(wire::Command { action, caller: Some(stolen.clone()), ..Default::default() });
    assert_eq!(cluster.state.waiting_changes().count(), 1);

    assert_eq!(cluster.alone(all_of("operator/alice", 500)), Err(ErrorCode::InvalidRequest.number()));
    assert_eq!(cluster.alone(all_of("operator/alice", 499)), Ok(true));
    let request = cluster.request(Change::NeedsGrants(true));
    assert_eq!(cluster.sign_with(&request, &stolen), Err(ErrorCode::Forbidden.number()));

    let mut forgetful = cluster.state.clone();
    forgetful.forge_protection().revoked_holders.clear();
    assert!(Comparison::new(&cluster.state, &forgetful, 7).is_err());
}

/// Servers of level 2 apply the same log, so nothing changes for them.
#[test]
fn level_2_keeps_its_rules() {
    let mut cluster = Cluster::protected();
    cluster.alone(Change::NeedsTwoPersons(true)).unwrap();
    assert_eq!(cluster.alone(Change::Revoke(certificate("meta/3", 1).serial)), Ok(true));
    assert_eq!(cluster.alone(all_of("tenant/t", 1)), Err(ErrorCode::UpgradeNeeded.number()));
}

#[test]
fn a_deleted_tenant_loses_its_certificates() {
    for (mut cluster, expected) in
        [(Cluster::newest(), &["tenant/u", "writer/u"][..]), (Cluster::protected(), &[])]
    {
        let command_id = cluster.command_id();
        cluster.done(Action::CreateTenant(wire::CreateTenant { tenant: "u".into(), command_id }));
        let command_id = cluster.command_id();
        cluster.done(Action::DeleteTenant(wire::DeleteTenant { tenant: "u".into(), command_id }));
        let expected = expected.iter().map(|holder| ((*holder).to_owned(), START_MS)).collect();
        assert_eq!(cluster.state.protection().revoked_holders, expected);
    }
}
