//! The tenants that a listing covers.

use proto::wire;

use super::session::Session;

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
