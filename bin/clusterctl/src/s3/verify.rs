//! `clusterctl s3 verify`: finds encrypted multipart objects that do not decrypt to the bytes that were uploaded.
//!
//! Release 0.2.0 could complete an upload with the salt of an earlier copy of a part. The shards of such an object are intact, so
//! no scrub finds it. Its ETag was made from the plain bytes, and reveals it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use bytes::Bytes;
use client::{Bucket, Cluster, GetOptions, S3Object, Tenant};
use indicatif::ProgressBar;
use keys::{KeyError, TenantKeychain, verify};
use os::Host;
use proto::limits::NULL_VERSION;
use proto::text::with_causes;
use proto::{BucketName, ErrorCode, wire};
use serde::{Deserialize, Serialize};

use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, size, table};
use crate::shared::progress;
use crate::shared::resume::ProgressFile;
use crate::shared::session::Session;

/// The result for one version.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Intact,
    Spoilt,
    /// Only the client has the key (SSE-C).
    NeedsCustomerKey,
    WithoutMd5,
    Erased,
    /// The version was deleted or replaced after it was listed.
    Gone,
    Unreadable(String),
}

/// A version that is not known to be intact.
#[derive(Deserialize, Serialize)]
struct Finding {
    tenant: String,
    bucket: String,
    key: String,
    version_id: String,
    verdict: Verdict,
}

/// The progress and the results of a run. The file of `--resume` has these fields.
#[derive(Default, Deserialize, Serialize)]
struct Report {
    /// Buckets are named `TENANT/BUCKET`.
    finished: BTreeSet<String>,
    /// For a bucket that is begun, the key and the version behind which its listing continues.
    begun: BTreeMap<String, (Vec<u8>, u64)>,
    bytes_read: u64,
    intact: u64,
    findings: Vec<Finding>,
}

/// The check of one bucket.
struct Verifier<'a> {
    bucket: &'a Bucket<Host>,
    keys: TenantKeychain,
    bar: &'a ProgressBar,
    file: &'a ProgressFile<'a>,
}

/// Verifies the buckets of all tenants, or those that the command line names. Fails if a version is spoilt or cannot be read.
///
/// # Errors
///
/// When the sealing key cannot be read, there is no such tenant or bucket, or a listing fails.
pub(super) async fn run(
    session: &Session,
    only: Option<&BucketName>,
    resume: Option<&Path>,
) -> anyhow::Result<ExitCode> {
    let ring = KeyFile::configured(session)?.ring;
    let cluster = session.connect().await?;
    let is_of_all = only.is_none() && session.tenant.is_none() && session.is_operator();
    let tenant = if is_of_all { None } else { Some(session.tenant().await?) };
    let owner = tenant.as_ref().map(|tenant| tenant.name().as_str());
    let subject = ("s3 verify", cluster.id().map(|id| id.to_string()), owner, only.map(BucketName::as_str));
    let file = ProgressFile::new(resume, &subject);
    let buckets = buckets(&cluster, tenant, only).await?;
    let mut report = file.load_or(Report::default())?;
    if report.bytes_read > 0 {
        session.say(&format!("continuing after {}", size(report.bytes_read)));
    }
    let bar = progress::transfer("").with_position(report.bytes_read);
    for bucket in &buckets {
        let name = format!("{}/{}", bucket.tenant(), bucket.name());
        if report.finished.contains(&name) {
            continue;
        }
        bar.set_message(name.clone());
        let keys = TenantKeychain::for_reading(&cluster, ring.clone(), bucket.tenant().as_str()).await?;
        let verifier = Verifier { bucket, keys, bar: &bar, file: &file };
        verifier
            .run(&name, &mut report)
            .await
            .with_context(|| format!("cannot list the versions of {name}"))?;
    }
    bar.finish_and_clear();
    session.format.print(&report.to_json(), || report.to_text());
    file.remove()?;
    let is_whole = report.findings.iter().all(|finding| finding.verdict.name() == "unchecked");
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn buckets(
    cluster: &Cluster<Host>,
    tenant: Option<Tenant<Host>>,
    only: Option<&BucketName>,
) -> anyhow::Result<Vec<Bucket<Host>>> {
    let tenants = match (tenant, only) {
        (Some(tenant), Some(name)) => return Ok(vec![tenant.bucket(name.clone())]),
        (Some(tenant), None) => vec![tenant],
        (None, _) => {
            let all = cluster.admin().tenants().await?;
            all.iter()
                .map(|tenant| Ok(cluster.tenant(tenant.name.parse()?)))
                .collect::<anyhow::Result<_>>()?
        }
    };
    let mut buckets = Vec::new();
    for tenant in tenants {
        for bucket in tenant.buckets().await? {
            buckets.push(tenant.bucket(bucket.name.parse()?));
        }
    }
    Ok(buckets)
}

impl Verifier<'_> {
    async fn run(&self, name: &str, report: &mut Report) -> Result<(), client::Error> {
        let bucket = self.bucket;
        let advance = |report: &mut Report, key: &[u8], version: u64| {
            report.begun.insert(name.to_owned(), (key.to_vec(), version));
            report.bytes_read = self.bar.position();
            self.file.save(|| &*report);
        };
        let (key, version) = report.begun.get(name).cloned().unwrap_or_default();
        let mut next = Some((Bytes::from(key), version));
        while let Some((after_key, after_version)) = next {
            advance(report, &after_key, after_version);
            let page = bucket
                .versions(wire::ListVersions { after_key, after_version, ..Default::default() })
                .await?;
            for version in
                page.versions.iter().filter(|it| it.facts.parts > 0 && it.facts.encryption.is_some())
            {
                match self.version(version).await {
                    Ok(Verdict::Intact) => report.intact += 1,
                    verdict => report.findings.push(Finding {
                        tenant: bucket.tenant().to_string(),
                        bucket: bucket.name().to_string(),
                        key: version.info.key.to_string(),
                        version_id: ::s3::versions::name(version.is_named, version.info.version),
                        verdict: verdict
                            .unwrap_or_else(|error| Verdict::Unreadable(with_causes(error.as_ref()))),
                    }),
                }
                advance(report, version.info.key.as_bytes(), version.info.version.0);
            }
            next = page.next;
        }
        report.begun.remove(name);
        report.finished.insert(name.to_owned());
        Ok(())
    }

    async fn version(&self, listed: &S3Object) -> anyhow::Result<Verdict> {
        if listed.facts.encryption.as_ref().is_some_and(|encryption| encryption.is_customers) {
            return Ok(Verdict::NeedsCustomerKey);
        }
        let version = if listed.is_named { listed.info.version.0 } else { NULL_VERSION };
        let stream = match self.bucket.get_version(&listed.info.key, version, GetOptions::default()).await {
            Ok(stream) if stream.info().version == listed.info.version => stream,
            Err(error) if error.code() != Some(ErrorCode::NoSuchObject) => return Err(error.into()),
            _ => return Ok(Verdict::Gone),
        };
        // Listings have no salts and no sizes of parts.
        let facts = stream.s3_object().facts.clone();
        if facts.md5.is_empty() {
            return Ok(Verdict::WithoutMd5);
        }
        let cipher = match verify::cipher_of(&self.keys, self.bucket.tenant().as_str(), &facts) {
            Err(KeyError::Erased(..)) => return Ok(Verdict::Erased),
            opened => opened?,
        };
        let verdict =
            verify::object(stream, cipher, |bytes| async move { self.bar.inc(bytes as u64) }).await?;
        Ok(if verdict == verify::Verdict::Decrypted { Verdict::Intact } else { Verdict::Spoilt })
    }
}

impl Report {
    fn to_json(&self) -> ReportJson {
        let list = |name: &str| -> Vec<FindingJson> {
            let one = |Finding { tenant, bucket, key, version_id, verdict }: &Finding| FindingJson {
                tenant: tenant.clone(),
                bucket: bucket.clone(),
                key: key.clone(),
                version_id: version_id.clone(),
                reason: verdict.reason().to_owned(),
            };
            self.findings.iter().filter(|finding| finding.verdict.name() == name).map(one).collect()
        };
        ReportJson {
            buckets: self.finished.len(),
            bytes_read: self.bytes_read,
            intact: self.intact,
            spoilt: list("spoilt"),
            unreadable: list("unreadable"),
            unchecked: list("unchecked"),
        }
    }

    fn to_text(&self) -> String {
        let row = |Finding { tenant, bucket, key, version_id, verdict }: &Finding| {
            let (object, reason) = (format!("{bucket}/{key}"), verdict.reason().to_owned());
            vec![verdict.name().to_owned(), tenant.clone(), object, version_id.clone(), reason]
        };
        let number =
            |name: &str| self.findings.iter().filter(|finding| finding.verdict.name() == name).count();
        let mut lines = Vec::new();
        if !self.findings.is_empty() {
            let header = ["result", "tenant", "object", "version id", "reason"];
            lines.push(table(&header, &[], self.findings.iter().map(row).collect()));
        }
        lines.push(format!(
            "encrypted multipart objects in {}, {} read: {} intact, {} spoilt, {} unreadable, {} unchecked",
            count(self.finished.len() as u64, "bucket"),
            size(self.bytes_read),
            self.intact,
            number("spoilt"),
            number("unreadable"),
            number("unchecked"),
        ));
        if number("spoilt") > 0 {
            lines.push(
                "upload the spoilt objects again; without another copy, keep them and save their bytes with `clusterctl offline salvage`"
                    .to_owned(),
            );
        }
        lines.join("\n")
    }
}

/// The reply of `s3 verify`.
#[derive(Serialize)]
struct ReportJson {
    buckets: usize,
    bytes_read: u64,
    intact: u64,
    spoilt: Vec<FindingJson>,
    unreadable: Vec<FindingJson>,
    unchecked: Vec<FindingJson>,
}

/// A version that is not known to be intact.
#[derive(Serialize)]
struct FindingJson {
    tenant: String,
    bucket: String,
    key: String,
    version_id: String,
    reason: String,
}

impl Verdict {
    fn name(&self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::Spoilt => "spoilt",
            Self::NeedsCustomerKey | Self::WithoutMd5 | Self::Erased | Self::Gone => "unchecked",
            Self::Unreadable(_) => "unreadable",
        }
    }

    fn reason(&self) -> &str {
        match self {
            Self::Intact => "",
            Self::Spoilt => "its bytes are not authentic, or do not match its ETag",
            Self::NeedsCustomerKey => "only its owner has the key (SSE-C)",
            Self::WithoutMd5 => "it has no MD5, as after a salvage",
            Self::Erased => "its tenant key was erased",
            Self::Gone => "it was deleted or replaced during the check",
            Self::Unreadable(reason) => reason,
        }
    }
}
