//! Released versions: their programs, and a cluster written by each of them.
//!
//! The files are not part of the repository: `cargo xtask rebuild-release` makes them. `CADOLE_RELEASED` names a directory
//! with one subdirectory for each version, which has the name of the released commit:
//!
//! - `cadoled.zst` and `clusterctl.zst`: its programs;
//! - `cluster.tar.zst`: a stopped development cluster, in the directory `cluster`;
//! - `objects.tsv`: one line for each object of that cluster, with SHA-256, bytes, tenant and `BUCKET/KEY`.
//!
//! Versions from 0.2.0 on also have:
//!
//! - `cadole-s3.zst`: its gateway, which is `s3-1` in the cluster;
//! - `s3.jsonl`: one line for each version that was put through S3, with the fields that `tests/s3/released.py` compares;
//! - `deleted.tsv`: the deleted objects that are in their grace, in the form of `objects.tsv`.
//!
//! Versions from 0.3.0 on also have:
//!
//! - `cadole-portal.zst`: its portal. The tenant `dijon` has an invitation;
//! - `vault.tar.zst`: the second site, in the directory `cluster/vault`, with a recovery point of each bucket;
//! - `records.tar.zst`: the directory `records`, with a full and an incremental backup in `backups`, their `backup.key`,
//!   the exported `tenant-keys`, and a signed `proof.json`.
//!
//! The clusters of versions from 0.4.0 on also have:
//!
//! - the bucket `public`, with a policy for `open/`, an index document, and an object that is public by its ACL. The field
//!   `public` in `s3.jsonl` says whether anonymous readers get a version;
//! - an open upload of `plain/unfinished`, with one part of 150 000 bytes;
//! - the tombstone of the removed tenant `beaune`;
//! - a running recoding of the bucket `locked` to `rs-3-3`. It began after the two backups, and keeps the old shards for 3650 days.
//!
//! A folder may be written again, so tests depend neither on its date nor on its ids and keys. An invitation and an upload last
//! only a week. The scripts that need them set the clocks to an hour after the time in `proof.json`.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use prerequisites::{Prerequisite, RELEASED_DIRECTORY, Release};
use proto::Level;

use crate::TestCluster;

// Work on a new level must not begin before the tests know the release of the level before it.
const _: () = assert!(Release::LAST.level + 1 >= Level::NEWEST.number());

/// A released version.
#[derive(Debug)]
pub struct Released {
    folder: PathBuf,
    level: Level,
}

/// An object that a released version stored.
#[derive(Clone, Debug)]
pub struct ReleasedObject {
    /// SHA-256 of its bytes, in hexadecimal.
    pub sha256: String,
    /// Its length in bytes.
    pub size: usize,
    /// The tenant that owns the object.
    pub tenant: String,
    /// The bucket of the object.
    pub bucket: String,
    /// The key of the object.
    pub key: String,
}

impl Released {
    /// Returns the version with this name, such as `0.1.0`. A missing one is skipped as [`prerequisites`] describes.
    pub fn find(name: &str) -> Option<Self> {
        let release = Release::of_version(name).expect("a release");
        let directory = std::env::var_os(RELEASED_DIRECTORY);
        let folder = directory.and_then(|all| Path::new(&all).join(release.folder()).canonicalize().ok());
        let Some(folder) = folder else {
            let reason = format!("the folder {} of {name} is missing", release.folder());
            Prerequisite::ReleasedVersions.skip(&reason);
            return None;
        };
        Some(Self { folder, level: Level::from_wire(release.level) })
    }

    /// The name of the version.
    pub fn name(&self) -> &'static str {
        self.level.release().expect("a release")
    }

    /// The newest level that the version knows.
    pub fn level(&self) -> Level {
        self.level
    }

    /// The directory with its files.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Opens the cluster of this version without starting its daemons.
    pub async fn cluster(&self) -> TestCluster {
        let archive = self.folder.join("cluster.tar.zst");
        TestCluster::open(|dir| {
            run(Command::new("tar")
                .args(["--extract", "--zstd", "--strip-components=1", "--file"])
                .arg(archive)
                .arg("--directory")
                .arg(dir));
        })
        .await
    }

    /// The objects of the cluster.
    pub fn objects(&self) -> Vec<ReleasedObject> {
        read_objects(&self.folder.join("objects.tsv"))
    }

    /// The deleted objects of the cluster that can be restored.
    pub fn deleted(&self) -> Vec<ReleasedObject> {
        self.file("deleted.tsv").map(|list| read_objects(&list)).unwrap_or_default()
    }

    /// The list of the versions that were put through S3. `None` for a version without a gateway.
    pub fn s3_versions(&self) -> Option<PathBuf> {
        self.file("s3.jsonl")
    }

    /// Unpacks the programs of this version, under their usual names, into a new directory in `dir`, and returns it.
    pub fn programs(&self, dir: &Path) -> PathBuf {
        let programs = dir.join(self.name());
        fs::create_dir(&programs).expect("a new directory");
        for name in ["cadoled", "clusterctl", "cadole-s3", "cadole-portal"] {
            let Some(packed) = self.file(&format!("{name}.zst")) else { continue };
            let program = programs.join(name);
            let file = File::create_new(&program).expect("a new file");
            run(Command::new("zstd").args(["--decompress", "--quiet", "--stdout"]).arg(packed).stdout(file));
            fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("made executable");
        }
        programs
    }

    fn file(&self, name: &str) -> Option<PathBuf> {
        Some(self.folder.join(name)).filter(|path| path.exists())
    }
}

fn read_objects(list: &Path) -> Vec<ReleasedObject> {
    let text = fs::read_to_string(list).expect("a list of objects");
    text.lines().map(|line| ReleasedObject::parse(line).unwrap_or_else(|| panic!("{line:?}"))).collect()
}

impl ReleasedObject {
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split('\t').collect();
        let [sha256, size, tenant, path] = fields.as_slice() else { return None };
        let (bucket, key) = path.split_once('/')?;
        Some(Self {
            sha256: (*sha256).to_owned(),
            size: size.parse().ok()?,
            tenant: (*tenant).to_owned(),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        })
    }
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| {
        panic!("{:?} cannot be started: {error}; `cargo xtask packages` installs it", command.get_program())
    });
    assert!(status.success(), "{command:?}: {status}");
}
