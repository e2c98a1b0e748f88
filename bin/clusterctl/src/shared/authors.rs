//! The authors of a tenant's changes, as operators name them and read them.

use std::collections::BTreeMap;

use anyhow::bail;
use client::Admin;
use os::Host;
use proto::text::quoted;
use proto::{Serial, TenantName, wire};
use serde::Serialize;

/// The authors that an error names.
const NAMED_MAX: usize = 20;

/// The authors of one tenant, by id.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authors(BTreeMap<u64, wire::Author>);

impl Authors {
    /// Reads all authors of a tenant. There are none below level 5.
    pub(crate) async fn read(admin: &Admin<Host>, tenant: &TenantName) -> Result<Self, client::Error> {
        Ok(Self::from(admin.history(tenant, u64::MAX).await?.authors))
    }

    pub(crate) fn all(&self) -> Vec<wire::Author> {
        self.0.values().cloned().collect()
    }

    /// The authors that a vault knows of a tenant.
    pub(crate) async fn of_vault(vault: &client::Cluster<Host>, tenant: &str) -> anyhow::Result<Self> {
        Ok(Self::from(::vault::authors(vault, tenant, proto::limits::OPEN_POINT).await?))
    }

    /// The authors that these words name. The holder of a certificate stands for all its certificates.
    ///
    /// A word without an author is refused, since a restore for a mistyped key would end well and undo nothing.
    pub(crate) fn called(&self, words: &[String]) -> anyhow::Result<Vec<wire::Actor>> {
        let mut actors = Vec::new();
        for word in words {
            let found = Vec::from_iter(self.0.values().filter(|author| author.is_called(word)));
            if found.is_empty() {
                bail!("no change of this tenant is by {}: {}", quoted(word), self.choices());
            }
            for author in found {
                if !actors.contains(&author.actor()) {
                    actors.push(author.actor());
                }
            }
        }
        Ok(actors)
    }

    fn choices(&self) -> String {
        if self.0.is_empty() {
            return "changes have authors from level 5 on; see `clusterctl upgrade status`".to_owned();
        }
        let mut newest = Vec::from_iter(self.0.values());
        newest.sort_by_key(|author| std::cmp::Reverse(author.first_ms));
        let named =
            newest.iter().take(NAMED_MAX).map(|author| format!("{} for {author}", author.actor().word()));
        format!("its newest authors are {}", Vec::from_iter(named).join("; "))
    }

    /// The author with this id, with the description of its key.
    pub(crate) fn text(&self, id: u64) -> String {
        match self.0.get(&id) {
            Some(author) => author.to_string(),
            None if id == 0 => "unknown (before level 5)".to_owned(),
            None => format!("author {id:016x}"),
        }
    }

    /// The actor, with the description of its key if that is known.
    pub(crate) fn text_of(&self, actor: Option<&wire::Actor>) -> String {
        let actor = actor.cloned().unwrap_or_default();
        self.0.get(&actor.author_id()).map_or_else(|| actor.to_string(), ToString::to_string)
    }

    /// `None` for a change from before level 5.
    pub(crate) fn json(&self, id: u64) -> Option<ActorJson> {
        Some(self.json_of(self.0.get(&id)?.actor.as_ref()))
    }

    pub(crate) fn json_of(&self, actor: Option<&wire::Actor>) -> ActorJson {
        let actor = actor.cloned().unwrap_or_default();
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        ActorJson {
            identity: given(&actor.identity),
            serial: (!actor.serial.is_empty()).then(|| Serial::new(&actor.serial).to_string()),
            access_key: given(&actor.access_key),
            description: self.0.get(&actor.author_id()).and_then(|author| given(&author.description)),
            by: actor.word(),
        }
    }
}

impl From<Vec<wire::Author>> for Authors {
    fn from(authors: Vec<wire::Author>) -> Self {
        Self(authors.into_iter().map(|author| (author.id(), author)).collect())
    }
}

/// The certificate, the member or the access key that has made a change.
#[derive(Serialize)]
pub(crate) struct ActorJson {
    identity: Option<String>,
    serial: Option<String>,
    access_key: Option<String>,
    /// That of the access key.
    description: Option<String>,
    /// The value for `--by`.
    by: String,
}
