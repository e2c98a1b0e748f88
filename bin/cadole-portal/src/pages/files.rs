//! The search for deleted and replaced files, and the restore of one version. Links have keys in hexadecimal, so no byte is lost.

use maud::{Markup, html};
use proto::text::{from_hex, hex};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    PortalFile, PortalFiles, PortalFindFiles, PortalListVersions, PortalProblem, PortalUndelete,
    PortalVersion,
};

use super::{Page, buckets, publishing};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::tr;
use crate::view::elements::{Tone, action, badge, facts, name, table};
use crate::view::form;
use crate::web::fields::link;
use crate::web::response::Outcome;

/// One request reads at most this many pages of a search, and stops when it has enough files.
const PAGES_MAX: usize = 10;
const FILES_ENOUGH: usize = 50;

/// The form of the search, which the overview has, too.
pub(super) fn search_form(page: &Page<'_>) -> Markup {
    let l = page.language;
    let label = l.pick(
        "Find a deleted or overwritten file or folder",
        "Retrouver un fichier ou un dossier supprimé ou écrasé",
    );
    let hint = l.pick("A part of its name is enough.", "Une partie de son nom suffit.");
    html! {
        form.card.search action=(page.url("files")) role="search" {
            (page.field("q", label).optional().hint(hint).input("search", ""))
            button { (l.pick("Search", "Rechercher")) }
        }
    }
}

pub(super) async fn search(page: &Page<'_>) -> Outcome {
    let l = page.language;
    if !page.administers() {
        let text = l.pick(
            "An administrator of your organisation can bring a deleted or overwritten file back. ",
            "Un administrateur de votre collectivité peut rétablir un fichier supprimé ou écrasé. ",
        );
        return Ok(page.section(&html! { p.card { (text) a href=(page.url("people")) { (l.pick("See the people", "Voir les personnes")) } } }));
    }
    let grace = l.duration(page.overview.grace_ms);
    let reach = html! {
        p { small {
            (tr!(l, "Lost files stay for {grace}, or as long as their bucket keeps older versions. ", "Les fichiers perdus restent {grace}, ou tant que leur compartiment conserve les anciennes versions. "))
            (l.pick("A file inside a backup is restored with its backup program. ", "Un fichier contenu dans une sauvegarde se restaure avec son logiciel de sauvegarde. "))
            a href=(page.url("emergency/restore")) { (l.pick("Restore a whole bucket", "Restaurer un compartiment entier")) }
        } }
    };
    if !page.has_self_service() {
        return Ok(page.section(&reach));
    }
    let found = find(page).await?;
    let columns = l.pick(["File", "State", "Folder"], ["Fichier", "État", "Dossier"]);
    Ok(page.section(&html! {
        (search_form(page))
        @if !found.files.is_empty() {
            (table(l.pick("Lost files", "Fichiers perdus"), columns, found.files.iter().map(|file| row(page, file))))
        } @else if found.next.is_some() {
            p.card.empty { (l.pick("Nothing is found so far.", "Aucun résultat pour l’instant.")) }
        } @else {
            p.card.empty { (l.pick("No deleted or overwritten file was found.", "Aucun fichier supprimé ou écrasé n’a été trouvé.")) }
        }
        @if let Some(next) = &found.next {
            @let fields = [("q", page.entry("q")), ("bucket", &next.bucket), ("key", &hex(&next.key))];
            p { a.button.secondary href=(link(&page.url("files"), fields)) { (l.pick("Go on searching", "Poursuivre la recherche")) } }
        }
        (reach)
    }))
}

async fn find(page: &Page<'_>) -> Result<PortalFiles, Failure> {
    let after = PortalFile {
        bucket: page.entry("bucket").to_owned(),
        key: key(page, "key")?.into(),
        ..Default::default()
    };
    let mut all = PortalFiles { files: Vec::new(), next: Some(after) };
    for _ in 0..PAGES_MAX {
        let call =
            Call::FindFiles(PortalFindFiles { words: page.entry("q").replace('*', " "), after: all.next });
        let Answer::Files(found) = page.read(call).await? else { return Err(unexpected()) };
        all.files.extend(found.files);
        all.next = found.next;
        if all.next.is_none() || all.files.len() >= FILES_ENOUGH {
            break;
        }
    }
    Ok(all)
}

/// A key or a prefix in a field of the request.
pub(super) fn key(page: &Page<'_>, field: &str) -> Result<Vec<u8>, PortalProblem> {
    from_hex(page.entry(field)).ok_or(PortalProblem::NotFound)
}

/// The folder of a key or of a folder, with its final slash.
pub(super) fn parent(path: &[u8]) -> &[u8] {
    let inner = path.strip_suffix(b"/").unwrap_or(path);
    &path[..inner.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1)]
}

pub(super) fn url(page: &Page<'_>, path: &str, bucket: &str, key: &[u8]) -> String {
    link(&page.url(path), [("bucket", bucket), ("key", &hex(key))])
}

fn row(page: &Page<'_>, file: &PortalFile) -> [Markup; 3] {
    let l = page.language;
    let folder = parent(&file.key);
    let place = format!("{}/{}", file.bucket, String::from_utf8_lossy(folder));
    let title = html! {
        a.action href=(url(page, "files/versions", &file.bucket, &file.key)) { (name(&String::from_utf8_lossy(&file.key[folder.len()..]))) }
    };
    let state = html! {
        @if file.exists { (badge(Tone::Neutral, l.pick("Overwritten or restored", "Écrasé ou restauré"))) } @else { (badge(Tone::Warning, l.pick("Deleted", "Supprimé"))) }
        small { (page.time(file.changed_ms)) }
    };
    let restore = action(
        &url(page, "files/folder", &file.bucket, folder),
        l.pick("Restore the folder", "Restaurer le dossier"),
        &place,
    );
    [title, state, html! { (name(&place)) (restore) }]
}

pub(super) async fn versions(page: &Page<'_>) -> Outcome {
    page.require_self_service()?;
    let l = page.language;
    let key = key(page, "key")?;
    let bucket = buckets::one(page, page.entry("bucket")).await?;
    let before = page.visit.fields.get_or("before", "0").parse().map_err(|_| PortalProblem::NotFound)?;
    let list = PortalListVersions { bucket: bucket.name.clone(), key: key.clone().into(), before };
    let Answer::Versions(found) = page.read(Call::Versions(list)).await? else { return Err(unexpected()) };
    let title = l.pick("Versions of the file", "Versions du fichier");
    let columns = l.pick(["Saved", "Size", "Action"], ["Enregistrée le", "Taille", "Action"]);
    let content = html! {
        div.card {
            (facts([(l.pick("File", "Fichier"), name(&String::from_utf8_lossy(&key))), (l.pick("Bucket", "Compartiment"), name(&bucket.name))]))
            p { (l.pick(
                "A restore changes no other file. The version that it replaces stays in this list.",
                "Une restauration ne touche à aucun autre fichier. La version qu’elle remplace reste dans cette liste.",
            )) }
        }
        (publishing::warning(l, &bucket))
        @if found.versions.is_empty() {
            p.card.empty { (l.pick("No version of this file is left.", "Il ne reste aucune version de ce fichier.")) }
        } @else {
            (table(title, columns, found.versions.iter().map(|version| version_row(page, version))))
        }
        div.row {
            @if found.next != 0 {
                a href={ (url(page, "files/versions", &bucket.name, &key)) "&before=" (found.next) } { (l.pick("Older versions", "Versions plus anciennes")) }
            }
            a href=(page.url("files")) { (l.pick("Back to the search", "Retour à la recherche")) }
        }
    };
    Ok(page.respond(title, &content))
}

fn version_row(page: &Page<'_>, version: &PortalVersion) -> [Markup; 3] {
    let l = page.language;
    let saved = page.time(version.modified_ms);
    let fields = html! {
        (page.hidden("bucket")) (page.hidden("key"))
        button.secondary name="version" value=(version.version) { (l.pick("Restore", "Restaurer")) span.spoken { " " (saved) } }
    };
    let action = html! {
        @if version.is_current { (badge(Tone::Good, l.pick("Current version", "Version actuelle"))) }
        @else if page.is_frozen() { (l.pick("Not during a freeze", "Impossible pendant un gel")) }
        @else { (form::post(page.session, &page.url("files/versions"), &fields)) }
    };
    [html! { (saved) }, html! { (l.bytes(version.size)) }, action]
}

pub(super) async fn restore(page: &Page<'_>) -> Outcome {
    let bucket = page.entry("bucket");
    let key = key(page, "key")?;
    let version =
        page.entry("version").parse().ok().filter(|version| *version != 0).ok_or(PortalProblem::NotFound)?;
    let undelete =
        PortalUndelete { bucket: bucket.to_owned(), path: key.clone().into(), version, ..Default::default() };
    page.change(Call::Undelete(undelete)).await?;
    Ok(page.done_at(
        &url(page, "files/versions", bucket, &key),
        "The file is restored.",
        "Le fichier est restauré.",
    ))
}
