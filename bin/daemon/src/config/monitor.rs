//! The section `[monitor]`.

use std::path::PathBuf;

use proto::InvalidInput;
use serde::{Deserialize, Serialize};

use super::check_address;

/// The addresses of the metrics and of the status page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[allow(missing_docs, reason = "docs/reference/configuration.md explains each key")]
pub struct Monitor {
    pub metrics: Option<String>,
    pub page: Option<String>,
    pub page_certificate: Option<PathBuf>,
    pub page_key: Option<PathBuf>,
}

impl Monitor {
    /// The paths of the section, each with its key.
    pub fn paths(&mut self) -> impl Iterator<Item = (&str, &mut PathBuf)> {
        let paths = [
            ("monitor.page_certificate", &mut self.page_certificate),
            ("monitor.page_key", &mut self.page_key),
        ];
        paths.into_iter().filter_map(|(key, path)| Some((key, path.as_mut()?)))
    }

    /// Checks the section of a daemon. Only a metadata server `has_page`.
    ///
    /// # Errors
    ///
    /// When an address is invalid, or a key would have no effect.
    pub fn check(&self, has_page: bool) -> Result<(), InvalidInput> {
        for (key, address) in [("monitor.metrics", &self.metrics), ("monitor.page", &self.page)] {
            address.iter().try_for_each(|address| check_address(key, address))?;
        }
        match (&self.page, &self.page_certificate, &self.page_key) {
            (Some(_), ..) if !has_page => {
                Err(InvalidInput::new("monitor.page: only metadata servers serve the page"))
            }
            (_, None, None) | (Some(_), Some(_), Some(_)) => Ok(()),
            _ => Err(InvalidInput::new(
                "monitor.page_certificate and monitor.page_key must be set together, and they require monitor.page",
            )),
        }
    }
}
