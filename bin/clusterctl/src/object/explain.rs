//! `clusterctl object explain`: the place of each shard, and the reason for it.
//!
//! The answer comes from the code that chose the places: the `placement` crate, on the cluster
//! map as the metadata service has it now.

use placement::ClusterMap;
use proto::text::hex;
use proto::{GroupId, InvalidInput, printable, wire};
use serde::Serialize;
use serde_json::Value;

use crate::shared::object_path::Path;
use crate::shared::output::{or_sites, size};
use crate::shared::session::Session;

/// Explains one object.
///
/// # Errors
///
/// When there is no such object, or no metadata server answers.
pub(super) async fn run(session: &Session, path: &Path) -> anyhow::Result<()> {
    let (bucket, key) = path.object(session).await?;
    let (stat, sites) = bucket.stat_with_sites(&key).await?;
    let map = ClusterMap::try_from(session.admin().await?.map().await?)?;
    let mut extents = Vec::new();
    for extent in &stat.extents {
        extents.push(explain_extent(&map, extent)?);
    }
    let value = ExplanationJson {
        key: key.as_str().to_owned(),
        version: stat.info.version.0,
        size: stat.info.size,
        inline: stat.is_inline,
        map_version: map.version(),
        extents: extents.iter().map(|(value, _)| value).collect(),
    };
    session.format.print(&value, || {
        let mut text = vec![format!(
            "{}/{}, version {}, {}; tolerates: {}{}",
            bucket.name(),
            printable(key.as_str()),
            stat.info.version,
            size(stat.info.size),
            stat.tolerates,
            or_sites(sites)
        )];
        if stat.is_inline {
            text.push("stored in the metadata record, on every metadata server".to_owned());
        }
        text.extend(extents.iter().map(|(_, text)| text.clone()));
        text.join("\n")
    });
    Ok(())
}

/// The reply of `object explain`.
#[derive(Serialize)]
struct ExplanationJson<'a> {
    key: String,
    version: u64,
    size: u64,
    inline: bool,
    map_version: u64,
    extents: Vec<&'a ExtentJson>,
}

fn explain_extent(map: &ClusterMap, extent: &wire::Extent) -> Result<(ExtentJson, String), InvalidInput> {
    let group = GroupId(extent.group);
    let explanation =
        map.groups().get(&group).and_then(|group| placement::explain(map, group)).ok_or_else(|| {
            InvalidInput::new(format!("group {group} is not in the cluster map yet: try again"))
        })?;
    let missing: Vec<usize> = (0..32).filter(|slot| extent.missing >> slot & 1 == 1).collect();
    let value = ExtentJson {
        extent: hex(&extent.id),
        length: extent.length,
        group: extent.group,
        missing_slots: missing.clone(),
        explanation: serde_json::to_value(&explanation).unwrap_or_default(),
    };
    let mut text = format!("\nextent {}, {}, in {explanation}", hex(&extent.id), size(extent.length));
    if !missing.is_empty() {
        text += &format!("\nslots that lack shards of this extent, which are repaired first: {missing:?}");
    }
    Ok((value, text))
}

/// An extent, and the reasons for the places of its shards.
#[derive(Serialize)]
struct ExtentJson {
    extent: String,
    length: u64,
    group: u32,
    missing_slots: Vec<usize>,
    explanation: Value,
}
