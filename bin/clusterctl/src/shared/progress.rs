//! Progress bars on the terminal. Without a terminal nothing is shown.
//!
//! A bar is also cleared when its last clone is dropped, so a function may return an error before it finishes its bar.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use proto::printable;

const BYTES: &str =
    "{msg} {wide_bar} {decimal_bytes}/{decimal_total_bytes}, {decimal_bytes_per_sec}, {eta} left";
const COUNT: &str = "{msg} {wide_bar} {pos}/{len}, {eta} left";
const TICK: Duration = Duration::from_millis(200);

/// A bar for `bytes` bytes.
pub(crate) fn bar(what: &str, bytes: u64) -> ProgressBar {
    styled(what, bytes, BYTES)
}

/// A bar for `count` items.
pub(crate) fn counter(what: &str, count: u64) -> ProgressBar {
    styled(what, count, COUNT)
}

/// A spinner for work of unknown length.
pub(crate) fn spinner(what: &str) -> ProgressBar {
    let spinner = ProgressBar::new_spinner().with_message(printable(what).into_owned());
    spinner.enable_steady_tick(TICK);
    spinner
}

/// A spinner for a transfer of unknown length.
pub(crate) fn transfer(what: &str) -> ProgressBar {
    let bar = styled(what, 0, "{spinner} {msg} {decimal_bytes}, {decimal_bytes_per_sec}");
    // Without a length, the position stays when the bar is finished.
    bar.unset_length();
    bar
}

fn styled(what: &str, length: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(length).with_message(printable(what).into_owned());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(TICK);
    bar
}
