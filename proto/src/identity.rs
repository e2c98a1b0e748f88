//! The identity of a peer, as stated in its certificate.

use std::fmt;

use crate::error::InvalidInput;
use crate::id::{MetaId, NodeId};
use crate::name::{GatewayName, OperatorName, TenantName};

/// The holder of a certificate.
///
/// Text form, as in the certificate's URI: `meta/1`, `node/3`, `tenant/dijon`, `writer/dijon`, `gateway/s3-1`,
/// `operator/alice`, `viewer/monitoring`, `reader/vault-1`, `importer/vault-1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Identity {
    /// A metadata server.
    Meta(MetaId),
    /// A storage node.
    Node(NodeId),
    /// A service that works for a tenant.
    Tenant(TenantName),
    /// A gateway that works for all tenants. The access key of a request determines the tenant.
    Gateway(GatewayName),
    /// A person who operates the cluster.
    Operator(OperatorName),
    /// A service that adds and reads objects of a tenant, and neither replaces nor deletes any.
    Writer(TenantName),
    /// A person or program that watches the cluster.
    Viewer(OperatorName),
    /// Another site, which reads the data of all tenants and changes none.
    Reader(OperatorName),
    /// The puller of a vault, which only adds recovery points.
    Importer(OperatorName),
}

/// The kind of a peer on the network. Rights follow the finer [`Access`](crate::calls::Access).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A metadata server.
    Meta,
    /// A storage node.
    Node,
    /// A service that works for a tenant, or a gateway or puller that works for all.
    Tenant,
    /// A person who operates the cluster.
    Operator,
}

impl Identity {
    /// The command that issues a certificate for this holder, to be typed on the machine of the authority.
    pub fn issue_command(&self) -> String {
        let holder = self.to_string();
        let (role, id) = holder.split_once('/').unwrap_or((&holder, ""));
        format!("cadoled ca issue --role {role} --id {id}")
    }

    /// The kind of holder.
    pub fn role(&self) -> Role {
        match self {
            Self::Meta(_) => Role::Meta,
            Self::Node(_) => Role::Node,
            Self::Tenant(_) | Self::Gateway(_) | Self::Writer(_) | Self::Reader(_) | Self::Importer(_) => {
                Role::Tenant
            }
            Self::Operator(_) | Self::Viewer(_) => Role::Operator,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Meta(id) => write!(f, "meta/{id}"),
            Self::Node(id) => write!(f, "node/{id}"),
            Self::Tenant(name) => write!(f, "tenant/{name}"),
            Self::Gateway(name) => write!(f, "gateway/{name}"),
            Self::Operator(name) => write!(f, "operator/{name}"),
            Self::Writer(name) => write!(f, "writer/{name}"),
            Self::Viewer(name) => write!(f, "viewer/{name}"),
            Self::Reader(name) => write!(f, "reader/{name}"),
            Self::Importer(name) => write!(f, "importer/{name}"),
        }
    }
}

impl std::str::FromStr for Identity {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        match text.split_once('/') {
            Some(("meta", id)) => id.parse().map(Self::Meta),
            Some(("node", id)) => id.parse().map(Self::Node),
            Some(("tenant", name)) => name.parse().map(Self::Tenant),
            Some(("gateway", name)) => name.parse().map(Self::Gateway),
            Some(("operator", name)) => name.parse().map(Self::Operator),
            Some(("writer", name)) => name.parse().map(Self::Writer),
            Some(("viewer", name)) => name.parse().map(Self::Viewer),
            Some(("reader", name)) => name.parse().map(Self::Reader),
            Some(("importer", name)) => name.parse().map(Self::Importer),
            _ => Err(InvalidInput::new(format!(
                "{text:?} names no holder: expected meta/ID, node/ID, tenant/NAME, writer/NAME, gateway/NAME, \
                 operator/NAME, viewer/NAME, reader/NAME or importer/NAME"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str) -> Identity {
        text.parse().expect(text)
    }

    /// Text forms parse back.
    #[test]
    fn identities_round_trip() {
        for text in ["meta/1", "node/3", "tenant/dijon", "gateway/s3-1", "operator/alice"] {
            assert_eq!(identity(text).to_string(), text);
        }
        for bad in ["", "meta", "meta/x", "root/1", "tenant/A"] {
            assert!(bad.parse::<Identity>().is_err(), "{bad:?} was taken");
        }
    }
}
