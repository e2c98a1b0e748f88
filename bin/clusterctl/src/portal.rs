//! `clusterctl portal`: the people who may use the portal of tenants.

use anyhow::ensure;
use clap::{Args, Subcommand, ValueEnum};
use proto::portal::{check_new_name, check_person};
use proto::text::quoted;
use proto::wire::manage_portal::Order;
use proto::wire::{
    ManagePortalReply, PortalInvitation, PortalKeyOrigin, PortalMember, PortalRole, PortalRoster,
};
use proto::{Level, TenantName, Timestamp};
use reqwest::Url;
use serde::Serialize;

use crate::shared::arguments::parse_time;
use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, table, time};
use crate::shared::question::confirm_plan;
use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Invite a person, and print a code that works once, for 7 days. The code cannot be shown again.
    Invite(Invite),
    /// List the members, the open invitations, and the access keys that were made in the portal.
    #[command(alias = "ls")]
    Members {
        /// Only this tenant.
        #[arg(value_name = "TENANT")]
        of: Option<TenantName>,
    },
    /// Remove a member or an invitation at once. The member's open invitations end, too; access keys stay.
    #[command(alias = "rm")]
    Remove {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        of: TenantName,
        /// The id that `portal members` shows.
        id: String,
    },
    /// End all sessions, and remove the members, invitations and access keys that the portal has gained since a time.
    Revoke(Revoke),
}

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    of: TenantName,
    /// The name under which the audit log records the person.
    name: String,
    /// The rights of the person.
    #[arg(long, value_enum, default_value = "member")]
    role: Role,
    /// The address of the portal, to print a link with the code.
    #[arg(long, value_parser = parse_url)]
    url: Option<Url>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    /// Sees the tenant, and can freeze it.
    Member,
    /// Also finds and restores files, without a second factor. Needs level 5.
    Restorer,
    /// Also manages buckets, access keys, people and restores.
    Administrator,
}

#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Only this tenant. Default: the one that --tenant names, or all tenants.
    #[arg(value_name = "TENANT")]
    of: Option<TenantName>,
    /// The earliest time at which an intruder may have had an account, the portal or the provider.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Timestamp,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

/// Carries out the command.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Invite(arguments) => invite(session, arguments).await?,
        Command::Members { of } => {
            let rosters = session.admin().await?.rosters(of.as_ref().or(session.tenant.as_ref())).await?;
            let nobody =
                "nobody uses the portal: invite a person with `clusterctl portal invite TENANT NAME`";
            session.format.print(&to_json(&rosters), || to_text(&rosters, nobody));
        }
        Command::Remove { of, id } => {
            let removed = session.admin().await?.manage_portal(Some(&of), Order::Remove(id)).await?;
            session.format.print(&RemoveJson { removed: removed_json(removed) }, || removed_text(removed));
        }
        Command::Revoke(arguments) => revoke(session, arguments).await?,
    }
    Ok(())
}

/// The reply of `portal remove`.
#[derive(Serialize)]
struct RemoveJson {
    removed: RemovedJson,
}

async fn invite(session: &Session, Invite { of, name, role, url }: Invite) -> anyhow::Result<()> {
    let role = match role {
        Role::Member => PortalRole::Member,
        Role::Restorer => PortalRole::Restorer,
        Role::Administrator => PortalRole::Administrator,
    };
    check_person(&name, role)?;
    check_new_name(&name)?;
    let ring = KeyFile::configured(session)?.ring;
    let cluster = session.connect().await?;
    if role.level() > Level::PORTAL {
        ensure!(
            Level::from_wire(cluster.admin().upgrade().await?.level) >= role.level(),
            "this role needs level {}: upgrade every daemon, then type `clusterctl upgrade finalize`",
            role.level()
        );
    }
    let (code, invitation) = ::s3::portal::invite(cluster.env(), &cluster, &ring, &of, &name, role).await?;
    let link = url.map(|url| format!("{}/invitation?code={code}", url.as_str().trim_end_matches('/')));
    let value = InviteJson {
        tenant: of.as_str().to_owned(),
        id: invitation.id.clone(),
        name: name.clone(),
        role: role.name(),
        code: code.clone(),
        link: link.clone(),
        expires_ms: invitation.expires_ms,
    };
    session.format.print(&value, || {
        format!(
            "{name} is invited as {} of tenant {of}, until {}\nthe first account that opens this link gets the role, so send it \
             only to that person:\n  {}",
            role.name(),
            time(invitation.expires_ms),
            link.unwrap_or_else(|| format!("https://PORTAL/invitation?code={code}"))
        )
    });
    Ok(())
}

/// The reply of `portal invite`.
#[derive(Serialize)]
struct InviteJson {
    tenant: String,
    id: String,
    name: String,
    role: &'static str,
    code: String,
    link: Option<String>,
    expires_ms: u64,
}

/// Shows the plan, asks, and revokes. Additions after the plan are removed, too.
async fn revoke(session: &Session, Revoke { of, since, dry_run, yes }: Revoke) -> anyhow::Result<()> {
    let (of, cluster, since_ms) =
        (of.or_else(|| session.tenant.clone()), session.connect().await?, since.as_millis());
    let mut rosters = cluster.admin().rosters(of.as_ref()).await?;
    ensure!(since <= cluster.now(), "--since is not in the past: cluster time is {}", cluster.now());
    for roster in &mut rosters {
        roster.members.retain(|member| member.joined_ms >= since_ms);
        roster.invitations.retain(|invitation| invitation.created_ms >= since_ms);
        roster.keys.retain(|key| key.created_ms >= since_ms);
        roster.removals.retain(|removal| removal.time_ms >= since_ms);
    }
    let scope = of.as_ref().map_or_else(|| "all tenants".to_owned(), |tenant| format!("tenant {tenant}"));
    let mut plan =
        format!("this ends the sessions of {scope}, and removes:\n{}", to_text(&rosters, "nothing"));
    let mut earlier = Vec::new();
    for (tenant, it) in rosters.iter().flat_map(|of| of.removals.iter().map(|it| (&of.tenant, it))) {
        let person = quoted(&it.target);
        let by = quoted(&it.person);
        plan += &format!(
            "\nin {tenant}, {by} removed {person} at {}: only a new invitation undoes that",
            time(it.time_ms)
        );
        earlier.push(RemovedPersonJson {
            tenant: tenant.clone(),
            name: it.target.clone(),
            removed_by: it.person.clone(),
            removed_ms: it.time_ms,
        });
    }
    let mut value =
        RevokeJson { since_ms, plan: to_json(&rosters), removed: None, people_removed_since: earlier };
    if dry_run {
        session.format.print(&value, || plan);
        return Ok(());
    }
    confirm_plan(session, yes, &plan, "revoke them?")?;
    let removed = cluster.admin().manage_portal(of.as_ref(), Order::RevokeSinceMs(since_ms)).await?;
    value.removed = Some(removed_json(removed));
    session.format.print(&value, || {
        format!(
            "the sessions have ended; {}\nolder members can sign in again: remove a stolen account with `clusterctl portal remove`",
            removed_text(removed)
        )
    });
    Ok(())
}

/// The reply of `portal revoke`.
#[derive(Serialize)]
struct RevokeJson {
    since_ms: u64,
    plan: RostersJson,
    removed: Option<RemovedJson>,
    people_removed_since: Vec<RemovedPersonJson>,
}

/// A person whom a member has removed. A revocation does not undo that.
#[derive(Serialize)]
struct RemovedPersonJson {
    tenant: String,
    name: String,
    removed_by: String,
    removed_ms: u64,
}

fn parse_url(text: &str) -> Result<Url, &'static str> {
    let is_plain =
        |url: &Url| matches!(url.scheme(), "https" | "http") && url.query().or(url.fragment()).is_none();
    Url::parse(text).ok().filter(is_plain).ok_or("expected an address such as https://portal.example.org")
}

fn removed_json(ManagePortalReply { members, invitations, keys }: ManagePortalReply) -> RemovedJson {
    RemovedJson { members, invitations, keys }
}

/// The number of removed entries of each kind.
#[derive(Serialize)]
struct RemovedJson {
    members: u32,
    invitations: u32,
    keys: u32,
}

fn removed_text(ManagePortalReply { members, invitations, keys }: ManagePortalReply) -> String {
    let [members, invitations, keys] =
        [(members, "member"), (invitations, "invitation"), (keys, "access key")]
            .map(|(number, noun)| count(u64::from(number), noun));
    format!("removed {members}, {invitations} and {keys}")
}

fn to_json(rosters: &[PortalRoster]) -> RostersJson {
    let member = |it: &PortalMember| {
        let account = it.account.clone().unwrap_or_default();
        MemberJson {
            tenant: it.tenant.clone(),
            id: it.id.clone(),
            name: it.name.clone(),
            role: it.role().name(),
            issuer: account.issuer,
            subject: account.subject,
            invited_by: it.invited_by.clone(),
            joined_ms: it.joined_ms,
            signed_in_ms: it.signed_in_ms,
            email: Some(it.email.clone()).filter(|email| !email.is_empty()),
        }
    };
    let invitation = |it: &PortalInvitation| InvitationJson {
        tenant: it.tenant.clone(),
        id: it.id.clone(),
        name: it.name.clone(),
        role: it.role().name(),
        invited_by: it.invited_by.clone(),
        created_ms: it.created_ms,
        expires_ms: it.expires_ms,
    };
    let key = |tenant: &str, it: &PortalKeyOrigin| KeyJson {
        tenant: tenant.to_owned(),
        id: it.id.clone(),
        created_by: it.created_by.clone(),
        created_ms: it.created_ms,
    };
    RostersJson {
        members: Vec::from_iter(rosters.iter().flat_map(|it| &it.members).map(member)),
        invitations: Vec::from_iter(rosters.iter().flat_map(|it| &it.invitations).map(invitation)),
        keys: Vec::from_iter(rosters.iter().flat_map(|of| of.keys.iter().map(|it| key(&of.tenant, it)))),
    }
}

/// The reply of `portal members`.
#[derive(Serialize)]
struct RostersJson {
    members: Vec<MemberJson>,
    invitations: Vec<InvitationJson>,
    keys: Vec<KeyJson>,
}

/// An access key that was created in the portal.
#[derive(Serialize)]
struct KeyJson {
    tenant: String,
    id: String,
    created_by: String,
    created_ms: u64,
}

/// An open invitation.
#[derive(Serialize)]
struct InvitationJson {
    tenant: String,
    id: String,
    name: String,
    role: &'static str,
    invited_by: String,
    created_ms: u64,
    expires_ms: u64,
}

/// A person who may use the portal.
#[derive(Serialize)]
struct MemberJson {
    tenant: String,
    id: String,
    name: String,
    role: &'static str,
    issuer: String,
    subject: String,
    invited_by: String,
    joined_ms: u64,
    signed_in_ms: u64,
    email: Option<String>,
}

fn to_text(rosters: &[PortalRoster], if_empty: &str) -> String {
    let mut rows = Vec::new();
    for roster in rosters {
        let mut add = |id: &str, kind: &str, name: &str, added_ms, by: &str| {
            rows.push([&roster.tenant, id, kind, name, &time(added_ms), by].map(str::to_owned).to_vec());
        };
        for it in &roster.members {
            add(&it.id, it.role().name(), &it.name, it.joined_ms, &it.invited_by);
        }
        for it in &roster.invitations {
            add(&it.id, &format!("invited {}", it.role().name()), &it.name, it.created_ms, &it.invited_by);
        }
        for it in &roster.keys {
            add(&it.id, "access key", "", it.created_ms, &it.created_by);
        }
    }
    if rows.is_empty() {
        if_empty.to_owned()
    } else {
        table(&["tenant", "id", "kind", "name", "added", "by"], &[], rows)
    }
}
