//! Keeps the checkpoints of large versions in the user's cache, one file for each.

use std::path::PathBuf;

use import::Checkpoints;
use proto::text::hex;

use crate::shared::new_file;

pub(super) struct Cache;

impl Checkpoints for Cache {
    fn save(&self, id: &[u8], checkpoint: &[u8]) {
        // Without the file, an interrupted version is copied from its first byte.
        let _ = write(id, checkpoint);
    }

    fn load(&self, id: &[u8]) -> Option<Vec<u8>> {
        std::fs::read(file(id)?).ok()
    }

    fn remove(&self, id: &[u8]) {
        // The file may not exist.
        let _ = file(id).map(std::fs::remove_file);
    }
}

fn file(id: &[u8]) -> Option<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(cache.or_else(|| Some(std::env::home_dir()?.join(".cache")))?.join("cadole/import").join(hex(id)))
}

fn write(id: &[u8], checkpoint: &[u8]) -> Option<()> {
    let file = file(id)?;
    std::fs::create_dir_all(file.parent()?).ok()?;
    new_file::replace(&file, checkpoint, 0o600).ok()
}
