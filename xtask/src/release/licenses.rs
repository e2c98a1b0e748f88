//! The licences of the libraries in the programs. Most of them demand that their text accompanies each copy of a program.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::Context;

use super::libraries::{Bundled, Crate, Libraries};

/// Crates keep their licences in files whose names begin with one of these words.
const FILE_NAMES: [&str; 5] = ["copying", "copyright", "licence", "license", "notice"];

/// One text with the licences of all libraries. Libraries with equal licence files share a section.
pub(crate) fn text(libraries: &Libraries) -> anyhow::Result<String> {
    let mut page =
        "Cadole's programs contain the following libraries. The texts of their licences follow the list.\n\n"
            .to_owned();
    let mut users: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (package, _) in libraries.crates.values().filter(|(package, _)| package.source.is_some()) {
        let Crate { name, version, license, repository, .. } = package;
        let facts = [license, repository].into_iter().flatten().map(String::as_str);
        page += &format!("{name} {version}: {}\n", Vec::from_iter(facts).join("; "));
        for file in files_of(package)? {
            let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
            let names = users.entry(String::from_utf8_lossy(&bytes).trim().to_owned()).or_default();
            if !names.contains(&name.as_str()) {
                names.push(name);
            }
        }
    }
    for (license, names) in users {
        page += &format!("\n{}\nFor: {}\n\n{license}\n", "=".repeat(80), names.join(", "));
    }
    Ok(page)
}

fn files_of(package: &Crate) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(package.dir())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if FILE_NAMES.iter().any(|word| name.starts_with(word)) && entry.path().is_file() {
            files.push(entry.path());
        }
    }
    if let Some(bundled) = Bundled::of(package) {
        files.extend(bundled.license_files.iter().map(|file| package.dir().join(file)));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use support::run::Profile;

    /// The text has the notices of crates and of the libraries within crates.
    #[test]
    fn copyright_notices_are_included() -> anyhow::Result<()> {
        let text = text(&Libraries::of_programs(Profile::Release)?)?;
        for notice in ["Tokio Contributors", "The LevelDB Authors", "Daan Leijen"] {
            assert!(text.contains(notice), "{notice}");
        }
        Ok(())
    }
}
