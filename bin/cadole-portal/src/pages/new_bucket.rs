//! The creation of a bucket, with the times for which it keeps and locks files.

use maud::html;
use proto::wire::portal_request::Call;
use proto::wire::{PortalCreateBucket, PortalNewBucket, PortalSetBucket};

use super::{Page, bucket_settings, buckets};
use crate::web::response::Outcome;

pub(super) fn form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    let l = page.language;
    let hint = l.pick(
        "3 to 63 characters from a–z, 0–9 and the hyphen, such as town-hall-backups. It cannot be changed later.",
        "De 3 à 63 caractères parmi a–z, 0–9 et le tiret, par exemple sauvegardes-mairie. Il ne pourra plus être modifié.",
    );
    let mut protections = Vec::from(l.pick(
        [
            ("plain", "Standard", "Deleted and replaced files can be restored during the recovery period. Suits restic and Nextcloud."),
            ("versions", "With versioning", "Older versions stay, and count for your quota. Suits rclone."),
            ("retention", "With versioning, and each new file locked", "No program can destroy a file for the time that you choose. This cannot be switched off."),
            ("lock", "With versioning, and locks by the program", "Veeam and Kopia make files undeletable until a date of their own. This cannot be switched off."),
        ],
        [
            ("plain", "Standard", "Les fichiers supprimés ou remplacés restent restaurables pendant le délai de récupération. Convient à restic et à Nextcloud."),
            ("versions", "Avec versionnage", "Les anciennes versions sont conservées et comptent dans votre quota. Convient à rclone."),
            ("retention", "Avec versionnage, et chaque nouveau fichier verrouillé", "Aucun logiciel ne peut détruire un fichier pendant la durée choisie. Ce choix est définitif."),
            ("lock", "Avec versionnage, et verrouillage par le logiciel", "Veeam et Kopia rendent les fichiers ineffaçables jusqu’à la date de leur choix. Ce choix est définitif."),
        ],
    ));
    protections.retain(|choice| choice.0 != "retention" || page.has_self_service());
    let lock =
        page.field("lock", l.pick("Lock each new file for", "Verrouiller chaque nouveau fichier pendant"));
    let encrypts = page
        .field("encrypts", l.pick("Encrypt the files on the disks", "Chiffrer les fichiers sur les disques"));
    let fields = html! {
        (page.field("name", l.pick("Name (required)", "Nom (obligatoire)")).hint(hint).input("text", ""))
        (page.field("protection", "Protection").choices(&protections))
        @if page.has_self_service() {
            div.for-versions { (bucket_settings::keep_field(page, l.pick("90 days", "90 jours"))) }
            div.for-retention {
                (lock.optional().hint(l.pick(
                    "A locked file counts for your quota until then, even if it was sent by mistake.",
                    "Un fichier verrouillé compte dans votre quota jusqu’à l’échéance, même s’il a été envoyé par erreur.",
                )).input("text", l.pick("30 days", "30 jours")))
            }
            (encrypts.hint(l.pick("Programs need no setting for this.", "Les logiciels n’ont besoin d’aucun réglage.")).checkbox(false))
        }
    };
    let button = html! { button { (l.pick("Create the bucket", "Créer le compartiment")) } };
    Ok(page.form(l.pick("Create a bucket", "Créer un compartiment"), "buckets/new", &fields, &button))
}

pub(super) async fn create(page: &Page<'_>) -> Outcome {
    let name = buckets::new_name(page, "name")?;
    // Veeam forbids both an expiry rule and a default retention.
    let (is_versioned, with_lock, keep_days, lock_days) = match page.entry("protection") {
        "plain" => (false, false, None, 0),
        "versions" => (true, false, page.days("keep")?, 0),
        "retention" => {
            let missing =
                || page.mistake("lock", "Enter the time of the lock.", "Saisissez la durée du verrouillage.");
            (true, true, page.days("keep")?, page.days("lock")?.ok_or_else(missing)?)
        }
        "lock" => (true, true, None, 0),
        _ => return Err(page.unknown_choice("protection")),
    };
    let encrypts = page.visit.fields.has("encrypts");
    let call = if keep_days.is_none() && lock_days == 0 && !encrypts {
        Call::CreateBucket(PortalCreateBucket { name, is_versioned, with_lock })
    } else {
        let new = Some(PortalNewBucket { is_versioned, with_lock, lock_days, encrypts });
        Call::SetBucket(PortalSetBucket { name, new, keep_days, ..Default::default() })
    };
    page.change(call).await?;
    Ok(page.done(
        "The bucket is created. A program needs an access key to use it.",
        "Le compartiment est créé. Pour l’utiliser, un logiciel a besoin d’une clé d’accès.",
    ))
}
