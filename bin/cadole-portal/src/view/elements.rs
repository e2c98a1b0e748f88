//! Small elements that several pages use.

use maud::{Markup, Render, html};
use proto::text::printable;

use crate::failure::Failure;
use crate::language::Language;

/// The colour of an element. Its text always says the same.
#[derive(Clone, Copy)]
pub(crate) enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl Render for Tone {
    fn render_to(&self, class: &mut String) {
        class.push_str(match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
        });
    }
}

/// Text that a user has chosen. It can neither hide nor reorder the text around it.
pub(crate) fn name(text: &str) -> Markup {
    html! { bdi { (printable(text)) } }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    html! { span.badge.(tone) { (text) } }
}

pub(crate) fn notice(tone: Tone, title: &str, body: impl Render) -> Markup {
    html! { div.notice.(tone) { strong { (title) } p { (body) } } }
}

/// A link in a row of a table. Screen readers also hear the subject of the row.
pub(crate) fn action(href: &str, label: &str, subject: &str) -> Markup {
    html! { a.action href=(href) { (label) span.spoken { " " (name(subject)) } } }
}

/// The gateway's English explanation of a failure, if it helps.
pub(crate) fn detail(l: Language, failure: &Failure) -> Markup {
    html! {
        @if let Some(detail) = failure.detail() {
            small { (l.pick("Detail: ", "Détail technique : ")) span lang="en" { (name(detail)) } }
        }
    }
}

/// A table whose first column names the rows. Empty columns are left out. On a narrow screen, each row becomes a card.
pub(crate) fn table<const N: usize>(
    caption: &str,
    columns: [&str; N],
    rows: impl Iterator<Item = [Markup; N]>,
) -> Markup {
    let rows: Vec<_> = rows.collect();
    let used: Vec<_> = (0..N).filter(|&index| rows.iter().any(|row| !row[index].0.is_empty())).collect();
    html! {
        table {
            caption.spoken { (caption) }
            thead { tr { @for &index in &used { th scope="col" { (columns[index]) } } } }
            tbody {
                @for row in rows {
                    tr {
                        @for &index in &used {
                            @if index == 0 { th scope="row" { (row[index]) } }
                            @else { td data-label=(columns[index]) { div { (row[index]) } } }
                        }
                    }
                }
            }
        }
    }
}

/// Labels with their values.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Markup)>) -> Markup {
    html! { dl.facts { @for (label, value) in facts { div { dt { (label) } dd { (value) } } } } }
}

/// A value to copy. The keyboard can reach it and select it.
pub(crate) fn copyable(id: &str, label: &str, value: &str) -> Markup {
    html! {
        div.field {
            label for=(id) { (label) }
            textarea id=(id) readonly rows=(value.lines().count() + 1) spellcheck="false" autocomplete="off" translate="no" { (value) }
        }
    }
}
