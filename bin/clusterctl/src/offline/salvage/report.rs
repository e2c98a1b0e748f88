//! The report: saved versions, lost versions, and the reasons.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use backup::salvage::inventory::Inventory;
use backup::salvage::plan::{End, Filter, Missing, Object, Plan};
use proto::limits::INLINE_BYTES_MAX;
use proto::{ByteSize, ClusterId, ExtentId, GroupId, StripeIndex, printable};
use serde::Serialize;

use super::write::Fate;
use crate::offline::disks::{OfflineDisk, Unusable, UnusableJson};
use crate::shared::output::{Format, count, size, table};

/// The most missing parts that the text names for a lost version.
const MISSING_SHOWN: usize = 3;

/// Collects the results, and prints them as text or JSON.
pub(super) struct Report {
    cluster: Option<ClusterId>,
    disks: usize,
    unusable: Vec<Unusable>,
    filter: Filter,
    to: Option<PathBuf>,
    is_dry: bool,
    nameless: u64,
    unreadable: u64,
    refused: BTreeMap<String, u64>,
    saved: Vec<Saved>,
    lost: Vec<Lost>,
}

struct Saved {
    object: [String; 3],
    put: ExtentId,
    bytes: u64,
    end: End,
    /// This is the best version of the object.
    is_best: bool,
    is_same: bool,
    file: Option<PathBuf>,
}

struct Lost {
    object: [String; 3],
    put: ExtentId,
    bytes: u64,
    why: Why,
    /// A newer version was saved.
    is_superseded: bool,
}

enum Why {
    Missing(Vec<Missing>),
    Other(String),
}

impl Report {
    pub(super) fn new(
        disks: &[OfflineDisk],
        unusable: Vec<Unusable>,
        (found, plan): (&Inventory, &Plan),
        filter: Filter,
        to: Option<PathBuf>,
        is_dry: bool,
    ) -> Self {
        Self {
            cluster: disks.first().map(|disk| disk.store.superblock().cluster),
            disks: disks.len(),
            unusable,
            filter,
            to,
            is_dry,
            nameless: plan.nameless,
            unreadable: found.unreadable,
            refused: plan.refused.clone(),
            saved: Vec::new(),
            lost: Vec::new(),
        }
    }

    /// Adds an object. `fates` has the result for each of its versions.
    pub(super) fn add(&mut self, object: Object, fates: Vec<Fate>) {
        let Object { name, versions, lost, .. } = object;
        let name = [name.tenant.to_string(), name.bucket.to_string(), name.key.to_string()];
        let mut newest_saved = None;
        let mut failed = Vec::new();
        for (version, fate) in versions.into_iter().zip(fates) {
            let (file, is_same) = match fate {
                Fate::Planned(file) => (file, false),
                Fate::Saved(file) => (Some(file), false),
                Fate::Same(file) => (Some(file), true),
                Fate::Exists(file) => {
                    let text = format!("{} exists with other content", file.display());
                    failed.push((version, Why::Other(text)));
                    continue;
                }
                Fate::Failed(problem) => {
                    failed.push((version, Why::Other(problem)));
                    continue;
                }
            };
            let (put, bytes, end) = (version.put, version.plain_bytes(), version.end);
            let is_best = newest_saved.is_none();
            newest_saved = newest_saved.max(Some(put));
            self.saved.push(Saved { object: name.clone(), put, bytes, end, is_best, is_same, file });
        }
        let missing = lost.into_iter().map(|mut version| {
            let why = Why::Missing(std::mem::take(&mut version.missing));
            (version, why)
        });
        self.lost.extend(failed.into_iter().chain(missing).map(|(version, why)| Lost {
            object: name.clone(),
            put: version.put,
            bytes: version.plain_bytes(),
            is_superseded: newest_saved.is_some_and(|saved| saved > version.put),
            why,
        }));
    }

    /// Whether every object that was found is saved. Older versions of saved objects may be lost.
    pub(super) fn is_whole(&self) -> bool {
        self.unusable.is_empty()
            && self.refused.is_empty()
            && (self.nameless, self.unreadable) == (0, 0)
            && self.lost.iter().all(|lost| lost.is_superseded)
    }

    pub(super) fn print(&self, format: Format) {
        format.print(&self.to_json(), || self.to_text());
    }

    fn to_text(&self) -> String {
        let bytes = self.saved.iter().map(|saved| saved.bytes).sum();
        let cluster = self.cluster.map(|cluster| format!(" of cluster {cluster}")).unwrap_or_default();
        let disks = format!("{}{cluster}", count(self.disks as u64, "disk"));
        let total = format!("{}, {}", count(self.saved.len() as u64, "version"), size(bytes));
        let mut lines = vec![match (&self.to, self.is_dry) {
            (Some(to), false) => format!("saved {total}, from {disks}, into {}", to.display()),
            _ => format!("could save {total}, from {disks}, if their bytes are not damaged"),
        }];
        lines.extend(filter_text(&self.filter));
        if !self.saved.is_empty() {
            let rows = self.saved.iter().map(|saved| saved.row(self.to.as_deref())).collect();
            lines.push(table(&["object", "put begun", "bytes", "end", "file"], &[2], rows));
        }
        let (superseded, lost): (Vec<_>, Vec<_>) = self.lost.iter().partition(|lost| lost.is_superseded);
        if !lost.is_empty() {
            lines.push(format!("\nnot saved: {}", count(lost.len() as u64, "version")));
            lines.push(table(&["object", "put begun", "why"], &[], lost.iter().map(|l| l.row()).collect()));
        }
        lines.push(String::new());
        lines.extend(self.notes(superseded.len() as u64));
        lines.join("\n")
    }

    fn notes(&self, superseded: u64) -> Vec<String> {
        let stripes = |number: u64| count(number, "stripe");
        let mut notes: Vec<String> = self
            .refused
            .iter()
            .map(|(why, number)| format!("{} ignored: {}", stripes(*number), printable(why)))
            .collect();
        if superseded > 0 {
            let versions = count(superseded, "older version");
            notes.push(format!(
                "{versions} of saved objects cannot be saved: most of them were being deleted"
            ));
        }
        if self.nameless > 0 {
            let nameless = stripes(self.nameless);
            notes.push(format!(
                "{nameless} have no hint that names their object; `offline extract` copies their shards"
            ));
        }
        if self.unreadable > 0 {
            let shards = count(self.unreadable, "shard");
            notes.push(format!("{shards} cannot be read; `offline check` shows their places"));
        }
        if self.saved.iter().any(|saved| saved.end == End::Open) {
            notes.push("open: the end is unknown, and the object may have been longer".to_owned());
        }
        notes.push(format!(
            "objects of up to {} were stored only in the metadata: they are not on any disk, and not in this list",
            ByteSize(INLINE_BYTES_MAX as u64)
        ));
        notes.push(
            "only the metadata knew which versions were committed or deleted: check the saved files"
                .to_owned(),
        );
        notes
    }

    fn to_json(&self) -> ReportJson {
        ReportJson {
            cluster: self.cluster,
            disks: self.disks,
            dry_run: self.is_dry,
            to: self.to.as_ref().map(|to| to.display().to_string()),
            whole: self.is_whole(),
            unusable: self.unusable.iter().map(Unusable::to_json).collect(),
            saved: self.saved.iter().map(Saved::to_json).collect(),
            lost: self.lost.iter().map(Lost::to_json).collect(),
            stripes_without_hint: self.nameless,
            shards_unreadable: self.unreadable,
            stripes_refused: self.refused.clone(),
            inline_bytes_max: INLINE_BYTES_MAX,
        }
    }
}

/// The reply of `offline salvage`.
#[derive(Serialize)]
struct ReportJson {
    cluster: Option<ClusterId>,
    disks: usize,
    dry_run: bool,
    to: Option<String>,
    whole: bool,
    unusable: Vec<UnusableJson>,
    saved: Vec<SavedJson>,
    lost: Vec<LostJson>,
    stripes_without_hint: u64,
    shards_unreadable: u64,
    stripes_refused: BTreeMap<String, u64>,
    inline_bytes_max: usize,
}

fn filter_text(filter: &Filter) -> Option<String> {
    let parts = [
        filter.tenant.as_ref().map(|tenant| format!("tenant {tenant}")),
        filter.bucket.as_ref().map(|bucket| format!("bucket {bucket}")),
        (!filter.prefix.is_empty()).then(|| format!("keys that begin with {:?}", filter.prefix)),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| format!("only {}", parts.join(", ")))
}

impl Saved {
    fn row(&self, root: Option<&Path>) -> Vec<String> {
        let below = |file: &PathBuf| {
            let below = root.and_then(|root| file.strip_prefix(root).ok()).unwrap_or(file);
            below.display().to_string()
        };
        let file = self.file.as_ref().map(below).unwrap_or_default();
        let file = if self.is_same { format!("{file} (existed)") } else { file };
        let put = self.put.granted().to_string();
        vec![self.object.join("/"), put, self.bytes.to_string(), end_name(self.end).to_owned(), file]
    }

    fn to_json(&self) -> SavedJson {
        let [tenant, bucket, key] = &self.object;
        SavedJson {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            key: key.clone(),
            put: self.put,
            begun_ms: self.put.granted().as_millis(),
            bytes: self.bytes,
            end: end_name(self.end),
            best: self.is_best,
            file: self.file.as_ref().map(|file| file.display().to_string()),
            was_there: self.is_same,
        }
    }
}

/// A version that is saved, or that a dry run could save.
#[derive(Serialize)]
struct SavedJson {
    tenant: String,
    bucket: String,
    key: String,
    put: ExtentId,
    begun_ms: u64,
    bytes: u64,
    end: &'static str,
    best: bool,
    file: Option<String>,
    was_there: bool,
}

impl Lost {
    fn row(&self) -> Vec<String> {
        let why = match &self.why {
            Why::Other(problem) => problem.clone(),
            Why::Missing(missing) => {
                let mut parts: Vec<String> =
                    missing.iter().take(MISSING_SHOWN).map(ToString::to_string).collect();
                if missing.len() > MISSING_SHOWN {
                    parts.push(format!("and {} more, see --json", missing.len() - MISSING_SHOWN));
                }
                parts.join("; ")
            }
        };
        vec![self.object.join("/"), self.put.granted().to_string(), why]
    }

    fn to_json(&self) -> LostJson {
        let [tenant, bucket, key] = &self.object;
        let (missing, problem): (Vec<_>, _) = match &self.why {
            Why::Missing(missing) => (missing.iter().map(missing_json).collect(), None),
            Why::Other(problem) => (Vec::new(), Some(problem)),
        };
        LostJson {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            key: key.clone(),
            put: self.put,
            begun_ms: self.put.granted().as_millis(),
            bytes: self.bytes,
            superseded: self.is_superseded,
            missing,
            problem: problem.cloned(),
        }
    }
}

/// A version that is not saved.
#[derive(Serialize)]
struct LostJson {
    tenant: String,
    bucket: String,
    key: String,
    put: ExtentId,
    begun_ms: u64,
    bytes: u64,
    superseded: bool,
    missing: Vec<MissingJson>,
    problem: Option<String>,
}

fn end_name(end: End) -> &'static str {
    match end {
        End::Certain => "certain",
        End::Announced => "as told",
        End::Open => "open",
    }
}

fn missing_json(missing: &Missing) -> MissingJson {
    match missing {
        Missing::Shards { offset, bytes, stripe, found, needed } => MissingJson {
            from: *offset,
            to: offset + u64::from(*bytes),
            shards: *found,
            stripe: Some(StripeJson {
                group: stripe.group,
                extent: stripe.extent,
                stripe: stripe.stripe,
                needed: *needed,
            }),
        },
        Missing::Bytes { from, to } => MissingJson { from: *from, to: *to, shards: 0, stripe: None },
    }
}

/// The bytes that a version lacks.
#[derive(Serialize)]
struct MissingJson {
    from: u64,
    to: u64,
    /// The number of shards that were found.
    shards: usize,
    /// Without any shard, the stripe is not known.
    #[serde(flatten)]
    stripe: Option<StripeJson>,
}

/// A stripe with too few shards.
#[derive(Serialize)]
struct StripeJson {
    group: GroupId,
    extent: ExtentId,
    stripe: StripeIndex,
    needed: usize,
}
