//! The tables from which a machine opens and mounts its disks when it starts: `fstab(5)` and `crypttab(5)`.
//!
//! A change keeps all other lines as they are. A replaced line becomes a comment, so that an operator can undo a mistake.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context;

use crate::init::files::write;

/// Without the first option, a machine stops in emergency mode if a disk is missing. With the second, the node starts after its
/// disks are mounted or given up, and stops before they are unmounted.
pub(crate) const BOOT_OPTIONS: &str = "nofail,x-systemd.before=cadole-node.service";
/// The names of encrypted disks begin with this. They have no hyphen, which systemd would escape.
const MAPPING_PREFIX: &str = "cadole_";

/// A file whose lines have fields between blanks.
#[derive(Default)]
struct Table {
    file: PathBuf,
    lines: Vec<String>,
}

impl Table {
    fn read(file: PathBuf) -> anyhow::Result<Self> {
        match fs::read_to_string(&file) {
            Ok(text) => Ok(Self { file, ..Self::parse(&text) }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self { file, lines: Vec::new() }),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    fn parse(text: &str) -> Self {
        Self { file: PathBuf::new(), lines: text.lines().map(str::to_owned).collect() }
    }

    fn rows(&self) -> impl Iterator<Item = [String; 4]> {
        self.lines.iter().filter_map(|line| fields(line))
    }

    /// Turns the chosen rows into comments, appends a row, and writes the file.
    fn replace(
        &mut self,
        is_replaced: impl Fn(&[String; 4]) -> bool,
        new: Option<String>,
    ) -> anyhow::Result<()> {
        for line in &mut self.lines {
            if fields(line).is_some_and(|row| is_replaced(&row)) {
                line.insert_str(0, "# replaced: ");
            }
        }
        self.lines.extend(new);
        write(&self.file, &(self.lines.join("\n") + "\n"))
    }
}

/// The first four fields, of which the last two may be empty. `None` for a comment.
fn fields(line: &str) -> Option<[String; 4]> {
    let mut words = line.split_whitespace().map(unescape);
    let first = words.next().filter(|first| !first.starts_with('#'))?;
    Some([first, words.next()?, words.next().unwrap_or_default(), words.next().unwrap_or_default()])
}

/// The characters that a field has in octal. The backslash is first, so that `escape` does not escape an escape.
const ESCAPES: [(&str, &str); 4] = [("\\", "\\134"), (" ", "\\040"), ("\t", "\\011"), ("\n", "\\012")];

fn escape(path: &Path) -> String {
    ESCAPES.iter().fold(path.display().to_string(), |text, (plain, octal)| text.replace(plain, octal))
}

fn unescape(field: &str) -> String {
    ESCAPES.iter().rev().fold(field.to_owned(), |text, (plain, octal)| text.replace(octal, plain))
}

/// The directories at which something is mounted. This asks no file system, so a dead one does no harm.
pub(super) fn mount_points() -> anyhow::Result<BTreeSet<PathBuf>> {
    Ok(Table::read("/proc/self/mounts".into())?.rows().map(|[_, path, ..]| path.into()).collect())
}

/// A line of `/etc/fstab`.
pub(super) struct Mount {
    /// `None` unless the line names its file system by that.
    pub(super) uuid: Option<String>,
    pub(super) path: PathBuf,
    options: String,
}

impl Mount {
    /// Whether the line is that of a node's disk.
    pub(super) fn is_for_node(&self) -> bool {
        self.options.contains("x-systemd.before=cadole-node.service")
    }

    /// The name that its device has while it is open, if this command has encrypted it.
    pub(super) fn mapping(&self) -> Option<String> {
        self.uuid.as_deref().map(mapping_for)
    }
}

/// The name of the encrypted device with this file system.
pub(super) fn mapping_for(uuid: &str) -> String {
    format!("{MAPPING_PREFIX}{}", uuid.split('-').next().unwrap_or_default())
}

/// `/etc/fstab`.
#[derive(Default)]
pub(crate) struct Fstab(Table);

impl Fstab {
    pub(crate) fn read(root: &Path) -> anyhow::Result<Self> {
        Table::read(root.join("etc/fstab")).map(Self)
    }

    #[cfg(test)]
    pub(super) fn parse(text: &str) -> Self {
        Self(Table::parse(text))
    }

    pub(super) fn mounts(&self) -> impl Iterator<Item = Mount> {
        self.0.rows().map(|[source, path, _, options]| {
            let uuid = source.strip_prefix("UUID=").map(|uuid| uuid.trim_matches('"').to_ascii_lowercase());
            Mount { uuid, path: path.into(), options }
        })
    }

    pub(super) fn at(&self, path: &Path) -> Option<Mount> {
        self.mounts().find(|mount| mount.path == path)
    }

    /// Whether the machine does not boot if the disk for this directory is missing.
    pub(crate) fn stops_boot_without(&self, path: &Path) -> bool {
        self.at(path).is_some_and(|mount| {
            !mount.options.split(',').any(|option| matches!(option, "nofail" | "noauto"))
        })
    }

    /// Has the file system with this UUID mounted at `path`, instead of any other one.
    pub(super) fn set(&mut self, path: &Path, uuid: &str, file_system: &str) -> anyhow::Result<()> {
        let line = format!("UUID={uuid} {} {file_system} noatime,{BOOT_OPTIONS} 0 0", escape(path));
        self.0.replace(|[_, other, ..]| Path::new(other) == path, Some(line))
    }
}

/// A line of `/etc/crypttab`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Encrypted {
    /// The name of the device while it is open.
    pub(super) mapping: String,
    pub(super) device: PathBuf,
    pub(super) key: PathBuf,
    pub(super) header: Option<PathBuf>,
}

impl Encrypted {
    pub(super) fn is_of_cadole(&self) -> bool {
        self.mapping.starts_with(MAPPING_PREFIX)
    }

    /// The path of the device while it is open.
    pub(super) fn opened(&self) -> PathBuf {
        Path::new("/dev/mapper").join(&self.mapping)
    }
}

/// `/etc/crypttab`.
#[derive(Default)]
pub(super) struct Crypttab(Table);

impl Crypttab {
    pub(super) fn read(root: &Path) -> anyhow::Result<Self> {
        Table::read(root.join("etc/crypttab")).map(Self)
    }

    #[cfg(test)]
    pub(super) fn parse(text: &str) -> Self {
        Self(Table::parse(text))
    }

    pub(super) fn devices(&self) -> impl Iterator<Item = Encrypted> {
        self.0.rows().map(|[mapping, device, key, options]| {
            let header =
                options.split(',').find_map(|option| option.strip_prefix("header=")).map(PathBuf::from);
            Encrypted { mapping, device: device.into(), key: key.into(), header }
        })
    }

    pub(super) fn add(
        &mut self,
        Encrypted { mapping, device, key, header }: &Encrypted,
    ) -> anyhow::Result<()> {
        let header =
            header.as_deref().map(|header| format!(",header={}", escape(header))).unwrap_or_default();
        self.0.replace(
            |_| false,
            Some(format!("{mapping} {} {} luks{header},nofail", escape(device), escape(key))),
        )
    }

    pub(super) fn remove(&mut self, mapping: &str) -> anyhow::Result<()> {
        self.0.replace(|[other, ..]| other == mapping, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the line of the bay changes, however its path is written.
    #[test]
    fn a_swap_keeps_the_other_lines() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("etc/fstab");
        fs::create_dir(root.path().join("etc")).unwrap();
        let others = "# the system\nUUID=1 /   ext4 defaults 0 1\n\n";
        fs::write(&file, format!("{others}LABEL=old\t/srv/bay\\0401/ xfs defaults")).unwrap();
        let bay = Path::new("/srv/bay 1");
        let mut fstab = Fstab::read(root.path()).unwrap();
        assert!(fstab.stops_boot_without(bay) && !fstab.stops_boot_without(Path::new("/srv/bay")));

        fstab.set(bay, "2-3", "xfs").unwrap();
        let expected = format!(
            "{others}# replaced: LABEL=old\t/srv/bay\\0401/ xfs defaults\nUUID=2-3 /srv/bay\\0401 xfs noatime,{BOOT_OPTIONS} 0 0\n"
        );
        assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        let fstab = Fstab::read(root.path()).unwrap();
        assert!(!fstab.stops_boot_without(bay) && fstab.at(bay).unwrap().is_for_node());
    }

    #[test]
    fn paths_read_back() {
        for path in ["/a b\tc\nd", "/a\\040b", "/a\\", "/é#"] {
            assert_eq!(fields(&format!("x {}", escape(Path::new(path)))).unwrap()[1], path);
        }
    }
}
