//! `clusterctl tenant taken`: the objects that an access key has read.

mod files;
mod totals;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ::s3::records::{Cause, Gap, Search, Taken, TakenObject};
use anyhow::ensure;
use client::Cluster;
use keys::SealingKeyRing;
use monitor::page::Language;
use os::Host;
use os::rng::OsRng;
use proto::network::Network;
use proto::text::quoted;
use proto::{TenantName, Timestamp, wire};
use serde::Serialize;

use crate::shared::arguments::parse_time;
use crate::shared::exit::EXIT_IN_DOUBT;
use crate::shared::key_file::OptionalRing;
use crate::shared::new_file::{self, Finished};
use crate::shared::output::{count, exact_time, labelled, size, table, time};
use crate::shared::progress::spinner;
use crate::shared::session::Session;
use crate::shared::tenants::unless_removed;
use crate::shared::traffic;
use totals::{Total, Totals};

/// The objects in the text. The table and JSON have all.
const OBJECTS_SHOWN: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// Id of the access key, which may have been removed.
    #[arg(long, value_name = "AUTHOR")]
    by: String,
    /// The beginning of the period.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Timestamp,
    /// The end of the period. Default: now; the command then waits for up to a minute, until each gateway has stored its records.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<Timestamp>,
    /// Only the reads from this address or network. May be repeated.
    #[arg(long, value_name = "NETWORK")]
    from: Vec<Network>,
    /// Write all objects into this new CSV file, for a spreadsheet.
    #[arg(long, value_name = "FILE")]
    table: Option<PathBuf>,
    /// Write a summary for the tenant's data protection officer into this new text file.
    #[arg(long, value_name = "FILE")]
    summary: Option<PathBuf>,
    /// The language of both files. A French table has semicolons.
    #[arg(long, value_enum, default_value = "en")]
    language: LanguageName,
    #[command(flatten)]
    ring: OptionalRing,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum LanguageName {
    /// English.
    En,
    /// French.
    Fr,
}

struct Report {
    search: Search,
    /// The key, with its description if the cluster still knows it.
    author: wire::Author,
    is_known: bool,
    taken: Taken,
    totals: Totals,
    /// The key has changed settings of buckets or ACLs in the period, and so may have published objects.
    may_have_published: bool,
    has_sealing_key: bool,
}

pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    ensure!(
        arguments.table.is_none() || arguments.table != arguments.summary,
        "--table and --summary need two files"
    );
    for path in arguments.table.iter().chain(&arguments.summary) {
        ensure!(!path.exists(), "{} exists: choose another name", path.display());
    }
    let cluster = session.connect().await?;
    let now_ms = cluster.admin().status().await?.cluster_time_ms.max(cluster.now().as_millis());
    let time_ms =
        arguments.since.as_millis()..arguments.until.map_or(now_ms, |until| until.as_millis().min(now_ms));
    ensure!(
        !time_ms.is_empty(),
        "--since has to lie before --until, and before the present time {}",
        time(now_ms)
    );

    let (known, may_have_published) = look_up(&cluster, arguments, &time_ms).await?;
    let unknown = wire::Author { actor: Some(wire::Actor::of_key(&arguments.by)), ..Default::default() };
    let is_known = known.is_some();
    let author = known.unwrap_or(unknown);
    let access_key = author.actor().access_key;
    ensure!(
        !access_key.is_empty(),
        "{author} reads from the nodes, which keep no records of objects: `clusterctl usage --traffic {}` has its bytes and addresses",
        arguments.name
    );
    let search =
        Search { tenant: arguments.name.clone(), access_key, time_ms, networks: arguments.from.clone() };

    // The records are encrypted only where operators require that, and a random key then says so in the error.
    let ring = arguments.ring.read(session)?;
    let has_sealing_key = ring.is_some();
    let ring = ring.unwrap_or_else(|| SealingKeyRing::generate(&OsRng::new()));
    let progress = spinner("reading the records");
    let tell = |time_ms, awaited: &[String]| match awaited {
        [] => progress.set_message(format!("reading the records of {}", time(time_ms))),
        _ => progress
            .set_message(format!("waiting for the records of {}", proto::printable(&awaited.join(", ")))),
    };
    let taken = Box::pin(search.run(&cluster, ring, tell)).await?;
    progress.finish_and_clear();
    // A mistyped key has read nothing, and that must not become the town's report.
    ensure!(
        is_known || !taken.objects.is_empty(),
        "tenant {} has no access key {}, and no record names one: see `clusterctl tenant incident {0}`",
        arguments.name,
        quoted(&arguments.by)
    );

    let totals = Totals::of(&taken.objects);
    let report = Report { search, author, is_known, taken, totals, may_have_published, has_sealing_key };
    let language = match arguments.language {
        LanguageName::En => Language::English,
        LanguageName::Fr => Language::French,
    };
    if let Some(path) = &arguments.table {
        save(path, &files::table(&report, language))?;
    }
    if let Some(path) = &arguments.summary {
        save(path, &files::summary(&report, language))?;
    }
    session.format.print(&report.to_json(), || report.to_text(arguments));
    Ok(if report.taken.gaps.is_empty() { ExitCode::SUCCESS } else { EXIT_IN_DOUBT.into() })
}

/// The author that `--by` names, if the cluster knows it, and whether it may have published objects in the period.
async fn look_up(
    cluster: &Cluster<Host>,
    arguments: &Arguments,
    time_ms: &std::ops::Range<u64>,
) -> anyhow::Result<(Option<wire::Author>, bool)> {
    let admin = cluster.admin();
    let name = &arguments.name;
    // The records outlive their tenant.
    let history = unless_removed(admin.history(name, time_ms.start).await)?;
    let keys = unless_removed(admin.access_keys(Some(name)).await)?;
    let of_key = |key: wire::AccessKey| wire::Author {
        actor: Some(wire::Actor::of_key(&key.id)),
        description: key.description,
        first_ms: 0,
    };
    let mut authors = Vec::from_iter(keys.into_iter().map(of_key));
    authors.extend(traffic::if_counted(cluster, name).await?.authors.into_iter().filter_map(|it| it.author));
    authors.extend(history.authors);
    // Imported ids may differ only by their case.
    let exact = authors.iter().find(|author| author.actor().access_key == arguments.by);
    let Some(author) = exact.or_else(|| authors.iter().find(|author| author.is_called(&arguments.by))) else {
        return Ok((None, false));
    };
    let mut own =
        history.activity.iter().filter(|hour| hour.actor == author.actor && hour.first_ms <= time_ms.end);
    Ok((Some(author.clone()), own.any(|hour| hour.acls > 0 || hour.first_weakening_ms != 0)))
}

/// Both files name people's documents and addresses, so only their owner can read them.
fn save(path: &Path, content: &str) -> anyhow::Result<()> {
    let finished = new_file::write_private(path, content.as_bytes())?;
    ensure!(finished == Finished::Done, "{} exists: choose another name", path.display());
    Ok(())
}

impl Report {
    fn to_text(&self, arguments: &Arguments) -> String {
        let Self { search, author, taken, totals, .. } = self;
        let period = format!("{} to {}", exact_time(search.time_ms.start), exact_time(search.time_ms.end));
        let mut head = vec![
            labelled("tenant", search.tenant.as_str()),
            labelled(
                "key",
                &format!(
                    "{author}{}",
                    if self.is_known { "" } else { ", which the cluster no longer knows" }
                ),
            ),
            labelled("period", &period),
            labelled("read", &format!("{}, {}", count(totals.all.objects, "object"), size(totals.all.bytes))),
        ];
        if totals.copies > 0 {
            head.push(labelled("copied", &format!("{} within the tenant", count(totals.copies, "object"))));
        }
        if taken.gaps.is_empty() {
            let gateways = Vec::from_iter(taken.gateways.iter().map(String::as_str)).join(", ");
            head.push(labelled("records", &format!("complete, from the gateways {gateways}")));
        }
        for gap in &taken.gaps {
            head.push(labelled("no record", &files::gap_text(gap, Language::English)));
        }
        head.extend(taken.unreadable.iter().take(3).map(|reason| labelled("damaged", reason)));
        if self.may_have_published {
            let text = "the key has changed ACLs or weakened settings; if it has published objects, their readers have no record";
            head.push(labelled("warning", text));
        }

        let mut parts = vec![head.join("\n")];
        if !taken.objects.is_empty() {
            parts.push(self.addresses_table());
            parts.push(self.objects_table());
        }
        let mut files = Vec::from_iter(
            arguments.table.iter().chain(&arguments.summary).map(|path| format!("wrote {}", path.display())),
        );
        if files.is_empty() {
            files.push(
                "for the report of a theft, add: --table taken.csv --summary taken.txt --language fr"
                    .to_owned(),
            );
        }
        if !taken.unreadable.is_empty() && !self.has_sealing_key {
            files.push("if the records are encrypted, add: --sealing-key FILE".to_owned());
        } else if taken.gateways.is_empty() {
            files.push("to see whether reads are recorded: clusterctl s3 records".to_owned());
        }
        parts.push(files.join("\n"));
        parts.join("\n\n")
    }

    fn addresses_table(&self) -> String {
        let row = |(address, total): (&String, &Total)| {
            vec![
                address.clone(),
                total.objects.to_string(),
                size(total.bytes),
                time(total.first_ms),
                time(total.last_ms),
            ]
        };
        table(
            &["address", "objects", "bytes", "first", "last"],
            &[1, 2],
            self.totals.by_address.iter().map(row).collect(),
        )
    }

    fn objects_table(&self) -> String {
        let row = |object: &TakenObject| {
            let sent = if object.copied_to.is_empty() {
                size(object.bytes)
            } else {
                format!("copied to {}", object.copied_to)
            };
            let path = format!("{}/{}", object.bucket, String::from_utf8_lossy(&object.key));
            vec![time(object.first_ms), object.address.clone(), size(object.size), sent, path]
        };
        let objects = &self.taken.objects;
        let rows = objects.iter().take(OBJECTS_SHOWN).map(row).collect();
        let mut text = table(&["time", "address", "size", "sent", "object"], &[2, 3], rows);
        if let Some(more @ 1..) = objects.len().checked_sub(OBJECTS_SHOWN) {
            text += &format!("\n and {}; --table and --json list all", count(more as u64, "further line"));
        }
        text
    }

    fn to_json(&self) -> TakenJson<'_> {
        let gap = |Gap { time_ms, cause }: &Gap| {
            let (cause, gateway) = match cause {
                Cause::NoRecords => ("no-records", None),
                Cause::Hole(gateway) => ("hole", Some(gateway.clone())),
                Cause::End(gateway) => ("end", Some(gateway.clone())),
                Cause::Unrecorded => ("unrecorded", None),
                Cause::Uncounted => ("uncounted", None),
            };
            GapJson { from_ms: time_ms.start, until_ms: time_ms.end, cause, gateway }
        };
        TakenJson {
            tenant: self.search.tenant.as_str(),
            access_key: &self.search.access_key,
            since_ms: self.search.time_ms.start,
            until_ms: self.search.time_ms.end,
            complete: self.taken.gaps.is_empty(),
            gaps: self.taken.gaps.iter().map(gap).collect(),
            gateways: self.taken.gateways.iter().map(String::as_str).collect(),
            unreadable: &self.taken.unreadable,
            may_have_published: self.may_have_published,
            bytes: self.totals.all.bytes,
            objects: self.taken.objects.iter().map(ObjectJson::of).collect(),
        }
    }
}

/// The reply of `tenant taken`.
#[derive(Serialize)]
struct TakenJson<'a> {
    tenant: &'a str,
    access_key: &'a str,
    since_ms: u64,
    until_ms: u64,
    complete: bool,
    gaps: Vec<GapJson>,
    gateways: Vec<&'a str>,
    unreadable: &'a [String],
    may_have_published: bool,
    bytes: u64,
    objects: Vec<ObjectJson<'a>>,
}

/// A time for which records are missing.
#[derive(Serialize)]
struct GapJson {
    from_ms: u64,
    until_ms: u64,
    cause: &'static str,
    gateway: Option<String>,
}

/// The reads of one version from one address.
#[derive(Serialize)]
struct ObjectJson<'a> {
    bucket: &'a str,
    key: std::borrow::Cow<'a, str>,
    version: u64,
    size: u64,
    bytes: u64,
    requests: u64,
    first_ms: u64,
    last_ms: u64,
    address: &'a str,
    copied_to: Option<&'a str>,
}

impl<'a> ObjectJson<'a> {
    fn of(object: &'a TakenObject) -> Self {
        let &TakenObject { version, size, bytes, requests, first_ms, last_ms, .. } = object;
        Self {
            bucket: &object.bucket,
            key: String::from_utf8_lossy(&object.key),
            address: &object.address,
            copied_to: Some(object.copied_to.as_str()).filter(|name| !name.is_empty()),
            version,
            size,
            bytes,
            requests,
            first_ms,
            last_ms,
        }
    }
}
