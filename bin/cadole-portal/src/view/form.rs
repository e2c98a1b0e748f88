//! Forms. After a mistake they keep their entries, and mark the wrong field.

use env::Rng;
use maud::{Markup, html};
use os::rng::OsRng;

use crate::failure::Failure;
use crate::identity::Session;
use crate::web::fields::Fields;

/// The value of a list in which nothing is chosen yet. It is no valid name, and the empty value stands for all names.
pub(crate) const NOT_CHOSEN: &str = "?";

/// A form with the session's token, and with a number that prevents a second submission.
pub(crate) fn post(session: &Session, action: &str, content: &Markup) -> Markup {
    html! {
        form method="post" action=(action) {
            input type="hidden" name="csrf" value=(session.csrf_token);
            input type="hidden" name="form" value=(OsRng::new().below(u64::MAX) + 1);
            (content)
        }
    }
}

/// One field of a form.
pub(crate) struct Field<'a> {
    name: &'a str,
    label: &'a str,
    hint: &'a str,
    entries: &'a Fields,
    mistake: Option<&'a str>,
    is_required: bool,
}

impl<'a> Field<'a> {
    pub(crate) fn new(name: &'a str, label: &'a str, entries: &'a Fields, failure: Option<&Failure>) -> Self {
        let mistake = match failure {
            Some(Failure::Field { name: wrong, message }) if *wrong == name => Some(*message),
            _ => None,
        };
        Self { name, label, hint: "", entries, mistake, is_required: true }
    }

    pub(crate) fn hint(self, hint: &'a str) -> Self {
        Self { hint, ..self }
    }

    pub(crate) fn optional(self) -> Self {
        Self { is_required: false, ..self }
    }

    /// An `input` of this type.
    pub(crate) fn input(&self, kind: &str, default: &str) -> Markup {
        self.labelled(&html! {
            input id=(self.name) name=(self.name) type=(kind) value=(self.entries.get_or(self.name, default))
                step=[(kind == "time").then_some(1)] required[self.is_required] autocomplete="off" autocapitalize="none"
                aria-describedby=(self.help_id()) aria-invalid=[self.mistake.map(|_| "true")];
        })
    }

    /// A box that sends `yes`. A hidden field tells an unchecked box from one of another form on the page.
    pub(crate) fn checkbox(&self, default: bool) -> Markup {
        let marker = format!("{}-shown", self.name);
        let is_checked = if self.entries.has(&marker) { self.entries.has(self.name) } else { default };
        html! {
            div.field {
                input type="hidden" name=(marker) value="yes";
                @if let Some(mistake) = self.mistake { p.mistake { (mistake) } }
                label.choice for=(self.name) {
                    input id=(self.name) type="checkbox" name=(self.name) value="yes" checked[is_checked];
                    span { (self.label) " " small { (self.hint) } }
                }
            }
        }
    }

    /// A group of boxes that send `yes`. Each has its own name, its label, and whether it is checked.
    pub(crate) fn checkboxes(&self, boxes: impl Iterator<Item = (String, Markup, bool)>) -> Markup {
        html! {
            fieldset.field id=(self.name) aria-describedby=(self.help_id()) {
                legend { (self.label) }
                (self.help())
                @for (name, label, is_checked) in boxes {
                    label.choice for=(name) {
                        input id=(name) type="checkbox" name=(name) value="yes" checked[is_checked];
                        span { (label) }
                    }
                }
            }
        }
    }

    /// A list of names, after an entry with an empty value that stands for all of them.
    pub(crate) fn select(&self, all: &str, names: &[String]) -> Markup {
        self.labelled(&html! {
            select id=(self.name) name=(self.name) aria-describedby=(self.help_id()) aria-invalid=[self.mistake.map(|_| "true")] {
                option value="" { (all) }
                @for name in names { option selected[name == self.entries.get(self.name)] { (name) } }
            }
        })
    }

    /// The same without a default: the list begins with `prompt`, which sends [`NOT_CHOSEN`], and ends with `all`.
    pub(crate) fn select_explicitly(&self, prompt: &str, names: &[String], all: &str) -> Markup {
        let entry = self.entries.get_or(self.name, NOT_CHOSEN);
        self.labelled(&html! {
            select id=(self.name) name=(self.name) aria-describedby=(self.help_id()) aria-invalid=[self.mistake.map(|_| "true")] {
                option value=(NOT_CHOSEN) { (prompt) }
                @for name in names { option selected[name == entry] { (name) } }
                option value="" selected[entry.is_empty()] { (all) }
            }
        })
    }

    /// Radio buttons, each with its value, label and explanation. The first one is the default.
    pub(crate) fn choices(&self, choices: &[(&str, &str, &str)]) -> Markup {
        self.choices_with("", choices)
    }

    /// The same with another default.
    pub(crate) fn choices_with(&self, default: &str, choices: &[(&str, &str, &str)]) -> Markup {
        let entry = self.entries.get_or(self.name, default);
        let chosen = choices.iter().position(|choice| choice.0 == entry).unwrap_or(0);
        html! {
            fieldset.field id=(self.name) aria-describedby=(self.help_id()) {
                legend { (self.label) }
                (self.help())
                @for (index, (value, label, explanation)) in choices.iter().enumerate() {
                    @let id = format!("{}-{value}", self.name);
                    label.choice for=(id) {
                        input id=(id) type="radio" name=(self.name) value=(value) checked[index == chosen];
                        span { (label) " " small { (explanation) } }
                    }
                }
            }
        }
    }

    fn labelled(&self, control: &Markup) -> Markup {
        html! { div.field { label for=(self.name) { (self.label) } (self.help()) (control) } }
    }

    fn help(&self) -> Markup {
        html! {
            div id=(self.help_id()) {
                @if !self.hint.is_empty() { small { (self.hint) } }
                @if let Some(mistake) = self.mistake { p.mistake { (mistake) } }
            }
        }
    }

    fn help_id(&self) -> String {
        format!("{}-help", self.name)
    }
}
