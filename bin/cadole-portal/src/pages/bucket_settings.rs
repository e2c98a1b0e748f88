//! The settings of one bucket. The portal changes its own expiry rule and its own CORS rule, and leaves those of programs.

use maud::{Markup, html};
use proto::portal::{ORIGINS_MAX, RULE_ID};
use proto::wire::portal_request::Call;
use proto::wire::{Bucket, PortalCors, PortalSetBucket, Versioning};
use reqwest::Url;

use super::{Page, buckets, publishing, routine, settings};
use crate::language::{DAY_MS, tr};
use crate::view::elements::{facts, name};
use crate::view::form;
use crate::web::response::Outcome;

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_self_service()?;
    let l = page.language;
    let bucket = buckets::one(page, page.entry("name")).await?;
    let content = html! {
        @if bucket.versioning() != Versioning::Never {
            (section(page, l.pick("Older versions", "Anciennes versions"), "buckets/keep", &keeping(page, &bucket)))
        }
        (section(page, l.pick("Public access", "Accès public"), "buckets/public", &publishing::fields(page, &bucket)))
        (section(page, l.pick("Use by web sites (CORS)", "Utilisation par des sites web (CORS)"), "buckets/cors", &origins(page, &bucket)))
        @if page.has_authors() {
            (section(page, l.pick("Routine and alarm", "Habitudes et alerte"), "buckets/routine", &routine::fields(page, &bucket)))
        }
        div.row {
            a href=(page.url("buckets")) { (l.pick("Back to the buckets", "Retour aux compartiments")) }
            a href=(page.url_with("buckets/delete", "name", &bucket.name)) { (l.pick("Delete this bucket", "Supprimer ce compartiment")) }
        }
    };
    let name = &bucket.name;
    Ok(page.respond(&tr!(l, "Settings of {name}", "Réglages de {name}"), &content))
}

fn section(page: &Page<'_>, title: &str, path: &str, fields: &Markup) -> Markup {
    let save = page.language.pick("Save", "Enregistrer");
    let content =
        html! { h2 { (title) } (page.hidden("name")) (fields) button { (save) span.spoken { " " (title) } } };
    html! { section.card.narrow { (form::post(page.session, &page.url(path), &content)) } }
}

/// Makes the change of a form, and returns to the settings.
pub(super) async fn save(page: &Page<'_>, change: PortalSetBucket) -> Outcome {
    let name = page.entry("name");
    page.change(Call::SetBucket(PortalSetBucket { name: name.to_owned(), ..change })).await?;
    let url = page.url_with("buckets/settings", "name", name);
    Ok(page.done_at(&url, "The setting is saved.", "Le réglage est enregistré."))
}

pub(super) fn keep_field(page: &Page<'_>, default: &str) -> Markup {
    let l = page.language;
    let hint = l.pick(
        "For example 90 days, 6 months or 1 year. Then they are deleted, which frees your quota. If this is empty, they stay for ever.",
        "Par exemple 90 jours, 6 mois ou 1 an. Elles sont ensuite supprimées, ce qui libère votre quota. Sans durée, elles restent indéfiniment.",
    );
    let label = l.pick("Keep older versions for", "Conserver les anciennes versions pendant");
    page.field("keep", label).optional().hint(hint).input("text", default)
}

fn keeping(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let own = bucket.expiry.iter().find(|rule| rule.id == RULE_ID && !rule.is_off && rule.older_after_ms > 0);
    let days =
        own.map(|rule| format!("{} {}", rule.older_after_ms.div_ceil(DAY_MS), l.pick("days", "jours")));
    let size = l.bytes(bucket.older_bytes);
    html! {
        p { (tr!(l, "They take {size} now. A locked version stays until its lock ends.", "Elles occupent actuellement {size}. Une version verrouillée reste jusqu’à la fin de son verrou.")) }
        @if bucket.lock.is_some() && bucket.default_retention().is_none() {
            p { strong { (l.pick("Leave this empty for Veeam, which deletes its versions itself.", "Laissez ce champ vide pour Veeam, qui supprime lui-même ses versions.")) } }
        }
        (keep_field(page, &days.unwrap_or_default()))
        @for rule in bucket.deleting_rules().filter(|rule| rule.id != RULE_ID) {
            p { (l.pick("A program has set this rule, which stays: ", "Un logiciel a créé cette règle, qui est maintenue : ")) (settings::describe_rule(l, rule)) }
        }
    }
}

pub(super) async fn set_keeping(page: &Page<'_>) -> Outcome {
    save(page, PortalSetBucket { keep_days: Some(page.days("keep")?.unwrap_or(0)), ..Default::default() })
        .await
}

fn origins(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let own = bucket.cors.iter().find(|rule| rule.id == RULE_ID);
    let others = bucket.cors.len() - usize::from(own.is_some());
    let hint = l.pick(
        "For example https://video.example.org. Separate several with spaces, or write * for all. This makes no file public.",
        "Par exemple https://video.example.org. Séparez-les par des espaces, ou écrivez * pour tous. Cela ne rend aucun fichier public.",
    );
    let sites = page.field(
        "origins",
        l.pick("Sites whose pages may load files", "Sites dont les pages peuvent charger des fichiers"),
    );
    let writes = page.field(
        "writes",
        l.pick("These pages may also send files", "Ces pages peuvent aussi envoyer des fichiers"),
    );
    html! {
        (sites.optional().hint(hint).input("text", &own.map(|rule| rule.origins.join(" ")).unwrap_or_default()))
        (writes.hint(l.pick("They still need an access key or a signed link.", "Il leur faut toujours une clé d’accès ou un lien signé."))
            .checkbox(own.is_some_and(|rule| rule.methods.iter().any(|method| method == "PUT"))))
        @if others > 0 { p { (tr!(l, "Further rules that a program has set stay: {others}.", "Autres règles créées par un logiciel, et maintenues : {others}.")) } }
    }
}

pub(super) async fn set_origins(page: &Page<'_>) -> Outcome {
    let words = page.entry("origins").split(|it: char| it.is_whitespace() || ",;".contains(it));
    let origins: Option<Vec<String>> = words.filter(|word| !word.is_empty()).map(origin).collect();
    let origins = origins.filter(|origins| origins.len() <= ORIGINS_MAX).ok_or_else(|| {
        page.mistake(
            "origins",
            "Enter at most 20 sites such as https://video.example.org, without a path.",
            "Saisissez au plus 20 sites, par exemple https://video.example.org, sans chemin.",
        )
    })?;
    let cors = Some(PortalCors { origins, writes: page.visit.fields.has("writes") });
    save(page, PortalSetBucket { cors, ..Default::default() }).await
}

/// A site as browsers name it: with a scheme, in lower case, and without a final slash.
fn origin(word: &str) -> Option<String> {
    if word == "*" {
        return Some(word.to_owned());
    }
    let url =
        Url::parse(&if word.contains("://") { word.to_owned() } else { format!("https://{word}") }).ok()?;
    let origin = url.origin().ascii_serialization();
    (["http", "https"].contains(&url.scheme()) && url.as_str() == format!("{origin}/")).then_some(origin)
}

pub(super) async fn deletion_form(page: &Page<'_>) -> Outcome {
    page.require_self_service()?;
    let l = page.language;
    let bucket = buckets::one(page, page.entry("name")).await?;
    let is_empty = bucket.objects + bucket.older_versions + bucket.upload_bytes == 0;
    let fields = html! {
        (page.hidden("name"))
        (facts([
            (l.pick("Bucket", "Compartiment"), name(&bucket.name)),
            (l.pick("Files", "Fichiers"), html! { (l.number(bucket.objects)) }),
            (l.pick("Older versions", "Anciennes versions"), html! { (l.number(bucket.older_versions)) }),
        ]))
        @if !is_empty {
            p { (l.pick(
                "Only an empty bucket can be deleted here. Delete its files with your program, and let the older versions expire: the bucket’s settings can shorten their time to one day. Or ask support.",
                "Seul un compartiment vide peut être supprimé ici. Supprimez ses fichiers avec votre logiciel, puis laissez expirer les anciennes versions : les réglages du compartiment peuvent ramener leur durée à un jour. Sinon, contactez l’assistance.",
            )) }
        }
    };
    let button = html! { @if is_empty { button.danger { (l.pick("Delete the bucket", "Supprimer le compartiment")) } } };
    Ok(page.form(
        l.pick("Delete this bucket?", "Supprimer ce compartiment ?"),
        "buckets/delete",
        &fields,
        &button,
    ))
}

pub(super) async fn delete(page: &Page<'_>) -> Outcome {
    page.change(Call::DeleteBucket(page.entry("name").to_owned())).await?;
    Ok(page.done("The bucket is deleted.", "Le compartiment est supprimé."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address from the browser's bar works, and a path is not dropped silently.
    #[test]
    fn origins_parse() {
        for typed in ["Video.Example.org", "https://video.example.org/", "https://video.example.org:443"] {
            assert_eq!(origin(typed).as_deref(), Some("https://video.example.org"));
        }
        assert_eq!(origin("*.example.org").as_deref(), Some("https://*.example.org"));
        assert_eq!(
            ["https://example.org/videos", "ftp://example.org", "https://a@example.org"].map(origin),
            [None, None, None]
        );
    }
}
