//! Members of the clients' tenant use the portal through two gateways at once, until the faults end.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Env;
use futures_util::future::join;
use proto::wire::manage_portal::Order;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{self, PortalProblem};
use s3::portal::{Portal, VerifiedToken};
use simhost::{Death, Host, SimEnv};

use super::gateway;
use crate::world::cluster::{Cluster, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::verdict::{Checked, Kind};

/// The name of this checker in [`crate::checkers::TABLE`].
pub(crate) const NAME: &str = "portal";
/// The time in which the cluster answers after the last fault.
const LIMIT: Duration = Duration::from_secs(120);

type Client = client::Cluster<SimEnv>;

struct Members<'a> {
    cluster: &'a Cluster,
    hosts: [Host; 2],
    /// The secrets of the acknowledged access keys, by their ids.
    secrets: BTreeMap<String, String>,
}

/// An administrator who has signed in at a gateway of its own, in a cluster without faults.
pub(crate) struct Member {
    portal: Portal<SimEnv>,
    ticket: String,
}

impl Member {
    pub(crate) async fn join(cluster: &Cluster) -> Checked<Self> {
        let operator = cluster.operator().await?;
        let code = invite(cluster, &operator).await?.0;
        let portal = open(cluster, &gateway::add_host(cluster, "portal-3")).await?;
        let signed_in = portal.sign_in(token(&operator, "chief".into()), &code).await;
        Ok(Self { ticket: signed_in.map_err(|it| format!("{:?}", it.problem()))?.ticket, portal })
    }

    pub(crate) async fn ask(&self, call: Call) -> Checked<Answer> {
        let answer = self.portal.call(request(&self.ticket, 0, call.clone())).await;
        Ok(answer.map_err(|refusal| format!("the portal refuses {call:?}: {:?}", refusal.problem()))?)
    }
}

async fn invite(cluster: &Cluster, operator: &Client) -> Checked<(String, wire::PortalInvitation)> {
    let ring = lock(&cluster.sealing).clone();
    let role = wire::PortalRole::Administrator;
    Ok(s3::portal::invite(operator.env(), operator, &ring, &TENANT.parse()?, "Camille", role).await?)
}

async fn open(cluster: &Cluster, host: &Host) -> Checked<Portal<SimEnv>> {
    let gateway = gateway::connect(cluster, host.boot()).await.ok_or("no server answers the gateway")?;
    gateway::start_reports(cluster, &gateway);
    Ok(Portal::new(gateway))
}

fn token(operator: &Client, subject: String) -> VerifiedToken {
    VerifiedToken {
        account: wire::PortalAccount { issuer: "https://id.example.org".into(), subject },
        signed_part: operator.env().rng().u64().to_be_bytes().into(),
        issued_ms: operator.now().as_millis(),
        has_second_factor: true,
        email: String::new(),
    }
}

fn request(ticket: &str, form_id: u64, call: Call) -> wire::PortalRequest {
    wire::PortalRequest { ticket: ticket.into(), tenant: TENANT.into(), form_id, call: Some(call) }
}

/// One member after another joins, creates a key, and is removed. Afterwards each acknowledged key has to exist once, and to open.
pub(crate) async fn during_faults(cluster: &Cluster) {
    if !cluster.plan.has(FaultClass::Portal) {
        return;
    }
    let hosts = ["portal-1", "portal-2"].map(|name| gateway::add_host(cluster, name));
    let mut members = Members { cluster, hosts, secrets: BTreeMap::new() };
    let draws = cluster.world.stream(NAME);
    for round in (1..).take_while(|_| !cluster.faults.is_calm()) {
        let done = members.round(round).await;
        cluster.world.tell(None, || format!("member {round} has ended with {done:?}"));
        cluster.count_operation(FaultClass::Portal, done.is_ok());
        members.hosts.iter().for_each(|host| host.kill(Death::Process));
        cluster.world.sleep(Duration::from_millis(draws.between(500, 4_000))).await;
    }
    if let Err(error) =
        cluster.persist(LIMIT, Duration::from_secs(1), async || members.check_keys().await).await
    {
        members.broken(error.to_string());
    }
}

impl Members<'_> {
    /// An error only says that a step had no known outcome.
    async fn round(&mut self, round: u64) -> Checked {
        let operator = self.cluster.operator().await?;
        let tenant = TENANT.parse()?;
        let (code, invitation) = invite(self.cluster, &operator).await?;
        let portals = [open(self.cluster, &self.hosts[0]).await?, open(self.cluster, &self.hosts[1]).await?];
        let accept = async |at: usize| {
            let token = token(&operator, format!("{round}-{at}"));
            portals[at].sign_in(token, &code).await.map_err(|refusal| refusal.problem())
        };
        let ticket = self.at_most_once("an invitation", join(accept(0), accept(1)).await)?.ticket;
        let create = async |at: usize, form_id: u64| {
            let key = wire::PortalCreateKey {
                description: format!("form {form_id}"),
                access: wire::PortalAccess::Write.into(),
                days: 30,
                ..Default::default()
            };
            let request = request(&ticket, form_id, Call::CreateKey(key));
            portals[at].call(request).await.map_err(|refusal| refusal.problem())
        };
        if let Answer::NewKey(new) =
            self.at_most_once("a form", join(create(0, 2 * round), create(1, 2 * round)).await)?
        {
            self.secrets.insert(new.key.unwrap_or_default().id, new.secret);
        }
        operator.admin().manage_portal(Some(&tenant), Order::Remove(invitation.id)).await?;
        if create(0, 2 * round + 1).await.is_ok() {
            self.broken(format!("member {round} has created a key after the removal"));
        }
        Ok(())
    }

    fn at_most_once<T>(
        &self,
        what: &str,
        (one, other): (Result<T, PortalProblem>, Result<T, PortalProblem>),
    ) -> Checked<T> {
        if one.is_ok() && other.is_ok() {
            self.broken(format!("{what} has worked twice"));
        }
        Ok(one.or(other).map_err(|problem| format!("{what} was refused: {problem:?}"))?)
    }

    async fn check_keys(&self) -> Checked {
        let operator = self.cluster.operator().await?;
        let keys = operator.admin().access_keys(Some(&TENANT.parse()?)).await?;
        let mut forms =
            Vec::from_iter(keys.iter().map(|key| &key.description).filter(|it| it.starts_with("form ")));
        forms.sort();
        if forms.windows(2).any(|pair| pair[0] == pair[1]) {
            self.broken(format!("a form has created two keys: {forms:?}"));
        }
        self.hosts[0].kill(Death::Process);
        let gateway = gateway::connect(self.cluster, self.hosts[0].boot())
            .await
            .ok_or("no server answers the gateway")?;
        for (id, secret) in &self.secrets {
            if gateway.signer(id).await?.secret != *secret {
                self.broken(format!("the key {id} has another secret than its member was shown"));
            }
        }
        self.hosts[0].kill(Death::Process);
        Ok(())
    }

    fn broken(&self, text: String) {
        self.cluster.findings.report(&self.cluster.world, Kind::Correctness, NAME, text);
    }
}
