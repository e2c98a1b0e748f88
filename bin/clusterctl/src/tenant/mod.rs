//! Tenants, buckets and metadata servers.

pub(crate) mod busy;
pub(crate) mod erase;
pub(crate) mod freeze;
pub(crate) mod incident;
pub(crate) mod limit;
pub(crate) mod purge;
pub(crate) mod restore;

use proto::wire::change_request::Change;
use proto::{BucketName, ErrorCode, ProfileName, TenantName, check_address, wire};
use serde_json::{Value, json};

use crate::shared::output::{exact_time, note, size, table, time, view};
use crate::shared::session::Session;
use crate::shared::{approval, exposure};
use crate::task::{self, Deletion};
use crate::usage::Deleted;

/// Creates a tenant. An existing tenant is not changed.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn create_tenant(session: &Session, name: &TenantName) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let tenant = cluster.admin().create_tenant(name).await?;
    // Below level 3, the cluster has no rows of keys.
    let keys = cluster.tenant_keys(name).await.ok().and_then(|reply| reply.keys).unwrap_or_default();
    if keys.removed_ms != 0 || !keys.former_ids().is_empty() {
        let when =
            if keys.removed_ms == 0 { String::new() } else { format!(" at {}", exact_time(keys.removed_ms)) };
        note(&format!(
            "an earlier tenant {name} was removed{when}. This one gets neither its data nor its keys. If it is the same customer, take \
             its data back: clusterctl tenant restore {name} --as-of TIME"
        ));
    }
    session.format.print(&tenant_json(&tenant), || {
        format!(
            "tenant {name} is ready; its services need a certificate: cadoled ca issue --role tenant --id {name}"
        )
    });
    Ok(())
}

/// Prints the tenants.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn list_tenants(session: &Session) -> anyhow::Result<()> {
    let tenants = selected_tenants(session, &session.admin().await?).await?;
    session.format.print(&tenants.iter().map(tenant_json).collect::<Value>(), || {
        let row = |t: &wire::Tenant| {
            let cells = vec![
                t.name.clone(),
                t.buckets.to_string(),
                t.objects.to_string(),
                size(t.bytes),
                time(t.created_ms),
                t.rate_limit.map_or_else(|| "none".to_owned(), limit::text),
            ];
            [cells, Deleted::of(t).cells()].concat()
        };
        let mut header = vec!["tenant", "buckets", "objects", "bytes", "created", "rate limit"];
        if tenants.iter().any(|tenant| tenant.ledger.is_some()) {
            header.extend(Deleted::HEADER);
        }
        table(&header, &[1, 2, 3, 6, 7, 8], tenants.iter().map(row).collect())
    });
    Ok(())
}

/// All tenants, or the one that `--tenant` names.
pub(crate) async fn selected_tenants(
    session: &Session,
    admin: &client::Admin<os::Host>,
) -> anyhow::Result<Vec<wire::Tenant>> {
    let mut tenants = admin.tenants().await?;
    if let Some(only) = &session.tenant {
        tenants.retain(|tenant| tenant.name == only.as_str());
        anyhow::ensure!(
            !tenants.is_empty(),
            proto::Failure::new(proto::ErrorCode::NoSuchTenant, format!("there is no tenant {only}"))
        );
    }
    Ok(tenants)
}

fn tenant_json(t: &wire::Tenant) -> Value {
    let limit = t.rate_limit.unwrap_or_default();
    Deleted::of(t).add_to(json!({
        "id": t.id, "name": t.name, "buckets": t.buckets, "objects": t.objects, "bytes": t.bytes, "created_ms": t.created_ms,
        "requests_per_s": limit.requests_per_s, "bytes_per_s": limit.bytes_per_s,
    }))
}

/// Makes a bucket; nothing happens when it exists with the same profile.
///
/// # Errors
///
/// When the tenant or profile does not exist, or the bucket has another profile.
pub(crate) async fn create_bucket(
    session: &Session,
    name: &BucketName,
    profile: &ProfileName,
) -> anyhow::Result<()> {
    let bucket = session.tenant().await?.create_bucket(name, profile).await?;
    session
        .format
        .print(&bucket_json(&bucket), || format!("bucket {name} is ready, with profile {}", bucket.profile));
    Ok(())
}

/// Sets the profile of a bucket's new objects.
///
/// # Errors
///
/// When the bucket or the profile does not exist.
pub(crate) async fn set_bucket_profile(
    session: &Session,
    name: &BucketName,
    profile: &ProfileName,
) -> anyhow::Result<()> {
    let tenant = session.tenant().await?;
    session.admin().await?.set_bucket_profile(tenant.name(), name, profile).await?;
    session.format.print(&json!({ "name": name.as_str(), "profile": profile.as_str() }), || {
        format!("new objects of bucket {name} get profile {profile}; stored objects keep theirs until `clusterctl recode`")
    });
    Ok(())
}

/// Prints the tenant's buckets.
///
/// # Errors
///
/// When the tenant does not exist.
pub(crate) async fn list_buckets(session: &Session) -> anyhow::Result<()> {
    let buckets = session.tenant().await?.buckets().await?;
    session.format.print(&buckets.iter().map(bucket_json).collect::<Value>(), || {
        let has_public = buckets.iter().any(wire::Bucket::is_public);
        let row = |b: &wire::Bucket| {
            let cells =
                [b.name.clone(), b.profile.clone(), b.objects.to_string(), size(b.bytes), time(b.created_ms)];
            cells.into_iter().chain(has_public.then(|| b.exposure().to_string())).collect()
        };
        let mut header = vec!["bucket", "profile", "objects", "bytes", "created"];
        header.extend(has_public.then_some("public"));
        table(&header, &[2, 3], buckets.iter().map(row).collect())
    });
    Ok(())
}

fn bucket_json(b: &wire::Bucket) -> Value {
    json!({
        "id": b.id, "name": b.name, "profile": b.profile, "objects": b.objects, "bytes": b.bytes, "created_ms": b.created_ms,
        "public": exposure::to_json(b),
    })
}

/// Removes a tenant without buckets, or a tenant with all its buckets.
///
/// # Errors
///
/// When there is no such tenant, when it has buckets and `--with-objects` is not given, or when no metadata server answers.
pub(crate) async fn remove_tenant(
    session: &Session,
    name: &TenantName,
    deletion: &Deletion,
) -> anyhow::Result<()> {
    note(&format!(
        "from level 3 on, the certificates of tenant/{name} and writer/{name} are revoked with the tenant; at level 2, revoke them with `clusterctl cert revoke`"
    ));
    note(
        "back up the metadata after the removal: without a later backup, a restore brings the tenant back with its credentials",
    );
    if deletion.with_objects {
        return task::delete(session, name, None, deletion).await;
    }
    let change = Change::DeleteTenant(wire::DeleteTenant { tenant: name.to_string(), ..Default::default() });
    let admin = session.admin().await?;
    remove_empty(session, change, admin.delete_tenant(name), &format!("tenant rm {name}")).await?;
    session
        .format
        .print(&json!({ "tenant": name.as_str(), "removed": true }), || format!("tenant {name} is removed"));
    Ok(())
}

/// Runs `remove` unless it needs two operators. Their signed `change` would delete all objects too, so it is only suggested.
async fn remove_empty(
    session: &Session,
    change: Change,
    remove: impl Future<Output = Result<(), client::Error>>,
    command: &str,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let checked = approval::check(session, &admin, &change).await;
    let removed = if checked.is_ok() { remove.await } else { checked };
    if removed
        .as_ref()
        .is_err_and(|error| matches!(error.code(), Some(ErrorCode::NotEmpty | ErrorCode::ApprovalNeeded)))
    {
        note(&format!("clusterctl: to delete it with all its objects: clusterctl {command} --with-objects"));
    }
    Ok(removed?)
}

/// Removes an empty bucket, or a bucket with all its objects.
///
/// # Errors
///
/// When there is no such bucket, when it has objects and `--with-objects` is not given, or when no metadata server answers.
pub(crate) async fn remove_bucket(
    session: &Session,
    name: &BucketName,
    deletion: &Deletion,
) -> anyhow::Result<()> {
    let tenant = session.tenant().await?;
    if deletion.with_objects {
        return task::delete(session, tenant.name(), Some(name), deletion).await;
    }
    let delete = wire::DeleteBucket {
        tenant: tenant.name().to_string(),
        bucket: name.to_string(),
        ..Default::default()
    };
    remove_empty(
        session,
        Change::DeleteBucket(delete),
        tenant.delete_bucket(name),
        &format!("bucket rm {name}"),
    )
    .await?;
    session
        .format
        .print(&json!({ "bucket": name.as_str(), "removed": true }), || format!("bucket {name} is removed"));
    Ok(())
}

/// Parses `1=10.0.0.1:7101`.
///
/// # Errors
///
/// An error message that contains the correct form.
pub(crate) fn parse_member(text: &str) -> Result<wire::Member, String> {
    let wrong =
        || format!("{text:?} is not a metadata server: write ID=HOST:PORT, for example 1=10.0.0.1:7101");
    let (id, address) = text.split_once('=').ok_or_else(wrong)?;
    let id = id.parse().map_err(|_| wrong())?;
    check_address(address).map_err(|error| format!("{}; {error}", wrong()))?;
    Ok(wire::Member { id, address: address.to_owned(), voter: true })
}

/// Creates the cluster.
///
/// # Errors
///
/// When the cluster exists already, or not all members answer.
pub(crate) async fn bootstrap(session: &Session, members: Vec<wire::Member>) -> anyhow::Result<()> {
    let id = session.admin().await?.bootstrap(members).await?;
    session.format.print(&json!({ "cluster_id": id.to_string() }), || {
        format!("created cluster {id}\nnext: start the storage nodes, then clusterctl profile create")
    });
    Ok(())
}

/// Prints the metadata servers.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn list_members(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let members: Vec<(wire::Member, &wire::MemberStatus)> =
        status.members.iter().filter_map(|status| Some((status.member.clone()?, status))).collect();
    let to_json = |(member, status): &(wire::Member, &wire::MemberStatus)| {
        json!({
            "id": member.id, "address": member.address, "voter": member.voter, "leader": status.is_leader,
            "matched_index": status.matched_index, "answered_ms_ago": status.answered_ms_ago,
            "rack": Some(&status.rack).filter(|rack| !rack.is_empty()),
        })
    };
    session.format.print(&members.iter().map(to_json).collect::<Value>(), || {
        let row = |(member, status): &(wire::Member, &wire::MemberStatus)| {
            let role = match (status.is_leader, member.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            };
            let answered = status.answered_ms_ago.map_or_else(String::new, |ms| format!("{ms} ms ago"));
            vec![
                member.id.to_string(),
                member.address.clone(),
                role.to_owned(),
                status.matched_index.to_string(),
                answered,
                status.rack.clone(),
            ]
        };
        let table = table(
            &["meta", "address", "role", "log", "answered", "rack"],
            &[0, 3],
            members.iter().map(row).collect(),
        );
        view(&status, &table)
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members are written ID=HOST:PORT. The error for any other text contains this form.
    #[test]
    fn members_parse() {
        let member = parse_member("2=[::1]:7102").expect("good");
        assert_eq!((member.id, member.address.as_str()), (2, "[::1]:7102"));
        for bad in ["", "2", "x=h:1", "2=h", "2=h:", "2=*:7101"] {
            assert!(parse_member(bad).expect_err(bad).contains("ID=HOST:PORT"));
        }
    }
}
