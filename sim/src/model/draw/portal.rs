//! The commands of the portal, for three persons who are invited, removed and invited again.

use meta::state::db::tables as t;
use meta::state::features::portal::list_rosters;
use proto::portal::{DEVELOPMENT_ISSUER, TICKET_MS};
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::manage_portal::Order;
use proto::wire::portal_request::Call;
use proto::wire::{self, PortalRole};

use super::{Draw, Target, operators};
use crate::model::{DAY_MS, Replica};
use crate::world::cluster::PROFILE;

const PERSONS: [&str; 3] = ["anne", "bruno", "claire"];

/// An act of a member, or the invitation or the sign-in that it needs first.
pub(crate) fn command(draw: &Draw<'_>, replica: &Replica) -> Action {
    let Target { tenant, bucket, command_id, .. } = draw.target();
    let rosters = list_rosters(&replica.machine, &replica.rows, &message!(ListRosters { tenant: &tenant }));
    let roster = rosters.unwrap_or_default().rosters.pop().unwrap_or_default();
    let invited = roster.invitations.iter().map(|it| it.accepted_by(Some(account(draw.one_of(&PERSONS)))));
    let Some(person) = draw.any(invited.chain(roster.members.clone())).filter(|_| draw.chance(88)) else {
        return action!(ManagePortal { command_id, order: order(draw, &tenant), tenant });
    };
    let is_usable = |row: &wire::PortalSessionRow| {
        let has_time = row.session.iter().any(|session| draw.now_ms <= session.expires_ms);
        has_time && !row.has_ended && row.tenants.contains(&tenant)
    };
    let Some(row) = sessions(replica).into_iter().rfind(is_usable).filter(|_| draw.chance(85)) else {
        let session = message!(PortalSession {
            token_hash: draw.draws.u128().to_be_bytes().repeat(2),
            issued_ms: draw.now_ms,
            expires_ms: draw.now_ms + TICKET_MS,
            account: person.account.clone(),
            has_second_factor: draw.chance(90),
        });
        let request = message!(PortalRequest { call: Call::SignIn(Default::default()) });
        let joins = Some(person).filter(|person| !roster.members.contains(person));
        return action!(PortalAct { command_id, session, request, joins, tenants: vec![tenant] });
    };
    let form_id = draw.draws.below(30);
    let target = Target { tenant: tenant.clone(), bucket: bucket.clone(), ..draw.target() };
    let mut versions = match operators::undelete(draw, target) {
        wire::request::Call::Undelete(undelete) => undelete.versions,
        _ => Vec::new(),
    };
    let call = match versions.first_mut() {
        Some(first) if draw.chance(25) => copy(bucket, first),
        _ => act(draw, bucket),
    };
    action!(PortalAct {
        command_id,
        session: row.session,
        request: message!(PortalRequest { tenant: &tenant, form_id, call }),
        profile: PROFILE,
        versions,
        policy: draw.maybe(50, || message!(BucketPolicy { read_prefixes: vec![bytes::Bytes::new()] })),
        invitation: invitation(draw, &tenant),
        key: operators::new_key(draw, draw.key_id(), tenant),
    })
}

fn sessions(replica: &Replica) -> Vec<wire::PortalSessionRow> {
    let prefix = t::tenant_key("session", &[]);
    let rows = replica.rows.rows(t::PORTAL).into_iter().filter(|(key, _)| key.starts_with(&prefix));
    rows.flat_map(|(_, value)| Message::decode(value)).collect()
}

/// Gives the version the name that the plan of its copy would find first.
fn copy(bucket: String, version: &mut wire::Restorable) -> Call {
    let key = version.key.clone();
    version.key = [&key[..], b" (copy)"].concat().into();
    Call::CopyVersion(message!(PortalCopyVersion { bucket, key, version: version.version, label: "copy" }))
}

fn act(draw: &Draw<'_>, bucket: String) -> Call {
    match draw.draws.below(26) {
        16 => Call::Undelete(message!(PortalUndelete { bucket })),
        // Each setting of the bucket is later than this time.
        17 => Call::Undelete(message!(PortalUndelete { bucket, as_of_ms: 1u64 })),
        18 => Call::DeleteBucket(bucket),
        19..22 => Call::SetBucket(settings(draw, bucket)),
        22 => {
            let routine = message!(Routine { pruned_after_ms: draw.one_of(&[0, DAY_MS]) });
            Call::SetRoutine(message!(PortalSetRoutine { bucket, routine }))
        }
        23.. => Call::StartUndo(message!(PortalUndo {
            authors: vec![message!(Actor { access_key: draw.key_id() }).author_id()],
            as_of_ms: draw.past_ms(),
            removes_newer: draw.chance(50),
            undoes_edits: draw.chance(30),
        })),
        0 => Call::SignOut(Default::default()),
        1 => Call::Freeze(Default::default()),
        2 => Call::ExportUsage(Default::default()),
        3 => Call::EnableVersioning(bucket),
        4..6 => Call::CreateKey(Default::default()),
        6..8 => Call::ReplaceKey(message!(PortalReplaceKey { id: draw.key_id() })),
        8 => Call::RemoveKey(draw.key_id().to_owned()),
        9 => Call::Invite(Default::default()),
        10 => Call::RemovePerson(draw.one_of(&PERSONS).to_owned()),
        11..13 => Call::CreateBucket(wire::PortalCreateBucket {
            name: bucket,
            is_versioned: draw.chance(50),
            with_lock: draw.chance(30),
        }),
        _ => Call::StartRestore(message!(PortalRestore {
            bucket,
            as_of_ms: draw.past_ms(),
            removes_newer: draw.chance(30),
            into: draw.one_of(&["", "", "copy-1", draw.one_of(draw.focus.buckets)]),
            versions_total: draw.draws.below(9),
        })),
    }
}

fn settings(draw: &Draw<'_>, name: String) -> wire::PortalSetBucket {
    let new = || {
        message!(PortalNewBucket {
            is_versioned: true,
            with_lock: draw.chance(60),
            lock_days: draw.one_of(&[0_u32, 1, 500])
        })
    };
    let publishing = || wire::PortalPublishing {
        is_allowed: draw.chance(70),
        publication: draw.maybe(60, Default::default),
    };
    wire::PortalSetBucket {
        name,
        new: draw.maybe(40, new),
        keep_days: draw.maybe(40, || draw.one_of(&[0, 1, 90])),
        cors: draw.maybe(20, || message!(PortalCors { origins: vec!["*".to_owned()] })),
        publishing: draw.maybe(40, publishing),
    }
}

fn order(draw: &Draw<'_>, tenant: &str) -> Order {
    let invitation = invitation(draw, tenant);
    match draw.draws.below(6) {
        0 => Order::Remove(invitation.id),
        1 => Order::RevokeSinceMs(draw.past_ms()),
        2 => Order::AddDeveloper(invitation.accepted_by(Some(account(&invitation.id)))),
        _ => Order::Invite(invitation),
    }
}

fn invitation(draw: &Draw<'_>, tenant: &str) -> wire::PortalInvitation {
    let name = draw.one_of(&PERSONS);
    let role = if draw.chance(80) {
        PortalRole::Administrator
    } else {
        draw.one_of(&[PortalRole::Member, PortalRole::Restorer])
    };
    message!(PortalInvitation { id: name, name, tenant, role, expires_ms: draw.now_ms + 7 * DAY_MS })
}

fn account(subject: &str) -> wire::PortalAccount {
    message!(PortalAccount { issuer: DEVELOPMENT_ISSUER, subject })
}
