//! A configuration file that is changed key by key, so that its other keys and its comments stay.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, anyhow, ensure};
use os::file::NewFile;
use toml_edit::{DocumentMut, InlineTable, Item, TableLike, Value};

use crate::init::files::{Files, write};
use crate::init::systemd::Unit;

/// A key is written `key`, or `section.key`.
pub(super) struct Document {
    file: PathBuf,
    /// Empty for a new file.
    saved: String,
    content: DocumentMut,
}

impl Document {
    /// Reads the file, if it exists.
    pub(super) fn open(file: &Path) -> anyhow::Result<Self> {
        let mut text = String::new();
        if file.exists() {
            text = os::text::read(file).with_context(|| format!("{}: cannot be read", file.display()))?;
        }
        // This parser names typographic mistakes.
        daemon::config::parse::<toml::Table>(&text)
            .map_err(|error| anyhow!("{}: {error}", file.display()))?;
        let content: DocumentMut = text.parse().with_context(|| file.display().to_string())?;
        Ok(Self { file: file.to_owned(), saved: content.to_string(), content })
    }

    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    pub(super) fn is_new(&self) -> bool {
        self.saved.is_empty()
    }

    pub(super) fn is_changed(&self) -> bool {
        self.content.to_string() != self.saved
    }

    fn get(&self, key: &str) -> Option<&Item> {
        match key.split_once('.') {
            Some((section, key)) => self.content.get(section)?.get(key),
            None => self.content.get(key),
        }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// The path in this key, which is relative to the file.
    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        Some(self.file.with_file_name("").join(self.text(key)?))
    }

    pub(super) fn set(&mut self, key: &str, text: &str) -> anyhow::Result<()> {
        if self.text(key) == Some(text) { Ok(()) } else { self.insert(key, text.into()) }
    }

    /// Sets the key, unless the file has it.
    pub(super) fn propose(&mut self, key: &str, text: &str) -> anyhow::Result<()> {
        if self.has(key) { Ok(()) } else { self.set(key, text) }
    }

    /// Sets a path. One below the directory of the file is written relative to it, so that both can move together.
    pub(super) fn set_path(&mut self, key: &str, path: &Path) -> anyhow::Result<()> {
        let path = path.strip_prefix(self.file.with_file_name("")).unwrap_or(path);
        self.set(key, &path.to_string_lossy())
    }

    pub(super) fn set_list(&mut self, key: &str, texts: &[String]) -> anyhow::Result<()> {
        let present = self.get(key).and_then(Item::as_array);
        if present.is_some_and(|present| {
            present.iter().map(Value::as_str).eq(texts.iter().map(|text| Some(&**text)))
        }) {
            return Ok(());
        }
        self.insert(key, texts.iter().collect())
    }

    fn insert(&mut self, key: &str, value: Value) -> anyhow::Result<()> {
        let (table, key): (&mut dyn TableLike, _) = match key.split_once('.') {
            Some((section, key)) => (self.section(section)?, key),
            None => (self.content.as_table_mut(), key),
        };
        match table.get_mut(key).and_then(Item::as_value_mut) {
            Some(present) => {
                let comment = present.decor().clone();
                *present = value;
                *present.decor_mut() = comment;
            }
            None => drop(table.insert(key, value.into())),
        }
        Ok(())
    }

    fn section(&mut self, name: &str) -> anyhow::Result<&mut dyn TableLike> {
        let section = self.content.entry(name).or_insert_with(toml_edit::table).as_table_like_mut();
        section.with_context(|| format!("{}: {name} is not a section", self.file.display()))
    }

    /// Appends a `[[node.disk]]`, in the form that the other disks have.
    pub(super) fn add_disk(&mut self, name: &str, path: &Path) -> anyhow::Result<()> {
        let disk = InlineTable::from_iter([("name", name), ("path", &path.to_string_lossy())]);
        match self.section("node")?.entry("disk").or_insert_with(toml_edit::array) {
            Item::ArrayOfTables(disks) => disks.push(disk.into_table()),
            other => other.as_array_mut().context("node.disk is not a list")?.push(disk),
        }
        Ok(())
    }

    pub(super) fn save(&mut self) -> anyhow::Result<()> {
        if self.is_changed() {
            write(&self.file, &self.content.to_string())?;
            self.saved = self.content.to_string();
        }
        Ok(())
    }

    /// Saves the configuration of the program `cadole-ROLE`, if that accepts it. So no mistake replaces a file that works.
    pub(super) fn save_for(&mut self, files: &Files, role: &str) -> anyhow::Result<()> {
        if !self.is_changed() {
            return Ok(());
        }
        let trial = NewFile::beside(&self.file, self.content.to_string().as_bytes(), 0o600)
            .with_context(|| format!("cannot write beside {}", self.file.display()))?;
        let program = std::env::current_exe()?.with_file_name(format!("cadole-{role}"));
        let checked = Command::new(&program).args(["--check", "--config"]).arg(trial.path()).output();
        let checked = checked.with_context(|| format!("cannot run {}", program.display()))?;
        let complaint = String::from_utf8_lossy(&checked.stderr)
            .replace(&*trial.path().to_string_lossy(), &self.file.to_string_lossy());
        ensure!(
            checked.status.success(),
            "the configuration is not saved, since it is wrong: {}",
            complaint.trim_end()
        );
        if let Some(unit) = Unit::of(files, role) {
            unit.mark_outdated()?;
        }
        self.save()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A file as an editor on Windows saves it keeps its comments, and both forms of a list get a further disk.
    #[test]
    fn changes_keep_the_rest() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.toml");
        for disks in ["disk = [{ name = 'a', path = '/a' }]", "[[node.disk]]\r\nname = 'a'\r\npath = '/a'"] {
            fs::write(&file, format!("\u{feff}[node]\r\nrack = 'r1' # by the door\r\n{disks}\r\n[log]\r\n"))
                .unwrap();
            let mut document = Document::open(&file).unwrap();
            document.set("node.rack", "r1").unwrap();
            assert!(!document.is_changed());
            document.set("node.rack", "r\"2").unwrap();
            document.add_disk("b", Path::new("/srv/b b")).unwrap();
            document.save().unwrap();

            let text = fs::read_to_string(&file).unwrap();
            let node = &toml::from_str::<toml::Table>(&text).unwrap()["node"];
            assert!(text.contains("# by the door"), "{text}");
            assert_eq!(node["rack"].as_str(), Some("r\"2"));
            assert_eq!(node["disk"][1]["path"].as_str(), Some("/srv/b b"));
        }
    }
}
