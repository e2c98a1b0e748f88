//! The access keys of a tenant.

use maud::{Markup, html};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    AccessKey, Actor, PortalAccess, PortalCreateKey, PortalEmpty, PortalKeyOrigin, PortalKeys, PortalProblem,
    PortalReplaceKey, Right,
};

use super::{Page, authors, buckets, programs};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{DAY_MS, Language};
use crate::view::elements::{Tone, action, badge, copyable, facts, name, notice, table};
use crate::view::form::NOT_CHOSEN;
use crate::view::typed;
use crate::web::response::Outcome;

const DAYS_MAX: u32 = 365;
const DESCRIPTION_BYTES_MAX: usize = 255;

pub(super) async fn list(page: &Page<'_>) -> Outcome {
    let (l, PortalKeys { mut keys, origins }) = (page.language, read(page).await?);
    keys.sort_by_cached_key(|key| (key.description.to_lowercase(), key.created_ms));
    let columns = l.pick(
        ["Key", "Rights", "Valid until", "Last use", "Actions"],
        ["Clé", "Droits", "Valable jusqu’au", "Dernière utilisation", "Actions"],
    );
    Ok(page.section(&html! {
        @if keys.iter().any(|key| is_suspect(page, key)) {
            (notice(Tone::Bad, l.pick("The alarm names an access key", "L’alerte désigne une clé d’accès"), removal_advice(l)))
        }
        div.row {
            p { (l.pick(
                "An access key is the password of a program. Give each program its own.",
                "Une clé d’accès est le mot de passe d’un logiciel. Donnez à chacun la sienne.",
            )) }
            @if page.administers() && !page.is_frozen() { a.button href=(page.url("keys/new")) { (l.pick("Create a key", "Créer une clé")) } }
        }
        @if keys.is_empty() {
            p.card.empty { (l.pick("There is no access key yet.", "Il n’y a pas encore de clé d’accès.")) }
        } @else {
            (table(l.pick("Access keys", "Clés d’accès"), columns, keys.iter().map(|key| row(page, key, &origins))))
            p { (last_use_note(l)) }
        }
        @if page.has_traffic() {
            p { a href=(page.url("keys/traffic")) { (l.pick("See the traffic of each key", "Voir le trafic de chaque clé")) } }
        }
    }))
}

pub(super) async fn creation_form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    let l = page.language;
    let example = l.pick(
        "For example: backup of the town hall’s server.",
        "Par exemple : sauvegarde du serveur de la mairie.",
    );
    let bucket = bucket_field(page).await?;
    let mut accesses = Vec::from(l.pick(
        [
            ("write", "Read, write and delete", "For restic, rclone, Nextcloud, PeerTube and Mastodon."),
            ("versions", "The same, and delete older versions", "For Grist and La Suite."),
            ("lock-only", "Read, write, delete and lock", "For Kopia with locks."),
            (
                "lock",
                "Read, write, delete, lock, and delete unlocked versions",
                "For the immutable backups of Veeam.",
            ),
            ("read", "Only read", "To check or to fetch files."),
        ],
        [
            ("write", "Lire, écrire et supprimer", "Pour restic, rclone, Nextcloud, PeerTube et Mastodon."),
            ("versions", "De même, et supprimer les anciennes versions", "Pour Grist et La Suite."),
            ("lock-only", "Lire, écrire, supprimer et verrouiller", "Pour Kopia avec verrouillage."),
            (
                "lock",
                "Lire, écrire, supprimer, verrouiller, et supprimer les versions non verrouillées",
                "Pour les sauvegardes immuables de Veeam.",
            ),
            ("read", "Lire seulement", "Pour vérifier ou récupérer des fichiers."),
        ],
    ));
    accesses.retain(|choice| page.has_self_service() || !["versions", "lock-only"].contains(&choice.0));
    let fields = html! {
        (page.field("description", l.pick("Purpose (required)", "Usage (obligatoire)")).hint(example).input("text", ""))
        (bucket)
        (page.field("access", l.pick("Rights", "Droits")).choices(&accesses))
        (days_field(page))
    };
    let button = html! { button { (l.pick("Create the key", "Créer la clé")) } };
    Ok(page.form(l.pick("Create an access key", "Créer une clé d’accès"), "keys/new", &fields, &button))
}

pub(super) async fn create(page: &Page<'_>) -> Outcome {
    let description = page.entry("description").to_owned();
    if !(1..=DESCRIPTION_BYTES_MAX).contains(&description.len()) || description.contains(char::is_control) {
        return Err(page.mistake(
            "description",
            "Describe the purpose in one line of at most 255 characters. Accented letters count twice.",
            "Décrivez l’usage en une ligne de 255 caractères au plus. Les lettres accentuées comptent double.",
        ));
    }
    if page.entry("bucket") == NOT_CHOSEN {
        return Err(page.mistake(
            "bucket",
            "Choose the bucket that this key opens.",
            "Choisissez le compartiment que cette clé ouvrira.",
        ));
    }
    let access = match page.entry("access") {
        "read" => PortalAccess::Read,
        "write" => PortalAccess::Write,
        "versions" => PortalAccess::DeleteVersions,
        "lock-only" => PortalAccess::LockOnly,
        "lock" if page.has_self_service() => PortalAccess::LockAndDeleteVersions,
        "lock" => PortalAccess::Lock,
        _ => return Err(page.unknown_choice("access")),
    };
    let key = PortalCreateKey {
        description,
        bucket: page.entry("bucket").to_owned(),
        access: access.into(),
        days: days(page)?,
    };
    show_secret(page, page.change(Call::CreateKey(key)).await?, &html! {})
}

pub(super) async fn replacement_form(page: &Page<'_>) -> Outcome {
    let (l, key) = (page.language, chosen(page).await?);
    let fields = html! { (key) (replacement_advice(l)) (days_field(page)) };
    let button = html! { button { (l.pick("Create the new key", "Créer la nouvelle clé")) } };
    Ok(page.form(
        l.pick("Replace an access key", "Remplacer une clé d’accès"),
        "keys/replace",
        &fields,
        &button,
    ))
}

pub(super) async fn replace(page: &Page<'_>) -> Outcome {
    let call = Call::ReplaceKey(PortalReplaceKey { id: page.entry("id").to_owned(), days: days(page)? });
    show_secret(page, page.change(call).await?, &replacement_advice(page.language))
}

pub(super) async fn removal_form(page: &Page<'_>) -> Outcome {
    let (l, key) = (page.language, chosen(page).await?);
    let warning = l.pick(
        "Programs with this key lose their access within ten seconds. Your files stay. This cannot be undone.",
        "Les logiciels qui utilisent cette clé perdront leur accès sous dix secondes. Vos fichiers sont conservés. Cette action est définitive.",
    );
    let button = html! { button.danger { (l.pick("Remove the key", "Supprimer la clé")) } };
    Ok(page.form(
        l.pick("Remove this key?", "Supprimer cette clé ?"),
        "keys/remove",
        &html! { (key) p { (warning) } },
        &button,
    ))
}

pub(super) async fn remove(page: &Page<'_>) -> Outcome {
    page.change(Call::RemoveKey(page.entry("id").to_owned())).await?;
    Ok(page.done("The key is removed.", "La clé est supprimée."))
}

/// The text by which people know a key.
pub(super) fn label<'a>(description: &'a str, id: &'a str) -> &'a str {
    if description.is_empty() { id } else { description }
}

/// Which keys to remove in an attack that has raised the alarm.
pub(super) fn removal_advice(l: Language) -> &'static str {
    l.pick(
        "Remove the key that the alarm names, and those of the affected computers. If in doubt, remove them all.",
        "Supprimez la clé que l’alerte désigne, et celles des ordinateurs touchés. Dans le doute, supprimez-les toutes.",
    )
}

/// Whether the alarm names this key.
pub(super) fn is_suspect(page: &Page<'_>, key: &AccessKey) -> bool {
    let of_losses = page.ledger.alarms().iter().flat_map(|alarm| &alarm.actor);
    let of_reads = page.ledger.thefts.iter().flat_map(|theft| &theft.actor);
    of_losses.chain(of_reads).any(|actor| actor.access_key == key.id)
}

/// Whether the key was made to fetch files for one day. Its end stops no backup, so it needs no warning.
pub(super) fn is_for_one_fetch(key: &AccessKey) -> bool {
    let mut rights = key.grants.iter().flat_map(|grant| grant.rights());
    let only_reads = rights.all(|right| matches!(right, Right::Read | Right::List));
    let is_brief = key.expires_ms != 0 && key.expires_ms.saturating_sub(key.created_ms) < 2 * DAY_MS;
    only_reads && is_brief
}

pub(super) async fn read(page: &Page<'_>) -> Result<PortalKeys, Failure> {
    match page.read(Call::Keys(PortalEmpty {})).await? {
        Answer::Keys(keys) => Ok(keys),
        _ => Err(unexpected()),
    }
}

/// Describes the key that an administrator has chosen, as a part of a form.
pub(super) async fn chosen(page: &Page<'_>) -> Result<Markup, Failure> {
    page.require_administrator()?;
    let l = page.language;
    let key = read(page)
        .await?
        .keys
        .into_iter()
        .find(|key| key.id == page.entry("id"))
        .ok_or(PortalProblem::NotFound)?;
    let used =
        (l.pick("Last use", "Dernière utilisation"), html! { (last_use(page, &key)) (last_use_note(l)) });
    Ok(html! { (page.hidden("id")) (facts(summary(page, &key).into_iter().chain([used]))) })
}

/// The portal stores no secret, so this is the answer to the form itself.
pub(super) fn show_secret(page: &Page<'_>, answer: Answer, advice: &Markup) -> Outcome {
    let Answer::NewKey(new) = answer else { return Err(unexpected()) };
    let (l, key, endpoint) =
        (page.language, new.key.ok_or_else(unexpected)?, &page.visit.portal.config.s3_url);
    let content = html! {
        (notice(Tone::Warning, l.pick("Copy the secret now", "Copiez le secret maintenant"), l.pick(
            "It is shown only once. Keep it in a password manager, and never send it by e-mail. To copy a value, click in its field, then press Ctrl+A and Ctrl+C.",
            "Il ne s’affiche qu’une fois. Conservez-le dans un gestionnaire de mots de passe et ne l’envoyez jamais par courriel. Pour copier une valeur, cliquez dans son champ, puis tapez Ctrl+A et Ctrl+C.",
        )))
        div.card {
            (advice)
            (facts(summary(page, &key)))
            (copyable("endpoint", l.pick("Address of the service", "Adresse du service"), &endpoint.to_string()))
            (copyable("key-id", l.pick("Access key", "Identifiant de la clé"), &key.id))
            (copyable("secret", "Secret", &new.secret))
        }
        (programs::Settings::new(endpoint, &key, &new.secret).show(l))
        a.button href=(page.url("keys")) { (l.pick("I have saved the secret", "J’ai enregistré le secret")) }
    };
    Ok(page.respond(l.pick("Your new access key", "Votre nouvelle clé d’accès"), &content))
}

pub(super) fn replacement_advice(l: Language) -> Markup {
    html! { p { (l.pick(
        "The old key works until it ends. Enter the new key in your program, check that it works, and then remove the old one.",
        "L’ancienne clé fonctionne jusqu’à son expiration. Saisissez la nouvelle dans votre logiciel, vérifiez qu’elle fonctionne, puis supprimez l’ancienne.",
    )) } }
}

/// The field has no default, so that nobody makes a key for all buckets by accident.
async fn bucket_field(page: &Page<'_>) -> Result<Markup, Failure> {
    let l = page.language;
    let names = Vec::from_iter(buckets::all(page).await?.into_iter().map(|bucket| bucket.name));
    let hint = if names.is_empty() {
        l.pick(
            "There is no bucket yet. Create one first: a key for one bucket does less harm if it is stolen.",
            "Il n’y a pas encore de compartiment. Créez-en un d’abord : une clé limitée à un compartiment fait moins de dégâts en cas de vol.",
        )
    } else {
        l.pick(
            "A key for one bucket does less harm if it is stolen.",
            "Une clé limitée à un compartiment fait moins de dégâts en cas de vol.",
        )
    };
    let field = page.field("bucket", l.pick("Bucket (required)", "Compartiment (obligatoire)")).hint(hint);
    let prompt = l.pick("Choose a bucket", "Choisissez un compartiment");
    Ok(field.select_explicitly(prompt, &names, buckets::one_or_all(l, "")))
}

pub(super) fn days_field(page: &Page<'_>) -> Markup {
    let l = page.language;
    let hint = l.pick(
        "For example 90 days or 6 months; at most 1 year. The overview warns you 30 days before the end.",
        "Par exemple 90 jours ou 6 mois ; 1 an au plus. La vue d’ensemble vous avertit 30 jours avant l’expiration.",
    );
    page.field("days", l.pick("Validity (required)", "Validité (obligatoire)"))
        .hint(hint)
        .input("text", l.pick("1 year", "1 an"))
}

pub(super) fn days(page: &Page<'_>) -> Result<u32, Failure> {
    let days = typed::days(page.entry("days")).filter(|days| (1..=DAYS_MAX).contains(days));
    days.ok_or_else(|| {
        page.mistake(
            "days",
            "Enter a duration from 1 to 365 days, such as 90 days or 6 months.",
            "Saisissez une durée de 1 à 365 jours, par exemple 90 jours ou 6 mois.",
        )
    })
}

fn summary(page: &Page<'_>, key: &AccessKey) -> [(&'static str, Markup); 3] {
    let l = page.language;
    [
        (l.pick("Key", "Clé"), title(page, key)),
        (l.pick("Rights", "Droits"), rights(l, key)),
        (l.pick("Valid until", "Valable jusqu’au"), validity(page, key)),
    ]
}

fn row(page: &Page<'_>, key: &AccessKey, origins: &[PortalKeyOrigin]) -> [Markup; 5] {
    let (l, label) = (page.language, label(&key.description, &key.id));
    let title = html! {
        (title(page, key))
        @if let Some(origin) = origins.iter().find(|origin| origin.id == key.id) {
            small { (l.pick("Created by ", "Créée par ")) (name(&origin.created_by)) }
        }
        @if origins.iter().any(|origin| origin.replaces == key.id) { (badge(Tone::Neutral, l.pick("Replaced", "Remplacée"))) }
    };
    let bypasses = key.grants.iter().any(|grant| grant.rights().any(|right| right == Right::Bypass));
    let actions = html! {
        @if page.administers() {
            @if !page.is_frozen() && key.suspended_ms == 0 && !bypasses {
                (action(&page.url_with("keys/replace", "id", &key.id), l.pick("Replace", "Remplacer"), label))
                @if page.has_traffic() {
                    (action(&page.url_with("keys/bind", "id", &key.id), l.pick("Bind to networks", "Limiter à des réseaux"), label))
                }
            }
            (action(&page.url_with("keys/remove", "id", &key.id), l.pick("Remove", "Supprimer"), label))
            @if page.has_authors() {
                @let id = Actor { access_key: key.id.clone(), ..Default::default() }.author_id();
                (action(&authors::url(page, id), l.pick("See its activity", "Voir son activité"), label))
            }
        }
    };
    [title, rights(l, key), validity(page, key), last_use(page, key), actions]
}

fn title(page: &Page<'_>, key: &AccessKey) -> Markup {
    html! {
        (name(&key.description)) small { code { (name(&key.id)) } }
        @if is_suspect(page, key) { (badge(Tone::Bad, page.language.pick("Named by the alarm", "Désignée par l’alerte"))) }
    }
}

fn rights(l: Language, key: &AccessKey) -> Markup {
    let word = |right, has_prefix| match right {
        Right::Read => l.pick("read", "lire"),
        Right::Write => l.pick("write", "écrire"),
        Right::Delete => l.pick("delete", "supprimer"),
        Right::List => l.pick("list", "lister"),
        Right::DeleteVersions => {
            l.pick("delete unlocked versions", "supprimer les versions non verrouillées")
        }
        // A right for a prefix does not cover the bucket's settings.
        Right::Configure if has_prefix => {
            l.pick("delete unlocked versions", "supprimer les versions non verrouillées")
        }
        Right::Configure => l.pick("configure", "configurer"),
        Right::Lock => l.pick("lock", "verrouiller"),
        Right::Bypass => l.pick("lift locks", "lever des verrous"),
        Right::Unspecified => l.pick("unknown", "inconnu"),
    };
    html! {
        @for grant in &key.grants {
            (name(buckets::one_or_all(l, &grant.bucket)))
            @if !grant.prefix.is_empty() { "/" (name(&String::from_utf8_lossy(&grant.prefix))) }
            small { (grant.rights().map(|right| word(right, !grant.prefix.is_empty())).collect::<Vec<_>>().join(", ")) }
        }
        @if !key.networks.is_empty() { small { (l.pick("only from ", "seulement depuis ")) (name(&key.networks.join(", "))) } }
    }
}

fn validity(page: &Page<'_>, key: &AccessKey) -> Markup {
    let l = page.language;
    html! {
        @if key.expires_ms == 0 { (l.pick("No end", "Sans limite")) } @else { (page.date(key.expires_ms)) }
        " "
        @if key.suspended_ms != 0 {
            (badge(Tone::Bad, l.pick("Suspended", "Suspendue")))
        } @else if (1..=page.overview.now_ms).contains(&key.expires_ms) {
            (badge(Tone::Bad, l.pick("Ended", "Expirée")))
        } @else if page.overview.key_notices.iter().any(|notice| notice.id == key.id) {
            (badge(Tone::Warning, l.pick("Ends soon", "Expire bientôt")))
        }
    }
}

/// A gateway reports the use of a key every five minutes, so the time may lie before an attack that this key has just made.
fn last_use_note(l: Language) -> Markup {
    html! { small { (l.pick(
        "The last use is recorded only every five minutes. So a time just before an attack does not clear a key.",
        "La dernière utilisation n’est relevée que toutes les cinq minutes. Une heure antérieure de peu à une attaque ne met donc pas une clé hors de cause.",
    )) } }
}

fn last_use(page: &Page<'_>, key: &AccessKey) -> Markup {
    match &key.last_use {
        Some(last) => html! { (page.time(last.time_ms)) small { (name(&last.address)) } },
        None => html! { (page.language.pick("None recorded", "Aucune connue")) },
    }
}
