//! The usage of a tenant as a CSV file.

use hyper::header::CONTENT_DISPOSITION;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{Bucket, PortalEmpty, PortalUsageDay};

use super::{Page, buckets};
use crate::gateways::unexpected;
use crate::language::DAY_MS;
use crate::view::chart;
use crate::view::csv::{self, Cell};
use crate::web::response::{self, Outcome, add_header};

const ENGLISH: &str = "date,organisation,bucket,files,bytes,older versions,bytes of older versions,bytes of unfinished uploads,\
                       total bytes,quota in bytes,quota in versions";
const FRENCH: &str = "date,collectivité,compartiment,fichiers,octets,anciennes versions,octets des anciennes versions,\
                      octets des envois inachevés,total en octets,quota en octets,quota en versions";

/// The file has a row for each day with the sums of all buckets, or a row for each bucket with its present usage.
pub(super) async fn download(page: &Page<'_>) -> Outcome {
    let (l, tenant, by) = (page.language, &page.tenant.name, page.entry("by"));
    if !["day", "bucket"].contains(&by) {
        return Err(page.unknown_choice("by"));
    }
    // The gateway checks the role and records the export, for both kinds.
    let Answer::Usage(usage) = page.read(Call::ExportUsage(PortalEmpty {})).await? else {
        return Err(unexpected());
    };
    let today = page.overview.now_ms / DAY_MS;
    let usages: Vec<_> = if by == "day" {
        usage.days.into_iter().map(|day| (String::new(), day)).collect()
    } else {
        buckets::all(page).await?.into_iter().map(|bucket| usage_of(bucket, today)).collect()
    };
    let head = l.pick(ENGLISH, FRENCH).split(',').map(Cell::Text).collect();
    let rows = usages.iter().map(|(bucket, usage)| row(tenant, bucket, usage));
    let mut response = response::text("text/csv", csv::file(l, [head].into_iter().chain(rows)));
    let file = format!("{tenant}-{by}s-{}.csv", chart::midnight(today).date());
    add_header(&mut response, CONTENT_DISPOSITION, &format!("attachment; filename=\"{file}\""));
    Ok(response)
}

fn usage_of(bucket: Bucket, day: u64) -> (String, PortalUsageDay) {
    let Bucket { name, objects, bytes, older_versions, older_bytes, upload_bytes, quota, .. } = bucket;
    (name, PortalUsageDay { day, objects, bytes, older_versions, older_bytes, upload_bytes, quota })
}

fn row<'a>(tenant: &'a str, bucket: &'a str, usage: &PortalUsageDay) -> Vec<Cell<'a>> {
    let quota = usage.quota.unwrap_or_default();
    let used = [
        usage.objects,
        usage.bytes,
        usage.older_versions,
        usage.older_bytes,
        usage.upload_bytes,
        chart::total_bytes(usage),
    ];
    let mut row = vec![Cell::Date(chart::midnight(usage.day).date()), Cell::Text(tenant), Cell::Text(bucket)];
    row.extend(used.map(Some).into_iter().chain([quota.bytes, quota.objects]).map(Cell::Number));
    row
}
