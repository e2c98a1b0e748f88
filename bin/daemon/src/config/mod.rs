//! The parser of configuration files, and the sections that all daemons have.

pub mod machine;
mod monitor;
pub mod page;

use proto::InvalidInput;
use serde::{Deserialize, Serialize};

pub use self::monitor::Monitor;

/// openraft warns at each heartbeat to an unreachable peer. The daemon itself reports such peers more clearly. At the level `info`, s3s
/// logs nothing, but opens spans for each request.
pub const DEFAULT_LOG: &str = "info,openraft=error,s3s=warn";

/// The log settings.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// `error`, `warn`, `info`, `debug`, or a filter such as `info,meta=debug`.
    pub level: String,
    /// `text`: one line for operators. `json`: one JSON object for programs.
    pub format: LogFormat,
}

impl Default for Log {
    fn default() -> Self {
        Self { level: DEFAULT_LOG.to_owned(), format: LogFormat::Text }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For operators.
    Text,
    /// For programs.
    Json,
}

/// Checks that the value of a key has the form `host:port`.
///
/// # Errors
///
/// A text for the user, with the key.
pub fn check_address(key: &str, address: &str) -> Result<(), InvalidInput> {
    proto::check_address(address).map_err(|error| InvalidInput::new(format!("{key}: {error}")))
}

/// Parses TOML. The error names the line and, for an unknown key, the most similar known key.
///
/// # Errors
///
/// A text for the user, with the line.
pub fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let hint =
            suggestion(error.message()).map(|key| format!("did you mean `{key}`?")).unwrap_or_default();
        os::text::typographic_mistake(text).unwrap_or_else(|| format!("{error}{hint}"))
    })
}

/// Returns the expected key that is most similar to the unknown one. Serde writes "unknown field `a`, expected one of
/// `b`, `c`".
fn suggestion(message: &str) -> Option<&str> {
    let mut quoted = message.split('`').skip(1).step_by(2);
    let unknown = quoted.next().filter(|_| message.starts_with("unknown"))?;
    quoted
        .map(|known| (strsim::damerau_levenshtein(unknown, known), known))
        .min()
        .filter(|(distance, _)| *distance <= 3)
        .map(|(_, known)| known)
}
