//! The authors of changes, from level 5 on.
//!
//! A version has no room for the name of its author, so it has an id of eight bytes. The id is a hash of the name. So two sites, and
//! a backup and its cluster, agree on each id without asking each other. A table of each tenant leads from the id back to the name.

use std::fmt;

use bytes::Bytes;
use prost::Message;
use ring::digest::{SHA256, digest};

use crate::Serial;
use crate::text::quoted;
use crate::time::Period;
use crate::wire::{Actor, Author, CopyRow, Routine};

/// Among the records of a tenant, the keys of authors begin with this text. No id of an access key does.
const RECORD_PREFIX: &str = "author/";

impl Actor {
    /// The id under which versions name this actor. It is a part of the format, and never 0.
    pub fn author_id(&self) -> u64 {
        let hash = digest(&SHA256, self.to_string().as_bytes());
        hash.as_ref().first_chunk().map_or(1, |bytes| u64::from_be_bytes(*bytes).max(1))
    }

    /// The word by which commands name this actor. It needs no quotes, and has no text that a user has chosen freely.
    pub fn word(&self) -> String {
        let is_simple =
            |text: &str| text.starts_with(char::is_alphanumeric) && crate::text::shell_word(text) == text;
        if is_simple(&self.access_key) {
            self.access_key.clone()
        } else if self.access_key.is_empty() && !self.serial.is_empty() {
            Serial::new(&self.serial).to_string()
        } else {
            format!("{:016x}", self.author_id())
        }
    }

    /// Whether the text of this actor shows all its fields.
    pub fn is_plain(&self) -> bool {
        self.access_key.is_empty() || self.identity.is_empty() && self.serial.is_empty()
    }
}

impl Author {
    /// The actor, which an honest cluster always gives.
    pub fn actor(&self) -> Actor {
        self.actor.clone().unwrap_or_default()
    }

    /// See [`Actor::author_id`].
    pub fn id(&self) -> u64 {
        self.actor().author_id()
    }

    /// Whether an operator means this author with the word: its [own word](Actor::word), the holder of its certificate, or the name
    /// of a member.
    pub fn is_called(&self, word: &str) -> bool {
        let actor = self.actor();
        let is_member = actor.identity.starts_with(&format!("{} ", quoted(word)));
        is_member
            || !word.is_empty() && actor.identity == word
            || actor.word().eq_ignore_ascii_case(word)
            || format!("{:016x}", self.id()).eq_ignore_ascii_case(word)
    }

    /// The record that a vault copies.
    pub fn to_record(&self) -> CopyRow {
        CopyRow::of_record(self.record_key(), self)
    }

    /// The key of that record.
    pub fn record_key(&self) -> Bytes {
        format!("{RECORD_PREFIX}{:016x}", self.id()).into()
    }

    /// Whether a record of a tenant with this key is an author.
    pub fn has_record_key(key: &[u8]) -> bool {
        key.starts_with(RECORD_PREFIX.as_bytes())
    }
}

impl CopyRow {
    /// The author, if this record of a tenant is one.
    pub fn author_record(&self) -> Option<Author> {
        if !self.is_record() || !Author::has_record_key(&self.object().key) {
            return None;
        }
        Author::decode(self.record.clone()).ok()
    }
}

/// `access key AKIA1 ("PC of the reception")`.
impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.actor().fmt(f)?;
        if self.description.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", quoted(&self.description))
    }
}

impl Routine {
    /// Whether the deletion of a version of this age is routine.
    pub fn prunes(&self, age_ms: u64) -> bool {
        self.pruned_after_ms != 0 && age_ms >= self.pruned_after_ms
    }
}

/// The audit log contains this text.
impl fmt::Display for Routine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if self.pruned_after_ms != 0 {
            parts.push(format!("versions older than {} are pruned", Period(self.pruned_after_ms).in_words()));
        }
        match self.alarm_percent {
            None => {}
            Some(0) => parts.push("no other loss raises the alarm".to_owned()),
            Some(percent) => parts.push(format!("other losses raise the alarm at {percent} % in 24 hours")),
        }
        if self.is_checked {
            parts.push("its program reads all of it to check it".to_owned());
        }
        if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join("; ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: &str) -> Actor {
        Actor { access_key: id.into(), ..Default::default() }
    }

    /// The id of an author is part of the format: the first eight bytes of the SHA-256 of `access key K`.
    #[test]
    fn golden_author_id() {
        assert_eq!(key("K").author_id(), 0x8325_54d0_3bfc_8a90);
    }

    /// Each author is found by its word, and no name of a member reaches a command.
    #[test]
    fn authors_are_called_by_their_words() {
        let member = Actor { identity: "\"$(reboot)\" in the portal".into(), ..Default::default() };
        let holder =
            Actor { identity: "operator/alice".into(), serial: "\x01\x02".into(), ..Default::default() };
        let cases =
            [(key("AKIA1"), "akia1"), (key("--yes"), "-"), (member, "$(reboot)"), (holder, "operator/alice")];
        for (actor, name) in cases {
            let word = actor.word();
            let author = Author { actor: Some(actor), ..Default::default() };
            assert!(word.chars().all(|it| it.is_ascii_alphanumeric()), "{word}");
            assert!(author.is_called(&word) && (name == "-" || author.is_called(name)), "{author}");
            assert!(!author.is_called("") && !author.is_called("operator"), "{author}");
        }
    }
}
