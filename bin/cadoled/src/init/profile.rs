//! Proposes an erasure code for the disks of a new cluster.

use std::collections::BTreeMap;

use proto::wire;

/// The codes as `k` and `m`, the most economical ones first. `docs/operators/set-up/requirements.md` compares the first three.
const CODES: [(usize, usize); 6] = [(10, 4), (8, 4), (4, 2), (2, 2), (1, 2), (1, 1)];
/// The failure domains, the safest one first.
const DOMAINS: [&str; 3] = ["rack", "node", "disk"];

/// The arguments of `clusterctl profile create` for the safest domain that the cluster allows. `None` with fewer than two disks.
pub(crate) fn proposal(status: &wire::GetStatusReply) -> Option<String> {
    let mut disks = Vec::new();
    for (disk, _) in monitor::summary::served_disks(status) {
        let mut nodes = status.nodes.iter().filter_map(|status| status.node.as_ref());
        let Some(node) = nodes.find(|node| node.id == disk.node) else { continue };
        disks.push([format!("{}/{}", node.site, node.rack), node.id.to_string(), disk.id.to_string()]);
    }
    Some(format!("{} --shard-size auto", propose(&disks)?))
}

/// Each disk is given as the names of its [`DOMAINS`].
fn propose(disks: &[[String; 3]]) -> Option<String> {
    for (level, domain) in DOMAINS.into_iter().enumerate() {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for disk in disks {
            *sizes.entry(&disk[level]).or_default() += 1;
        }
        let Some((k, m)) = best_code(&Vec::from_iter(sizes.into_values())) else { continue };
        let option = if domain == "rack" { String::new() } else { format!(" --failure-domain {domain}") };
        return Some(format!("rs-{k}-{m} --k {k} --m {m}{option}"));
    }
    None
}

/// `sizes` has the number of disks in each domain.
fn best_code(sizes: &[usize]) -> Option<(usize, usize)> {
    let without_largest = sizes.iter().sum::<usize>() - sizes.iter().max()?;
    // A domain takes at most `m` shards of a stripe.
    let fits = |&(k, m): &(usize, usize)| sizes.iter().map(|size| m.min(*size)).sum::<usize>() >= k + m;
    // A code that needs all disks stops the puts at the first reboot.
    let keeps_writing = |&(k, m): &(usize, usize)| m >= 2 && without_largest >= k + m;
    let mut fitting = CODES.into_iter().filter(fits);
    fitting.clone().find(keeps_writing).or(fitting.next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_fit_the_racks() {
        for (racks, nodes_in_rack, disks_in_node, expected) in [
            (3, 1, 3, Some("rs-4-2 --k 4 --m 2")),
            (3, 1, 4, Some("rs-4-2 --k 4 --m 2")),
            (3, 2, 12, Some("rs-8-4 --k 8 --m 4")),
            (6, 4, 12, Some("rs-10-4 --k 10 --m 4")),
            (3, 1, 2, Some("rs-2-2 --k 2 --m 2")),
            (3, 1, 1, Some("rs-1-2 --k 1 --m 2")),
            (2, 1, 4, Some("rs-2-2 --k 2 --m 2")),
            (1, 3, 3, Some("rs-4-2 --k 4 --m 2 --failure-domain node")),
            (1, 1, 7, Some("rs-4-2 --k 4 --m 2 --failure-domain disk")),
            (1, 1, 2, Some("rs-1-1 --k 1 --m 1 --failure-domain disk")),
            (1, 1, 1, None),
            (0, 1, 1, None),
        ] {
            let names = |disk: usize| {
                let node = disk / disks_in_node;
                [node / nodes_in_rack, node, disk].map(|number| number.to_string())
            };
            let disks = Vec::from_iter((0..racks * nodes_in_rack * disks_in_node).map(names));
            assert_eq!(propose(&disks).as_deref(), expected, "{racks}, {nodes_in_rack}, {disks_in_node}");
        }
    }
}
