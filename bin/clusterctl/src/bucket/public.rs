//! `clusterctl bucket public`: the permission to publish a bucket.

use anyhow::ensure;
use proto::public::SEPARATOR;
use proto::{BucketName, wire};
use serde::Serialize;

use crate::shared::exposure::{PublicJson, to_json};
use crate::shared::output::labelled;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the bucket.
    name: BucketName,
    /// Let the tenant's access keys publish by policy and by ACL. Objects that already have public-read become public.
    #[arg(long)]
    allow: bool,
    /// End all public access at once, and remove the policy.
    #[arg(long, conflicts_with = "allow")]
    withdraw: bool,
}

/// Changes the permission if that is asked for, and prints the public part of the bucket.
pub(crate) async fn run(
    session: &Session,
    Arguments { name, allow, withdraw }: &Arguments,
) -> anyhow::Result<()> {
    let tenant = session.tenant().await?;
    let bucket = tenant.bucket(name.clone());
    let mut settings = bucket.settings().await?;
    if (*allow || *withdraw) && settings.allows_public != *allow {
        bucket.set(wire::SetBucket { allows_public: Some(*allow), ..Default::default() }).await?;
        settings = bucket.settings().await?;
        // A server of an earlier release drops the field.
        ensure!(
            settings.allows_public == *allow,
            "the setting has not changed: see `clusterctl upgrade status`"
        );
    }
    let mut names = Vec::new();
    if settings.is_public() {
        names.push(format!("{}{SEPARATOR}{name}", tenant.name()));
        names.extend(has_short_name(&settings).then(|| name.to_string()));
    }
    let value = PublicationJson {
        bucket: name.as_str().to_owned(),
        public: to_json(&settings),
        public_names: names.clone(),
    };
    session.format.print(&value, || to_text(&settings, &names));
    ensure!(
        !withdraw || !settings.is_public(),
        "the bucket is still public: remove it from the setting `public` of each gateway, and restart them"
    );
    Ok(())
}

/// The reply of `bucket public`.
#[derive(Serialize)]
struct PublicationJson {
    bucket: String,
    public: PublicJson,
    public_names: Vec<String>,
}

fn has_short_name(bucket: &wire::Bucket) -> bool {
    bucket.has_short_name || bucket.is_open_at_gateway
}

fn to_text(bucket: &wire::Bucket, names: &[String]) -> String {
    let permission = if bucket.allows_public { "allowed" } else { "not allowed; --allow allows it" };
    let mut lines = vec![labelled("publish", permission), labelled("public", &bucket.exposure().to_string())];
    if bucket.is_public() {
        lines.push(labelled("names", &names.join(", ")));
        if !has_short_name(bucket) {
            lines.push(labelled(
                "warning",
                &format!("the short name {} is that of another tenant's bucket", bucket.name),
            ));
        }
    }
    if bucket.is_open_at_gateway {
        lines.push(labelled("gateway", "the setting `public` of a gateway names the bucket"));
    }
    lines.join("\n")
}
