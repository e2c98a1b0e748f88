//! `clusterctl whatif`: the effects of failures and of new nodes, before they happen.

use std::collections::BTreeMap;
use std::str::FromStr;

use monitor::space::{Space, days_until_full, growth_bytes_per_day, profile_text, profiles_json};
use proto::{ByteSize, wire};
use serde::Serialize;
use serde_json::Value;

use crate::can_stop::{not_counted, servers};
use crate::shared::arguments::Rate;
use crate::shared::effects;
use crate::shared::json::{SiteToleranceJson, ToleranceJson};
use crate::shared::output::{count, duration, size, tolerance};
use crate::shared::screen::fit;
use crate::shared::session::Session;

/// The question.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct Arguments {
    /// The failures: disk=11,12, node=3, rack=r2 or site=dijon. Several fail at once.
    #[arg(long, value_name = "KIND=NAMES", group = "change")]
    fail: Vec<Failed>,
    /// The new nodes: node, or node,rack=r4,disks=12,size=20TB,count=2. Default: like the newest node, in the smallest rack.
    #[arg(long, value_name = "node[,…]", group = "change")]
    add: Vec<Added>,
    /// The rate of the whole cluster, for example 800MB/s. Default: the measured one.
    #[arg(long)]
    rate: Option<Rate>,
}

/// One `--fail`, as a question of its own.
#[derive(Clone, Debug, PartialEq)]
struct Failed(wire::WhatIf);

impl FromStr for Failed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "write for example disk=11,12, node=3, rack=r2 or site=dijon".to_owned();
        let (kind, names) = text.split_once('=').filter(|(_, names)| !names.is_empty()).ok_or_else(wrong)?;
        let names = names.split(',').map(|name| name.trim().to_owned());
        let ids = || names.clone().map(|id| id.parse().map_err(|_| wrong())).collect::<Result<_, _>>();
        let mut question = wire::WhatIf::default();
        match kind {
            "disk" => question.failed_disks = ids()?,
            "node" => question.failed_nodes = ids()?,
            "rack" => question.failed_racks = names.collect(),
            "site" => question.failed_sites = names.collect(),
            _ => return Err(wrong()),
        }
        Ok(Self(question))
    }
}

/// One `--add`: a node, and how many of it.
#[derive(Clone, Debug, PartialEq)]
struct Added(wire::NewNode, u8);

impl FromStr for Added {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "write node, or for example node,rack=r4,disks=12,size=20TB,count=2".to_owned();
        let (mut parts, mut added) = (text.split(',').map(str::trim), Self(wire::NewNode::default(), 1));
        parts.next().filter(|kind| *kind == "node").ok_or_else(wrong)?;
        for part in parts {
            let set = match part
                .split_once('=')
                .filter(|(_, value)| !matches!(*value, "" | "0"))
                .ok_or_else(wrong)?
            {
                ("rack", rack) => rack.parse().ok().map(|rack| added.0.rack = rack),
                ("disks", disks) => disks.parse().ok().map(|disks| added.0.disks = disks),
                ("size", size) => size.parse().ok().map(|ByteSize(bytes)| added.0.disk_bytes = bytes),
                ("count", count) => count.parse().ok().map(|count| added.1 = count),
                _ => None,
            };
            set.ok_or_else(wrong)?;
        }
        Ok(added)
    }
}

/// A rate in bytes per second, and its origin.
type Speed = Option<(u64, &'static str)>;

/// Prints the answer of the leader, with the times that follow from it.
///
/// # Errors
///
/// When a name is unknown, or no metadata server answers.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let mut question = wire::WhatIf::default();
    for Failed(one) in arguments.fail.iter().cloned() {
        question.failed_disks.extend(one.failed_disks);
        question.failed_nodes.extend(one.failed_nodes);
        question.failed_racks.extend(one.failed_racks);
        question.failed_sites.extend(one.failed_sites);
    }
    question.new_nodes =
        arguments.add.iter().flat_map(|Added(node, count)| vec![node.clone(); (*count).into()]).collect();
    let admin = session.admin().await?;
    let (answer, status, tasks) =
        (admin.what_if(question).await?, admin.status().await?, admin.tasks().await?);
    let given = arguments.rate.map(|Rate(rate)| (rate, "as given")).filter(|(rate, _)| *rate > 0);
    let measured = measured(&status, &tasks.tasks);
    let speed = |limit| given.or(limited(measured, limit));
    let outlook = Outlook {
        repair: speed(answer.repair_limit_bytes_per_s),
        rebalance: speed(answer.rebalance_limit_bytes_per_s),
        free_bytes: free_bytes(&status, &answer),
        keeps_reserve: Space::with(&status, &answer.profiles).reserved_rack().is_some(),
        growth: growth_bytes_per_day(&status),
        answer,
    };
    session.format.print(&outlook.to_json(), || {
        let lines = outlook.lines().into_iter().map(|(key, value)| format!("{key:<14}{value}\n"));
        fit(&format!(
            "{}as metadata server {} sees it; nothing was changed",
            lines.collect::<String>(),
            status.leader_id
        ))
    });
    Ok(())
}

/// An older leader names no profiles. The room on all remaining disks is then an upper bound.
fn free_bytes(status: &wire::GetStatusReply, answer: &wire::WhatIfReply) -> u64 {
    if answer.profiles.is_empty() {
        let all = placement::DiskSpace::new(answer.used_bytes, answer.capacity_bytes);
        return all.room_bytes(status.fullness.unwrap_or_default().full_percent);
    }
    Space::with(status, &answer.profiles).free_bytes()
}

/// The highest rate that the leader has seen, or that a finished task has reached.
fn measured(status: &wire::GetStatusReply, tasks: &[wire::Task]) -> Speed {
    let moved = tasks.iter().filter(|task| task.state() == wire::TaskState::Done && !task.disks.is_empty());
    let rates = moved.filter_map(|task| {
        task.bytes_done.saturating_mul(1000).checked_div(task.ended_ms.saturating_sub(task.created_ms))
    });
    rates
        .chain([status.made_bytes_per_s_max])
        .max()
        .filter(|rate| *rate > 0)
        .map(|rate| (rate, "the highest measured rate"))
}

fn limited(measured: Speed, limit_bytes_per_s: u64) -> Speed {
    match measured {
        _ if limit_bytes_per_s == 0 => measured,
        None => Some((limit_bytes_per_s, "the configured limit; no rate was measured yet")),
        Some(measured) => Some(measured.min((limit_bytes_per_s, "the configured limit"))),
    }
}

struct Outlook {
    answer: wire::WhatIfReply,
    repair: Speed,
    rebalance: Speed,
    free_bytes: u64,
    /// The free bytes leave room to rebuild a rack.
    keeps_reserve: bool,
    growth: Option<u64>,
}

impl Outlook {
    fn lines(&self) -> Vec<(&'static str, String)> {
        let answer = &self.answer;
        let amount = |amount: Option<wire::Amount>| {
            amount.map_or("nothing".to_owned(), |amount| {
                format!("{} of objects in {}", size(amount.bytes), count(amount.groups, "group"))
            })
        };
        let new = |node: &wire::NewNode| {
            (
                "added",
                format!(
                    "a node in rack {} with {} of {}",
                    node.rack,
                    count(node.disks.into(), "disk"),
                    size(node.disk_bytes)
                ),
            )
        };
        let mut lines = Vec::from_iter(answer.new_nodes.iter().map(new));
        if !answer.failed_disks.is_empty() || answer.degraded.is_some() {
            lines.extend([
                ("failed", count(answer.failed_disks.len() as u64, "disk")),
                (
                    "unreadable",
                    if answer.no_majority.is_empty() {
                        amount(answer.unreadable)
                    } else {
                        format!("everything; once the metadata is back, {}", amount(answer.unreadable))
                    },
                ),
                ("degraded", amount(answer.degraded)),
                ("below policy", amount(answer.below_policy)),
            ]);
            lines.extend(answer.tolerance.map(|wire::Tolerance { disks, nodes, racks }| {
                ("tolerates", format!("{} more, until the repair", tolerance(disks, nodes, racks)))
            }));
            lines.extend(answer.site_tolerance.map(|sites| ("sites", format!("then {sites}"))));
            lines.extend(self.metadata().map(|line| ("metadata", line)));
            lines.push((
                "writes",
                match answer.unwritable_profiles.join(", ") {
                    none if none.is_empty() => "go on".to_owned(),
                    profiles => format!("fail under {profiles}"),
                },
            ));
            lines.push((
                "repair",
                match answer.shortage.as_str() {
                    "" => transfer(answer.repair_bytes, self.repair),
                    shortage => format!("cannot end: {shortage}"),
                },
            ));
            if answer.is_outage {
                lines.push((
                    "",
                    "the cluster would assume an outage, and repair only the nodes that an operator drains"
                        .to_owned(),
                ));
            }
        }
        if answer.failed_disks.is_empty() && (answer.degraded.is_none() || !answer.new_nodes.is_empty()) {
            lines.push(("rebalance", transfer(answer.rebalance_bytes, self.rebalance)));
        }
        let fullest = if answer.shortage.is_empty() {
            format!(", the fullest disk at {} %", answer.fullest_permille / 10)
        } else {
            String::new()
        };
        lines.push((
            "space",
            format!("{} used of {}{fullest}", size(answer.used_bytes), size(answer.capacity_bytes)),
        ));
        lines.extend(answer.profiles.iter().map(|profile| ("", profile_text(profile))));
        lines.extend(self.gains().map(|(name, bytes)| {
            ("gain", format!("{name}: {} of objects more than a rebalance alone allows", size(bytes)))
        }));
        let mut free = format!(
            "{}{} with parity",
            if answer.profiles.is_empty() { "at most " } else { "" },
            size(self.free_bytes)
        );
        if self.keeps_reserve {
            free += " (beside the room to rebuild a rack)";
        }
        lines.push((
            "full",
            match (days_until_full(self.free_bytes, self.growth), self.growth) {
                (Some(0), _) => {
                    "now: no room would be left within the policy and the reserve for repairs".to_owned()
                }
                (Some(days), Some(growth)) => format!(
                    "in {}: {free} can be written, and the disks fill by {} a day",
                    count(days, "day"),
                    size(growth)
                ),
                (_, Some(_)) => format!("after {free}; the used space does not grow"),
                (_, None) => format!("after {free}; the growth is known after two days"),
            },
        ));
        lines.extend(effects::rows(answer.effects.as_ref()));
        lines
    }

    fn metadata(&self) -> impl Iterator<Item = String> {
        let wire::WhatIfReply { failed_members, no_majority, members_without_rack, .. } = &self.answer;
        let failed = (!failed_members.is_empty()).then(|| match no_majority.as_str() {
            "" => format!("goes on without {}", servers(failed_members)),
            reason => format!(
                "stops without {}, so nothing can be read or written: {reason}",
                servers(failed_members)
            ),
        });
        failed.into_iter().chain(not_counted(members_without_rack))
    }

    /// The bytes of objects that the new nodes add to each profile.
    fn gains(&self) -> impl Iterator<Item = (&str, u64)> {
        let pairs = self.answer.profiles.iter().zip(&self.answer.profiles_without_new_nodes);
        pairs.map(|(with, without)| {
            (with.name.as_str(), with.writable_bytes.saturating_sub(without.writable_bytes))
        })
    }

    fn to_json(&self) -> OutlookJson {
        let answer = &self.answer;
        let amount = |amount: Option<wire::Amount>| AmountJson {
            groups: amount.unwrap_or_default().groups,
            bytes: amount.unwrap_or_default().bytes,
        };
        let transfer = |bytes: u64, speed: Speed| TransferJson {
            bytes,
            bytes_per_s: speed.map(|(rate, _)| rate),
            rate_is: speed.map(|(_, origin)| origin),
            seconds: speed.map(|(rate, _)| bytes.div_ceil(rate)),
        };
        let new = |node: &wire::NewNode| NewNodeJson {
            rack: node.rack.clone(),
            disks: node.disks,
            disk_bytes: node.disk_bytes,
        };
        OutlookJson {
            failed_disks: answer.failed_disks.clone(),
            new_nodes: answer.new_nodes.iter().map(new).collect(),
            unreadable: amount(answer.unreadable),
            degraded: amount(answer.degraded),
            below_policy: amount(answer.below_policy),
            tolerates: answer.tolerance.map(|left| ToleranceJson {
                disks: left.disks,
                nodes: left.nodes,
                racks: left.racks,
            }),
            site_tolerance: answer.site_tolerance.map(Into::into),
            unwritable_profiles: answer.unwritable_profiles.clone(),
            outage: answer.is_outage,
            shortage: Some(answer.shortage.clone()).filter(|shortage| !shortage.is_empty()),
            repair: transfer(answer.repair_bytes, self.repair),
            rebalance: transfer(answer.rebalance_bytes, self.rebalance),
            used_bytes: answer.used_bytes,
            capacity_bytes: answer.capacity_bytes,
            free_bytes: self.free_bytes,
            profiles: profiles_json(&answer.profiles),
            gain_bytes: self.gains().map(|(name, bytes)| (name.to_owned(), bytes)).collect(),
            failed_metas: answer.failed_members.clone(),
            metas_without_rack: answer.members_without_rack.clone(),
            metadata_stops: !answer.no_majority.is_empty(),
            fullest_permille: answer.fullest_permille,
            days_until_full: days_until_full(self.free_bytes, self.growth),
            effects: effects::to_json(answer.effects.as_ref()),
        }
    }
}

/// The reply of `whatif`.
#[derive(Serialize)]
struct OutlookJson {
    failed_disks: Vec<u32>,
    new_nodes: Vec<NewNodeJson>,
    unreadable: AmountJson,
    degraded: AmountJson,
    below_policy: AmountJson,
    tolerates: Option<ToleranceJson>,
    site_tolerance: Option<SiteToleranceJson>,
    unwritable_profiles: Vec<String>,
    outage: bool,
    shortage: Option<String>,
    repair: TransferJson,
    rebalance: TransferJson,
    used_bytes: u64,
    capacity_bytes: u64,
    free_bytes: u64,
    profiles: Value,
    /// By profile: the room that the new nodes add to that of a rebalance alone.
    gain_bytes: BTreeMap<String, u64>,
    failed_metas: Vec<u64>,
    metas_without_rack: Vec<u64>,
    metadata_stops: bool,
    fullest_permille: u32,
    days_until_full: Option<u64>,
    effects: Option<effects::EffectsJson>,
}

/// A node that `--add` assumes.
#[derive(Serialize)]
struct NewNodeJson {
    rack: String,
    disks: u32,
    disk_bytes: u64,
}

/// A repair or a rebalance. Without a known rate, it has only its bytes.
#[derive(Serialize)]
struct TransferJson {
    bytes: u64,
    bytes_per_s: Option<u64>,
    /// The origin of the rate.
    rate_is: Option<&'static str>,
    seconds: Option<u64>,
}

/// Placement groups, and the bytes of their objects.
#[derive(Serialize)]
struct AmountJson {
    groups: u64,
    bytes: u64,
}

fn transfer(bytes: u64, speed: Speed) -> String {
    match speed {
        _ if bytes == 0 => "nothing to do".to_owned(),
        Some((rate, origin)) => {
            format!("{} in {} at {}/s ({origin})", size(bytes), duration(bytes.div_ceil(rate)), size(rate))
        }
        None => format!("{}; no rate was measured yet: give one with --rate", size(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists and details parse, and mistakes are refused instead of ignored.
    #[test]
    fn questions_parse() {
        assert_eq!(
            "disk=11, 12".parse(),
            Ok(Failed(wire::WhatIf { failed_disks: vec![11, 12], ..Default::default() }))
        );
        let node = wire::NewNode { rack: "r4".into(), disks: 12, disk_bytes: 20_000_000_000_000 };
        assert_eq!("node,rack=r4,disks=12,size=20TB,count=2".parse(), Ok(Added(node, 2)));
        for wrong in ["", "rack", "rack=", "disk=a", "disk=1,", "shelf=1"] {
            assert!(wrong.parse::<Failed>().is_err(), "{wrong}");
        }
        for wrong in ["", "disk", "node,r4", "node,disks=0", "node,count=1000", "node,size=big"] {
            assert!(wrong.parse::<Added>().is_err(), "{wrong}");
        }
    }

    /// An estimate never assumes more than the limit, and says so when nothing was measured.
    #[test]
    fn rates_are_labelled() {
        let measured = Some((50, "measured"));
        assert_eq!([0, 100].map(|limit| limited(measured, limit)), [measured; 2]);
        assert_eq!(limited(measured, 10), Some((10, "the configured limit")));
        assert!(limited(None, 10).is_some_and(|(_, origin)| origin.contains("no rate was measured")));
        assert_eq!(limited(None, 0), None);
    }
}
