//! The search for deleted and replaced files. Links have keys in hexadecimal, so no byte is lost.

use maud::{Markup, html};
use proto::text::{from_hex, hex};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalFile, PortalFiles, PortalFindFiles, PortalProblem, PortalSearchFiles};

use super::{Page, buckets};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{Language, tr};
use crate::view::elements::{Tone, action, badge, name, notice, table};
use crate::web::fields::link;
use crate::web::response::Outcome;

/// Nextcloud names its objects by this text and a number, and keeps the names of the files in its database.
const NEXTCLOUD_MARK: &[u8] = b"urn:oid:";
/// One request reads at most this many pages of a search, and stops when it has enough files.
const PAGES_MAX: usize = 10;
const FILES_ENOUGH: usize = 50;

/// The form of the search, which the overview has, too.
pub(super) async fn search_form(page: &Page<'_>) -> Result<Markup, Failure> {
    let l = page.language;
    let label = l.pick(
        "Find a deleted or overwritten file or folder",
        "Retrouver un fichier ou un dossier supprimé ou écrasé",
    );
    let hint = l.pick(
        "A part of its name is enough. Accents and capitals do not matter.",
        "Une partie de son nom suffit. Les accents et les majuscules ne comptent pas.",
    );
    let mut names = Vec::new();
    if page.has_authors() {
        names.extend(buckets::all(page).await?.into_iter().map(|bucket| bucket.name));
    }
    Ok(html! {
        form.card.search action=(page.url("files")) role="search" {
            (page.field("q", label).optional().hint(hint).input("search", ""))
            @if names.len() > 1 { (page.field("in", l.pick("Bucket", "Compartiment")).select(buckets::one_or_all(l, ""), &names)) }
            button { (l.pick("Search", "Rechercher")) }
        }
    })
}

pub(super) async fn search(page: &Page<'_>) -> Outcome {
    let l = page.language;
    if !page.restores_files() {
        return Ok(page.section(&whom_to_ask(page)));
    }
    let grace = l.duration(page.overview.grace_ms);
    let reach = html! {
        p { small {
            (tr!(l, "Lost files stay for {grace}, or as long as their bucket keeps older versions. ", "Les fichiers perdus restent {grace}, ou tant que leur compartiment conserve les anciennes versions. "))
            (l.pick("A file inside a backup is restored with its backup program. ", "Un fichier contenu dans une sauvegarde se restaure avec son logiciel de sauvegarde. "))
            @if page.administers() { a href=(page.url("emergency/restore")) { (l.pick("Restore a whole bucket", "Restaurer un compartiment entier")) } }
        } }
    };
    if !page.has_self_service() {
        return Ok(page.section(&reach));
    }
    let found = find(page).await?;
    let columns = l.pick(["File", "State", "Actions"], ["Fichier", "État", "Actions"]);
    Ok(page.section(&html! {
        (search_form(page).await?)
        @if found.files.iter().any(is_of_nextcloud) { (nextcloud_notice(l)) }
        @if !found.files.is_empty() {
            (table(l.pick("Lost files", "Fichiers perdus"), columns, found.files.iter().map(|file| row(page, file))))
        } @else if found.next.is_some() {
            p.card.empty {
                (l.pick("Nothing is found so far.", "Aucun résultat pour l’instant."))
                @if page.has_authors() && page.entry("in").is_empty() { " " (l.pick("A search in one bucket is faster.", "Une recherche dans un seul compartiment va plus vite.")) }
            }
        } @else {
            (nothing_found(page))
        }
        @if let Some(next) = &found.next {
            @let fields = [("q", page.entry("q")), ("in", page.entry("in")), ("bucket", &next.bucket), ("key", &hex(&next.key))];
            p { a.button.secondary href=(link(&page.url("files"), fields)) { (l.pick("Go on searching", "Poursuivre la recherche")) } }
        }
        (reach)
    }))
}

fn whom_to_ask(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        p.card {
            (l.pick(
                "An administrator of your organisation can bring a deleted or overwritten file back. ",
                "Un administrateur de votre collectivité peut rétablir un fichier supprimé ou écrasé. ",
            ))
            @if page.has_authors() {
                (l.pick(
                    "So can a restorer: an administrator can invite you in that role. ",
                    "Un chargé de récupération le peut aussi : un administrateur peut vous inviter dans ce rôle. ",
                ))
            }
            a href=(page.url("people")) { (l.pick("See the people", "Voir les personnes")) }
        }
    }
}

/// An empty result does not mean that the file is gone, so it names the other places.
fn nothing_found(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        div.card {
            p { strong { (l.pick("No deleted or overwritten file was found.", "Aucun fichier supprimé ou écrasé n’a été trouvé.")) } }
            ul {
                li {
                    (l.pick("Try a shorter part of the name", "Essayez une partie plus courte du nom"))
                    @if !page.entry("in").is_empty() { (l.pick(", or search in all buckets", ", ou cherchez dans tous les compartiments")) }
                    "."
                }
                li { (l.pick(
                    "Some programs, such as Nextcloud, have their own trash, and store no file names here. Look in the program first.",
                    "Certains logiciels, comme Nextcloud, ont leur propre corbeille et n’enregistrent pas ici le nom des fichiers. Regardez d’abord dans le logiciel.",
                )) }
                @if page.overview.vault_point_ms.is_some_and(|point_ms| point_ms != 0) {
                    li { (l.pick(
                        "The off-site copy may keep lost files for longer. Ask support soon, with the name and the date of the file.",
                        "La copie hors site peut conserver les fichiers perdus plus longtemps. Contactez vite l’assistance, avec le nom et la date du fichier.",
                    )) }
                }
            }
        }
    }
}

fn is_of_nextcloud(file: &PortalFile) -> bool {
    file.key.windows(NEXTCLOUD_MARK.len()).any(|part| part == NEXTCLOUD_MARK)
}

fn nextcloud_notice(l: Language) -> Markup {
    let title =
        l.pick("Names with urn:oid belong to Nextcloud", "Les noms en urn:oid appartiennent à Nextcloud");
    let advice = l.pick(
        "Only Nextcloud knows the real names of these files. Restore them from its own trash, or from its list of versions.",
        "Seul Nextcloud connaît le vrai nom de ces fichiers. Restaurez-les depuis sa propre corbeille ou sa liste de versions.",
    );
    notice(Tone::Neutral, title, advice)
}

async fn find(page: &Page<'_>) -> Result<PortalFiles, Failure> {
    let after = PortalFile {
        bucket: page.entry("bucket").to_owned(),
        key: key(page, "key")?.into(),
        ..Default::default()
    };
    let mut all = PortalFiles { files: Vec::new(), next: Some(after) };
    for _ in 0..PAGES_MAX {
        let words = page.entry("q").replace('*', " ");
        let call = if page.has_authors() {
            Call::SearchFiles(PortalSearchFiles {
                words,
                after: all.next,
                bucket: page.entry("in").to_owned(),
            })
        } else {
            Call::FindFiles(PortalFindFiles { words, after: all.next })
        };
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

/// A link to the history of a file, and below it the bucket.
pub(super) fn title(page: &Page<'_>, bucket: &str, key: &[u8]) -> Markup {
    html! {
        a.action href=(url(page, "files/versions", bucket, key)) { (name(&String::from_utf8_lossy(key))) }
        small { (name(bucket)) }
    }
}

fn row(page: &Page<'_>, file: &PortalFile) -> [Markup; 3] {
    let l = page.language;
    let folder = parent(&file.key);
    let place = format!("{}/{}", file.bucket, String::from_utf8_lossy(folder));
    let file_name = String::from_utf8_lossy(&file.key[folder.len()..]);
    let title = html! { (name(&file_name)) small { (name(&place)) } };
    let state = html! {
        @if file.exists { (badge(Tone::Neutral, l.pick("Overwritten or restored", "Écrasé ou restauré"))) } @else { (badge(Tone::Warning, l.pick("Deleted", "Supprimé"))) }
        small { (page.time(file.changed_ms)) }
    };
    let actions = html! {
        (action(&url(page, "files/versions", &file.bucket, &file.key), l.pick("Restore the file", "Restaurer le fichier"), &file_name))
        (action(&url(page, "files/folder", &file.bucket, folder), l.pick("Restore the folder", "Restaurer le dossier"), &place))
    };
    [title, state, actions]
}
