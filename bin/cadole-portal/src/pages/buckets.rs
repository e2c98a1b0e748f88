//! The buckets of a tenant, with their versioning and their locks.

use maud::{Markup, html};
use proto::BucketName;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    Bucket, LockMode, PortalBucket, PortalBuckets, PortalListBuckets, PortalProblem, Versioning,
};

use super::{Page, overview, publishing};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::Language;
use crate::view::elements::{Tone, action, badge, facts, name, table};
use crate::web::response::Outcome;

/// The most pages of buckets that a form or an export reads.
const PAGES_MAX: usize = 50;
/// Cadole accepts shorter names, but many S3 clients do not.
const NAME_BYTES_MIN: usize = 3;

pub(super) async fn list(page: &Page<'_>) -> Outcome {
    let (l, listed) = (page.language, read(page, page.entry("after").to_owned()).await?);
    let columns = l.pick(
        ["Bucket", "Content", "Versioning", "Lock", "Off-site copy"],
        ["Compartiment", "Contenu", "Versionnage", "Verrouillage", "Copie hors site"],
    );
    Ok(page.section(&html! {
        div.row {
            p { (l.pick(
                "A bucket holds the files of one program or one purpose.",
                "Un compartiment (« bucket ») regroupe les fichiers d’un logiciel ou d’un usage.",
            )) }
            @if page.administers() && !page.is_frozen() {
                a.button href=(page.url("buckets/new")) { (l.pick("Create a bucket", "Créer un compartiment")) }
            }
        }
        @if listed.buckets.is_empty() {
            p.card.empty { (l.pick("There is no bucket yet.", "Il n’y a pas encore de compartiment.")) }
        } @else {
            (table(l.pick("Buckets", "Compartiments"), columns, listed.buckets.iter().filter_map(|bucket| row(page, bucket))))
        }
        @if !listed.next.is_empty() {
            a href=(page.url_with("buckets", "after", &listed.next)) { (l.pick("Further buckets", "Compartiments suivants")) }
        }
    }))
}

pub(super) fn versioning_form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    page.entry("name").parse::<BucketName>().map_err(|_| PortalProblem::NotFound)?;
    let l = page.language;
    let title = l.pick("Enable versioning", "Activer le versionnage");
    let fields = html! {
        (page.hidden("name"))
        (facts([(l.pick("Bucket", "Compartiment"), name(page.entry("name")))]))
        p { (l.pick(
            "Each deleted or replaced file will stay as an older version, and count for your quota. The bucket’s settings limit how long. Versioning cannot be switched off here.",
            "Chaque fichier supprimé ou remplacé sera conservé comme ancienne version et comptera dans votre quota. Les réglages du compartiment en limitent la durée. Le versionnage ne pourra pas être désactivé ici.",
        )) }
    };
    Ok(page.form(title, "buckets/versioning", &fields, &html! { button { (title) } }))
}

pub(super) async fn enable_versioning(page: &Page<'_>) -> Outcome {
    page.change(Call::EnableVersioning(page.entry("name").to_owned())).await?;
    Ok(page.done("Versioning is enabled.", "Le versionnage est activé."))
}

/// The name of a new bucket in a field of the form.
pub(super) fn new_name(page: &Page<'_>, field: &'static str) -> Result<String, Failure> {
    let name = page.entry(field);
    if name.len() >= NAME_BYTES_MIN && name.parse::<BucketName>().is_ok() {
        return Ok(name.to_owned());
    }
    Err(page.mistake(
        field,
        "Use 3 to 63 characters from a–z, 0–9 and the hyphen. Begin and end with a letter or a digit.",
        "Utilisez de 3 à 63 caractères parmi a–z, 0–9 et le tiret. Commencez et terminez par une lettre ou un chiffre.",
    ))
}

/// The field `bucket`, which chooses one bucket or all.
pub(super) async fn choice(page: &Page<'_>, hint: &str) -> Result<Markup, Failure> {
    let l = page.language;
    let names: Vec<_> = all(page).await?.into_iter().map(|bucket| bucket.name).collect();
    Ok(page.field("bucket", l.pick("Bucket", "Compartiment")).hint(hint).select(one_or_all(l, ""), &names))
}

pub(super) fn one_or_all(l: Language, bucket: &str) -> &str {
    if bucket.is_empty() { l.pick("All buckets", "Tous les compartiments") } else { bucket }
}

pub(super) async fn all(page: &Page<'_>) -> Result<Vec<Bucket>, Failure> {
    Ok(listed(page).await?.into_iter().filter_map(|listed| listed.bucket).collect())
}

/// A bucket with all its settings.
pub(super) async fn one(page: &Page<'_>, name: &str) -> Result<Bucket, Failure> {
    name.parse::<BucketName>().map_err(|_| PortalProblem::NotFound)?;
    match page.read(Call::Bucket(name.to_owned())).await? {
        Answer::Bucket(bucket) => Ok(bucket),
        _ => Err(unexpected()),
    }
}

/// The names of the buckets that have expiry rules.
pub(super) async fn with_expiry(page: &Page<'_>) -> Result<Vec<String>, Failure> {
    let listed = listed(page).await?.into_iter().filter(|listed| listed.expiry_rules > 0);
    Ok(listed.filter_map(|listed| Some(listed.bucket?.name)).collect())
}

async fn listed(page: &Page<'_>) -> Result<Vec<PortalBucket>, Failure> {
    let (mut buckets, mut after) = (Vec::new(), String::new());
    for _ in 0..PAGES_MAX {
        let listed = read(page, after).await?;
        buckets.extend(listed.buckets);
        if listed.next.is_empty() {
            return Ok(buckets);
        }
        after = listed.next;
    }
    Err(Failure::Refused(
        PortalProblem::LimitReached,
        format!("this page reads at most {} buckets", buckets.len()),
    ))
}

async fn read(page: &Page<'_>, after: String) -> Result<PortalBuckets, Failure> {
    match page.read(Call::Buckets(PortalListBuckets { after })).await? {
        Answer::Buckets(buckets) => Ok(buckets),
        _ => Err(unexpected()),
    }
}

fn row(page: &Page<'_>, listed: &PortalBucket) -> Option<[Markup; 5]> {
    let (l, bucket) = (page.language, listed.bucket.as_ref()?);
    let quota = bucket.quota.unwrap_or_default();
    let quotas = [
        quota.bytes.map(|bytes| l.bytes(bytes)),
        quota.objects.map(|count| l.count(count, "version", "version")),
    ];
    let title = html! {
        (name(&bucket.name))
        @if bucket.encrypts { small { (l.pick("Encrypted by default", "Chiffré par défaut")) } }
        @if listed.expiry_rules > 0 { small { (l.pick("Expiry rules: ", "Règles d’expiration : ")) (listed.expiry_rules) } }
        (publishing::mark(l, bucket))
        @if page.administers() && page.has_self_service() {
            (action(&page.url_with("buckets/settings", "name", &bucket.name), l.pick("Settings", "Réglages"), &bucket.name))
        }
    };
    let content = html! {
        (l.bytes(bucket.bytes))
        small { (l.count(bucket.objects, "file", "fichier")) }
        @for quota in quotas.iter().flatten() { small { (l.pick("Quota: ", "Quota : ")) (quota) } }
    };
    Some([
        title,
        content,
        versioning(page, bucket),
        lock(page, bucket),
        html! { (overview::vault_age(page, listed.vault_point_ms)) },
    ])
}

fn versioning(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    html! {
        @match bucket.versioning() {
            Versioning::Enabled => (badge(Tone::Good, l.pick("On", "Activé"))),
            Versioning::Suspended => (badge(Tone::Warning, l.pick("Suspended", "Suspendu"))),
            Versioning::Never => (l.pick("Off", "Désactivé")),
        }
        @if bucket.older_versions > 0 { small { (l.pick("Older versions: ", "Anciennes versions : ")) (l.bytes(bucket.older_bytes)) } }
        @if bucket.versioning() != Versioning::Enabled && page.administers() && !page.is_frozen() {
            (action(&page.url_with("buckets/versioning", "name", &bucket.name), l.pick("Enable", "Activer"), &bucket.name))
        }
    }
}

fn lock(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let Some(lock) = &bucket.lock else { return html! { (l.pick("Off", "Désactivé")) } };
    html! {
        @if let Some(retention) = &lock.default_retention {
            (badge(Tone::Good, &l.duration(retention.period_ms)))
            small {
                @match retention.mode() {
                    LockMode::Compliance => (l.pick("Compliance: nobody can lift it", "Conformité : personne ne peut le lever")),
                    _ => (l.pick("Governance: a special right can lift it", "Gouvernance : un droit spécial peut le lever")),
                }
            }
        } @else {
            (badge(Tone::Neutral, l.pick("Set by the program", "Au choix du logiciel")))
        }
        @if lock.retained_until_ms > page.overview.now_ms {
            small { (l.pick("Locks end by ", "Fin des verrous d’ici le ")) (page.date(lock.retained_until_ms)) }
        }
        @if lock.holds > 0 { small { (l.pick("Legal holds: ", "Conservations légales : ")) (l.number(lock.holds)) } }
    }
}
