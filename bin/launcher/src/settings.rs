//! Reads, changes and writes TOML files.

use std::path::Path;

use anyhow::Context;
use serde::Serialize;
use toml::{Table, Value};

/// Reads a file.
///
/// # Errors
///
/// When the file cannot be read, or is not TOML.
pub fn read_toml(file: &Path) -> anyhow::Result<Table> {
    let text = os::text::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    text.parse().with_context(|| file.display().to_string())
}

/// Writes a file, as a whole or not at all.
///
/// # Errors
///
/// When the file cannot be written.
pub fn write_toml(file: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    let text = toml::to_string_pretty(value).context("cannot write TOML")?;
    Ok(os::ca::replace(file, text.as_bytes(), 0o666)?)
}

/// Adds or replaces the keys of `settings`. A table that meets a list of tables changes each of them.
pub(crate) fn merge(config: &mut Table, settings: &Table) {
    for (key, new) in settings {
        match (config.get_mut(key), new) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (Some(Value::Array(list)), Value::Table(new)) => {
                list.iter_mut().filter_map(Value::as_table_mut).for_each(|old| merge(old, new));
            }
            _ => drop(config.insert(key.clone(), new.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use toml::toml;

    use super::*;

    #[test]
    fn settings_replace_only_their_own_keys() {
        let mut config =
            toml! { node = { id = 1, rack = "a", disk = [{ name = "x" }, { name = "y", capacity = 1 }] } };
        merge(
            &mut config,
            &toml! { node = { rack = "b", disk = { capacity = 2 } } network = { tcp = false } },
        );
        let expected = toml! {
            node = { id = 1, rack = "b", disk = [{ name = "x", capacity = 2 }, { name = "y", capacity = 2 }] }
            network = { tcp = false }
        };
        assert_eq!(config, expected);
    }
}
