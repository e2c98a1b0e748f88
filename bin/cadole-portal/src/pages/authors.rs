//! The authors of changes in words that a tenant knows: a key by its description, and a member by name.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use proto::portal::AUTHORS_MAX;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{Actor, Author, PortalListAuthors};

use super::{Page, history};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::Language;
use crate::view::elements::name;

/// The authors that a page names, by their ids.
pub(super) struct Authors(BTreeMap<u64, Author>);

impl Authors {
    /// Finds none below level 5.
    pub(super) async fn read(page: &Page<'_>, ids: impl IntoIterator<Item = u64>) -> Result<Self, Failure> {
        let ids =
            Vec::from_iter(BTreeSet::from_iter(ids).into_iter().filter(|id| *id != 0).take(AUTHORS_MAX));
        if ids.is_empty() || !page.has_authors() {
            return Ok(Self(BTreeMap::new()));
        }
        let Answer::Authors(found) = page.read(Call::Authors(PortalListAuthors { ids })).await? else {
            return Err(unexpected());
        };
        Ok(Self(found.authors.into_iter().map(|author| (author.id(), author)).collect()))
    }

    pub(super) fn get(&self, id: u64) -> Option<&Author> {
        self.0.get(&id)
    }

    pub(super) fn all(&self) -> Vec<Author> {
        self.0.values().cloned().collect()
    }

    /// The author with this id, for a cell of a table. Below level 5, the cell is empty.
    pub(super) fn show(&self, page: &Page<'_>, id: u64) -> Markup {
        match self.get(id) {
            Some(author) => linked(page, author),
            None => {
                html! { @if page.has_authors() { (page.language.pick("Not recorded", "Auteur non enregistré")) } }
            }
        }
    }

    /// The same for an actor, who has a name even if it is no author.
    pub(super) fn show_actor(&self, page: &Page<'_>, actor: Option<&Actor>) -> Markup {
        match actor.and_then(|actor| self.get(actor.author_id())) {
            Some(author) => linked(page, author),
            None => history::actor(page.language, actor),
        }
    }
}

/// The author's name, and below it the id of a key that has a description.
pub(super) fn plain(l: Language, author: &Author) -> Markup {
    html! { (title(l, author)) (key_line(l, author)) }
}

/// The same, but for an administrator the name leads to the author's changes.
pub(super) fn linked(page: &Page<'_>, author: &Author) -> Markup {
    let l = page.language;
    if !page.administers() || !page.has_authors() {
        return plain(l, author);
    }
    html! { a href=(url(page, author.id())) { (title(l, author)) } (key_line(l, author)) }
}

/// The page that lists the author's changes.
pub(super) fn url(page: &Page<'_>, id: u64) -> String {
    page.url_with("history/author", "id", &id_text(id))
}

pub(super) fn id_text(id: u64) -> String {
    format!("{id:016x}")
}

pub(super) fn parse_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// The name of the member whom an identity stands for. The cluster stores it in quotes, with escapes.
pub(super) fn member_name(identity: &str) -> Option<String> {
    let mut escaped = identity.strip_prefix('"')?.strip_suffix("\" in the portal")?.chars();
    let mut name = String::new();
    while let Some(character) = escaped.next() {
        if character != '\\' {
            name.push(character);
            continue;
        }
        match escaped.next()? {
            'u' => {
                let digits: String = escaped.by_ref().skip(1).take_while(|it| *it != '}').collect();
                name.push(char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?);
            }
            literal => name.push(literal),
        }
    }
    Some(name)
}

/// The description of a key, or the name of another author.
pub(super) fn title(l: Language, author: &Author) -> Markup {
    if author.description.is_empty() {
        history::actor(l, author.actor.as_ref())
    } else {
        name(&author.description)
    }
}

fn key_line(l: Language, author: &Author) -> Markup {
    html! { @if !author.description.is_empty() { small { (history::actor(l, author.actor.as_ref())) } } }
}

#[cfg(test)]
mod tests {
    use proto::text::quoted;

    use super::*;

    /// A member has the name of the invitation, whatever its letters are.
    #[test]
    fn members_get_their_names_back() {
        for name in ["Hélène d’Arc", "李 \"\\u{41}\" O'Neil"] {
            assert_eq!(member_name(&format!("{} in the portal", quoted(name))).as_deref(), Some(name));
        }
        assert_eq!(member_name("operator/alice"), None);
    }
}
