//! The calls behind the portal of tenants. All need level 3.

use env::Env;
use proto::{TenantName, wire};

use crate::{Admin, Cluster, Error};

impl<E: Env> Cluster<E> {
    /// Makes a change for a member of the portal, for gateways. This method sets `act.command_id`.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded` below level 3, or when no server answers. A refusal of the member is in the reply.
    pub async fn portal_act(&self, act: wire::PortalAct) -> Result<wire::PortalActReply, Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::PortalAct { command_id, ..act }).await
    }

    /// Reads for a member of the portal, for gateways.
    ///
    /// # Errors
    ///
    /// As [`portal_act`](Self::portal_act).
    pub async fn read_portal(&self, read: wire::ReadPortal) -> Result<wire::ReadPortalReply, Error> {
        self.session.ask(read).await
    }
}

impl<E: Env> Admin<E> {
    /// Changes who may use the portal. Only a revocation may be for all tenants.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`, and `UpgradeNeeded` below level 3.
    pub async fn manage_portal(
        &self,
        tenant: Option<&TenantName>,
        order: wire::manage_portal::Order,
    ) -> Result<wire::ManagePortalReply, Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::ManagePortal { command_id, tenant, order: Some(order) }).await
    }

    /// Returns the members, the invitations and the access keys of the portal, for one tenant or for all.
    ///
    /// # Errors
    ///
    /// As [`manage_portal`](Self::manage_portal).
    pub async fn rosters(&self, tenant: Option<&TenantName>) -> Result<Vec<wire::PortalRoster>, Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        let (mut list, mut all) = (wire::ListRosters { tenant, after: String::new() }, Vec::new());
        loop {
            let page = self.session.ask(list.clone()).await?.rosters;
            let Some(last) = page.last() else { return Ok(all) };
            if last.tenant <= list.after {
                return Err(Error::odd_reply("list-rosters"));
            }
            list.after.clone_from(&last.tenant);
            all.extend(page);
        }
    }
}
