//! The tenants that a listing covers, and the answers about a removed one.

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

/// An empty answer in place of the error that the tenant does not exist.
pub(crate) fn unless_removed<T: Default>(answer: Result<T, client::Error>) -> Result<T, client::Error> {
    match answer {
        Err(error) if error.code() == Some(proto::ErrorCode::NoSuchTenant) => Ok(T::default()),
        answer => answer,
    }
}
