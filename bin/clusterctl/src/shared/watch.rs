//! Redraws a view of the cluster for `--watch`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use proto::text::with_causes;
use serde::Serialize;

use super::output::{Format, line, note, sorted_json, write};

/// The time between two looks of `--watch`.
const REFRESH: Duration = Duration::from_secs(2);
/// Moves the cursor to the top, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// One look at the cluster.
pub(crate) struct View<T> {
    pub(crate) json: T,
    pub(crate) text: String,
    /// Nothing is under way that is worth watching.
    pub(crate) is_at_rest: bool,
}

/// Shows the view again and again until it is at rest, and returns the last one. A pipe gets each view that differs from the one
/// before, and JSON is one line for each look. A look that fails is reported, and the next one follows, since a leader may change.
pub(crate) async fn watch<T: Serialize>(
    format: Format,
    look: impl AsyncFn() -> anyhow::Result<View<T>>,
) -> View<T> {
    let mut shown = String::new();
    loop {
        match look().await {
            Ok(view) => {
                let is_read = match format {
                    Format::Json => line(&sorted_json(&view.json).to_string()),
                    Format::Text if view.text == shown => true,
                    Format::Text if io::stdout().is_terminal() => {
                        write(format!("{CLEAR}{}\n", view.text).as_bytes())
                    }
                    Format::Text => line(&format!("{}\n", view.text)),
                };
                if view.is_at_rest || !is_read {
                    return view;
                }
                shown = view.text;
            }
            Err(error) => {
                note(&format!("clusterctl: {}; trying again", with_causes(error.as_ref())));
                shown.clear();
            }
        }
        tokio::time::sleep(REFRESH).await;
    }
}
