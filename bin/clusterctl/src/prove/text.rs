//! A report as text.

use client::SiteTolerance;
use proof::{Confidence, Fault, Finding, Owner, OwnerKind, Report, ShardFault, Tolerated, Verdict};
use proto::{Timestamp, printable, wire};

use crate::shared::output::{count, or_sites, size, tolerance};

/// The findings, and then the summary.
pub(crate) fn of(report: &Report) -> String {
    let counts = &report.counts;
    let mut lines: Vec<_> = report.findings.iter().flat_map(finding).collect();
    let short = counts.extents_degraded.saturating_add(counts.extents_unreadable);
    if let unlisted @ 1.. = short.saturating_sub(report.findings.len() as u64) {
        let more = count(unlisted, "more extent");
        lines.push(("not listed", format!("{more}; to list all: clusterctl prove --max-findings {short}")));
    }
    lines.extend(report.naming_error.iter().map(|error| ("names", format!("are incomplete: {error}"))));
    let [began, ended] = [report.began_ms, report.ended_ms].map(Timestamp::from_millis);
    let scope = report
        .groups
        .as_ref()
        .map_or("all tenants".to_owned(), |groups| count(groups.len() as u64, "moved group"));
    let (extents, stripes) = (count(counts.extents, "extent"), count(counts.stripes, "stripe"));
    lines.extend([
        ("cluster", format!("{}, from {began} to {ended}", report.cluster)),
        ("looked up", format!("every shard of {scope}: {extents}, {}", size(counts.bytes))),
        (
            "sampled",
            format!("{} of {stripes}, {} read with parity", counts.stripes_sampled, size(counts.bytes_read)),
        ),
        ("left out", "objects of up to 4 KiB, which lie in the metadata".to_owned()),
        ("confidence", confidence(report)),
    ]);
    if let Some(Tolerated { disks, nodes, racks, sites, further_disks }) =
        report.tolerates.filter(|_| counts.extents_unreadable == 0)
    {
        let losses = format!("the loss of {}", tolerance(disks, nodes, racks));
        let of_sites = wire::SiteTolerance { sites_of_shards: sites, further_disks, sites_of_voters: sites };
        if report.groups.is_some() {
            // A proof of some groups cannot speak for the cluster.
            lines.push(("tolerates", losses + &or_sites(SiteTolerance::from_wire(Some(of_sites)))));
        } else {
            lines.push(("tolerates", losses));
            if sites > 0 {
                lines.push(("sites", of_sites.to_string()));
            }
        }
    }
    if let Some(done) = &report.recoding {
        let (extents, ended) = (count(done.extents, "extent"), Timestamp::from_millis(done.ended_ms));
        lines.push(("task", format!("{}: {}", done.task, printable(&done.order))));
        lines.push(("recoded", format!("{extents}, {}, until {ended}", size(done.bytes))));
        lines
            .extend((!done.remark.is_empty()).then(|| ("not recoded", printable(&done.remark).into_owned())));
    }
    lines.push(("verdict", verdict(report)));
    if report.findings.iter().flat_map(|finding| &finding.faults).any(|fault| fault.kind == Fault::Wrong) {
        lines.push(("next", "clusterctl scrub start --deep".to_owned()));
    } else if short > 0 {
        lines.push(("next", "clusterctl status".to_owned()));
    }
    Vec::from_iter(lines.iter().map(|(label, text)| format!("{label:<12}{}", printable(text)))).join("\n")
}

fn confidence(report: &Report) -> String {
    match (report.confidence, report.counts.stripes_failed) {
        (Some(Confidence { percent: 100, .. }), _) => "every byte of these shards was read".to_owned(),
        (Some(Confidence { faulty_ppm_max: 1_000_000.., .. }), _) => {
            "none: the sample is too small".to_owned()
        }
        (Some(Confidence { percent, faulty_ppm_max: ppm }), _) => format!(
            "{percent} % that at most {}.{:04} % of the stripes have a damaged or wrong shard",
            ppm / 10_000,
            ppm % 10_000
        ),
        (None, 0) => "none: no stripe was read".to_owned(),
        (None, failed) => format!("none: the reads found faults in {}", count(failed, "stripe")),
    }
}

fn verdict(report: &Report) -> String {
    let (degraded, unreadable) = (report.counts.extents_degraded, report.counts.extents_unreadable);
    match report.verdict {
        Verdict::Passed => {
            "passed: every shard is in a legal place, and every shard that was read is intact".to_owned()
        }
        Verdict::Degraded => format!(
            "DEGRADED: {} with too little redundancy, and none found unreadable",
            count(degraded, "extent")
        ),
        Verdict::Unreadable => format!(
            "UNREADABLE: a get may fail for {}; {degraded} more with too little redundancy",
            count(unreadable, "extent")
        ),
    }
}

/// One line for each object of the extent.
fn finding(finding: &Finding) -> Vec<(&'static str, String)> {
    let illegal = finding.violations.iter().map(|violation| format!("illegal place: {violation}"));
    let reasons = Vec::from_iter(finding.faults.iter().map(fault).chain(illegal)).join("; ");
    let unnamed = finding.objects.is_empty().then(|| format!("extent {}", finding.extent));
    let label = if finding.readable { "degraded" } else { "unreadable" };
    let names = finding.objects.iter().map(owner).chain(unnamed);
    names.map(|name| (label, format!("{name} in group {}: {reasons}", finding.group))).collect()
}

fn owner(Owner { tenant, bucket, key, kind, number }: &Owner) -> String {
    let kind = match kind {
        OwnerKind::Current => "version",
        OwnerKind::Noncurrent => "noncurrent version",
        OwnerKind::Deleted => "deleted version",
        OwnerKind::Copied => "copy of version",
        OwnerKind::Part => "uploaded part",
        OwnerKind::Recoded => "old shards, kept for backups, of version or part",
    };
    format!("{tenant}/{bucket}/{key} ({kind} {number})")
}

fn fault(fault: &ShardFault) -> String {
    let Some(disk) = fault.disk else {
        return format!("the shards of stripe {} contradict one another", fault.stripe);
    };
    match fault.kind {
        Fault::Lost => format!("disk {disk} lacks a shard"),
        Fault::Unreachable => format!("disk {disk} is unreachable"),
        Fault::Damaged => format!("disk {disk} has a damaged shard"),
        Fault::Wrong => format!("disk {disk} has a shard with wrong content"),
    }
}
