//! The guide for the towns: the pages of `docs/fr`, compiled into the program.
//!
//! People need the guide most when they cannot sign in, or when the cluster is down. So its pages need no session, and call
//! neither a gateway nor the provider. [`crate::view::guide`] shows them.

mod markdown;
#[cfg(test)]
mod tests;

use self::markdown::Document;
use crate::config::Config;

/// The first page of the guide. Its other pages lie below it.
pub(crate) const GUIDE_URL: &str = "/guide/";

/// One page of the guide.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chapter {
    /// The name of its file in `docs/fr`.
    file: &'static str,
    /// A title that is short enough for the menu.
    pub(crate) label: &'static str,
    markdown: &'static str,
}

macro_rules! chapter {
    ($file:literal, $label:literal) => {
        Chapter { file: $file, label: $label, markdown: include_str!(concat!("../../../../docs/fr/", $file)) }
    };
}

const START: Chapter = chapter!("README.md", "Pour commencer");
pub(crate) const FIRST_KEY: Chapter = chapter!("premiere-cle.md", "Compartiment et clé");
pub(crate) const BACKUP: Chapter = chapter!("sauvegarde.md", "Sauvegarde");
pub(crate) const LOST_FILE: Chapter = chapter!("fichier-perdu.md", "Fichier perdu");
pub(crate) const ATTACK: Chapter = chapter!("attaque.md", "Fiche d’urgence");
const GDPR: Chapter = chapter!("rgpd.md", "RGPD");

/// In the order of the menu.
pub(crate) const CHAPTERS: [Chapter; 6] = [START, FIRST_KEY, BACKUP, LOST_FILE, ATTACK, GDPR];

/// The attack sheet has a blank behind each of these labels. The portal fills in the values that it knows.
const SUPPORT_LABEL: &str = "Assistance du stockage";
const ADDRESS_LABEL: &str = "Adresse du portail";

impl Chapter {
    pub(crate) fn url(self) -> String {
        if self == START {
            return GUIDE_URL.to_owned();
        }
        format!("{GUIDE_URL}{}", self.file.trim_end_matches(".md"))
    }
}

/// The rendered chapters.
pub(crate) struct Guide(Vec<(Chapter, Document)>);

impl Guide {
    pub(crate) fn new(config: &Config) -> Self {
        Self::with_contacts(&config.url.to_string(), config.support.as_deref())
    }

    fn with_contacts(address: &str, support: Option<&str>) -> Self {
        let mut known = vec![(ADDRESS_LABEL, address)];
        known.extend(support.map(|support| (SUPPORT_LABEL, support)));
        let render = |chapter: Chapter| (chapter, markdown::render(chapter.markdown, &known, served_url));
        Self(CHAPTERS.map(render).into())
    }

    /// The chapter with this address.
    pub(crate) fn find(&self, path: &str) -> Option<&(Chapter, Document)> {
        self.0.iter().find(|(chapter, _)| chapter.url() == path)
    }
}

/// The address in the portal for a link of the guide. `None` if the portal does not serve its target.
fn served_url(link: &str) -> Option<String> {
    let (file, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
    if file.is_empty() {
        return Some(anchor.to_owned());
    }
    let chapter = CHAPTERS.into_iter().find(|chapter| chapter.file == file)?;
    Some(chapter.url() + anchor)
}
