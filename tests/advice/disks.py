"""Problems of single disks. A copy of sysfs and files with the output of `smartctl` stand for the hardware."""

import json
import os
import shutil
import time

from harness import DEADLINE_S, TENANT, WithCluster, agree, eventually, run, setUpModule  # noqa: F401

HOT = {"passed": False, "scsi": {"asc": 0x0B, "ascq": 1}}


def damage(disk):
    """Inverts a byte in each 40 000 bytes that were written to the disk."""
    for segment in [file for file in disk.rglob("*") if file.is_file() and file.stat().st_size > 100_000]:
        content = segment.read_bytes()
        with segment.open("r+b") as file:
            for offset in range(30_000, len(content.rstrip(b"\0")), 40_000):
                file.seek(offset)
                file.write(bytes([content[offset] ^ 0xFF]))


class WithDisks(WithCluster):
    def replace(self, advice, swap=None):
        """Types the command, and swaps the first disk of node 1 when the command asks for that."""
        cluster, bay = self.cluster, self.cluster.dir / "node-1/disk-0"
        cluster.start("replace", f"clusterctl --config alice.toml {advice.command('disk replace')} --yes")
        eventually("the disk is closed", lambda: "closed" in cluster.processes.log("replace"))
        if swap:
            swap()
        else:
            shutil.rmtree(bay)
            bay.mkdir()
        self.assertEqual(cluster.processes["replace"].wait(DEADLINE_S), 0, cluster.processes.log("replace"))


class Disks(WithDisks):
    def setUp(self):
        super().setUp()
        self.cluster.disks = 2

    def test_a_disk_that_was_given_up_is_replaced(self):
        cluster = self.cluster
        cluster.build()
        cluster.put("before")
        agree(cluster, f"disk fail {cluster.disk_of(1)}")
        with cluster.problem("DISK_GIVEN_UP") as advice:
            self.replace(advice)

    def test_a_dead_disk_is_replaced(self):
        cluster = self.cluster
        cluster.build()
        bay = cluster.dir / "node-1/disk-0"
        cluster.kill("node-1")
        bay.rename(self.home / "files")
        run(f"mkfs.ext4 -q -d {self.home}/files {self.home}/image 400M")
        self.mount(f"-o loop {self.home}/image", bay)
        cluster.start_daemons("node-1")
        cluster.ctl("status --wait 60")

        def swap():
            eventually("the disk is unmounted", lambda: run(f"umount {bay}", None).returncode == 0)
            self.mount("-t tmpfs new", bay)

        run(f"xfs_io -x -c shutdown {bay}")
        cluster.repeat_until("DISK_FAILED", lambda: cluster.put("meanwhile"))
        with cluster.problem("DISK_FAILED") as advice:
            self.replace(advice, swap)

    def test_a_copy_of_a_disk_is_taken_out(self):
        cluster = self.cluster
        cluster.build()
        cluster.kill("node-2")
        bay = cluster.dir / "node-2/disk-1"
        shutil.copytree(cluster.dir / "node-1/disk-0", self.home / "copy")
        self.mount(f"--bind {self.home}/copy", bay)
        cluster.start_daemons("node-2")
        eventually("the copy is named", lambda: "is a copy of disk" in cluster.ctl("health", None))
        with cluster.problem("DISK_NOT_SERVED") as advice:
            advice.says("mount the right disk in disk-1; then restart the daemon of node 2")
            eventually("the copy is unmounted", lambda: run(f"umount {bay}", None).returncode == 0)
            cluster.kill("node-2")
            cluster.start_daemons("node-2")

    def test_a_damaging_disk_is_replaced(self):
        cluster = self.cluster
        cluster.build()
        cluster.put_many("before", 80)
        cluster.kill("node-1", "node-4")
        damage(cluster.dir / "node-1/disk-0")
        eventually("node 4 is down", lambda: cluster.json("node ls")[3]["health"] == "down")
        cluster.start_daemons("node-1")
        cluster.retry(f"scrub start --disk {cluster.disk_of(1)} --no-wait")
        with cluster.problem("DISK_DAMAGING") as advice:
            advice.says("start the other disks again")
            cluster.start_daemons("node-4")
            self.replace(advice)


class LostShards(WithCluster):
    def test_a_lost_object_is_deleted(self):
        cluster = self.cluster
        cluster.build()
        cluster.put("lost")
        cluster.kill("nodes")
        for node in [1, 2, 3]:
            damage(cluster.dir / f"node-{node}/disk-0")
        cluster.start_daemons("nodes")
        cluster.retry("scrub start --no-wait")
        with cluster.problem("SET_ASIDE") as advice:
            self.assertIn("files/lost", advice.what)
            advice.says("delete it")
            cluster.ctl("object rm files/lost")
            advice.type("tenant purge", TENANT=TENANT)


class Smart(WithDisks):
    def setUp(self):
        super().setUp()
        cluster, number = self.cluster, self.home.stat().st_dev
        cluster.disks = 2
        cluster.build()
        device = self.home / "sys/block/sdb"
        link = self.home / f"sys/dev/block/{os.major(number)}:{os.minor(number)}"
        for directory in [device / "device", link.parent, self.home / "smart"]:
            directory.mkdir(parents=True)
        (device / "device/vpd_pg80").write_bytes(b"\0\0\0\x06ZL2ABC")
        link.symlink_to(device)
        self.read_smart()
        cluster.kill("node-1")
        cluster.launch(f"set node-1 node.sysfs='{self.home}/sys' node.smart='{self.home}/smart'")
        cluster.start_daemons("node-1")
        eventually("the disk has a reading", lambda: "2 defects" in cluster.ctl(f"disk show {cluster.disk_of(1)}"))

    def read_smart(self, defects=2, status=None, age_s=0):
        output = {"serial_number": "ZL2ABC", "local_time": {"time_t": int(time.time()) - age_s}, "scsi_grown_defect_list": defects}
        (self.home / "smart/sdb.json").write_text(json.dumps({**output, "smart_status": status or {"passed": True}}))

    def test_heat_and_stale_readings_end(self):
        self.read_smart(status=HOT)
        with self.cluster.problem("DISK_HOT") as advice:
            advice.says("the problem ends with the next cool reading")
            self.read_smart()
        self.read_smart(age_s=100_000)
        with self.cluster.problem("SMART_STALE") as advice:
            advice.says("systemctl start cadole-smart.service")
            self.read_smart()

    def test_wear_is_cleared_or_the_disk_is_replaced(self):
        # Both disks of the node lie on the one device.
        self.read_smart(defects=9)
        with self.cluster.problem("DISK_WEARING") as advice:
            self.assertIn("its defects grew to 9", advice.type("disk show"))
            self.replace(advice)
            with self.cluster.problem("DISK_WEARING") as other:
                other.type("disk clear")
