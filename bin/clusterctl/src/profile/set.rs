//! `clusterctl profile set`: makes the policy of a profile stricter.

use anyhow::ensure;
use placement::{ClusterMap, FailureDomain, Profile, check_group, check_hardware};
use proto::{ErrorCode, Failure, ProfileName, wire};
use serde::Serialize;

use super::{DomainName, policy_text, require_level};
use crate::shared::effects;
use crate::shared::output::{count, domain, duration, labelled, note, size};
use crate::shared::question::ask;
use crate::shared::screen::fit;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the profile.
    name: ProfileName,
    /// The new failure domain.
    #[arg(long, value_name = "DOMAIN")]
    failure_domain: DomainName,
    /// With the failure domain site: the disks that may fail in addition to a whole site. Default: as before.
    #[arg(long, value_name = "DISKS")]
    further_disks: Option<u32>,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let name = &arguments.name;
    let admin = session.admin().await?;
    let map = ClusterMap::try_from(admin.map().await?)?;
    let Some(present) = map.profile_named(name.as_str()) else {
        let sentence = format!("there is no profile {name}: see `clusterctl profile ls`");
        return Err(Failure::new(ErrorCode::NoSuchProfile, sentence).into());
    };
    let failure_domain = wire::Domain::from(arguments.failure_domain).into();
    let further_disks = arguments.further_disks.unwrap_or(present.further_disks());
    require_level(session, further_disks).await?;
    let (moving, all) =
        groups_to_move(&map, present, FailureDomain::from_wire(failure_domain)?, further_disks)?;

    let kind = domain(failure_domain);
    let set =
        wire::SetProfile { name: name.to_string(), failure_domain, further_disks, ..Default::default() };
    let change = wire::PlanProfile { set_profile: Some(set.clone()), ..Default::default() };
    let plan = effects::of_profile_change(&admin, change).await?.unwrap_or_default();
    let mut lines = vec![format!(
        "{moving} of {} of profile {name} would move slots to another {kind}",
        count(all, "group")
    )];
    if plan.slots > 0 {
        let time = match plan.limit_bytes_per_s {
            0 => String::new(),
            limit => format!(", in {} at {}/s", duration(plan.bytes.div_ceil(limit)), size(limit)),
        };
        lines.push(labelled("moves", &format!("{}, {}{time}", count(plan.slots, "slot"), size(plan.bytes))));
    }
    lines.extend(effects::lines(plan.effects.as_ref(), 10));
    let text = fit(&lines.join("\n"));
    if arguments.dry_run {
        let value = DomainPlanJson {
            name: name.as_str().to_owned(),
            failure_domain: kind,
            further_disks,
            groups: all,
            groups_to_move: moving,
            bytes: plan.effects.as_ref().map(|_| plan.bytes),
            effects: effects::to_json(plan.effects.as_ref()),
        };
        session.format.print(&value, || text);
    } else {
        text.lines().for_each(note);
    }
    if !plan.shortage.is_empty() {
        return Err(Failure::new(ErrorCode::NoLegalPlace, plan.shortage).into());
    }
    effects::check(plan.effects.as_ref())?;
    if arguments.dry_run {
        return Ok(());
    }

    let policy = policy_text(failure_domain, further_disks);
    let question = format!(
        "give profile {name} the failure domain {policy} permanently, and move its data accordingly?"
    );
    ask(session, arguments.yes, &question, "add --yes")?;
    admin.set_profile(set).await?;
    let below = admin.status().await?.groups_below_policy;
    let value = DomainSetJson {
        name: name.as_str().to_owned(),
        failure_domain: kind,
        further_disks,
        groups_below_policy: below,
    };
    session.format.print(&value, || {
        format!(
            "profile {name} has the failure domain {policy}; {} still to move\nnext: clusterctl status --wait 86400, then clusterctl rebalance",
            count(below, "group")
        )
    });
    Ok(())
}

/// The reply of `profile set`.
#[derive(Serialize)]
struct DomainSetJson {
    name: String,
    failure_domain: &'static str,
    further_disks: u32,
    groups_below_policy: u64,
}

/// The reply of `profile set --dry-run`.
#[derive(Serialize)]
struct DomainPlanJson {
    name: String,
    failure_domain: &'static str,
    further_disks: u32,
    groups: u64,
    groups_to_move: u64,
    bytes: Option<u64>,
    effects: Option<effects::EffectsJson>,
}

/// The number of groups that would break the new policy, and of all groups of the profile and its companion.
fn groups_to_move(
    map: &ClusterMap,
    main: &Profile,
    domain: FailureDomain,
    further_disks: u32,
) -> anyhow::Result<(u64, u64)> {
    const OTHERWISE: &str = "create another profile, and give it to the buckets";
    let name = main.name();
    ensure!(
        domain >= main.failure_domain(),
        "profile {name} has the failure domain {}, which can only become larger: {OTHERWISE}",
        main.failure_domain()
    );
    ensure!(
        further_disks >= main.further_disks(),
        "profile {name} promises {}, which can only become more: {OTHERWISE}",
        count(main.further_disks().into(), "further disk")
    );
    let companion = main.small().and_then(|small| map.profiles().get(&small.profile));
    let mut moving = 0;
    let mut all = 0;
    for present in [main].into_iter().chain(companion) {
        let profile = present.at_least(domain, further_disks)?;
        if profile != *present {
            check_hardware(map, &profile).map_err(Failure::from)?;
        }
        for group in map.groups().values().filter(|group| group.profile == profile.id()) {
            moving += u64::from(check_group(map, &profile, &group.slots).is_err());
            all += 1;
        }
    }
    Ok((moving, all))
}
