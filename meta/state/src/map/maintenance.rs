//! Announced maintenance of storage nodes. The slots of such a node stay on its disks while the node is away.
//!
//! A maintenance holds for as long as its row exists. The leader removes the row when the time is over.

use std::collections::BTreeSet;

use placement::Node;
use proto::limits::MAINTENANCE_MS_MAX;
use proto::time::Period;
use proto::wire::can_stop::Daemons;
use proto::{ErrorCode, NodeId, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;
use crate::map::MapLayer;

/// The longest reason, in bytes.
const REASON_BYTES_MAX: usize = 200;

impl MapLayer {
    /// The nodes in maintenance.
    pub fn nodes_in_maintenance(&self) -> BTreeSet<NodeId> {
        self.upkeep().maintenance.iter().map(|row| NodeId(row.node)).collect()
    }

    /// Begins a maintenance, or gives a running one a new end.
    pub(crate) fn start_maintenance(
        &mut self,
        tx: &mut Tx<'_>,
        start: wire::StartMaintenance,
    ) -> Result<Outcome> {
        if !(1..=MAINTENANCE_MS_MAX).contains(&start.duration_ms) {
            return Err(invalid(format!(
                "a maintenance lasts more than 0s and at most {}: extend it later, or drain a node that stays away longer",
                Period(MAINTENANCE_MS_MAX)
            )));
        }
        if start.reason.len() > REASON_BYTES_MAX {
            return Err(invalid(format!("the reason has more than {REASON_BYTES_MAX} bytes: shorten it")));
        }
        let nodes = self.storage_nodes(start.of.as_ref())?;
        let is_rack = matches!(start.of.and_then(|of| of.daemons), Some(Daemons::Rack(_) | Daemons::Site(_)));
        let since_ms = tx.now.as_millis();
        let until_ms = since_ms.saturating_add(start.duration_ms);
        self.change_upkeep(tx, |upkeep| {
            for node in nodes {
                let earlier = upkeep.maintenance.extract_if(.., |row| row.node == node.0).last();
                let earlier = earlier.unwrap_or_default();
                upkeep.maintenance.push(wire::Maintenance {
                    node: node.0,
                    since_ms,
                    until_ms,
                    reason: if start.reason.is_empty() { earlier.reason } else { start.reason.clone() },
                    with_rack: is_rack || earlier.with_rack,
                });
            }
            upkeep.maintenance.sort_by_key(|row| row.node);
        });
        Ok(Outcome::Done(true))
    }

    /// Ends the maintenance of those of the named nodes that have one.
    pub(crate) fn end_maintenance(&mut self, tx: &mut Tx<'_>, end: wire::EndMaintenance) -> Result<Outcome> {
        let nodes = self.storage_nodes(end.of.as_ref())?;
        self.change_upkeep(tx, |upkeep| upkeep.maintenance.retain(|row| !nodes.contains(&NodeId(row.node))));
        Ok(Outcome::Done(true))
    }

    /// Ends a maintenance whose time is over, unless an operator has given it a new end meanwhile.
    pub(crate) fn expire_maintenance(
        &mut self,
        tx: &mut Tx<'_>,
        over: wire::ExpireMaintenance,
    ) -> Result<Outcome> {
        self.change_upkeep(tx, |upkeep| {
            upkeep.maintenance.retain(|row| (row.node, row.until_ms) != (over.node, over.until_ms));
        });
        Ok(Outcome::Done(true))
    }

    fn storage_nodes(&self, of: Option<&wire::CanStop>) -> Result<BTreeSet<NodeId>> {
        match of.and_then(|of| of.daemons.as_ref()) {
            None | Some(Daemons::Meta(_)) => {
                Err(invalid("a maintenance is of a storage node, a rack or a site"))
            }
            Some(daemons) => nodes_meant(self, daemons),
        }
    }
}

/// The storage nodes that the query is about. Empty when the query is about a metadata server.
///
/// # Errors
///
/// `StaleNode` when no node has this name.
pub fn nodes_meant(state: &MapLayer, daemons: &Daemons) -> Result<BTreeSet<NodeId>> {
    let nodes = state.map().nodes();
    let named = |name: &str| -> Result<BTreeSet<NodeId>> {
        let (site, rack) = name.split_once('/').map_or((None, name), |(site, rack)| (Some(site), rack));
        let stands =
            |node: &&Node| node.rack.as_str() == rack && site.is_none_or(|site| node.site.as_str() == site);
        let sites: BTreeSet<&str> = nodes.values().filter(stands).map(|node| node.site.as_str()).collect();
        match sites.len() {
            0 => Err(refuse(ErrorCode::StaleNode, format!("no storage node stands in rack {name}"))),
            1 => Ok(nodes.values().filter(stands).map(|node| node.id).collect()),
            _ => {
                let sites = sites.into_iter().collect::<Vec<_>>().join(", ");
                let sentence = format!("sites {sites} have a rack {rack} each: name it as SITE/RACK");
                Err(refuse(ErrorCode::StaleNode, sentence))
            }
        }
    };
    match daemons {
        Daemons::Meta(_) => Ok(BTreeSet::new()),
        Daemons::Rack(name) => named(name),
        Daemons::Site(site) => {
            let here = BTreeSet::from_iter(
                nodes.values().filter(|node| node.site.as_str() == site).map(|node| node.id),
            );
            if here.is_empty() {
                let sentence = format!("no storage node stands at site {site:?}: see `clusterctl node ls`");
                return Err(refuse(ErrorCode::StaleNode, sentence));
            }
            Ok(here)
        }
        Daemons::Node(node) if nodes.contains_key(&NodeId(*node)) => Ok(BTreeSet::from([NodeId(*node)])),
        Daemons::Node(node) => Err(refuse(ErrorCode::StaleNode, format!("there is no storage node {node}"))),
    }
}
