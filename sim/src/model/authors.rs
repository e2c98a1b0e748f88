//! From level 5 on, each change has an author: an access key of the tenant, a certificate, or a part of the cluster.

use proto::wire::{self, Actor, ExpiryRule, RuleOrigin};

use super::State;
use super::step::Step;

impl State {
    /// The id under which versions name an actor. It is 0 below level 5.
    pub(super) fn id_of(&self, actor: &Actor) -> u64 {
        if self.level >= 5 { actor.author_id() } else { 0 }
    }

    /// The id of a part of the cluster, such as its expiry rules.
    pub(super) fn id_of_part(&self, identity: &str) -> u64 {
        self.id_of(&message!(Actor { identity }))
    }

    /// The actors who have changed a tenant.
    pub(crate) fn authors_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = &'a Actor> {
        self.authors.iter().filter(move |(name, _)| name.0 == tenant).map(|(_, actor)| actor)
    }
}

impl Step<'_> {
    /// The certificate that has sent the command, or has given it its last signature.
    pub(super) fn certificate(&self) -> Actor {
        let is_valid = |holder: &wire::Holder| {
            holder.identity.parse::<proto::Identity>().is_ok() && holder.serial.len() <= proto::Serial::BYTES
        };
        let wire::Holder { identity, serial } = self.caller.clone().filter(is_valid).unwrap_or_default();
        message!(Actor { identity, serial })
    }

    /// A gateway acts for an access key only in the tenant of that key.
    pub(super) fn actor_in(&self, tenant: &str) -> Actor {
        let access_key = &self.command.access_key;
        if self.state.keys.get(access_key).is_some_and(|key| key.tenant == tenant) {
            message!(Actor { access_key })
        } else {
            self.certificate()
        }
    }

    /// A rule keeps its author when a client sends it again, beside the rule that the client changes.
    pub(super) fn origins_of(&self, rules: &[ExpiryRule], old: &wire::BucketSettings) -> Vec<RuleOrigin> {
        let origin = |rule: &ExpiryRule| match old.expiry.iter().position(|known| known == rule) {
            Some(place) => origin_at(old, place),
            None => RuleOrigin { author: self.notes.author, set_ms: self.state.now_ms },
        };
        let origins = Vec::from_iter(rules.iter().map(origin));
        if origins.iter().any(|origin| origin.author != 0) { origins } else { Vec::new() }
    }
}

/// The origin of the rule at this place. It is empty for a rule from before level 5.
pub(super) fn origin_at(settings: &wire::BucketSettings, place: usize) -> RuleOrigin {
    settings.expiry_origins.get(place).copied().unwrap_or_default()
}
