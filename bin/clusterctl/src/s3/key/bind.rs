//! `clusterctl s3 key bind`: replaces an access key by one that works only from some networks.
//!
//! The networks are sealed with the secret. If a key kept its secret, a lying metadata server could serve its earlier row, which has
//! no networks. So the bound key is a new one.

use ::s3::access_keys;
use anyhow::{Context, ensure};
use client::Cluster;
use os::Host;
use os::rng::OsRng;
use proto::traffic::AddressState;
use proto::wire::{self, AccessKey};
use serde::Serialize;

use super::{Added, find, limits_text};
use crate::shared::key_file::KeyFile;
use crate::shared::level;
use crate::shared::output::{note, table, time};
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Id of the access key.
    pub(super) id: String,
    /// An address or a network, such as 192.0.2.0/28 or 2001:db8::/48. May be repeated. Without it, the command shows the addresses from which the key was used.
    #[arg(long, value_name = "NETWORK")]
    from: Vec<String>,
}

/// The reply without `--from`: the networks from which the key has been used for a week, or since its first day.
#[derive(Serialize)]
struct ProposalJson {
    id: String,
    proposed: Vec<String>,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let id = &arguments.id;
    let old = find(cluster.admin().sealed_access_keys().await?, id)?;
    level::require(&cluster, "a binding to networks").await?;
    if arguments.from.is_empty() {
        return propose(session, &cluster, &old).await;
    }

    let networks = access_keys::networks(&arguments.from)?;
    ensure!(!networks.is_empty(), "--from names no network");
    ensure!(
        old.expires_ms == 0 || old.expires_ms > cluster.now().as_millis(),
        "access key {id} has expired: make a new one with `clusterctl s3 key add --from NETWORK`"
    );
    // The new seal vouches for the rights, so they must not be an invention of the metadata server.
    let file = KeyFile::configured(session)?;
    file.ring.open_secret(&old)?;
    // Only the listing without secrets has the limits.
    let limits = find(cluster.admin().access_keys(Some(&old.tenant.parse()?)).await?, id)?;

    let (new_id, secret) = access_keys::random(&OsRng::new());
    let AccessKey { tenant, description, grants, expires_ms, .. } = old;
    let new = AccessKey {
        id: new_id.clone(),
        tenant,
        description,
        grants,
        expires_ms,
        networks,
        ..Default::default()
    };
    let added = Added::submit(session, &file, new, secret).await?;
    let has_limits = limits.limit.is_some() || limits.read_bytes_max != 0;
    if has_limits && !added.waits() {
        // Nobody learns the secret before the key has its limits, so it cannot be used without them.
        let set = wire::SetAccessKey {
            id: new_id.clone(),
            limit: limits.limit,
            read_bytes_max: Some(limits.read_bytes_max),
            ..Default::default()
        };
        cluster.admin().set_access_key(set).await.with_context(|| {
            format!("the new key has not got its limits: type `clusterctl s3 key rm {new_id}`, and repeat this command")
        })?;
    }
    let then =
        format!("\nenter the new key in the program, and then remove the old one: clusterctl s3 key rm {id}");
    added.print(session, &then);
    if has_limits && added.waits() {
        note(&format!(
            "the new key will have no limits: after the approval, and before you hand it out, give it those of {id} ({}) with \
             `clusterctl s3 key limit {new_id}`",
            limits_text(&limits)
        ));
    }
    added.outcome()
}

async fn propose(session: &Session, cluster: &Cluster<Host>, key: &AccessKey) -> anyhow::Result<()> {
    let traffic = cluster.admin().traffic(&key.tenant.parse()?).await?;
    let own =
        traffic.authors.into_iter().find(|author| author.actor().access_key == key.id).unwrap_or_default();
    let proposed = Vec::from_iter(own.usual_networks(traffic.now_ms).iter().map(ToString::to_string));
    let (id, json) = (&key.id, ProposalJson { id: key.id.clone(), proposed });
    session.format.print(&json, || {
        let row = |address: &wire::ClientAddress| {
            let remark = match address.state(traffic.now_ms) {
                AddressState::Refused => "refused",
                AddressState::New => "new: make sure that it is no thief",
                AddressState::Usual => "",
            };
            vec![address.address.clone(), time(address.first_ms), time(address.last_ms), remark.to_owned()]
        };
        let rows = Vec::from_iter(own.addresses.iter().filter(|it| !it.address.is_empty()).map(row));
        let used = if rows.is_empty() {
            format!("no use of access key {id} is known from the last 35 days")
        } else {
            table(&["address", "first use", "last use", ""], &[], rows)
        };
        let from =
            if json.proposed.is_empty() { "NETWORK".to_owned() } else { json.proposed.join(" --from ") };
        format!("{used}\nto make a bound key with the same rights: clusterctl s3 key bind {id} --from {from}")
    });
    Ok(())
}
