//! People use the portal through two gateways, while connections break and leaders die.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use futures_util::future::join;
use keys::SealingKeyRing;
use proto::wire::manage_portal::Order;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{self, PortalEmpty, PortalProblem as Problem, PortalRole};
use s3::portal::{Portal, VerifiedToken};
use s3::{Gateway, Limits, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use simhost::net::NetFaults;
use simhost::{Death, SimEnv};

use crate::small::{SECOND, bucket, plan, put_inline};
use crate::{scenario, scenario_within};

const OVERVIEW: Call = Call::Overview(PortalEmpty {});

struct Site {
    operator: client::Cluster<SimEnv>,
    /// It has a gateway's certificate, but no sealing key.
    intruder: client::Cluster<SimEnv>,
    gateways: [Gateway<SimEnv>; 2],
    portals: [Portal<SimEnv>; 2],
}

impl Site {
    async fn new(cluster: &Cluster) -> Self {
        let connect = async |name: &str| {
            let env = cluster.world.add_host(name, format!("gateway/{name}").parse().unwrap()).boot();
            client::Cluster::connect(env, client::Options::new(cluster.meta_addresses())).await.unwrap()
        };
        let operator = cluster.operator().await.unwrap();
        let ring = SealingKeyRing::generate(operator.env().rng());
        let settings =
            Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits: Limits::default() };
        let gateways = [connect("one").await, connect("two").await]
            .map(|client| Gateway::new(client.env().clone(), client, ring.clone(), settings.clone()));
        Self {
            operator,
            intruder: connect("three").await,
            portals: gateways.clone().map(Portal::new),
            gateways,
        }
    }

    async fn invite(&self, role: PortalRole) -> (String, wire::PortalInvitation) {
        let (ring, tenant) = (self.gateways[0].ring(), TENANT.parse().unwrap());
        s3::portal::invite(self.operator.env(), &self.operator, &ring, &tenant, "Camille", role)
            .await
            .unwrap()
    }

    async fn order(&self, order: Order) {
        self.operator.admin().manage_portal(Some(&TENANT.parse().unwrap()), order).await.unwrap();
    }

    async fn roster(&self) -> wire::PortalRoster {
        self.operator.admin().rosters(None).await.unwrap().remove(0)
    }

    fn token(&self, subject: &str) -> VerifiedToken {
        VerifiedToken {
            account: wire::PortalAccount { issuer: "https://id.example.org".into(), subject: subject.into() },
            signed_part: self.operator.env().rng().u64().to_be_bytes().into(),
            issued_ms: self.operator.now().as_millis(),
            has_second_factor: true,
            email: String::new(),
        }
    }

    async fn sign_in(&self, gateway: usize, token: VerifiedToken, code: &str) -> Result<String, Problem> {
        self.portals[gateway].sign_in(token, code).await.map(|it| it.ticket).map_err(|it| it.problem())
    }

    async fn new_member(&self, subject: &str, role: PortalRole) -> String {
        self.sign_in(0, self.token(subject), &self.invite(role).await.0).await.unwrap()
    }

    /// Sends a form until its fate is known.
    async fn call(&self, gateway: usize, ticket: &str, form_id: u64, call: Call) -> Result<Answer, Problem> {
        let request =
            wire::PortalRequest { ticket: ticket.into(), tenant: TENANT.into(), form_id, call: Some(call) };
        loop {
            match self.portals[gateway].call(request.clone()).await.map_err(|it| it.problem()) {
                Err(Problem::Unavailable) => {}
                result => return result,
            }
        }
    }
}

/// Cuts the leader's power at some moment of the work.
async fn with_a_crash<T>(cluster: &Arc<Cluster>, work: impl Future<Output = T>) -> T {
    let crash = async {
        let draws = cluster.world.stream(&format!("crash at {:?}", cluster.world.now()));
        cluster.world.sleep(std::time::Duration::from_micros(draws.below(8_000))).await;
        for meta in cluster.metas() {
            if meta.server().and_then(|server| server.leadership()).is_some_and(|it| it.leads) {
                meta.process.kill(Death::Power, 2 * SECOND);
            }
        }
    };
    let (result, ()) = join(work, crash).await;
    cluster.world.sleep(6 * SECOND).await;
    result
}

fn under_faults(story: impl AsyncFn(&Arc<Cluster>, Site)) {
    for seed in 0..3 {
        println!("seed {seed}");
        let mut plan = plan(3);
        (plan.seed, plan.metas, plan.tunables.grace) = (seed, 3, 3_600 * SECOND);
        scenario(plan, async |cluster, world| {
            let site = Site::new(cluster).await;
            world.network().configure(NetFaults {
                reset_ppm: 5_000,
                spike_ppm: 5_000,
                ..NetFaults::default()
            });
            story(cluster, site).await;
        });
    }
}

fn new_key() -> Call {
    Call::CreateKey(wire::PortalCreateKey {
        access: wire::PortalAccess::Write.into(),
        days: 30,
        ..Default::default()
    })
}

/// Both gateways get the same invitation, token or form at once. Each works once, and leaves one audit record.
#[test]
fn invitations_tokens_and_forms_work_once() {
    under_faults(async |cluster, site| {
        let mut keys = BTreeSet::new();
        for round in 1..=4 {
            let (code, names) =
                (site.invite(PortalRole::Administrator).await.0, ["a", "b"].map(|it| format!("{it}{round}")));
            let accept = |at: usize| site.sign_in(at, site.token(&names[at]), &code);
            let (one, two) = with_a_crash(cluster, join(accept(0), accept(1))).await;
            let token = site.token(&names[usize::from(two.is_ok())]);
            only_success((one, two), Problem::BadInvitation);

            let both = join(site.sign_in(0, token.clone(), ""), site.sign_in(1, token, ""));
            let ticket = only_success(with_a_crash(cluster, both).await, Problem::BadToken);

            let both = join(site.call(0, &ticket, round, new_key()), site.call(1, &ticket, round, new_key()));
            let Answer::NewKey(new) = only_success(with_a_crash(cluster, both).await, Problem::Repeated)
            else {
                unreachable!()
            };
            let id = new.key.unwrap().id;
            assert_eq!(site.gateways[1].signer(&id).await.unwrap().secret, new.secret);
            keys.insert(id);
        }
        let admin = site.operator.admin();
        assert_eq!(
            BTreeSet::from_iter(admin.access_keys(None).await.unwrap().into_iter().map(|key| key.id)),
            keys
        );
        let records = admin.audit(0).await.unwrap().records;
        let count = |act| {
            records
                .iter()
                .filter(|it| it.detail.starts_with("\"Camille\"") && it.detail.contains(act))
                .count()
        };
        assert_eq!([": join", ": sign-in", ": create-key"].map(count), [4, 8, 4]);
    });
}

fn only_success<T>((one, two): (Result<T, Problem>, Result<T, Problem>), problem: Problem) -> T {
    assert_eq!(Vec::from_iter([&one, &two].into_iter().filter_map(|it| it.as_ref().err())), [&problem]);
    one.or(two).unwrap()
}

/// No key survives a revocation that races with its creation. A member then freezes, and an administrator restores.
#[test]
fn an_attack_is_revoked_and_undone() {
    under_faults(async |cluster, site| {
        site.new_member("chief", PortalRole::Administrator).await;
        site.new_member("clerk", PortalRole::Member).await;
        put_inline(cluster, 0..5, 10).await;
        cluster.world.sleep(2 * SECOND).await;
        let as_of_ms = site.operator.now().as_millis();
        cluster.world.sleep(2 * SECOND).await;

        let stolen = site.new_member("thief", PortalRole::Administrator).await;
        put_inline(cluster, 0..6, 99).await;
        site.call(0, &stolen, 0, new_key()).await.unwrap();
        let thief = async { while site.call(1, &stolen, 0, new_key()).await.is_ok() {} };
        with_a_crash(cluster, join(thief, site.order(Order::RevokeSinceMs(as_of_ms)))).await;
        assert_eq!(site.operator.admin().access_keys(None).await.unwrap(), []);
        assert_eq!(site.call(0, &stolen, 0, OVERVIEW).await, Err(Problem::TicketEnded));
        assert_eq!(site.sign_in(0, site.token("thief"), "").await, Err(Problem::NotAMember));

        let clerk = site.sign_in(0, site.token("clerk"), "").await.unwrap();
        let chief = site.sign_in(1, site.token("chief"), "").await.unwrap();
        with_a_crash(cluster, site.call(1, &clerk, 0, Call::Freeze(PortalEmpty {}))).await.unwrap();
        let restore = wire::PortalRestore {
            bucket: BUCKET.into(),
            as_of_ms,
            removes_newer: true,
            ..Default::default()
        };
        with_a_crash(cluster, site.call(0, &chief, 0, Call::StartRestore(restore))).await.unwrap();
        while let Answer::Restores(found) =
            site.call(0, &clerk, 0, Call::Restores(PortalEmpty {})).await.unwrap()
            && found.tasks[0].state() != wire::TaskState::Done
        {
            cluster.world.sleep(SECOND).await;
        }
        let restored = bucket(cluster).await.settings().await.unwrap();
        assert_eq!((restored.objects, restored.bytes), (5, 50));
        let history = site.operator.admin().history(&TENANT.parse().unwrap(), 0).await.unwrap();
        let begun = history.events.iter().find(|event| event.act == "begin-restore").unwrap();
        let of_chief = history.activity.iter().filter(|row| row.actor == begun.actor);
        assert_eq!(of_chief.map(|row| row.lost.unwrap().versions).sum::<u64>(), 6);
    });
}

/// The check of a recovery reads each version once, in steps that a gateway can answer in time, and names the unreadable ones.
#[test]
fn a_check_names_unreadable_files() {
    scenario(plan(3), async |cluster, _| {
        let site = Site::new(cluster).await;
        let restorer = site.new_member("clerk", PortalRole::Restorer).await;
        crate::small::put(cluster, "0-large", 1).await;
        put_inline(cluster, 1..40, 10).await;
        let check = async || {
            let (mut after, mut steps) = (None, Vec::new());
            loop {
                let call = Call::Check(wire::PortalCheck { after, ..Default::default() });
                let Ok(Answer::Checked(step)) = site.call(0, &restorer, 0, call).await else {
                    unreachable!()
                };
                after = step.next.clone();
                steps.push(step);
                if after.is_none() {
                    return steps;
                }
            }
        };
        assert_eq!(check().await, [wire::PortalChecked { versions: 40, ..Default::default() }]);

        cluster.nodes()[..2].iter().for_each(|node| node.process.kill(Death::Power, 600 * SECOND));
        cluster.world.sleep(120 * SECOND).await;
        let steps = check().await;
        assert_eq!(steps.iter().map(|step| step.versions).sum::<u64>(), 40);
        assert_eq!((steps[0].unreadable, &steps[0].examples[0].key[..]), (1, &b"0-large"[..]));
    });
}

/// Rows that were written without the tenant's key give no rights, even with a genuine proof of other values.
#[test]
fn forged_rows_give_no_rights() {
    scenario(plan(3), async |cluster, _| {
        let site = Site::new(cluster).await;
        let (code, genuine) = site.invite(PortalRole::Member).await;
        site.sign_in(0, site.token("clerk"), &code).await.unwrap();
        let member = site.roster().await.members.remove(0);
        for (subject, role, expected) in [
            ("clerk", PortalRole::Administrator, Err(Problem::NotAMember)),
            ("thief", PortalRole::Member, Err(Problem::NotAMember)),
            // The true row still works, so the other cases fail by their proof alone.
            ("clerk", PortalRole::Member, Ok(())),
        ] {
            site.order(Order::Remove(member.id.clone())).await;
            site.order(Order::Invite(wire::PortalInvitation { role: role.into(), ..genuine.clone() })).await;
            if role != genuine.role() {
                assert_eq!(site.sign_in(0, site.token(subject), &code).await, Err(Problem::BadInvitation));
            }
            let VerifiedToken { account, signed_part, issued_ms, .. } = site.token(subject);
            let (account, token_hash) = (Some(account), signed_part.repeat(4).into());
            let act = wire::PortalAct {
                session: Some(wire::PortalSession { account, token_hash, issued_ms, ..Default::default() }),
                request: Some(wire::PortalRequest {
                    call: Some(Call::SignIn(Default::default())),
                    ..Default::default()
                }),
                joins: Some(member.clone()),
                tenants: vec![TENANT.into()],
                ..Default::default()
            };
            assert_eq!(site.intruder.portal_act(act).await.unwrap().refusal, None);
            assert_eq!(
                site.sign_in(1, site.token(subject), "").await.map(drop),
                expected,
                "{subject} {role:?}"
            );
        }
    });
}

/// A ticket ends after 30 minutes, also in a cluster without any command. A preview of several pages counts all versions.
#[test]
fn a_ticket_lasts_half_an_hour() {
    scenario_within(3_600 * SECOND, plan(3), async |cluster, world| {
        let site = Site::new(cluster).await;
        let as_of_ms = site.operator.now().as_millis();
        put_inline(cluster, 0..1_100, 1).await;
        let ticket = site.new_member("chief", PortalRole::Administrator).await;
        world.sleep(1_790 * SECOND).await;
        let preview = Call::PreviewRestore(wire::PortalRestore { as_of_ms, ..Default::default() });
        let Answer::Preview(plan) = site.call(1, &ticket, 0, preview).await.unwrap() else { unreachable!() };
        assert_eq!((plan.is_done, plan.progress.unwrap().counts.unwrap().versions_read), (true, 1_100));
        world.sleep(20 * SECOND).await;
        for call in [OVERVIEW, new_key()] {
            assert_eq!(site.call(1, &ticket, 0, call).await, Err(Problem::TicketEnded));
        }
    });
}
