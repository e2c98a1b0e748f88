//! The units of the package, and the daemons as systemd sees them.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use launcher::Shape;
use prerequisites::Prerequisite;
use rustix::process::Signal;
use tests::program::{self, Running};
use tests::{TestCluster, eventually, shape};

/// The units have no mistake that systemd knows, and it rates each service as well confined.
#[test]
fn the_units_are_valid() {
    let (source, copy) =
        (tests::directory().join("../deploy/systemd"), tempfile::tempdir().expect("a directory"));
    let bin = format!("={}", program::path("cadoled").with_file_name("").display());
    let scripts = format!("{}/", source.display());
    let services = [
        "cadole-backup.service",
        "cadole-drill.service",
        "cadole-meta.service",
        "cadole-node.service",
        "cadole-portal.service",
        "cadole-s3.service",
        "cadole-vault.service",
    ];
    let timers = ["cadole-backup.timer", "cadole-drill.timer", "cadole-smart.timer"];
    // This service needs root and the devices.
    let helper = ["cadole-smart.service"];
    let drop_ins = ["cadole-.service.d/hardening.conf", "cadole-smart.service.d/sees-devices.conf"];
    for name in services.iter().chain(&timers).chain(&helper).chain(&drop_ins) {
        fs::create_dir_all(copy.path().join(name).with_file_name("")).expect("made");
        let text = fs::read_to_string(source.join(name)).expect("a unit");
        assert_eq!(text.contains("WatchdogSec="), text.contains("Type=notify"), "{name}");
        fs::write(
            copy.path().join(name),
            text.replace("=/usr/bin/", &bin).replace("/usr/libexec/cadole/", &scripts),
        )
        .expect("written");
    }
    let analyze = |options: &[&str], unit| {
        program::run(Command::new("systemd-analyze").args(options).arg(copy.path().join(unit))).ok()
    };
    for unit in services.iter().chain(&timers).chain(&helper) {
        // An unknown key is only a warning.
        let said = analyze(&["verify", "--man=no"], unit);
        assert!(!said.err.contains("cadole"), "{}", said.err);
    }
    for unit in &services {
        analyze(&["security", "--offline=true", "--threshold=20"], unit);
    }
}

/// The scripts of the units raise a limit but lower none, and keep drills and backups off the file system of the metadata.
#[test]
fn the_scripts_of_the_units_work() {
    let directory = tempfile::tempdir().expect("a directory");
    let script = |name: &str| Command::new(tests::directory().join("../deploy/systemd").join(name));
    let limits = ["rmem_max", "wmem_max"].map(|name| directory.path().join(name));
    fs::write(&limits[0], "16777216\n").expect("written");
    fs::write(&limits[1], "212992\n").expect("written");
    program::run(script("raise-socket-buffers").arg(directory.path())).ok();
    assert_eq!(limits.map(|limit| fs::read_to_string(limit).expect("a limit")), ["16777216\n", "4194304\n"]);

    let left = directory.path().join("cadole-drill-killed");
    fs::create_dir(&left).expect("made");
    program::run(script("prepare-drill").arg(directory.path()).arg("/proc")).ok();
    assert!(!left.exists());
    program::run(script("prepare-drill").args([directory.path(); 2]))
        .failed_with(&["mount another file system"]);

    let prepare_backup =
        |other: &Path| program::run(script("prepare-backup").args([directory.path(), other]));
    assert_eq!(prepare_backup(Path::new("/proc")).ok().err, "");
    prepare_backup(directory.path()).failed_with(&["mount another file system"]);
    fs::write(directory.path().join("cadole-of-an-earlier-release.full"), "").expect("written");
    assert!(prepare_backup(directory.path()).ok().err.starts_with("<4>"));
}

/// A machine of 0.2.0 keeps its shared user through the upgrade. After the steps of the manual, no daemon reaches the files of
/// another one. The script runs below a directory of its own, and starts no daemon.
#[test]
fn users_are_separated() {
    if !rustix::process::geteuid().is_root() {
        return Prerequisite::Root.skip("only root may act as other users");
    }
    let (root, tests) = (tempfile::tempdir().expect("a directory"), tests::directory());
    // The daemons' users may have no access to the target directory.
    for name in ["cadoled", "cadole-s3"] {
        let (from, to) = (program::path(name), root.path().join(name));
        fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop)).expect("copied");
    }
    let mut script = Command::new("sh");
    program::run(
        script
            .arg("-x")
            .arg(tests.join("tests/clusters/users.sh"))
            .arg(tests.join("../deploy"))
            .current_dir(root.path()),
    )
    .ok();
}

/// Each daemon reports its start, a reload and its end, also when it starts again after a crash. Its log has priorities,
/// and a log that cannot be written does not end the daemon.
#[tokio::test(flavor = "multi_thread")]
async fn daemons_report_to_systemd() {
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    let (socket, journal) = (cluster.path().join("notify"), cluster.path().join("journal"));
    let systemd = UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(tests::TIMEOUT)).expect("a timeout");
    let hears = |expected: &str| {
        let mut message = [0; 256];
        let length = systemd.recv(&mut message).expect("a message");
        assert!(
            message[..length].starts_with(expected.as_bytes()),
            "{}",
            String::from_utf8_lossy(&message[..length])
        );
    };
    for (role, name) in [("node", "node-1"), ("meta", "meta-1")] {
        cluster.stop(name);
        let start_with = |log: &Path| {
            let stream = File::create(log).expect("a file");
            let id =
                stream.metadata().map(|file| format!("{}:{}", file.dev(), file.ino())).expect("its numbers");
            let mut command = Command::new(program::path("cadoled"));
            command.args([role, "--config"]).arg(cluster.config_of(name));
            Running::start(command.env("NOTIFY_SOCKET", &socket).env("JOURNAL_STREAM", id).stderr(stream))
        };
        let mut unlogged = start_with(Path::new("/dev/full"));
        hears("READY=1");
        unlogged.signal(Signal::TERM);
        hears("STOPPING=1");
        assert!(eventually("the daemon has ended", async || unlogged.ended()).await.success());

        let start = || start_with(&journal);
        let log = || fs::read_to_string(&journal).expect("a log");
        let crashing = start();
        hears("READY=1");
        drop(crashing);

        let mut daemon = start();
        hears("READY=1");
        fs::write(cluster.path().join(format!("certs/{name}.crt")), "half a certif").expect("written");
        daemon.signal(Signal::HUP);
        hears("RELOADING=1\nMONOTONIC_USEC=");
        hears("READY=1");
        daemon.signal(Signal::TERM);
        hears("STOPPING=1");
        assert!(eventually("the daemon has ended", async || daemon.ended()).await.success());
        let has =
            |priority, text| log().lines().any(|line| line.starts_with(priority) && line.contains(text));
        assert!(
            has("<6>", "told to stop")
                && has("<4>", "cannot be used")
                && log().lines().all(|line| line.starts_with('<')),
            "{}",
            log()
        );

        // `Restart=on-failure` needs a failure.
        let mut failing = start();
        assert!(!eventually("the daemon has failed", async || failing.ended()).await.success());
        assert!(has("<3>", ".crt"), "{}", log());
    }
}

/// Each program writes the man pages that the units name, and those with commands complete them.
#[test]
fn programs_write_their_manuals() {
    let pages = tempfile::tempdir().expect("a directory");
    for (name, argument, page) in [
        ("cadoled", "manual", "cadoled-node.1"),
        ("clusterctl", "manual", "clusterctl-meta-backup.1"),
        ("clusterctl", "manual", "clusterctl-vault-pull.1"),
        ("cadole-s3", "--manual", "cadole-s3.1"),
        ("cadole-portal", "--manual", "cadole-portal.1"),
    ] {
        program::run(Command::new(program::path(name)).arg(argument).arg(pages.path())).ok();
        assert!(fs::read_to_string(pages.path().join(page)).expect(page).contains(".SH OPTIONS"));
    }
    assert!(
        program::run(Command::new(program::path("cadoled")).args(["completions", "bash"]))
            .ok()
            .out
            .contains("--any-directory")
    );
}
