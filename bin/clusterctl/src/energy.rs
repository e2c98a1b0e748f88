//! `clusterctl energy`: the power of each storage node.

use monitor::energy::Energy;
use serde::Serialize;

use crate::shared::output::{size, table};
use crate::shared::session::Session;

/// Prints the power of each node and of all.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let (nodes, total) = (Vec::from_iter(Energy::of_nodes(&status)), Energy::total(&status));
    let to_json = |node: Option<u32>, energy: &Energy| EnergyJson {
        node,
        watts: energy.watts,
        source: energy.source_name(),
        used_bytes: energy.used_bytes,
        watt_hours_per_tb_month: energy.watt_hours_per_tb_month(),
    };
    let json = NodesJson {
        nodes: nodes.iter().map(|(node, energy)| to_json(Some(node.id), energy)).collect(),
        total: total.map(|total| to_json(None, &total)),
    };
    let row = |name: String, rack: &str, energy: &Energy| {
        let monthly =
            energy.watt_hours_per_tb_month().map(|monthly| format!("{monthly:.0}")).unwrap_or_default();
        vec![
            name,
            rack.to_owned(),
            format!("{:.0}", energy.watts),
            size(energy.used_bytes),
            monthly,
            energy.source_name().to_owned(),
        ]
    };
    session.format.print(&json, || {
        let Some(total) = total else { return "no node that is up reports its power".to_owned() };
        let rows = nodes.iter().map(|(node, energy)| row(node.id.to_string(), &node.rack, energy));
        let rows = rows.chain([row("all".to_owned(), "", &total)]).collect();
        table(
            &["node", "rack", "watts", "on its disks", "Wh per TB and month", "source"],
            &[0, 2, 3, 4],
            rows,
        )
    });
    Ok(())
}

/// The reply of `energy`.
#[derive(Serialize)]
struct NodesJson {
    nodes: Vec<EnergyJson>,
    total: Option<EnergyJson>,
}

/// The power of one node. The total names no node.
#[derive(Serialize)]
struct EnergyJson {
    node: Option<u32>,
    watts: f64,
    source: &'static str,
    used_bytes: u64,
    watt_hours_per_tb_month: Option<f64>,
}
