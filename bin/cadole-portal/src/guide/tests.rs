//! The rendering of the guide, and its agreement with the portal.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use percent_encoding::percent_decode_str;
use pulldown_cmark::{Event, Parser, Tag};

use super::*;

const ADDRESS: &str = "https://portal.example.org";

fn rendered(markdown: &str) -> String {
    markdown::render(markdown, &[("Nom", "<A & B>")], served_url).body.into_string().replace('\n', "")
}

/// Each text between `open` and the next `close`.
fn between<'a>(text: &'a str, open: &str, close: &str) -> Vec<&'a str> {
    text.split(open).skip(1).map(|rest| rest.split_once(close).unwrap().0).collect()
}

/// The code of the portal in this folder, without its tests and without the guide's own menu.
fn code_in(folder: &Path) -> String {
    let mut code = String::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("guide") {
            code += &code_in(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            code += fs::read_to_string(&path).unwrap().split("#[cfg(test)]").next().unwrap();
        }
    }
    code
}

/// Anchors keep their accents, lose their punctuation, and get a number if they repeat.
#[test]
fn headings_have_the_anchors_of_a_forge() {
    let page = rendered(
        "# Attaque\u{a0}: la fiche d’urgence\n## 1. Créer la `clé`\n## Où, et *quand* ?\n## Fin\n## Fin",
    );
    let expected = ["attaque-la-fiche-durgence", "1-créer-la-clé", "où-et-quand-", "fin", "fin-1"];
    assert_eq!(between(&page, "id=\"", "\""), expected);
}

/// A link to a chapter leads to its page in the portal, and any other link becomes plain text.
#[test]
fn links_stay_in_the_portal() {
    for (link, expected) in [
        ("[a](README.md)", r#"<a href="/guide/">a</a>"#),
        ("[a](rgpd.md#fin)", r#"<a href="/guide/rgpd#fin">a</a>"#),
        ("[a](#fin) [*b*](../users/portal.md)", r##"<a href="#fin">a</a> <em>b</em>"##),
        ("[a](../README.md) [b](https://example.org)", "a b"),
    ] {
        assert_eq!(rendered(link), format!("<p>{expected}</p>"));
    }
}

/// Each cell knows its column, also in a second table. No cell has a style, which the policy of the pages would refuse.
#[test]
fn cells_carry_the_heading_of_their_column() {
    let page = rendered("| x | y |\n| - | - |\n| 1 | 2 |\n\n| a | \"*b*\" |\n| - | -: |\n| c | d |");
    let second = r#"<table><thead><tr><th scope="col">a</th><th scope="col">"<em>b</em>"</th></tr></thead><tbody><tr><th scope="row">c</th><td data-label="&quot;b&quot;"><div>d</div></td></tr></tbody></table>"#;
    assert!(page.ends_with(second), "{page}");
}

/// Blanks become lines or known values, except in code. Neither a value nor a page can add HTML.
#[test]
fn blanks_are_filled_and_html_stays_text() {
    for (markdown, expected) in [
        ("Nom\u{a0}: ________", "<p>Nom\u{a0}: <strong>&lt;A &amp; B&gt;</strong></p>"),
        ("Le _____ à _____.", r#"<p>Le <span class="blank"></span> à <span class="blank"></span>.</p>"#),
        ("```\n_____\n```", "<pre><code>_____</code></pre>"),
        ("a <b>c", "<p>a &lt;b&gt;c</p>"),
    ] {
        assert_eq!(rendered(markdown), expected);
    }
}

/// The attack sheet has the portal's address, and the contact of support if the operators have configured one.
#[test]
fn the_attack_sheet_has_the_contacts() {
    for (support, expected) in [(Some("03 53"), "<strong>03 53</strong>"), (None, r#"<span class="blank">"#)]
    {
        let guide = Guide::with_contacts(ADDRESS, support);
        let sheet = &guide.find("/guide/attaque").unwrap().1.body.0;
        assert!(sheet.contains(&format!("{SUPPORT_LABEL}\u{a0}: {expected}")), "{sheet}");
        assert!(sheet.contains(ADDRESS), "{sheet}");
    }
}

/// The portal serves each file of `docs/fr`.
#[test]
fn no_page_is_left_out() {
    let folder = fs::read_dir("../../docs/fr").unwrap();
    let files = BTreeSet::from_iter(folder.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    assert_eq!(files, BTreeSet::from(CHAPTERS.map(|chapter| chapter.file.to_owned())));
}

/// No link of the guide is lost, and each leads to a served page and to one of its headings.
#[test]
fn each_link_resolves() {
    let guide = Guide::with_contacts(ADDRESS, None);
    for (chapter, document) in &guide.0 {
        let file = chapter.file;
        assert!(!document.title.is_empty(), "{file} has no title");
        let written = Parser::new(chapter.markdown).filter(|it| matches!(it, Event::Start(Tag::Link { .. })));
        let links = between(&document.body.0, "href=\"", "\"");
        assert_eq!(links.len(), written.count(), "{file} links to a page that the portal does not serve");
        for link in links {
            let Some((path, anchor)) = link.split_once('#') else {
                assert!(guide.find(link).is_some(), "{file}: {link}");
                continue;
            };
            let target = if path.is_empty() { document } else { &guide.find(path).unwrap().1 };
            let anchor = percent_decode_str(anchor).decode_utf8().unwrap();
            assert!(between(&target.body.0, "id=\"", "\"").contains(&&*anchor), "{file}: {link}");
        }
    }
}

/// Each label that the guide quotes is a whole text of the portal, so nobody can rename a button and forget the guide.
#[test]
fn each_quoted_label_is_in_the_portal() {
    let plain = |text: &str| Vec::from_iter(text.replace("\\u{a0}", " ").split_whitespace()).join(" ");
    let code = plain(&code_in(Path::new("src")));
    let mut missing = Vec::new();
    for chapter in CHAPTERS {
        let labels = between(chapter.markdown, "«", "»");
        assert!(!labels.is_empty(), "{} quotes no label", chapter.file);
        for label in labels.into_iter().map(plain) {
            // A text may end with a space before a name, or be quoted by the portal itself.
            let forms = [format!("\"{label}\""), format!("\"{label} \""), format!("« {label} »")];
            if !forms.iter().any(|form| code.contains(form)) {
                missing.push((chapter.file, label));
            }
        }
    }
    assert!(missing.is_empty(), "the portal has no such texts: {missing:#?}");
}
