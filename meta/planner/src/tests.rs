//! The planner's choices, and its risks against a Monte Carlo run. The simulator's scenarios check its space and its repair times.

use std::collections::BTreeMap;

use monitor::page::Language;
use placement::FailureDomain;
use proto::DiskId;
use simhost::Stream;

use crate::*;

const TB: u64 = 1_000_000_000_000;

fn compare(wish: &Wish, names: &[&str]) -> Comparison {
    let profiles = names.iter().map(|name| profile_named(name).unwrap()).collect();
    Comparison::new(wish.clone(), profiles, None).unwrap()
}

fn propose(wish: &Wish, name: &str) -> Proposal {
    compare(wish, &[name]).candidates.remove(0).proposal.unwrap()
}

/// Three racks get more parity for the same disks. Six get the widest code that keeps some redundancy after the loss of a rack.
#[test]
fn the_recommendation_follows_the_racks() {
    for (racks, expected) in [(3, "rs-8-4"), (6, "rs-14-4"), (12, "rs-20-4")] {
        let wish = Wish::new(1_800 * TB, 100_000_000, racks, 12 * TB);
        let comparison = Comparison::new(wish, usual_profiles(), None).unwrap();
        assert_eq!(comparison.verdict.as_deref(), Ok(expected), "{racks} racks");
    }
}

/// The report says why a fourth rack costs more disks, and what three racks cannot do. The difference is about the named reserve.
#[test]
fn the_report_explains_the_racks() {
    let report = |racks| {
        let mut wish = Wish::new(1_000 * TB, 100_000_000, racks, 20 * TB);
        (wish.demand.growth_percent, wish.costs.disk_price, wish.costs.node_price) =
            (12.0, Some(350.0), Some(6000.0));
        let comparison = compare(&wish, &["rs-8-4"]);
        let (_, proposal) = comparison.recommended().unwrap();
        assert!(comparison.first_year.as_ref().unwrap().disks < proposal.disks * 2 / 3);
        (proposal.disks, report::Report::new(&comparison, Language::English))
    };
    let [(three, of_three), (four, of_four)] = [3, 4].map(report);
    assert!(of_three.verdict.contains("at a price of"), "{}", of_three.verdict);
    assert!(of_three.notes[0].starts_with("The first year needs only"), "{of_three:?}");
    assert!(of_three.notes[1].starts_with("On 3\u{a0}racks, a lost rack cannot be repaired"), "{of_three:?}");
    let reserve: u64 = of_four.notes[1].split_whitespace().nth(4).unwrap().parse().unwrap();
    assert!(reserve.abs_diff(four - three) <= 6, "{three} and {four} disks: {of_four:?}");
}

/// A wide code takes a seek for each of its shards, which the report names as its price. Large objects hide that.
#[test]
fn small_objects_restore_slowly_under_a_wide_code() {
    let mut wish = Wish::new(500 * TB, 1, 6, 20 * TB);
    wish.demand.set_object_bytes(1 << 20);
    let [narrow, wide] = ["rs-4-2", "rs-14-4"].map(|name| propose(&wish, name));
    for (proposal, disk_ms) in [(&narrow, 4.0 * 8.0 + 5.24), (&wide, 14.0 * 8.0 + 5.24)] {
        let expected = proposal.disks as f64 * f64::from(1 << 20) / disk_ms * 1e3;
        assert!((proposal.restore.bytes_per_s as f64 / expected - 1.0).abs() < 0.01, "{proposal:?}");
        assert_eq!(proposal.restore.bottleneck, Bottleneck::Disks);
    }
    let warns = |wish: &Wish| {
        let report = report::Report::new(&compare(wish, &["rs-8-4", "rs-14-4"]), Language::English);
        report.notes.iter().any(|note| note.contains("a restore of all data takes"))
    };
    assert!(warns(&wish));
    wish.demand.set_object_bytes(1 << 30);
    assert!(!warns(&wish));
}

/// A proposal holds the data, and no site with fewer disks does.
#[test]
fn proposals_are_the_smallest_that_fit() {
    let draws = Stream::new(1);
    for case in 0..40 {
        let bytes = draws.skewed(1, 400) * TB;
        let mut wish = Wish::new(
            bytes,
            bytes / draws.skewed(20_000, 1 << 30),
            draws.between(1, 9) as u32,
            draws.between(8, 24) * TB,
        );
        wish.hardware.bays = draws.between(1, 24) as u32;
        let domain = [FailureDomain::Disk, FailureDomain::Node, FailureDomain::Rack, FailureDomain::Site]
            [draws.index(4)];
        let profile = draws.pick(&usual_profiles()).unwrap().clone().with_failure_domain(domain);
        let fits = |rack_disks| {
            Site::with_disks(&wish, &profile, rack_disks)
                .is_ok_and(|site| site.room().bytes >= bytes && site.disk_repair().is_some())
        };
        match Proposal::new(&wish, &profile) {
            Ok(proposal) => {
                let rack_disks = proposal.disks as u32 / wish.hardware.racks;
                assert!(
                    fits(rack_disks) && !fits(rack_disks - 1),
                    "case {case}: {proposal:?} for {wish:?}, {profile:?}"
                );
            }
            Err(obstacle) => assert!(!fits(30), "case {case}: {obstacle:?} for {wish:?}"),
        }
    }
}

/// Growth, deleted data and the vault count as the manual says, and small objects are replicated.
#[test]
fn all_stored_bytes_count() {
    let plain = Wish::new(100 * TB, 1_000_000, 3, 20 * TB);
    let factor = |wish: &Wish| (propose(wish, "rs-4-2").used_bytes as f64 / (100 * TB) as f64 * 10.0).round();
    let with = |demand| Wish { demand, ..plain.clone() };
    assert_eq!(factor(&plain), 15.0);
    assert_eq!(factor(&with(Demand { growth_percent: 100.0, years: 2, ..plain.demand })), 60.0);
    assert_eq!(factor(&with(Demand { objects: 100 * TB / 30_000, ..plain.demand })), 30.0);
    let pruned = with(Demand { deleted_percent: 10.0, ..plain.demand });
    assert_eq!(factor(&pruned), 26.0);
    let both = propose(&Wish { vault_days: Some(30.0), ..pruned }, "rs-4-2");
    assert_eq!(both.vault_disks, Some(propose(&Wish::new(400 * TB, 4_000_000, 3, 20 * TB), "rs-4-2").disks));
}

/// Each suggested change makes its wish possible.
#[test]
fn an_impossible_wish_gets_a_change_that_works() {
    let small = |racks| Wish::new(100 * TB, 10_000_000, racks, 20 * TB);
    let profile = |name: &str| Obstacle::Profile { name: name.into() };
    for (racks, wanted, expected) in [(3, "rs-14-4", "rs-8-4"), (2, "rs-8-4", "rs-6-6")] {
        assert_eq!(compare(&small(racks), &[wanted]).verdict, Err(vec![profile(expected)]));
        assert!(compare(&small(racks), &[expected]).verdict.is_ok(), "{expected}");
    }
    let racks = Obstacle::Racks { needed: 3 };
    assert_eq!(compare(&small(1), &["rs-14-4", "rs-8-4"]).verdict, Err(vec![racks.clone()]));
    assert_eq!(compare(&small(1), &["rs-4-2"]).verdict, Err(vec![racks, profile("rs-8-4")]));

    let large =
        |disk_bytes| compare(&Wish::new(20_000 * TB, 100_000_000, 6, disk_bytes), &["rs-8-4"]).verdict;
    let [Obstacle::SmallDisks { disk_bytes }] = large(4 * TB).unwrap_err()[..] else {
        panic!("another change")
    };
    assert!(large(disk_bytes).is_ok() && large(disk_bytes - TB).is_err(), "{disk_bytes}");

    let part =
        |parts| compare(&Wish::new(400 * TB / parts, 2_000_000_000 / parts, 3, 20 * TB), &["rs-8-4"]).verdict;
    assert_eq!(part(1), Err(vec![Obstacle::Metadata { clusters: 2 }]));
    assert!(part(2).is_ok());
}

/// The report hides neither the hardware of a vault nor the loss of the data with a single node.
#[test]
fn the_report_tells_the_whole_story() {
    let mut wish = Wish { vault_days: Some(30.0), ..Wish::new(10 * TB, 1_000_000, 1, 8 * TB) };
    wish.hardware.failure_domain = FailureDomain::Disk;
    let report = report::Report::new(&compare(&wish, &["rs-8-3"]), Language::English);
    assert!(report.verdict.contains("and a vault of 12"), "{report:?}");
    assert!(report.rows.contains(&("repair of a node", vec!["data lost".to_owned()])), "{report:?}");
}

/// A scale model has the room and the risks of the whole map.
#[test]
fn a_scale_model_stands_for_its_site() {
    for (name, racks) in [("rs-4-2", 3), ("rs-14-4", 6)] {
        let wish = Wish::new(3_000 * TB, 100_000_000, racks, 20 * TB);
        let profile = profile_named(name).unwrap();
        let map = site::equal_racks(&wish.hardware, FailureDomain::Rack, 36 / racks, 396 / racks).unwrap();
        let whole = Site::on(&wish, &profile, map).unwrap();
        let model = Site::with_disks(&wish, &profile, 396 / racks).unwrap();
        assert!(model.scale() > 1.9);
        let room = model.room().bytes as f64 / whole.room().bytes as f64;
        let risk = model.risk(3600).of_disks / whole.risk(3600).of_disks;
        assert!((room - 1.0).abs() < 0.005 && (risk - 1.0).abs() < 0.1, "{name}: {room}, {risk}");
    }
}

/// Disks fail at random on the real groups. The counted losses are within a factor of two of the formula, both where nearly all
/// sets of disks share a group and where few do.
#[test]
fn risks_agree_with_a_monte_carlo_run() {
    let cases =
        [("rs-4-2", 3, 4, 30.0), ("rs-4-2", 6, 20, 15.0), ("rs-8-3", 4, 10, 40.0), ("rs-8-4", 6, 4, 100.0)];
    for (name, racks, rack_disks, failure_percent) in cases {
        let mut wish = Wish::new(u64::from(racks * rack_disks) * 8 * TB, 10_000_000, racks, 20 * TB);
        wish.hardware.failure_percent = failure_percent;
        let site = Site::with_disks(&wish, &profile_named(name).unwrap(), rack_disks).unwrap();
        let repair_hours = 120;
        let risk = site.risk(repair_hours * 3600);
        let counted = monte_carlo(&site, repair_hours as f64 / YEAR_HOURS);
        for (computed, counted) in [risk.of_disks, risk.of_sectors].into_iter().zip(counted) {
            println!(
                "{name} on {racks} x {rack_disks} disks: computed {computed:.2e}, counted {counted:.2e}"
            );
            assert!((0.5..2.0).contains(&(computed / counted)));
        }
    }
}

/// The shares of the years with a loss by disks alone, and with a loss by a sector.
fn monte_carlo(site: &Site<'_>, repair_years: f64) -> [f64; 2] {
    const YEARS: f64 = 40_000.0;
    let draws = Stream::new(7);
    let uniform = || (draws.below(1 << 53) + 1) as f64 / (1_u64 << 53) as f64;
    let disks = Vec::from_iter(site.map.disks().keys().copied());
    let tolerated = site.shape.profile.losses_max();
    let mut down: BTreeMap<DiskId, f64> = BTreeMap::new();
    let mut bad_years = [(); 2].map(|()| std::collections::BTreeSet::new());
    let mut now = 0.0;
    while now < YEARS {
        now -= uniform().ln() / (disks.len() as f64 * site.wish.hardware.failure_percent / 100.0);
        down.retain(|_, until| *until > now);
        let disk = *draws.pick(&disks).unwrap();
        if down.insert(disk, now + repair_years).is_some() || down.len() < tolerated {
            continue;
        }
        for group in site.map.groups_on(disk) {
            let lost = down.keys().filter(|disk| group.slot_on(**disk).is_some()).count();
            if lost > tolerated {
                bad_years[0].insert(now as u64);
            } else if lost == tolerated && uniform() < site.errors_in_group() {
                bad_years[1].insert(now as u64);
            }
        }
    }
    bad_years.map(|years| years.len() as f64 / YEARS)
}

/// The page has each figure of the table in its language, and needs no other file.
#[test]
fn the_page_has_the_table() {
    let comparison = compare(&Wish::new(100 * TB, 10_000_000, 3, 20 * TB), &["rs-4-2", "8+4", "RS-14-4"]);
    for (language, note) in [
        (Language::English, "rs-14-4 needs 5\u{a0}racks"),
        (Language::French, "rs-14-4 demande 5\u{a0}baies"),
    ] {
        let page = report::html(&comparison, language);
        let report = report::Report::new(&comparison, language);
        assert_eq!(report.columns, ["rs-4-2", "rs-8-4"]);
        assert!(
            report
                .rows
                .iter()
                .flat_map(|(_, cells)| cells)
                .all(|cell| page.contains(&format!("<td>{cell}</td>")))
        );
        assert!(page.contains(note) && !page.contains("src=") && !page.contains("href="), "{page}");
        assert_eq!(page.matches("<figure").count(), 2);
    }
}

/// Further disks lower the slots of a site, so they need the codes that are made for sites.
#[test]
fn sites_get_a_code_that_leaves_the_further_disks() {
    for (sites, further_disks, expected) in [(2, 2, "rs-10-14"), (3, 1, "rs-15-9")] {
        let mut wish = Wish::new(1_800 * TB, 100_000_000, sites, 20 * TB);
        wish.hardware.failure_domain = FailureDomain::Site;
        wish.hardware.further_disks = further_disks;
        let profiles = [usual_profiles(), profiles_for_sites()].concat();
        let comparison = Comparison::new(wish.clone(), profiles, None).unwrap();
        assert_eq!(comparison.verdict.as_deref(), Ok(expected), "{sites} sites");
        assert_eq!(comparison.recommended().unwrap().1.risk.disks_after_rack, Some(further_disks));
        let notes = report::Report::new(&comparison, Language::English).notes.concat();
        assert!(notes.contains(&format!("--further-disks {further_disks}")), "{notes}");
        assert_eq!(notes.contains("third metadata server"), sites == 2, "{notes}");
        for (language, rack) in [(Language::English, "rack"), (Language::French, "baie")] {
            let page = report::html(&comparison, language);
            let (_, body) = page.split_once("<body>").unwrap();
            assert!(!body.contains(rack), "{body}");
        }

        let too_little_parity = compare(&wish, &["rs-4-1"]).candidates.remove(0).proposal;
        assert_eq!(too_little_parity.unwrap_err(), Obstacle::Parity { needed: further_disks + 1 });
    }
}
