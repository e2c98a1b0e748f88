//! The portal's rules in `apply`, which hold even if a gateway does not check them.

use proto::limits::DAY_MS;
use proto::portal::TICKET_MS;
use wire::manage_portal::Order;
use wire::portal_reply::Answer;
use wire::portal_request::Call;
use wire::{PortalAct, PortalEmpty, PortalProblem as Problem, PortalRole, PortalSession, Right};

use super::*;
use crate::features::portal::views::read_portal;

const FREEZE: Call = Call::Freeze(PortalEmpty {});

pub(super) fn act(session: &PortalSession, call: Call) -> PortalAct {
    message!(PortalAct, session: session, request: message!(PortalRequest, tenant: "t", call: call))
}

impl Cluster {
    fn order(&mut self, order: Order) {
        let id = self.command_id();
        self.done(Action::ManagePortal(message!(ManagePortal, command_id: id, tenant: "t", order: order)));
    }

    pub(super) fn problem(&mut self, act: PortalAct) -> Option<Problem> {
        let act = PortalAct { command_id: self.command_id(), ..act };
        let Outcome::PortalAct(reply) = self.done(Action::PortalAct(act)) else { panic!("another outcome") };
        reply.refusal.map(|refusal| refusal.problem())
    }

    pub(super) fn new_session(&mut self, name: &str) -> PortalSession {
        let account = message!(PortalAccount, issuer: "https://id.example.org", subject: name);
        let (hash, now_ms) = (self.random().to_be_bytes().repeat(2), self.now_ms);
        message!(PortalSession, account: account, token_hash: hash, issued_ms: now_ms, expires_ms: now_ms + TICKET_MS, has_second_factor: true)
    }

    pub(super) fn begin(&mut self, session: &PortalSession, invitation: Option<&str>) -> Option<Problem> {
        // The role in this row must not count.
        let joins =
            invitation.map(|id| message!(PortalMember, id: id, tenant: "t", role: PortalRole::Administrator));
        self.problem(PortalAct {
            joins,
            tenants: vec!["t".into()],
            ..act(session, Call::SignIn(Default::default()))
        })
    }

    pub(super) fn invite(&mut self, name: &str, role: PortalRole) {
        let end_ms = self.now_ms + DAY_MS;
        self.order(Order::Invite(
            message!(PortalInvitation, id: name, name: name, tenant: "t", role: role, expires_ms: end_ms),
        ));
    }

    pub(super) fn new_member(&mut self, name: &str, role: PortalRole) -> PortalSession {
        self.invite(name, role);
        let session = self.new_session(name);
        assert_eq!(self.begin(&session, Some(name)), None);
        session
    }

    pub(super) fn answer(&self, session: &PortalSession, call: Call) -> Answer {
        let PortalAct { session, request, .. } = act(session, call);
        let read = wire::ReadPortal { session, request, ..Default::default() };
        let found = read_portal(
            &self.state,
            &self.pending.over(&self.kv),
            &read,
            Timestamp::from_millis(self.now_ms),
        );
        found.unwrap().reply.unwrap().answer.unwrap()
    }

    fn portal_rows(&self, kind: &str) -> usize {
        let range = env::KeyRange::prefix(&tables::tenant_key(kind, &[]));
        env::KvRead::scan(
            &self.pending.over(&self.kv),
            tables::PORTAL,
            &range,
            env::Order::Ascending,
            usize::MAX,
        )
        .unwrap()
        .len()
    }
}

/// The role comes from the invitation, and the second factor from the sign-in. A key stays within the portal's bounds.
#[test]
fn a_faulty_gateway_gains_no_rights() {
    let mut cluster = Cluster::with_ledgers();
    let clerk = cluster.new_member("clerk", PortalRole::Member);
    let chief = cluster.new_member("chief", PortalRole::Administrator);
    let weak = PortalSession { has_second_factor: false, ..cluster.new_session("chief") };
    assert_eq!(cluster.begin(&weak, None), None);
    let raised = PortalSession { has_second_factor: true, ..weak.clone() };
    for (session, tenant, right, days, problem) in [
        (&clerk, "t", Right::Read, 1, Some(Problem::Forbidden)),
        (&weak, "t", Right::Read, 1, Some(Problem::SecondFactorMissing)),
        (&raised, "t", Right::Read, 1, Some(Problem::TicketEnded)),
        (&chief, "other", Right::Read, 1, Some(Problem::Forbidden)),
        (&chief, "t", Right::Bypass, 1, Some(Problem::Forbidden)),
        (&chief, "t", Right::Configure, 1, Some(Problem::Forbidden)),
        (&chief, "t", Right::Read, 366, Some(Problem::Invalid)),
        (&chief, "t", Right::Read, 365, None),
    ] {
        let (grant, end_ms) = (message!(Grant, rights: [i32::from(right)]), cluster.now_ms + days * DAY_MS);
        let key = message!(AccessKey, id: "NEW", tenant: tenant, sealed_secret: "secret", grants: [grant], expires_ms: end_ms);
        let create = PortalAct { key: Some(key), ..act(session, Call::CreateKey(Default::default())) };
        assert_eq!(cluster.problem(create), problem, "{tenant} {right:?} {days}");
        assert_eq!(cluster.state.access_key("NEW").is_ok(), problem.is_none());
    }
    cluster.verify();
}

/// The portal does not revive the right to configure buckets.
#[test]
fn a_key_that_configures_is_replaced_only_before_it_ends() {
    let mut cluster = Cluster::with_ledgers();
    let chief = cluster.new_member("chief", PortalRole::Administrator);
    let (grant, now_ms, id) =
        (message!(Grant, rights: [i32::from(Right::Configure)]), cluster.now_ms, cluster.command_id());
    let old = message!(AccessKey, id: "OLD", tenant: "t", sealed_secret: "secret", grants: [grant], expires_ms: now_ms + MINUTE_MS);
    cluster.done(Action::AddAccessKey(message!(AddAccessKey, command_id: id, key: old)));
    for (id, problem) in [("EARLY", None), ("LATE", Some(Problem::Forbidden))] {
        let key = Some(wire::AccessKey { id: id.into(), expires_ms: now_ms + DAY_MS, ..old.clone() });
        let replace = Call::ReplaceKey(message!(PortalReplaceKey, id: "OLD"));
        assert_eq!(cluster.problem(PortalAct { key, ..act(&chief, replace) }), problem);
        cluster.pass(MINUTE_MS);
    }
}

/// A token is refused while its row exists, and is too old when the row has gone. Tickets and invitations end, too.
#[test]
fn sessions_and_invitations_end() {
    let mut cluster = Cluster::with_ledgers();
    let first = cluster.new_member("clerk", PortalRole::Member);
    cluster.invite("late", PortalRole::Member);
    for minute in 1..=60 {
        assert_eq!(cluster.begin(&first, None), Some(Problem::BadToken));
        cluster.pass(MINUTE_MS);
        assert_eq!(cluster.problem(act(&first, FREEZE)), (minute >= 30).then_some(Problem::TicketEnded));
        let next = cluster.new_session("clerk");
        assert_eq!(cluster.begin(&next, None), None);
    }
    assert!(cluster.portal_rows("session") < 40);
    cluster.pass(DAY_MS);
    let late = cluster.new_session("late");
    assert_eq!(cluster.begin(&late, Some("late")), Some(Problem::BadInvitation));
}

/// Neither a member nor a stolen key can flood the history, and a member without further acts can still freeze.
#[test]
fn floods_are_bounded_and_do_not_stop_a_freeze() {
    let mut cluster = Cluster::with_ledgers();
    let clerk = cluster.new_member("clerk", PortalRole::Member);
    for number in 0..510 {
        let problem = if number < 500 { Problem::Forbidden } else { Problem::RateLimited };
        assert_eq!(cluster.problem(act(&clerk, Call::RemoveKey("THIEF".into()))), Some(problem));
        let create = cluster.bucket(&format!("bucket-{number}"), "rs-2-1");
        assert_eq!(cluster.send("THIEF", create), None);
    }
    assert_eq!(cluster.problem(act(&clerk, FREEZE)), None);
    assert!(cluster.state.is_frozen("t"));
    assert_eq!(cluster.problem(act(&clerk, FREEZE)), Some(Problem::RateLimited));
    let (mut numbers, mut before) = (Vec::new(), 0);
    while before != 0 || numbers.is_empty() {
        let Answer::History(page) = cluster.answer(&clerk, Call::History(wire::PortalListHistory { before }))
        else {
            panic!("no history")
        };
        numbers.extend(page.events.iter().map(|event| event.number));
        before = page.next;
    }
    assert_eq!(numbers, Vec::from_iter((1..=3 + 500 + 201 + 1).rev()));
}

/// Each day has the usage at its end, also a day without a command. Old days are dropped.
#[test]
fn usage_is_kept_by_day() {
    let mut cluster = Cluster::with_ledgers();
    cluster.new_member("clerk", PortalRole::Member);
    let bytes = |cluster: &mut Cluster| {
        let session = cluster.new_session("clerk");
        cluster.begin(&session, None);
        let Answer::Usage(usage) = cluster.answer(&session, Call::Usage(PortalEmpty {})) else {
            panic!("no usage")
        };
        assert_eq!(usage.days.last().unwrap().day, cluster.now_ms / DAY_MS);
        Vec::from_iter(usage.days.iter().map(|day| day.bytes))
    };
    for (key, days) in [("a", 1), ("b", 3), ("c", 0)] {
        let commit = cluster.inline(key, &[0; 100]);
        cluster.commit(commit);
        cluster.pass(days * DAY_MS);
    }
    assert_eq!(bytes(&mut cluster), [100, 200, 200, 200, 300]);
    (0..450).for_each(|_| cluster.pass(DAY_MS));
    assert_eq!(bytes(&mut cluster), [300; 400]);
    assert_eq!((cluster.portal_rows("usage"), cluster.portal_rows("event")), (401, 1));
}

/// The overview has the oldest recovery point of the tenant's buckets.
#[test]
fn members_see_the_age_of_the_vaults_copy() {
    let mut cluster = Cluster::with_ledgers();
    let clerk = cluster.new_member("clerk", PortalRole::Member);
    let point = |cluster: &Cluster| match cluster.answer(&clerk, Call::Overview(PortalEmpty {})) {
        Answer::Overview(overview) => overview.vault_point_ms,
        other => panic!("{other:?}"),
    };
    assert_eq!(point(&cluster), None);
    cluster.pass(10 * MINUTE_MS);
    let behind = message!(BucketPoint, tenant: "t", bucket: "b", point_ms: cluster.now_ms - MINUTE_MS);
    let report = message!(VaultReport, time_ms: cluster.now_ms, behind: [behind]);
    cluster.done(Action::NoteVault(message!(NoteVault, vault: "vault", report: report)));
    assert_eq!(point(&cluster), Some(cluster.now_ms - MINUTE_MS));
}

/// A later tenant of the same name has none of the members.
#[test]
fn members_go_with_their_tenant() {
    let mut cluster = Cluster::with_ledgers();
    let clerk = cluster.new_member("clerk", PortalRole::Member);
    let ids = [(); 3].map(|()| cluster.command_id());
    cluster.done(Action::DeleteBucket(message!(DeleteBucket, command_id: ids[0], tenant: "t", bucket: "b")));
    cluster.done(Action::DeleteTenant(message!(DeleteTenant, command_id: ids[1], tenant: "t")));
    cluster.done(Action::CreateTenant(message!(CreateTenant, command_id: ids[2], tenant: "t")));
    assert_eq!(cluster.problem(act(&clerk, FREEZE)), Some(Problem::NotAMember));
    assert_eq!(cluster.portal_rows("roster") + cluster.portal_rows("event"), 0);
}
