//! The effects of failures and of new nodes, computed on a copy of the cluster map.
//!
//! The answers come from the functions of `placement` that the status, the healer and the simulator use.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use env::KvRead;
use placement::{
    AdminState, ClusterMap, Disk, Fills, Health, Layout, Node, StopCheck, Tolerance, check_hardware,
    disks_in_outage,
};
use proto::wire::can_stop::Daemons;
use proto::{DiskId, DiskUuid, GroupId, InvalidInput, NodeId, wire};
use state::features::open_put::stays_open;
use state::features::status::left_of;
use state::map::maintenance::nodes_meant;
use state::{Error, MetaState};

use crate::options::Options;
use crate::planning::capacity::{layout, leaving_disks, of_profiles};
use crate::planning::effects;
use crate::planning::voters::Voters;

/// The maximum number of new nodes in one query, and of disks in each.
const NEW_MAX: usize = 256;

/// Answers the query. Disks that are down already count as failed, too. Visits all groups.
///
/// # Errors
///
/// `InvalidRequest` or `StaleNode` for a name that the cluster does not have; those of the store.
pub fn what_if(
    state: &MetaState,
    kv: &dyn KvRead,
    question: &wire::WhatIf,
    fills: &Fills,
    voters: &Voters,
    options: &Options,
) -> Result<wire::WhatIfReply, Error> {
    if question.new_nodes.len() > NEW_MAX {
        return Err(InvalidInput::new(format!("at most {NEW_MAX} nodes can be added at once")).into());
    }
    let mut map = state.map().clone();
    let new_nodes =
        question.new_nodes.iter().map(|new| add_node(&mut map, new)).collect::<Result<Vec<_>, _>>()?;
    let failed = failed_disks(state, question)?;
    for disk in failed.iter().filter_map(|disk| state.map().disks().get(disk)) {
        map.put_disk(Disk { health: Health::Down, ..disk.clone() })?;
    }
    let present = || map.disks().values().filter(|disk| disk.duty != AdminState::Retired);
    let (down, serving): (BTreeSet<DiskId>, BTreeSet<DiskId>) =
        present().map(|disk| disk.id).partition(|disk| map.disk_health(*disk) == Health::Down);
    let left = || present().filter(|disk| serving.contains(&disk.id));
    let nodes_left = BTreeSet::from_iter(left().map(|disk| disk.node)).len() as u64;
    let standstill = StopCheck { map: &map, serving: &serving, full: &fills.closed };
    let unwritable = map.profiles().values().filter(|profile| !stays_open(&standstill, profile));
    let throttle = options.throttle.in_force(state.upkeep());
    let move_limits = question.new_nodes.iter().map(|new| throttle.moves_to(new.disks as usize));
    let mut reply = wire::WhatIfReply {
        failed_disks: failed.iter().map(|disk| disk.0).collect(),
        unwritable_profiles: unwritable.map(|profile| profile.name().to_string()).collect(),
        is_outage: !disks_in_outage(
            &map,
            options.detection.out_share_max_percent,
            &state.nodes_in_maintenance(),
        )
        .is_empty(),
        capacity_bytes: left().map(|disk| disk.capacity_bytes).fold(0, u64::saturating_add),
        repair_limit_bytes_per_s: throttle.repair_bytes_per_s.saturating_mul(nodes_left),
        rebalance_limit_bytes_per_s: move_limits.fold(0, u64::saturating_add),
        new_nodes,
        ..Default::default()
    };
    let unreadable = judge_groups(state, kv, &map, &down, &mut reply)?;
    let now = layout(state, fills);
    reply.used_bytes = present().map(|disk| now.space(disk.id).used_bytes).fold(0, u64::saturating_add);

    // The figures so far are those of the first moment. The rest is about the time after the repair, when absent disks are back.
    let mut fills = fills.clone();
    let before_map = fills.after_return(state.map());
    let before_fills = fills.clone();
    fills.away.retain(|disk| !failed.contains(disk));
    fills.estimate(&map, map.disks().keys().copied().filter(|disk| !state.map().disks().contains_key(disk)));
    let away_bytes =
        fills.away.iter().filter_map(|disk| map.disks().get(disk)).filter(|disk| down.contains(&disk.id));
    reply.capacity_bytes =
        away_bytes.map(|disk| disk.capacity_bytes).fold(reply.capacity_bytes, u64::saturating_add);
    let change = Change {
        state,
        fills: &fills,
        before: &effects::settled(state, &before_map, &before_fills),
        leaving: &(&down - &fills.away) | &leaving_disks(state),
        unreadable,
        rebalances: failed.is_empty(),
    };
    if change.rebalances {
        let mut without = wire::WhatIfReply::default();
        change.settle(&before_map, &mut without);
        reply.profiles_without_new_nodes = without.profiles;
    }
    change.settle(&fills.after_return(&map), &mut reply);
    judge_voters(state, question, voters, &mut reply)?;
    if let Some(sites) = &mut reply.site_tolerance {
        sites.sites_of_voters = voters.sites_tolerated(&reply.failed_members);
    }
    Ok(reply)
}

/// The work that follows a change of the hardware.
struct Change<'a> {
    state: &'a MetaState,
    fills: &'a Fills,
    before: &'a Layout<'a>,
    leaving: BTreeSet<DiskId>,
    unreadable: BTreeSet<GroupId>,
    rebalances: bool,
}

impl Change<'_> {
    /// Repairs and rebalances, and describes the space that is left then.
    fn settle(&self, map: &ClusterMap, reply: &mut wire::WhatIfReply) {
        let Self { state, fills, before, leaving, unreadable, rebalances } = self;
        let map = if *rebalances { state.with_growth(map) } else { Cow::Borrowed(map) };
        let mut layout = Layout::new(&map, fills, |group| {
            if unreadable.contains(&group.id) { 0 } else { state.slot_bytes(group.id) }
        });
        let obstacle = layout.drain(leaving).obstacle;
        if *rebalances {
            reply.rebalance_bytes = layout.rebalance().bytes;
        }
        match obstacle {
            None => reply.fullest_permille = layout.fullest().map_or(0, |fullest| fullest.permille),
            Some(obstacle) => reply.shortage = obstacle.to_string(),
        }
        reply.profiles = of_profiles(state, &map, &layout);
        reply.effects = Some(effects::compare(state, fills, before, &layout));
    }
}

/// Metadata servers fail with their site, their rack or their machine.
fn judge_voters(
    state: &MetaState,
    question: &wire::WhatIf,
    voters: &Voters,
    reply: &mut wire::WhatIfReply,
) -> Result<(), Error> {
    let is_at_failed_site = |member: &wire::MemberStatus| {
        member.site().is_some_and(|site| question.failed_sites.iter().any(|failed| failed == site))
    };
    let mut failed = BTreeSet::from_iter(voters.ids(is_at_failed_site));
    for rack in &question.failed_racks {
        failed.extend(voters.in_racks_of(state.map(), &nodes_meant(state, &Daemons::Rack(rack.clone()))?));
    }
    failed.extend(
        voters.on_hosts_of(state.map(), &question.failed_nodes.iter().copied().map(NodeId).collect()),
    );
    reply.failed_members = failed.into_iter().collect();
    if !reply.failed_members.is_empty() {
        reply.no_majority = voters.no_majority_without(&reply.failed_members).unwrap_or_default();
    }
    if !reply.no_majority.is_empty() {
        reply.unwritable_profiles =
            state.map().profiles().values().map(|profile| profile.name().to_string()).collect();
    }
    if !question.failed_racks.is_empty() || !question.failed_sites.is_empty() {
        reply.members_without_rack = voters.without_rack();
    }
    Ok(())
}

/// Counts the groups with data by what the failures do to them. Returns the unreadable ones. The old extents of a recoding
/// count for the groups and their repair, since backups need them, but not as bytes of objects.
fn judge_groups(
    state: &MetaState,
    kv: &dyn KvRead,
    map: &ClusterMap,
    down: &BTreeSet<DiskId>,
    reply: &mut wire::WhatIfReply,
) -> Result<BTreeSet<GroupId>, Error> {
    let has_places = |profile| check_hardware(map, profile).is_ok();
    let with_places = BTreeSet::from_iter(map.profiles().values().filter(|p| has_places(p)).map(|p| p.id()));
    let (mut unreadable, mut least) = (BTreeSet::new(), None::<Tolerance>);
    for group in map.groups().values().filter(|group| state.group_bytes(group.id) > 0) {
        let Some(profile) = map.profiles().get(&group.profile) else { continue };
        let count = |amount: &mut Option<wire::Amount>| {
            let amount = amount.get_or_insert_default();
            amount.groups += 1;
            amount.bytes = amount.bytes.saturating_add(state.current_bytes(group.id));
        };
        let left = left_of(state, kv, map, profile, group)?;
        if !left.readable {
            count(&mut reply.unreadable);
            unreadable.insert(group.id);
            continue;
        }
        least = Some(least.map_or(left, |least| least.min_of(left)));
        let lost = group.slots.iter().filter(|slot| down.contains(&slot.disk)).count() as u64;
        if lost > 0 {
            count(&mut reply.degraded);
            reply.repair_bytes =
                reply.repair_bytes.saturating_add(state.slot_bytes(group.id).saturating_mul(lost));
            if !with_places.contains(&profile.id()) {
                count(&mut reply.below_policy);
            }
        }
    }
    reply.tolerance = least.map(Into::into);
    if map.has_several_sites() {
        // The caller adds the voters, once it knows which of them fail.
        reply.site_tolerance = least.map(|least| least.of_sites(0));
    }
    Ok(unreadable)
}

fn failed_disks(state: &MetaState, question: &wire::WhatIf) -> Result<BTreeSet<DiskId>, Error> {
    let map = state.map();
    let mut nodes = BTreeSet::new();
    let racks = question.failed_racks.iter().cloned().map(Daemons::Rack);
    for daemons in racks.chain(question.failed_nodes.iter().copied().map(Daemons::Node)) {
        nodes.extend(nodes_meant(state, &daemons)?);
    }
    for site in &question.failed_sites {
        let mut here = map.nodes().values().filter(|node| node.site.as_str() == site).peekable();
        here.peek().ok_or_else(|| InvalidInput::new(format!("no storage node stands at site {site:?}")))?;
        nodes.extend(here.map(|node| node.id));
    }
    let mut disks: Vec<&Disk> = nodes.into_iter().flat_map(|node| map.disks_of(node)).collect();
    for id in &question.failed_disks {
        let unknown = || InvalidInput::new(format!("there is no disk {id}: see `clusterctl disk ls`"));
        disks.push(map.disks().get(&DiskId(*id)).ok_or_else(unknown)?);
    }
    Ok(disks.into_iter().filter(|disk| disk.duty != AdminState::Retired).map(|disk| disk.id).collect())
}

/// Adds a node to the map, and returns its description with all fields.
fn add_node(map: &mut ClusterMap, new: &wire::NewNode) -> Result<wire::NewNode, InvalidInput> {
    let serving = || map.disks().values().filter(|disk| disk.duty == AdminState::InService);
    let model = serving().next_back().cloned();
    let model =
        model.ok_or_else(|| InvalidInput::new("the cluster has no disk yet that a new one could be like"))?;
    let mut racks = BTreeMap::new();
    for (node, disk) in serving().filter_map(|disk| Some((map.nodes().get(&disk.node)?, disk))) {
        let bytes: &mut u64 = racks.entry((node.site.clone(), node.rack.clone())).or_default();
        *bytes = bytes.saturating_add(disk.capacity_bytes);
    }
    let (smallest, _) =
        racks.iter().min_by_key(|(_, bytes)| **bytes).ok_or_else(|| InvalidInput::new("no rack"))?;
    let (site, rack) = match new.rack.split_once('/') {
        _ if new.rack.is_empty() => smallest.clone(),
        Some((site, rack)) => (site.parse()?, rack.parse()?),
        None => match racks.keys().find(|(_, rack)| rack.as_str() == new.rack) {
            Some(known) => known.clone(),
            None => (smallest.0.clone(), new.rack.parse()?),
        },
    };
    let like_model = serving().filter(|disk| disk.node == model.node).count();
    let disks = if new.disks == 0 { u32::try_from(like_model).unwrap_or(u32::MAX) } else { new.disks };
    if disks as usize > NEW_MAX {
        return Err(InvalidInput::new(format!("a new node has at most {NEW_MAX} disks")));
    }
    let capacity_bytes = if new.disk_bytes == 0 { model.capacity_bytes } else { new.disk_bytes };
    let described = wire::NewNode { rack: format!("{site}/{rack}"), disks, disk_bytes: capacity_bytes };
    let node = (1..=u32::MAX).map(NodeId).find(|id| !map.nodes().contains_key(id)).unwrap_or(model.node);
    let (address, incarnation) = ("new.invalid:1".to_owned(), proto::Incarnation(0));
    map.put_node(Node { id: node, site, rack, address, health: Health::Up, incarnation });
    for _ in 0..disks {
        let id = DiskId(map.disks().last_key_value().map_or(0, |(id, _)| id.0).saturating_add(1));
        let (uuid, reason) = (DiskUuid(id.0.into()), String::new());
        map.put_disk(Disk { id, uuid, node, capacity_bytes, health: Health::Up, reason, ..model.clone() })?;
    }
    Ok(described)
}
