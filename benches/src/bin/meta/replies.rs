//! The sizes of replies that grow with the disks, and the times of the questions, from a state in memory.

use std::time::Instant;

use anyhow::Context;
use meta::state::MetaState;
use meta::state::features::status;
use meta::state::map::maps::{PAGE_BYTES, get_map, get_node_map};
use proto::prost::Message;
use proto::wire::{self, command::Action};
use proto::{ByteSize, Timestamp};

use crate::load::milliseconds;
use crate::model::{DISKS, Founded, NODES};

/// Disks and nodes.
const CLUSTERS: [(u32, u32); 3] = [(DISKS, NODES), (1_800, 150), (18_000, 300)];
/// Stands for the server's process.
const SOURCE: u64 = 1;

pub(crate) fn run() -> anyhow::Result<()> {
    for (disks, nodes) in CLUSTERS {
        let (founded, creation) =
            timed(|| Founded::new(disks, nodes, Timestamp::from_millis(1_800_000_000_000)));
        let mut state = founded?;
        println!("{disks} disks, {} groups, made in {creation:.0} ms:", state.state.map().groups().len());
        let whole = get_map(&state.state, &wire::GetMap::default(), PAGE_BYTES).encoded_len();
        let (pages, took) = timed(|| map_pages(&state.state));
        let largest = pages.iter().copied().max().unwrap_or(0);
        println!(
            "  map: {} in one reply; {} pages of at most {}, together {took:.0} ms",
            size(whole),
            pages.len(),
            size(largest)
        );

        let (summary, took) = timed(|| status::get_status(&state.state, &state.pending.over(&state.empty)));
        let summary = summary.map_err(|error| anyhow::anyhow!("{error:?}"))?.encoded_len();
        let of_disks: usize = status::disks(&state.state, 0).map(|disk| reported(disk).encoded_len()).sum();
        println!(
            "  status: {} in one reply; {} pages; its sums take {took:.0} ms",
            size(summary + of_disks),
            of_disks.div_ceil(PAGE_BYTES)
        );

        // A reader has the old map, so `apply` copies it.
        let before = state.state.clone();
        let slow =
            wire::DiskHealth { disk: 1, health: wire::Health::Suspect.into(), reason: "it is slow".into() };
        let (applied, took) = timed(|| {
            state.apply(Action::SetHealth(wire::SetHealth { disks: vec![slow], nodes: Vec::new() }))
        });
        applied?;
        let (whole, whole_took) = timed(|| node_map(&state.state, 1, 0));
        let (all, all_took) = timed(|| {
            (1..=nodes)
                .map(|node| node_map(&state.state, node, before.map().version()))
                .sum::<anyhow::Result<usize>>()
        });
        println!(
            "  a disk becomes suspect beside a question: {took:.1} ms of apply; all nodes fetch {} in {all_took:.0} ms as differences, \
             {} in {:.0} ms whole",
            size(all?),
            size(whole? * nodes as usize),
            whole_took * f64::from(nodes),
        );
    }
    Ok(())
}

fn map_pages(state: &MetaState) -> Vec<usize> {
    let (mut page, mut sizes) = (wire::GetMap::first_page().page, Vec::new());
    while page.is_some() {
        let reply = get_map(state, &wire::GetMap { page }, PAGE_BYTES);
        sizes.push(reply.encoded_len());
        page = reply.next;
    }
    sizes
}

/// The bytes of all pages that a node fetches.
fn node_map(state: &MetaState, node: u32, known_version: u64) -> anyhow::Result<usize> {
    let (mut get, mut bytes) = (wire::GetNodeMap { node, after: 0, known_version, known_source: SOURCE }, 0);
    loop {
        let page =
            get_node_map(state, &get, SOURCE, PAGE_BYTES).map_err(|error| anyhow::anyhow!("{error:?}"))?;
        bytes += page.encoded_len();
        if !page.more {
            return Ok(bytes);
        }
        get.after = page.placements.last().context("an empty page")?.group;
    }
}

/// A disk with the report of a node in good order.
fn reported(disk: wire::DiskStatus) -> wire::DiskStatus {
    let (bytes, now_ms) = (9_300_000_000_000, 1_800_000_000_000);
    let scrub = wire::ScrubReport {
        groups_total: 200,
        groups_done: 100,
        bytes_total: bytes,
        bytes_done: bytes / 2,
        parity_since_ms: now_ms,
        ..Default::default()
    };
    let report = wire::DiskReport {
        uuid: vec![7; 16].into(),
        name: "disk-10".into(),
        capacity_bytes: bytes,
        used_bytes: bytes,
        shards: 10_000_000,
        engine: "io_uring, direct".into(),
        verified_since_ms: now_ms,
        scrub: Some(scrub),
        ..disk.report.unwrap_or_default()
    };
    wire::DiskStatus { report: Some(report), ..disk }
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let began = Instant::now();
    (work(), milliseconds(began.elapsed()))
}

fn size(bytes: usize) -> String {
    if bytes < 1 << 20 {
        ByteSize((bytes as u64).next_multiple_of(1024)).to_string()
    } else {
        format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
    }
}
