//! Forwards the log messages of the production code to the story of the run, and counts them as rare situations.

use std::cell::Cell;
use std::fmt::{Debug, Write};

use futures_util::FutureExt;
use simhost::{World, current_host};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::world::probes;

/// The crates whose log messages are forwarded.
const TARGETS: [&str; 8] = ["meta", "node", "store", "client", "env", "placement", "s3", "vault"];

/// The message with which a simulated store panics at a poisoned key.
pub const PLANTED_PANIC: &str = "a planted panic";

thread_local! {
    /// True while a checker runs production code. Its log messages are then ignored.
    static LOOKING: Cell<bool> = const { Cell::new(false) };
}

/// Runs production code for a checker, and ignores its log messages. Returns `None` if the code would wait; data at rest
/// can be read at once.
pub fn quietly<F: Future>(look: F) -> Option<F::Output> {
    let before = LOOKING.replace(true);
    let seen = look.now_or_never();
    LOOKING.set(before);
    seen
}

/// Forwards log messages to a world. Spans are disabled, because each message names its host, and entering and leaving
/// spans at each poll would cost more than the messages.
struct ToWorld(World);

/// Formats a log message as text.
struct Line {
    message: String,
    fields: Option<String>,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // Writing to a string cannot fail.
        if field.name() == "message" {
            _ = write!(self.message, "{value:?}");
        } else if let Some(fields) = &mut self.fields {
            _ = write!(fields, " {}={value:?}", field.name());
        }
    }
}

fn is_wanted(metadata: &Metadata<'_>) -> bool {
    let target = metadata.target().split("::").next().unwrap_or_default();
    metadata.is_event() && *metadata.level() <= Level::DEBUG && TARGETS.contains(&target)
}

impl Subscriber for ToWorld {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_wanted(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        is_wanted(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    /// Never called, because spans are disabled.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        if LOOKING.get() {
            return;
        }
        let fields = self.0.wants_story().then(String::new);
        let mut line = Line { message: String::new(), fields };
        event.record(&mut line);
        if line.message == meta::raft::BREACH_LOGGED && !format!("{event:?}").contains(PLANTED_PANIC) {
            // The cluster survives a breach, but the run has found a bug.
            unreachable!("{event:?}");
        }
        if let Some(probe) = probes::of_log(&line.message) {
            self.0.probe(probe);
        }
        let level = event.metadata().level();
        self.0
            .tell(current_host(), || format!("{level} {}{}", line.message, line.fields.unwrap_or_default()));
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Forwards the log messages of this thread to the world until the guard is dropped.
pub fn into_world(world: &World) -> tracing::subscriber::DefaultGuard {
    tracing::subscriber::set_default(ToWorld(world.clone()))
}
