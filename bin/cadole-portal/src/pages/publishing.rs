//! The public access to a bucket: its state in words, and its form.

use maud::{Markup, html};
use proto::public::SEPARATOR;
use proto::wire::{Bucket, PortalPublication, PortalPublishing, PortalSetBucket};

use super::{Page, bucket_settings};
use crate::language::Language;
use crate::view::elements::{Tone, badge, copyable, name, notice};
use crate::web::response::Outcome;

const INDEX: &str = "index.html";

/// The public part of a bucket, in lines.
pub(super) fn exposure(l: Language, bucket: &Bucket) -> Markup {
    let exposure = bucket.exposure();
    let line = |prefix: &[u8], all: &str, some: &str| {
        html! { small { @if prefix.is_empty() { (all) } @else { (some) (name(&String::from_utf8_lossy(prefix))) } } }
    };
    html! {
        @for prefix in &exposure.read_prefixes {
            (line(prefix, l.pick("All files", "Tous les fichiers"), l.pick("The files in ", "Les fichiers de ")))
        }
        @for prefix in &exposure.list_prefixes {
            (line(prefix, l.pick("The list of all files", "La liste de tous les fichiers"), l.pick("The list of ", "La liste de ")))
        }
        @if exposure.by_acl && !exposure.covers(b"") {
            small { (l.pick("The files that a program marks as public", "Les fichiers qu’un logiciel marque comme publics")) }
        }
    }
}

/// Marks a public bucket in a list.
pub(super) fn mark(l: Language, bucket: &Bucket) -> Markup {
    html! { @if bucket.is_public() { div { (badge(Tone::Warning, "Public")) (exposure(l, bucket)) } } }
}

/// The warning before files return to a bucket of which something is public.
pub(super) fn warning(l: Language, bucket: &Bucket) -> Markup {
    let title = l.pick("Restored files may become public", "Des fichiers restaurés peuvent devenir publics");
    let body = html! { (l.pick("Public in ", "Sont publics dans ")) (name(&bucket.name)) (l.pick(":", " :")) (exposure(l, bucket)) };
    html! { @if bucket.is_public() { (notice(Tone::Warning, title, body)) } }
}

pub(super) fn fields(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let choices = l.pick(
        [
            ("nobody", "Private", "Only access keys read the files. No program can publish any."),
            ("programs", "Programs decide", "A key that writes can publish files, as PeerTube and Mastodon do. Never choose this for backups."),
            ("everyone", "Public", "Everyone on the Internet can read the files, or those of one folder. Programs can publish further ones."),
        ],
        [
            ("nobody", "Privé", "Seules les clés d’accès lisent les fichiers. Aucun logiciel ne peut en publier."),
            ("programs", "Au choix des logiciels", "Une clé qui écrit peut publier des fichiers, comme le font PeerTube et Mastodon. Jamais pour des sauvegardes."),
            ("everyone", "Public", "Tout Internet peut lire les fichiers, ou ceux d’un dossier. Les logiciels peuvent en publier d’autres."),
        ],
    );
    let policy = bucket.policy.clone().unwrap_or_default();
    let present = match (bucket.allows_public, policy.read_prefixes.first()) {
        (false, _) => "nobody",
        (true, None) => "programs",
        (true, Some(_)) => "everyone",
    };
    let prefix = String::from_utf8_lossy(policy.read_prefixes.first().map_or(&[], |prefix| prefix));
    let folder = page.field("folder", l.pick("Only this folder", "Seulement ce dossier")).optional();
    let lists = page
        .field("lists", l.pick("Also publish the list of the files", "Publier aussi la liste des fichiers"));
    let index = page.field("index", l.pick("Serve as a web site", "Servir comme site web"));
    html! {
        (state(page, bucket))
        (page.field("public", l.pick("Who may read", "Qui peut lire")).hint(l.pick(
            "When you choose Save, you replace the public rules that a program has set.",
            "En cliquant sur Enregistrer, vous remplacez les règles de publication créées par un logiciel.",
        )).choices_with(present, &choices))
        @if !bucket.allows_public && bucket.objects > 0 {
            p { (l.pick(
                "If this bucket was public before, the files that programs have marked as public become public again, in any folder. After an attack, publish from a new bucket.",
                "Si ce compartiment a déjà été public, les fichiers marqués comme publics par un logiciel le redeviendront, quel que soit leur dossier. Après une attaque, publiez depuis un nouveau compartiment.",
            )) }
        }
        div.for-everyone {
            (folder.hint(l.pick("For example open-data, without the name of the bucket. Capital letters count. If this is empty, all files are public.", "Par exemple donnees-ouvertes, sans le nom du compartiment. Les majuscules comptent. Sans dossier, tous les fichiers sont publics.")).input("text", &prefix))
            (lists.hint(l.pick("QGIS needs it for folders of open data.", "QGIS en a besoin pour les dossiers de données ouvertes.")).checkbox(!policy.list_prefixes.is_empty()))
            (index.hint(l.pick("The address of a folder shows its index.html.", "L’adresse d’un dossier affiche son index.html.")).checkbox(bucket.website.is_some()))
            (page.field("confirms", l.pick("I have checked that these files may be public (required)", "J’ai vérifié que ces fichiers peuvent être publics (obligatoire)"))
                .hint(l.pick("Copies that others have made cannot be withdrawn.", "Les copies faites par d’autres ne pourront pas être retirées.")).checkbox(false))
        }
    }
}

fn state(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let address =
        format!("{}/{}{SEPARATOR}{}/", page.visit.portal.config.s3_url, page.tenant.name, bucket.name);
    html! {
        @if !bucket.is_public() {
            p { (l.pick("Nothing is public now.", "Rien n’est public actuellement.")) }
        } @else {
            (notice(Tone::Warning, l.pick("Public now", "Actuellement public"), exposure(l, bucket)))
            (copyable("address", l.pick("Public address, before the path of a file", "Adresse publique, à faire suivre du chemin d’un fichier"), &address))
        }
        @if bucket.is_open_at_gateway {
            p { (l.pick("Support has opened this bucket. Only support can close it.", "L’assistance a ouvert ce compartiment. Elle seule peut le refermer.")) }
        }
        @if bucket.public_access.is_some() {
            p { (l.pick("A program has set a block of public access, which comes first. Ask support to remove it.", "Un logiciel a posé un blocage de l’accès public, qui prévaut. Demandez à l’assistance de le retirer.")) }
        }
    }
}

pub(super) async fn set(page: &Page<'_>) -> Outcome {
    let publication = match page.entry("public") {
        "nobody" => None,
        "programs" => Some(PortalPublication::default()),
        "everyone" if !page.visit.fields.has("confirms") => {
            return Err(page.mistake(
                "confirms",
                "Confirm that these files may be public.",
                "Confirmez que ces fichiers peuvent être publics.",
            ));
        }
        "everyone" => {
            let folder = page.entry("folder").replace('\\', "/");
            let folder = folder.trim_matches('/');
            if folder.contains(['*', '?']) || folder.contains("${") {
                return Err(page.mistake(
                    "folder",
                    "Enter one folder, without * or ?.",
                    "Saisissez un seul dossier, sans * ni ?.",
                ));
            }
            Some(PortalPublication {
                prefix: Some(if folder.is_empty() { String::new() } else { format!("{folder}/") }),
                lists: page.visit.fields.has("lists"),
                index: if page.visit.fields.has("index") { INDEX } else { "" }.to_owned(),
            })
        }
        _ => return Err(page.unknown_choice("public")),
    };
    let publishing = Some(PortalPublishing { is_allowed: publication.is_some(), publication });
    bucket_settings::save(page, PortalSetBucket { publishing, ..Default::default() }).await
}
