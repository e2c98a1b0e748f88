//! The page of a large cluster in several situations.

#![allow(clippy::disallowed_methods)]

use proto::limits::DAY_MS;
use proto::wire;

use super::{Language, render};
use crate::health::problems;
use crate::tests::{NOW_MS, TB, alarmed_vault, attacked, healthy, point, towns, troubled, with_copy};

/// The healthy cluster just after these nodes were found to be down.
fn without(nodes: &[u32]) -> wire::GetStatusReply {
    let mut status = healthy();
    let all = status.nodes.iter_mut().filter_map(|of| of.node.as_mut());
    all.filter(|node| nodes.contains(&node.id)).for_each(|node| node.set_health(wire::Health::Down));
    (status.bytes_away, status.bytes_by_disks_tolerated) = (500 * TB, vec![0, 1700 * TB]);
    status
}

fn english(status: &wire::GetStatusReply, tenants: &[wire::Tenant]) -> String {
    render(Language::English, &jiff::tz::TimeZone::UTC, status, tenants).replace('\u{a0}', " ")
}

#[track_caller]
fn says(page: &str, present: &[&str], absent: &[&str]) {
    let body = page.split_once("<body>").unwrap().1;
    present.iter().for_each(|part| assert!(body.contains(part), "{part} is not in {body}"));
    absent.iter().for_each(|part| assert!(!body.contains(part), "{part} is in {body}"));
}

/// The banner is green only if nothing has to be done, and counts all kinds of daemons.
#[test]
fn green_means_nothing_to_do() {
    let (green, towns) = (["<header class=\"good\">"], towns());
    let counts = ["10 of 10 up", "290 of 290 up", "servers</dt><dd>3 of 3 up", "Gateways</dt><dd>2 of 2 up"];
    says(&english(&healthy(), &towns[..2]), &[&green[..], &counts].concat(), &["attention"]);
    says(&english(&healthy(), &towns), &["<strong>beaune</strong>: 97 %"], &green);
    says(&english(&wire::GetStatusReply { upkeep: None, ..healthy() }, &[]), &["No backup"], &green);
    let mut status = healthy();
    (status.members[2].answered_ms_ago, status.gateways[0].heard_ms_ago) = (None, DAY_MS / 2);
    says(&english(&status, &[]), &["2 of 3 up", "1 of 2 up", "Gateway s3-1"], &green);
}

#[test]
fn a_dark_site_is_one_entry() {
    let page = english(&crate::tests::with_dark_site(), &[]);
    let site = ["<header class=\"bad\">", "A whole site does not answer", "<strong>Site beaune</strong>"];
    says(&page, &site, &["A whole rack", "A storage server does not answer"]);
}

/// A rack is one entry. No repair is promised for an outage, even before the leader reports it.
#[test]
fn no_repair_is_promised_in_vain() {
    let (promise, refusal) = ("once the repair has begun", "No repair of the missing disks begins by itself");
    let rack = ["<header class=\"bad\">", "A whole rack", "rack r2</strong>: servers 3, 4", refusal];
    says(&english(&without(&[3, 4]), &[]), &rack, &[promise, "A storage server does not answer"]);
    assert!(problems(&without(&[3, 4]))[0].next.contains("node drain 3"));
    says(&english(&without(&[1, 3, 5]), &[]), &[refusal], &[promise, "A whole rack"]);
    says(&english(&without(&[3, 5]), &[]), &[promise], &[refusal, "A whole rack"]);
    let unbounded = wire::GetStatusReply { out_share_max_percent: 100, ..without(&[3, 4]) };
    says(&english(&unbounded, &[]), &[promise, "A whole rack"], &[refusal]);
    let stuck = wire::GetStatusReply { disks_out: vec![59], ..without(&[3]) };
    says(&english(&stuck, &[]), &["is due, but has not begun"], &[promise]);
}

/// An attack is the headline, and its facts and commands are not hidden in the details.
#[test]
fn an_attack_comes_first() {
    let page = english(&attacked(), &[]).replace("<span>", "").replace("</span>", "");
    let visible = [
        "<h1>Possible attack",
        "<strong>dijon</strong>: 15,000 files (1.1 TB) since 2026-12-25 23:40 UTC",
        "CKSTOLEN4QX7M2PLW9AB",
        "clusterctl tenant freeze dijon",
        "clusterctl tenant restore dijon --as-of 2026-12-25T23:39:59.999Z",
    ];
    says(page.split_once("<details>").unwrap().0, &visible, &["is safe", "No file would be lost"]);
    for language in [Language::English, Language::French] {
        says(
            &render(language, &jiff::tz::TimeZone::UTC, &troubled(), &towns()),
            &["&lt;script&gt;"],
            &["<script", "freeze"],
        );
    }
}

/// The alarm of an operator's certificate first asks whether the deletion was intended.
#[test]
fn an_operator_is_asked_first() {
    let page = english(&crate::tests::emptied_by_operator(), &[]);
    let (before_steps, _) = page.split_once("Stop all further changes").unwrap();
    says(before_steps, &["If this was intended", "Otherwise this certificate is stolen"], &[]);
}

/// The page states a time for the whole copy only if each bucket has a point.
#[test]
fn a_copy_is_as_old_as_its_oldest_point() {
    let (whole, partial) = ("all changes before", "no complete copy");
    says(&english(&healthy(), &[]), &[], &["second site"]);
    for vault in ["", "vault-1"] {
        let page = |points| english(&with_copy(vault, points), &[]);
        let parts = [whole, "2026-12-25 02:00 UTC</strong> (24 hours ago)", "dijon/mail", vault];
        says(
            &page(vec![point("share", NOW_MS - DAY_MS), point("mail", NOW_MS)]),
            &parts,
            &[partial, "behind"],
        );
        says(&page(vec![point("share", 0), point("mail", NOW_MS)]), &[partial, "none yet"], &[whole]);
        says(&page(Vec::new()), &[partial], &[whole]);
    }
    let mut overflowing = alarmed_vault();
    overflowing.sites.get_or_insert_default().copies[0].points = vec![point("mail", NOW_MS)];
    says(&english(&overflowing, &[]), &[partial], &[whole]);
}

/// The page of a vault names no object, and no text of the source becomes markup.
#[test]
fn a_vault_names_no_object() {
    for (language, headline, late) in [
        (Language::English, "Possible attack", ">behind<"),
        (Language::French, "Attaque possible", ">en retard<"),
    ] {
        let page = render(language, &jiff::tz::TimeZone::UTC, &alarmed_vault(), &[]);
        says(&page, &[headline, late, "dijon/&lt;script&gt;"], &["<script", "salaries"]);
    }
}

/// Disks are never more than full, and deleted bytes have an owner. Many problems of one kind are one entry.
#[test]
fn space_adds_up() {
    let mut status = healthy();
    status.disks.iter_mut().for_each(|of| of.report.get_or_insert_default().used_bytes = 17 * TB);
    let page = english(&status, &towns());
    let parts = [
        "85 % full: 4.9 PB of 5.8 PB",
        "at 4.4 PB, too little room is left to repair a whole rack. More space is needed now.",
        "files take 40.0 TB",
        "<td>1.2 PB</td><td>24.0 TB</td>",
        "former organisations: 6.0 TB",
        "And 282 more.",
    ];
    says(&page, &parts, &[]);
    assert_eq!(page.matches("A disk is almost full").count(), 1);
}

/// Each disk is drawn. An unusual one has a sign and is named, and a new node gets the command that fills it.
#[test]
fn the_picture_needs_no_colour() {
    let mut status = healthy();
    status.disks[2].disk.get_or_insert_default().set_health(wire::Health::Down);
    status.disks[261..].iter_mut().for_each(|of| of.slots = 0);
    let page = english(&status, &[]);
    assert_eq!(page.matches(" title=\"bay-").count(), 290);
    let parts = [
        "×</span>",
        "bay-3: out of service",
        "Each disk: not used yet",
        "server 10</strong>: <code lang=\"en\">clusterctl rebalance<",
    ];
    says(&page, &parts, &[]);
}

/// The chart has a bar for each recent sample, and says the same in words. Samples from wrong clocks are left out.
#[test]
fn the_chart_has_a_text() {
    let mut status = healthy();
    let wrong = [1, NOW_MS + 400 * DAY_MS].map(|time_ms| wire::UsageSample { time_ms, bytes: u64::MAX });
    status.upkeep.get_or_insert_default().usage.extend(wrong);
    let page = english(&status, &[]);
    assert_eq!(page.matches("<rect ").count(), 31);
    says(&page, &["from 2.3 PB on 2026-11-26 to 2.6 PB on 2026-12-26"], &[]);
    status.upkeep.get_or_insert_default().usage.truncate(1);
    says(&english(&status, &[]), &[], &["<svg"]);
}

/// Each page declares its language, and loads nothing. With `CADOLE_PAGES=DIRECTORY` this test writes the pages there.
#[test]
fn pages_stand_alone() {
    let situations = [
        ("healthy", healthy(), 2),
        ("rack", without(&[3, 4]), 2),
        ("attack", attacked(), 2),
        ("all", troubled(), 3),
        ("vault", alarmed_vault(), 0),
    ];
    for (name, status, tenants) in situations {
        for language in [Language::English, Language::French] {
            let page = render(language, &jiff::tz::TimeZone::UTC, &status, &towns()[..tenants]);
            let tag = language.tag();
            assert!(page.contains(&format!("<html lang=\"{tag}\">")), "{name}");
            assert!(["src=", "url(", "<link", "<script"].iter().all(|part| !page.contains(part)), "{name}");
            if let Ok(directory) = std::env::var("CADOLE_PAGES") {
                std::fs::write(format!("{directory}/{name}-{tag}.html"), page).unwrap();
            }
        }
    }
}

/// The page has the times of the portal.
#[test]
fn times_are_local() {
    let paris = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    says(&render(Language::French, &paris, &troubled(), &towns()), &["2026-12-26 00:40 CET"], &["organisme"]);
}
