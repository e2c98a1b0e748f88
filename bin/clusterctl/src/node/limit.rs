//! `clusterctl node limit`: the rates at which each node repairs and moves shards.

use proto::{ByteSize, wire};
use serde::Serialize;

use crate::shared::arguments::Rate;
use crate::shared::level;
use crate::shared::output::note;
use crate::shared::session::Session;

/// A lower rate lacks its unit.
const RATE_MIN: u64 = 1_000_000;

/// The changes. Without any, the limits are shown.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The rate at which each node reconstructs lost shards: 200MB/s, or 0 for no limit.
    #[arg(long, value_name = "RATE")]
    repairs: Option<Rate>,
    /// The rate at which each node receives slots that move, unless their task has a limit: 200MB/s, or 0 for no limit.
    #[arg(long, value_name = "RATE")]
    moves: Option<Rate>,
    /// The rate at which the repairs and moves of a whole site read from other sites: 500MB/s, or 0 for no limit.
    #[arg(long, value_name = "RATE")]
    between_sites: Option<Rate>,
    /// Return to the limits for repairs and moves in the configuration of the metadata servers. The limit between sites stays.
    #[arg(long, conflicts_with_all = ["repairs", "moves", "between_sites"])]
    reset: bool,
}

/// Changes the limits that are given, and prints the limits.
///
/// # Errors
///
/// When the cluster refuses, or its leader is too old to tell its limits.
pub(crate) async fn run(
    session: &Session,
    Arguments { repairs, moves, between_sites, reset }: Arguments,
) -> anyhow::Result<()> {
    if let Some(Rate(rate)) =
        [repairs, moves, between_sites].into_iter().flatten().find(|rate| (1..RATE_MIN).contains(&rate.0))
    {
        anyhow::bail!(
            "at {}/s, the work would hardly advance: write the rate with a unit, such as 200MB/s",
            ByteSize(rate)
        );
    }
    if between_sites.is_some() {
        level::require(&session.connect().await?, "--between-sites").await?;
    }
    let admin = session.admin().await?;
    let changes = wire::NodeLimits {
        repair_bytes_per_s: repairs.map(|rate| rate.0),
        move_bytes_per_s: moves.map(|rate| rate.0),
        link_bytes_per_s: between_sites.map(|rate| rate.0),
    };
    if reset || repairs.or(moves).or(between_sites).is_some() {
        admin.set_node_limits((!reset).then_some(changes)).await?;
    }
    let status = admin.status().await?;
    let Some(wire::Throttle { repair_bytes_per_s, move_bytes_per_s, move_bytes_per_s_per_disk }) =
        status.throttle
    else {
        anyhow::bail!("the leader is older than 0.4.0: its limits are in its configuration file");
    };
    let set = status.upkeep.and_then(|upkeep| upkeep.node_limits).unwrap_or_default();
    let json = LimitsJson {
        repair_bytes_per_s,
        move_bytes_per_s,
        move_bytes_per_s_per_disk,
        repairs_set: set.repair_bytes_per_s.is_some(),
        moves_set: set.move_bytes_per_s.is_some(),
        link_bytes_per_s: set.link_bytes_per_s.unwrap_or(0),
    };
    session.format.print(&json, || {
        let line = |name: &str, rate: u64, per_disk: u64, set: Option<u64>| {
            let limit = match (rate, per_disk) {
                (0, _) => "no limit".to_owned(),
                (_, 0) => format!("{}/s for each node", ByteSize(rate)),
                _ => format!(
                    "{}/s for each node, or {}/s for each receiving disk",
                    ByteSize(rate),
                    ByteSize(per_disk)
                ),
            };
            format!(
                "{name:<8} {limit} ({})",
                if set.is_some() { "set by an operator" } else { "the leader's configuration" }
            )
        };
        let moves = line("moves", move_bytes_per_s, move_bytes_per_s_per_disk, set.move_bytes_per_s);
        let mut text = format!("{}\n{moves}", line("repairs", repair_bytes_per_s, 0, set.repair_bytes_per_s));
        if json.link_bytes_per_s > 0 {
            text += &format!(
                "\nlinks    {}/s into each site (set by an operator)",
                ByteSize(json.link_bytes_per_s)
            );
        } else if status.site_tolerance.is_some() {
            text += "\nlinks    no limit";
        }
        text
    });
    if repair_bytes_per_s > 0 || json.link_bytes_per_s > 0 {
        note(
            "a limit on repairs leaves data at risk for longer; only groups that tolerate no further failure ignore it",
        );
    }
    Ok(())
}

/// The reply of `node limit`. A rate of 0 means no limit.
#[derive(Serialize)]
struct LimitsJson {
    repair_bytes_per_s: u64,
    move_bytes_per_s: u64,
    move_bytes_per_s_per_disk: u64,
    repairs_set: bool,
    moves_set: bool,
    link_bytes_per_s: u64,
}
