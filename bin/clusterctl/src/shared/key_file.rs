//! The sealing key file. It is replaced in one step, and no copy of it is left behind, since an erasure has to find all copies.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use keys::{KeyId, SealingKeyRing};
use os::file::NewFile;
use proto::Timestamp;
use proto::wire::TenantKeys;

use super::arguments::parse_time;
use super::session::Session;

/// The content of a sealing key file.
pub(crate) struct KeyFile {
    pub(crate) path: PathBuf,
    pub(crate) ring: SealingKeyRing,
    /// The operators' own comments, the times of retirements, and the ids of erased tenant keys.
    comments: Vec<String>,
    /// The text that the file had when it was last read or written.
    stored: String,
}

impl KeyFile {
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let stored = os::text::read(path).with_context(|| format!("{}: cannot be read", path.display()))?;
        let ring = SealingKeyRing::parse(&stored).with_context(|| path.display().to_string())?;
        let standard = ring.text();
        let is_comment = |line: &&str| line.starts_with('#') && standard.lines().all(|own| own != *line);
        let comments = stored.lines().map(str::trim).filter(is_comment).map(str::to_owned).collect();
        Ok(Self { path: path.to_owned(), ring, comments, stored })
    }

    /// The file that the configuration names.
    pub(crate) fn configured(session: &Session) -> anyhow::Result<Self> {
        Self::read(&session.s3()?.sealing_key)
    }

    /// Retires all keys but one, and notes the time.
    pub(crate) fn retire_others(&mut self, kept: KeyId, now: Timestamp) {
        let ending = self.ring.keys().iter().filter(|key| !key.is_retired && key.id != kept);
        self.comments.extend(ending.map(|key| format!("{}{now}", retirement_comment(key.id))));
        self.ring.retire_others(kept);
    }

    /// `None` if the key is active, or came from another file.
    pub(crate) fn retired_ms(&self, id: KeyId) -> Option<u64> {
        let time = self.comments.iter().rev().find_map(|line| line.strip_prefix(&retirement_comment(id)))?;
        parse_time(time).ok().map(Timestamp::as_millis)
    }

    /// Notes which tenant keys are erased, since a restore of older metadata would forget that.
    pub(crate) fn note_erasures(&mut self, tenants: &[TenantKeys]) {
        for row in tenants {
            for comment in row.keys.iter().chain(&row.erased).map(|key| erasure_comment(key.id)) {
                self.comments.retain(|line| *line != comment);
            }
            self.comments.extend(row.erased.iter().map(|key| erasure_comment(key.id)));
        }
    }

    pub(crate) fn has_erased(&self, tenant_key: u64) -> bool {
        self.comments.contains(&erasure_comment(tenant_key))
    }

    pub(crate) fn name(&self) -> String {
        self.path.display().to_string()
    }

    /// Makes the changes durable. Fails if another program has changed the file, whose keys would otherwise be lost.
    pub(crate) fn store(&mut self) -> anyhow::Result<()> {
        let text = self.comments.iter().fold(self.ring.text(), |text, line| text + line + "\n");
        if text == self.stored {
            return Ok(());
        }
        SealingKeyRing::parse(&text)?;
        let write = || {
            let path = self.path.canonicalize()?;
            let old = File::open(&path)?;
            old.try_lock().context("another command is changing it")?;
            ensure!(os::text::read(&path)? == self.stored, "it has changed meanwhile, so repeat the command");
            super::signals::end_on_signals();
            let mut new = NewFile::successor_of(&path).context("cannot create a file beside it")?;
            new.write(text.as_bytes())?;
            Ok(new.replace(&path)?)
        };
        write().with_context(|| format!("cannot replace {}", self.path.display()))?;
        self.stored = text;
        Ok(())
    }
}

fn erasure_comment(id: u64) -> String {
    format!("# tenant key {} is erased", KeyId(id))
}

fn retirement_comment(id: KeyId) -> String {
    format!("# {id} was retired at ")
}

/// The flag of the commands that read old data, and can do a part of their work without any key.
#[derive(Debug, clap::Args)]
pub(crate) struct OptionalRing {
    /// The sealing key file of the S3 gateways, for objects that they encrypted. Default: the file that the configuration names.
    #[arg(long, value_name = "FILE")]
    sealing_key: Option<PathBuf>,
}

impl OptionalRing {
    /// The ring also opens values with its retired keys.
    pub(crate) fn read(&self, session: &Session) -> anyhow::Result<Option<SealingKeyRing>> {
        let file = match (&self.sealing_key, session.s3()) {
            (Some(path), _) => Some(KeyFile::read(path)?),
            (None, Ok(s3)) => KeyFile::read(&s3.sealing_key).inspect_err(super::output::complain).ok(),
            (None, Err(_)) => None,
        };
        Ok(file.map(|file| file.ring.with_retired()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use os::rng::OsRng;

    use super::*;

    /// A change keeps the keys, the comments, the mode and a link. It leaves no copy, and never overwrites another change.
    #[test]
    fn no_key_is_lost() {
        let directory = tempfile::tempdir().unwrap();
        let [real, link, left] = ["real", "link", "real.cadole-new"].map(|name| directory.path().join(name));
        fs::write(&real, format!("\u{feff}# safe 7\r\n{}\r\n", "0a".repeat(32))).unwrap();
        fs::set_permissions(&real, fs::Permissions::from_mode(0o640)).unwrap();
        fs::write(left, "of a killed command").unwrap();
        symlink(&real, &link).unwrap();

        let [mut first, mut second] = [&link, &real].map(|path| KeyFile::read(path).unwrap());
        let (old, new) = (first.ring.keys()[0].id, first.ring.add(&OsRng::new()).unwrap());
        first.store().unwrap();
        first.retire_others(new, Timestamp::from_millis(5000));
        first.store().unwrap();
        second.ring.add(&OsRng::new()).unwrap();
        assert!(format!("{:#}", second.store().unwrap_err()).contains("has changed meanwhile"));

        let read = KeyFile::read(&real).unwrap();
        assert_eq!((&read.ring, &read.comments[0][..]), (&first.ring, "# safe 7"));
        assert_eq!([old, new].map(|id| read.retired_ms(id)), [Some(5000), None]);
        assert_eq!((real.metadata().unwrap().mode() & 0o777, link.is_symlink()), (0o640, true));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
