//! Gives the files of a daemon to its user: `cadoled config chown`, and the last step of `cadoled init`.
//!
//! The package creates a user and a directory `/etc/cadole/ROLE` for each role. The owner of that directory is the daemon's user.
//! Each step can be repeated after a crash. A daemon may be running, so links in its directories are not followed.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, anyhow, ensure};
use rustix::fs::{Mode, OFlags};
use toml::Table;

use super::files::{Files, private_directory};
use super::systemd::systemctl;
use crate::config::Config;
use crate::daemon::{MissingDisks, check, warn_user, why_missing};

/// The files that a configuration names.
struct Daemon {
    /// `meta`, `node` or `s3`.
    role: &'static str,
    /// Its certificate and its key in the cluster.
    credentials: Vec<PathBuf>,
    /// Other keys and certificates.
    secrets: Vec<PathBuf>,
    /// Its data and its disks.
    directories: Vec<PathBuf>,
    /// The disks that are not mounted or have failed. They keep their owners.
    missing_disks: Vec<PathBuf>,
}

impl Daemon {
    fn read(file: &Path) -> anyhow::Result<Self> {
        let text = os::text::read(file).with_context(|| format!("{}: cannot be read", file.display()))?;
        let table: Table =
            daemon::config::parse(&text).map_err(|error| anyhow!("{}: {error}", file.display()))?;
        ensure!(
            !table.contains_key("gateways"),
            "{} configures a portal, whose files stay with root: let the group cadole-portal read them (docs/operators/set-up/portal-setup.md)",
            file.display()
        );
        let path = |key: &&str| {
            let value = match key.split_once('.') {
                Some((section, key)) => table.get(section)?.get(key),
                None => table.get(*key),
            };
            Some(file.parent()?.join(value?.as_str()?))
        };
        let paths = |keys: &[&str]| keys.iter().filter_map(path).collect();
        let mut missing_disks = Vec::new();
        let (role, directories) = if table.contains_key("sealing_key") {
            ("s3", Vec::new())
        } else {
            check(file, MissingDisks::Allowed)?;
            match Config::read(file)?.node {
                Some(node) => {
                    let mut directories = Vec::new();
                    for disk in &node.disks {
                        match why_missing(&node, disk) {
                            Some(_) => missing_disks.push(disk.path.clone()),
                            None => directories.push(disk.path.clone()),
                        }
                    }
                    directories.push(node.data);
                    ("node", directories)
                }
                None => ("meta", paths(&["meta.data"])),
            }
        };
        let secrets = paths(&[
            "sealing_key",
            "https.certificate",
            "https.key",
            "monitor.page_certificate",
            "monitor.page_key",
        ]);
        Ok(Self {
            role,
            credentials: paths(&["tls.certificate", "tls.key"]),
            secrets,
            directories,
            missing_disks,
        })
    }

    /// The services that change their user together with the daemon.
    fn services(&self) -> Vec<&str> {
        if self.role == "meta" { vec!["meta", "backup", "drill"] } else { vec![self.role] }
    }
}

/// Gives the files that a configuration names to its daemon's user, and checks the configuration as that user.
///
/// # Errors
///
/// When the daemon's key is not in its own directory, a service still runs as the shared user, or a file cannot be changed.
pub fn run(file: &Path, root: &Path) -> anyhow::Result<String> {
    ensure!(rustix::process::geteuid().is_root(), "only root can change the owners of files: use sudo");
    let (files, file) = (Files::at(root)?, std::path::absolute(file)?);
    let daemon = Daemon::read(&file)?;
    let (role, home) = (daemon.role, files.etc.join(daemon.role));
    let user = User::owning(&home).ok().filter(|user| user.uid != 0).with_context(|| {
        format!("{} does not belong to a user cadole-{role}: install the package, or its files for sysusers and tmpfiles", home.display())
    })?;
    hand_over(&files, &daemon)?;
    for path in &daemon.missing_disks {
        warn_user(&format!(
            "no working disk is mounted at {}, so it keeps its owner: repeat this command when the disk is back",
            path.display()
        ));
    }
    let program = std::env::current_exe()?;
    let (program, arguments) = if role == "s3" {
        (program.with_file_name("cadole-s3"), &["--check", "--config"][..])
    } else {
        (program, &["config", "check", "--allow-missing-disks"][..])
    };
    let checked = Command::new(&program).args(arguments).arg(&file).uid(user.uid).gid(user.gid).output();
    let checked = checked
        .with_context(|| format!("the files are handed over, but {} cannot check them", program.display()))?;
    ensure!(
        checked.status.success(),
        "the files are handed over, but the check fails as the user cadole-{role}: {}",
        String::from_utf8_lossy(&checked.stderr).trim_end()
    );
    Ok(format!("the files of {} belong to the user cadole-{role}, who can use them", file.display()))
}

/// Hands over the files of a daemon that `cadoled init` or `cadoled setup` has configured. A daemon without its own user, or with
/// its key in the shared directory of 0.2.0, is left alone.
pub(crate) fn hand_over_new(files: &Files, file: &Path) -> anyhow::Result<()> {
    let daemon = Daemon::read(file)?;
    let home = files.etc.join(daemon.role);
    let is_separate =
        daemon.credentials.iter().all(|path| is_in(path, &home)) && User::owning(&home)?.uid != 0;
    if is_separate { hand_over(files, &daemon) } else { Ok(()) }
}

fn is_in(file: &Path, directory: &Path) -> bool {
    let parent = file.parent().and_then(|parent| parent.canonicalize().ok());
    parent.is_some() && parent == directory.canonicalize().ok()
}

fn hand_over(files: &Files, daemon: &Daemon) -> anyhow::Result<()> {
    let home = files.etc.join(daemon.role);
    let user = User::owning(&home).with_context(|| format!("cannot read {}", home.display()))?;
    for path in &daemon.credentials {
        ensure!(
            is_in(path, &home),
            "{} is not in the daemon's own directory: move the files of [tls] to {}, and change their paths in the configuration",
            path.display(),
            home.display()
        );
    }
    // The package's `preinst` writes these files.
    let shared_user = |service: &str| {
        files.root.join(format!("etc/systemd/system/cadole-{service}.service.d/00-shared-user.conf"))
    };
    let sharing: Vec<&str> =
        daemon.services().into_iter().filter(|service| shared_user(service).exists()).collect();
    for service in sharing.iter().filter(|_| files.has_systemd()) {
        let unit = format!("cadole-{service}.service");
        let state = systemctl(&["show", "--value", "--property=ActiveState", &unit])?;
        ensure!(
            matches!(state.trim(), "inactive" | "failed"),
            "{unit} runs as the user cadole: first type `systemctl stop {unit}`"
        );
    }
    let own = fs::read_dir(&home)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    // Other programs may share a file elsewhere.
    for path in own.iter().chain(daemon.secrets.iter().filter(|path| is_in(path, &files.etc))) {
        give_file(path, user).with_context(|| cannot_give(path))?;
    }
    for path in &daemon.directories {
        if path.starts_with(&files.state) && *path != files.state {
            open_state(&files.state)
                .with_context(|| format!("cannot give {} to root", files.state.display()))?;
        }
        give_directory(path, user).with_context(|| cannot_give(path))?;
    }
    let backups = files.root.join("var/backups/cadole");
    if sharing.contains(&"backup") && backups.exists() {
        give_directory(&backups, User::of_backups(files)?).with_context(|| cannot_give(&backups))?;
    }
    for service in &sharing {
        fs::remove_file(shared_user(service))?;
    }
    if files.has_systemd() {
        systemctl(&["daemon-reload"])?;
    }
    Ok(())
}

fn cannot_give(path: &Path) -> String {
    format!("cannot change the owner of {}", path.display())
}

/// The ids of a user and of its group.
#[derive(Clone, Copy)]
pub(crate) struct User {
    uid: u32,
    gid: u32,
}

impl User {
    pub(crate) fn owning(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(|file| Self { uid: file.uid(), gid: file.gid() })
    }

    fn of_backups(files: &Files) -> anyhow::Result<Self> {
        let users =
            fs::read_to_string(files.root.join("etc/passwd")).context("cannot read the list of users")?;
        let found = users.lines().find_map(|line| {
            let mut ids = line.strip_prefix("cadole-backup:")?.split(':').skip(1).map(|id| id.parse().ok());
            Some(Self { uid: ids.next()??, gid: ids.next()?? })
        });
        found.context("there is no user cadole-backup: install the package, or its file for sysusers")
    }
}

/// Gives away a regular file, and skips anything else. The group may read the file, as backups need it.
fn give_file(path: &Path, user: User) -> io::Result<()> {
    if !path.symlink_metadata()?.is_file() {
        return Ok(());
    }
    let file = File::from(rustix::fs::open(
        path,
        OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )?);
    let found = file.metadata()?;
    if found.uid() != user.uid && found.nlink() > 1 {
        return Err(io::Error::other("it has a second hard link: replace it by a copy"));
    }
    // Without a user for the daemon, a key stays private.
    if user.uid != rustix::process::geteuid().as_raw() {
        fchown(&file, Some(user.uid), Some(user.gid))?;
        file.set_permissions(Permissions::from_mode(0o640))?;
    }
    Ok(())
}

/// Creates the directory, or gives it away with the files of its former owner. The directory itself is last, so it shows that
/// the work is done.
pub(crate) fn give_directory(path: &Path, user: User) -> anyhow::Result<()> {
    private_directory(path)?;
    let former = User::owning(path)?.uid;
    if former == user.uid {
        return Ok(());
    }
    if former == 0 {
        // A wrong path must not give away a directory of the system.
        let is_empty =
            fs::read_dir(path)?.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"));
        ensure!(
            is_empty,
            "it belongs to root and is not empty: if the path is right, use `chown --recursive`"
        );
    } else {
        give_contents(path, former, user)?;
    }
    fs::set_permissions(path, Permissions::from_mode(0o700))?;
    Ok(chown(path, Some(user.uid), Some(user.gid))?)
}

fn give_contents(directory: &Path, former: u32, user: User) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let found = path.symlink_metadata()?;
        if found.is_dir() {
            give_contents(&path, former, user)?;
        }
        if found.uid() == former {
            lchown(&path, Some(user.uid), Some(user.gid))?;
        }
    }
    Ok(())
}

/// Takes the parent of the daemons' data from the shared user, and lets all daemons pass it. Its directories become private first.
fn open_state(state: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() || User::owning(state)?.uid == 0 {
        return Ok(());
    }
    for entry in fs::read_dir(state)? {
        let entry = entry?;
        let found = entry.metadata()?;
        if !found.is_symlink() {
            fs::set_permissions(entry.path(), Permissions::from_mode(found.mode() & 0o700))?;
        }
    }
    fs::set_permissions(state, Permissions::from_mode(0o755))?;
    chown(state, Some(0), Some(0))
}
