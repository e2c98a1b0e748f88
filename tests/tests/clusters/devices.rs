//! The devices of disks, on real processes. A copy of sysfs and a script in place of `smartctl` stand for the hardware.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use launcher::Shape;
use serde_json::{Value, json};
use tests::{TestCluster, eventually, program, shape};

const LIGHT: &str = "sys/class/enclosure/0:0:9:0/Slot 03/locate";

fn write(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().expect("a directory")).expect("made");
    fs::write(path, content).expect("written");
}

/// Describes the file system of `root` as a SAS disk in an enclosure.
fn install_device(root: &Path) {
    for (path, content) in [
        ("sys/block/sdb/device/vendor", "SEAGATE \n"),
        ("sys/block/sdb/device/model", "ST12000NM002G\n"),
        ("sys/block/sdb/device/vpd_pg80", "\0\0\0\x06ZL2ABC"),
        ("sys/block/sdb/queue/rotational", "1\n"),
        (LIGHT, "0\n"),
    ] {
        write(&root.join(path), content);
    }
    let bay = root.join(LIGHT).with_file_name("");
    symlink(bay, root.join("sys/block/sdb/device/enclosure_device:Slot 03")).expect("a link");
    let number = fs::metadata(root).expect("a directory").dev();
    let link =
        root.join(format!("sys/dev/block/{}:{}", rustix::fs::major(number), rustix::fs::minor(number)));
    for directory in ["sys/dev/block", "smart"] {
        fs::create_dir_all(root.join(directory)).expect("made");
    }
    symlink(root.join("sys/block/sdb"), link).expect("a link");
}

/// Runs the script of `cadole-smart.service` on a disk with this number of defects.
fn read_smart(root: &Path, defects: u32) {
    let output = json!({
        "serial_number": "ZL2ABC", "local_time": { "time_t": 1_800_000_000 }, "smart_status": { "passed": true },
        "scsi_grown_defect_list": defects,
    });
    let smartctl = root.join("bin/smartctl");
    write(&smartctl, &format!("#!/bin/sh\necho '{output}'\nexit 64\n"));
    fs::set_permissions(&smartctl, fs::Permissions::from_mode(0o755)).expect("executable");
    let mut script = Command::new(tests::directory().join("../deploy/systemd/read-smart"));
    script.args([root.join("smart"), root.join("sys")]).arg(rustix::process::getegid().as_raw().to_string());
    program::run(script.env("PATH", format!("{}:/usr/bin:/bin", root.join("bin").display()))).ok();
}

/// The cluster knows the device of a disk, warns when its defects grow, and lights its bay after it has died.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_is_found_after_its_death() {
    let cluster = TestCluster::make(Shape { metas: 1, disks: 1, ..shape() }).await;
    let root = cluster.path();
    install_device(root);
    read_smart(root, 2);
    let sources = format!("[node]\nsysfs = {:?}\nsmart = {:?}\n", root.join("sys"), root.join("smart"));
    cluster.set("node-1", &sources);
    cluster.launch().await;
    let disk_of = |node: u32| {
        let disks = cluster.json("disk ls");
        disks
            .as_array()
            .and_then(|disks| disks.iter().find(|disk| disk["node"] == node).cloned())
            .unwrap_or(Value::Null)
    };
    eventually("the device is known", async || (disk_of(1)["smart"]["defects"] == 2).then_some(())).await;
    let id = disk_of(1)["id"].clone();
    let listed = cluster.run("disk ls").ok().out;
    assert!(
        ["sdb", "SEAGATE ST12000NM002G", "ZL2ABC", "Slot 03"].iter().all(|part| listed.contains(part)),
        "{listed}"
    );
    cluster.run("status --wait 60").ok();

    read_smart(root, 9);
    let is_named = || cluster.problems().iter().any(|problem| problem["code"] == "DISK_WEARING");
    eventually("the defects have grown", async || is_named().then_some(())).await;
    assert_eq!(cluster.run("health").code, Some(4));

    cluster.kill("node-1");
    fs::remove_dir_all(root.join("sys/block")).expect("the device is gone");
    fs::remove_dir_all(root.join("node-1/disk-0")).expect("the disk is gone");
    cluster.run(&format!("disk locate {id}")).failed_with(&[
        "has not switched the light",
        "Slot 03",
        "ZL2ABC",
    ]);
    cluster.start_again("node-1");
    let light = || fs::read_to_string(root.join(LIGHT)).expect("a light");
    eventually("the bay is lit", async || {
        (cluster.run(&format!("disk locate {id}")).code == Some(0)).then_some(())
    })
    .await;
    assert_eq!(light(), "1");
    cluster.run(&format!("disk locate {id} --off")).ok();
    assert_eq!(light(), "0");
    let shown = cluster.run(&format!("disk show {id}")).ok().out;
    assert!(["ZL2ABC", "its defects grew to 9"].iter().all(|part| shown.contains(part)), "{shown}");
    let steps = cluster.run(&format!("disk replace {id} --dry-run"));
    assert!((steps.out.clone() + &steps.err).contains("serial number ZL2ABC, bay \"Slot 03\""), "{steps:?}");
    cluster.run(&format!("disk locate {}", disk_of(2)["id"])).failed_with(&["no enclosure has told the bay"]);
    cluster.run("disk show 99").failed_with(&["there is no disk 99"]);
}

/// Operators change one limit without the other, and return to the configuration.
#[tokio::test(flavor = "multi_thread")]
async fn limits_of_nodes_are_set() {
    let cluster = TestCluster::make(Shape { metas: 1, disks: 1, ..shape() }).await;
    cluster.set("meta-1", "meta.move_bytes_per_s_per_disk = 1000");
    cluster.launch().await;
    let limits = |flags: &str| {
        let json = cluster.json(format!("node limit {flags}").trim());
        ["repair_bytes_per_s", "move_bytes_per_s", "move_bytes_per_s_per_disk"]
            .map(|key| json[key].as_u64().expect("a rate"))
    };
    assert_eq!(limits(""), [0, 64 << 20, 1000]);
    assert_eq!(limits("--repairs 5MB/s"), [5_000_000, 64 << 20, 1000]);
    assert_eq!(limits("--moves 0"), [5_000_000, 0, 0]);
    cluster.run("node limit --moves 100").failed_with(&["with a unit"]);
    assert_eq!(limits("--reset"), [0, 64 << 20, 1000]);
}

/// The buffers of shards need huge pages, which a setting of the allocator can forbid in the whole process.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_may_have_huge_pages() {
    let setting = |process: &str| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
        status.lines().find(|line| line.starts_with("THP_enabled:")).map(str::to_owned)
    };
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    let node = cluster.daemon("node-1").pid().expect("it runs");
    assert_eq!(setting(&node.to_string()), setting("self"));
}
