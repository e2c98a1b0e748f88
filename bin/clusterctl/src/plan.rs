//! `clusterctl plan`: the hardware that each profile needs.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::error::ErrorKind;
use monitor::page::Language;
use placement::{ClusterMap, FailureDomain, Profile};
use planner::report::{self, Report};
use planner::{Comparison, Costs, Present, Wish};
use proto::{ByteSize, wire};

use crate::profile::DomainName;
use crate::shared::arguments::Rate;
use crate::shared::output::{Format, line, table};
use crate::shared::screen::fit;
use crate::shared::session::Session;

pub(crate) const NOTES: &str = "\
With --data, --objects, --racks and --disk-size, no cluster is needed. Otherwise the plan starts from the configured cluster.
Exit status 1 if no compared profile meets the wish.";

/// The wish.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The profiles to compare, as rs-K-M. Default: rs-4-2, rs-8-3, rs-8-4, rs-14-4 and rs-20-4. Those that the cluster uses are added.
    #[arg(long, value_delimiter = ',', value_parser = planner::profile_named)]
    profile: Vec<Profile>,
    /// The accepted probability that any data is lost in a year. Default: 1e-6.
    #[arg(long, value_name = "PROBABILITY", value_parser = number)]
    risk: Option<f64>,
    /// Print one HTML page with a chart, in English or French.
    #[arg(long, value_name = "LANGUAGE", num_args = 0..=1, default_missing_value = "en", value_parser = ["en", "fr"])]
    html: Option<String>,
    #[command(flatten)]
    demand: DemandOptions,
    #[command(flatten)]
    hardware: HardwareOptions,
    #[command(flatten)]
    costs: CostOptions,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Data")]
struct DemandOptions {
    /// Today's data with its older versions, without parity.
    #[arg(long, value_name = "SIZE")]
    data: Option<ByteSize>,
    /// Today's number of objects and older versions, such as 1e8.
    #[arg(long, value_name = "COUNT", value_parser = count)]
    objects: Option<u64>,
    /// The mean size of an object, instead of --objects. For backups, that is the size of the program's blocks or packs.
    #[arg(long, value_name = "SIZE", conflicts_with = "objects")]
    object_size: Option<ByteSize>,
    /// The share of the objects with at most 4 KiB, which lie in the metadata. Default: 0.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    tiny: Option<f64>,
    /// The yearly growth. Default: 0.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    growth: Option<f64>,
    /// The years of --growth. Default: 5.
    #[arg(long, requires = "growth")]
    years: Option<u32>,
    /// The share of the data that is deleted or replaced each day. Default: 0.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    deleted: Option<f64>,
    /// The grace period of deleted data. Default: 7.
    #[arg(long, value_name = "DAYS", value_parser = number)]
    grace_days: Option<f64>,
    /// Also plan a vault, which keeps its recovery points for this long.
    #[arg(long, value_name = "DAYS", value_parser = number)]
    vault_days: Option<f64>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Hardware")]
struct HardwareOptions {
    /// The number of equal racks, or of sites with the failure domain site.
    #[arg(long)]
    racks: Option<u32>,
    /// The number of equal sites that store shards, instead of --racks. The plan survives the loss of one.
    #[arg(long, conflicts_with_all = ["racks", "failure_domain"])]
    sites: Option<u32>,
    /// The disks that may fail in addition to a site. Codes for sites are then compared, too. Default: 1 with --sites.
    #[arg(long, value_name = "DISKS")]
    further_disks: Option<u32>,
    /// The capacity of a disk.
    #[arg(long = "disk-size", alias = "disk", value_name = "SIZE")]
    disk: Option<ByteSize>,
    /// The most disks of a node. Default: 12.
    #[arg(long)]
    bays: Option<u32>,
    /// The failure domain of the profiles. Default: rack.
    #[arg(long, value_name = "DOMAIN")]
    failure_domain: Option<DomainName>,
    /// The transfer rate of a disk. Default: 200MB/s.
    #[arg(long, value_name = "RATE")]
    disk_rate: Option<Rate>,
    /// The time of a seek. Default: 8.
    #[arg(long, value_name = "MS", value_parser = number)]
    seek_ms: Option<f64>,
    /// The network port of a node, in Gbit/s. Default: 10.
    #[arg(long, value_name = "GBIT", value_parser = number)]
    port: Option<f64>,
    /// The uplink of a rack, or with --sites the link of a site, in Gbit/s. Default: 25.
    #[arg(long, value_name = "GBIT", value_parser = number)]
    uplink: Option<f64>,
    /// The share of the disks that fail in a year. Default: 1.5.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    failures: Option<f64>,
    /// The bits that a disk reads for each unreadable sector. Default: 1e15.
    #[arg(long, value_name = "BITS", value_parser = number)]
    bits_per_error: Option<f64>,
    /// The power of a disk. Default: 8.
    #[arg(long, value_name = "WATTS", value_parser = number)]
    disk_watts: Option<f64>,
    /// The power of a node without its disks. Default: 110.
    #[arg(long, value_name = "WATTS", value_parser = number)]
    node_watts: Option<f64>,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Prices and emissions")]
struct CostOptions {
    /// The price of a disk, in any currency. Needs --node-price.
    #[arg(long, value_name = "PRICE", value_parser = price, requires = "node_price")]
    disk_price: Option<f64>,
    /// The price of a node without its disks.
    #[arg(long, value_name = "PRICE", value_parser = price, requires = "disk_price")]
    node_price: Option<f64>,
    /// The price of a kWh.
    #[arg(long, value_name = "PRICE", value_parser = price)]
    kwh_price: Option<f64>,
    /// The kg of CO2 equivalent for manufacturing a TB of disks.
    #[arg(long, value_name = "KG", value_parser = number)]
    carbon_per_tb: Option<f64>,
    /// The kg of CO2 equivalent for a kWh.
    #[arg(long, value_name = "KG", value_parser = number)]
    carbon_per_kwh: Option<f64>,
}

/// Accepts `1.5`, `1,5`, `1 500`, `1,500,000` and `1e15`. `1,500` and `1.500` each have two meanings.
fn number(text: &str) -> Result<f64, String> {
    let text = without_thousands(text.trim());
    if let Some((whole, rest)) = text.split_once(['.', ','])
        && (1..=3).contains(&whole.len())
        && whole != "0"
        && rest.len() == 3
        && rest.bytes().all(|digit| digit.is_ascii_digit())
    {
        return Err(format!(
            "this may be a fraction or have a separator of thousands: write {whole}{rest} or {whole}.{rest}0"
        ));
    }
    let parsed = text.replace(',', ".").parse().ok().filter(|number| (0.0..1e20).contains(number));
    parsed.ok_or_else(|| "write a positive number without a unit, such as 1500, 1.5 or 1e8".to_owned())
}

/// Removes the separators of thousands that cannot be a decimal separator: spaces, a sign that stands twice, and one before another.
fn without_thousands(text: &str) -> String {
    let is_separator = |sign: char| sign.is_whitespace() || matches!(sign, '_' | '.' | ',');
    let signs = Vec::from_iter(text.chars().filter(|sign| is_separator(*sign)));
    let Some(first) = signs.first().copied().filter(|first| signs.len() > 1 || !matches!(first, '.' | ','))
    else {
        return text.to_owned();
    };
    let has_three_digits = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count() == 3;
    if text.split(first).skip(1).all(has_three_digits) { text.replace(first, "") } else { text.to_owned() }
}

/// A number that may have the sign of its currency.
fn price(text: &str) -> Result<f64, String> {
    number(text.trim().trim_matches(['€', '$', '£']))
}

fn percent(text: &str) -> Result<f64, String> {
    number(text.trim_end().trim_end_matches('%'))
}

/// A whole number, which may end with `k` for thousands, `M` for millions or `G` for billions.
fn count(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let factors = [('k', 1e3), ('M', 1e6), ('G', 1e9)];
    let scaled = factors.into_iter().find_map(|(suffix, factor)| Some((text.strip_suffix(suffix)?, factor)));
    let value = match scaled {
        Some((digits, factor)) => (number(digits)? * factor).round(),
        None => number(text)?,
    };
    value.to_string().parse().map_err(|_| "write a whole number, such as 100000, 100M or 1e8".to_owned())
}

/// Prints the comparison. A figure that is out of range ends the process as wrong usage.
///
/// # Errors
///
/// When the plan needs a cluster that does not answer.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    ensure!(arguments.html.is_none() || session.format == Format::Text, "choose either --html or --json");
    let missing = arguments.missing();
    let present = if missing.is_empty() {
        None
    } else {
        let hint = || format!("cannot start from a cluster; to plan without one, add {}", missing.join(", "));
        Some(present(session).await.with_context(hint)?)
    };
    let mut wish = present.as_ref().map_or_else(|| Wish::new(0, 0, 0, 0), |present| present.wish.clone());
    arguments.adjust(&mut wish)?;
    ensure!(
        present.is_none() || wish.demand.bytes > 0 && wish.demand.objects > 0,
        "the cluster has no data of its own to start from: add --data and --objects"
    );
    let mut profiles = present.as_ref().map_or_else(Vec::new, |present| present.profiles.clone());
    profiles.extend(arguments.profile.iter().cloned());
    if arguments.profile.is_empty() {
        profiles.extend(planner::usual_profiles());
        if wish.hardware.further_disks > 0 {
            profiles.extend(planner::profiles_for_sites());
        }
    }
    let comparison = Comparison::new(wish, profiles, present)
        .unwrap_or_else(|error| clap::Error::raw(ErrorKind::ValueValidation, format!("{error}\n")).exit());
    if let Some(language) = &arguments.html {
        line(&report::html(&comparison, Language::choose("", language)));
    } else {
        session
            .format
            .print(&report::json(&comparison), || text(Report::new(&comparison, Language::English)));
    }
    Ok(if comparison.verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn present(session: &Session) -> anyhow::Result<Present> {
    let admin = session.admin().await?;
    let map = ClusterMap::try_from(admin.map().await?)?;
    Ok(Present::new(&admin.status().await?, &map, &admin.tenants().await?)?)
}

impl Arguments {
    /// The options that only a cluster can replace, and that were not given.
    fn missing(&self) -> Vec<&'static str> {
        let options = [
            ("--data", self.demand.data.is_none()),
            ("--objects", self.demand.objects.is_none() && self.demand.object_size.is_none()),
            ("--racks", self.hardware.racks.is_none() && self.hardware.sites.is_none()),
            ("--disk-size", self.hardware.disk.is_none()),
        ];
        options.into_iter().filter_map(|(name, is_missing)| is_missing.then_some(name)).collect()
    }

    /// Replaces the defaults or the cluster's figures by those that were given.
    fn adjust(&self, wish: &mut Wish) -> anyhow::Result<()> {
        fn set<T: Copy>(figure: &mut T, given: Option<T>) {
            *figure = given.unwrap_or(*figure);
        }
        let Self { demand, hardware, costs, .. } = self;
        if let Some(ByteSize(bytes)) = demand.data {
            wish.demand.scale_to(bytes);
        }
        set(&mut wish.demand.objects, demand.objects);
        set(&mut wish.demand.inline_percent, demand.tiny);
        if let Some(ByteSize(bytes)) = demand.object_size {
            wish.demand.set_object_bytes(bytes);
        }
        set(&mut wish.demand.growth_percent, demand.growth);
        set(&mut wish.demand.years, demand.years);
        set(&mut wish.demand.deleted_percent, demand.deleted);
        set(&mut wish.demand.grace_days, demand.grace_days);
        set(&mut wish.hardware.racks, hardware.racks);
        set(&mut wish.hardware.disk_bytes, hardware.disk.map(|size| size.0));
        set(&mut wish.hardware.bays, hardware.bays);
        set(&mut wish.hardware.disk_bytes_per_s, hardware.disk_rate.map(|rate| rate.0));
        set(&mut wish.hardware.seek_ms, hardware.seek_ms);
        set(&mut wish.hardware.port_gbit_per_s, hardware.port);
        set(&mut wish.hardware.uplink_gbit_per_s, hardware.uplink);
        set(&mut wish.hardware.failure_percent, hardware.failures);
        set(&mut wish.hardware.bits_per_error, hardware.bits_per_error);
        set(&mut wish.hardware.disk_watts, hardware.disk_watts);
        set(&mut wish.hardware.node_watts, hardware.node_watts);
        set(&mut wish.risk_max, self.risk);
        if let Some(domain) = hardware.failure_domain {
            wish.hardware.failure_domain = FailureDomain::from_wire(wire::Domain::from(domain).into())?;
        }
        if let Some(sites) = hardware.sites {
            wish.hardware.racks = sites;
            wish.hardware.failure_domain = FailureDomain::Site;
            wish.hardware.further_disks = wish.hardware.further_disks.max(1);
        } else if wish.hardware.failure_domain != FailureDomain::Site {
            // The cluster's own figure goes with its failure domain.
            wish.hardware.further_disks = 0;
        }
        set(&mut wish.hardware.further_disks, hardware.further_disks);
        wish.vault_days = demand.vault_days;
        wish.costs = Costs {
            disk_price: costs.disk_price,
            node_price: costs.node_price,
            kwh_price: costs.kwh_price,
            carbon_kg_per_tb: costs.carbon_per_tb,
            carbon_kg_per_kwh: costs.carbon_per_kwh,
        };
        Ok(())
    }
}

fn text(report: Report) -> String {
    let mut parts = vec![
        fit(&format!("{}\n{}", report.verdict, report.demand.join("\n"))),
        fit(&report.notes.join("\n")),
    ];
    if !report.columns.is_empty() {
        let header = Vec::from_iter([""].into_iter().chain(report.columns.iter().map(String::as_str)));
        let rows = report.rows.into_iter().map(|(label, cells)| [vec![label.to_owned()], cells].concat());
        parts.push(table(&header, &Vec::from_iter(1..header.len()), rows.collect()));
    }
    parts.push(fit(&format!("Assumptions:\n  {}", report.assumptions.join("\n  "))));
    parts.join("\n\n").replace('\u{a0}', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers parse as English and French users type them, and doubtful ones are refused.
    #[test]
    fn numbers_parse() {
        for (text, expected) in
            [("1.5", 1.5), ("1,5 %", 1.5), ("0,052", 0.052), ("5 000", 5e3), ("1e-6", 1e-6)]
        {
            assert_eq!(percent(text), Ok(expected), "{text}");
        }
        for text in ["1.5e8", "150M", "0,15 G", "150,000,000", "150.000.000", "150\u{202f}000\u{202f}000"] {
            assert_eq!(count(text), Ok(150_000_000), "{text}");
        }
        for (text, expected) in
            [("349,90 €", 349.9), ("$6,000.50", 6000.5), ("6 000,50", 6000.5), ("0.152", 0.152)]
        {
            assert_eq!(price(text), Ok(expected), "{text}");
        }
        assert!(price("6.000").unwrap_err().contains("write 6000 or 6.0000"));
        for wrong in ["", "-1", "NaN", "inf", "5,000", "100.000", "1e-1", "9e19", "10m", "1,00,000", "1 50"] {
            assert!(count(wrong).is_err(), "{wrong}");
        }
    }
}
