//! Turns a page of the guide into HTML.
//!
//! The same files are read on a forge, so headings get the anchors that a forge gives them. Tables get the form of
//! [`table`](crate::view::elements::table), whose rows become cards on a phone. HTML in a file is shown as text.

use std::collections::BTreeMap;

use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd, TextMergeStream};

/// A run of underscores that begins like this is a blank, to be filled in by hand.
const BLANK: &str = "____";

/// A rendered page.
pub(crate) struct Document {
    /// The text of its main heading.
    pub(crate) title: String,
    pub(crate) body: Markup,
}

/// Renders a page.
///
/// `known` has labels and their values: a value takes the place of the blank in a paragraph `label : ____`. `url_of` gives the
/// address for the target of a link. A link without an address becomes plain text.
pub(super) fn render(markdown: &str, known: &[(&str, &str)], url_of: fn(&str) -> Option<String>) -> Document {
    let events = Vec::from_iter(TextMergeStream::new(Parser::new_ext(markdown, Options::ENABLE_TABLES)));
    let mut title = String::new();
    let mut anchors = Anchors::default();
    let mut table = Table::default();
    let mut is_in_link = false;
    let mut is_in_code = false;
    let mut output = Vec::new();
    for (index, event) in events.iter().enumerate() {
        let following = &events[index + 1..];
        let event = match event.clone() {
            Event::Start(Tag::Heading { level, classes, attrs, .. }) => {
                let text = text_until(following, TagEnd::Heading(level));
                let id = Some(anchors.add(&text).into());
                if level == HeadingLevel::H1 {
                    title = text;
                }
                Event::Start(Tag::Heading { level, id, classes, attrs })
            }
            Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
                let Some(url) = url_of(&dest_url) else { continue };
                is_in_link = true;
                Event::Start(Tag::Link { link_type, dest_url: url.into(), title, id })
            }
            Event::End(TagEnd::Link) if !is_in_link => continue,
            event @ Event::End(TagEnd::Link) => {
                is_in_link = false;
                event
            }
            event @ (Event::Start(Tag::CodeBlock(_)) | Event::End(TagEnd::CodeBlock)) => {
                is_in_code = matches!(event, Event::Start(_));
                event
            }
            Event::Text(text) if !is_in_code && text.contains(BLANK) => {
                Event::InlineHtml(with_blanks(&text, known).into_string().into())
            }
            Event::Html(text) | Event::InlineHtml(text) => Event::Text(text),
            event => table.rewrite(event, following),
        };
        output.push(event);
    }
    let mut body = String::new();
    pulldown_cmark::html::push_html(&mut body, output.into_iter());
    Document { title, body: PreEscaped(body) }
}

/// The text of these events, up to the end of the element that they are in.
fn text_until(events: &[Event<'_>], end: TagEnd) -> String {
    let mut text = String::new();
    for event in events {
        match event {
            Event::End(tag) if *tag == end => break,
            Event::Text(part) | Event::Code(part) => text.push_str(part),
            _ => {}
        }
    }
    text
}

/// Draws each blank as a line, since a screen reader would spell out its underscores.
fn with_blanks(text: &str, known: &[(&str, &str)]) -> Markup {
    let Some((before, rest)) = text.split_once(BLANK) else { return html! { (text) } };
    let label = before.trim_end().trim_end_matches(':').trim_end();
    let value = known.iter().find(|(known_label, _)| *known_label == label);
    html! {
        (before)
        @if let Some((_, value)) = value { strong { (value) } } @else { span.blank {} }
        (with_blanks(rest.trim_start_matches('_'), known))
    }
}

/// How often each anchor has occurred in a page.
#[derive(Default)]
struct Anchors(BTreeMap<String, usize>);

impl Anchors {
    /// The anchor of the next heading: its text in lower case, without punctuation, and with a hyphen for each space.
    fn add(&mut self, heading: &str) -> String {
        let mut anchor = heading.to_lowercase().replace(' ', "-");
        anchor.retain(|character| character.is_alphanumeric() || "-_".contains(character));
        let count = self.0.entry(anchor.clone()).or_default();
        *count += 1;
        match *count - 1 {
            0 => anchor,
            earlier => format!("{anchor}-{earlier}"),
        }
    }
}

/// The position in a table.
#[derive(Default)]
struct Table {
    headings: Vec<String>,
    /// `None` in the head of the table.
    column: Option<usize>,
}

impl Table {
    /// Replaces the tags of a cell. A phone shows no head, so each cell of the body carries the heading of its column.
    fn rewrite<'a>(&mut self, event: Event<'a>, following: &[Event<'_>]) -> Event<'a> {
        match event {
            Event::Start(Tag::TableHead) => *self = Self::default(),
            Event::Start(Tag::TableRow) => self.column = Some(0),
            Event::Start(Tag::TableCell) => return Event::InlineHtml(self.open_cell(following).into()),
            Event::End(TagEnd::TableCell) => return Event::InlineHtml(self.close_cell().into()),
            _ => {}
        }
        event
    }

    fn open_cell(&mut self, following: &[Event<'_>]) -> String {
        match self.column {
            None => {
                self.headings.push(text_until(following, TagEnd::TableCell));
                r#"<th scope="col">"#.to_owned()
            }
            Some(0) => r#"<th scope="row">"#.to_owned(),
            Some(column) => {
                let heading = html! { (self.headings.get(column).map_or("", String::as_str)) };
                format!(r#"<td data-label="{}"><div>"#, heading.into_string())
            }
        }
    }

    fn close_cell(&mut self) -> &'static str {
        let Some(column) = &mut self.column else { return "</th>" };
        let tags = if *column == 0 { "</th>" } else { "</div></td>" };
        *column += 1;
        tags
    }
}
