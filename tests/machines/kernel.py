"""Scenarios in which m3 has its own kernel, and emulated disks that fail."""

import re
import time

import tasks
from cluster import Cluster
from guest import Guest
from machine import eventually
from manual import Section, adapted

BAYS = ["bay-01", "bay-02", "bay-03", "bay-04"]
# The manual says about 50 s. The emulated machine then takes its time to open the disks.
RESTART_SECONDS_MAX = 120
# The journal of a file system has no writes of this length, so they are shards.
SHARD_BYTES_MIN = 256 << 10


def installed(rig, options=""):
    cluster = Cluster(rig, Guest)
    cluster.install(options)
    cluster.create_bucket()
    return cluster, cluster.m3


def mount_again(cluster, serial, bay):
    guest = cluster.m3
    unmount, prepare = Section("operators/routine/disks.md", "A disk comes back").commands()
    before = cluster.disk(3, bay)["id"]
    device = guest.plug(serial)
    # systemd unmounts a disk by itself when its device is gone.
    guest.retry(f"{adapted(unmount, {'bay-02': bay})} || ! grep /srv/{bay} /proc/mounts")
    guest.says(adapted(prepare, {"/dev/sdg": device}), f"as {bay}")
    cluster.wait_for_disks(3, BAYS)
    assert cluster.disk(3, bay)["id"] == before
    cluster.rig.step(f"{bay} is back as {device}")
    return device


def pull(rig):
    cluster, guest = installed(rig, "--encrypt")
    guest.says("cadoled setup disks", "belongs to the system", "QEMU HARDDISK", "disk-e")
    guest.refuses("cadoled setup disks --yes /dev/vda", "belongs to the system")
    assert [cluster.disk(3, bay)["device"]["serial"] for bay in BAYS] == ["disk-b", "disk-c", "disk-d", "disk-e"]
    with cluster.load():
        name = guest.path_of("disk-c")
        guest.pull("disk-c")
        eventually("the disk is down", lambda: cluster.disk(3, "bay-02")["health"] == "down")
    assert mount_again(cluster, "disk-c", "bay-02") != name
    bad_sectors(cluster)

    guest.pull("disk-c")
    said = tasks.swap_a_disk(cluster, cluster.disk(3, "bay-02"), guest, "disk-f")
    assert "encrypt, format" in said, said
    guest.run(re.search(r"shred .*", said)[0])
    assert len(guest.run("ls /etc/luks").split()) == 2 * len(BAYS)

    guest.ask_qemu("qom-set", path="/machine/peripheral/disk-e", property="smart_critical_warning", value=4)
    tasks.smart(guest)
    cluster.wait_for_problem("DISK_WEARING", "bay-04")
    rig.step("SMART has warned")
    cluster.compare()


def bad_sectors(cluster):
    disk = cluster.m3.disks["disk-b"]
    disk.history.clear()

    def shards():
        return [offset + length // 2 for offset, length in disk.history if length >= SHARD_BYTES_MIN]

    with cluster.load():
        eventually("the disk has large shards", lambda: len(shards()) >= 2)
    for offset in shards()[:2]:
        disk.spoil(offset)
    cluster.m1.run(f"clusterctl scrub start --yes --disk {cluster.disk(3, 'bay-01')['id']}")
    eventually("the scrub has met the bad sectors", lambda: cluster.disk(3, "bay-01")["damaged_extents"] > 0)
    assert disk.failed_reads > 0
    cluster.rig.step("the scrub has found bad sectors")


def hang(rig):
    cluster, guest = installed(rig, "--file-system ext4")
    with cluster.load():
        guest.disks["disk-b"].answers_flushes = False
        cluster.wait_for_problem("DISK_FAILED", "bay-01")
    rig.step("a disk hangs")
    cluster.m1.retry("clusterctl can-stop node 3")
    old = guest.run("systemctl show --value --property MainPID cadole-node")
    began = time.monotonic()
    guest.run("systemctl restart cadole-node", RESTART_SECONDS_MAX)
    guest.run(f"grep 'State:.D' /proc/{old}/task/*/status")
    cluster.wait_for_disks(3, BAYS[1:])
    rig.step(f"the good disks serve {time.monotonic() - began:.0f} s after the restart")
    cluster.wait_for_problem("DISK_FAILED", "hangs")
    with cluster.load():
        cluster.give_up(cluster.disk(3, "bay-01"))
    cluster.compare()


def add_an_encrypted_disk(cluster):
    guest = cluster.m3
    (prepare,) = Section("operators/routine/disks.md", "Encrypted disks").commands()
    guest.says(adapted(prepare, {"/dev/sdf": guest.plug("disk-f")}) + " --yes --restart", "restarted node 3")
    cluster.wait_for_disks(3, [*BAYS, "bay-05"])
    cluster.m1.retry("clusterctl rebalance --yes")


def power(rig):
    cluster, guest = installed(rig)
    add_an_encrypted_disk(cluster)
    names = {guest.path_of("disk-b")}
    lost = 0
    for _ in range(2):
        with cluster.load():
            cluster.wait_for_puts(24)
            lost += guest.cut_power()
            for machine in [cluster.m1, cluster.m2]:
                machine.run("systemctl kill --signal KILL cadole-meta cadole-node")
            rig.step(f"the power is cut, and {lost} writes are lost so far")
        guest.plugged = dict(reversed(guest.plugged.items()))
        guest.switch_on()
        guest.wait_for_boot()
        guest.retry("systemctl is-active cadole-node")
        cluster.wait_for_disks(3, [*BAYS, "bay-05"])
        names.add(guest.path_of("disk-b"))
    assert lost > 0 and len(names) > 1, (lost, names)
    cluster.compare()
    cluster.m1.retry("clusterctl prove --all")


def boot(rig):
    cluster, guest = installed(rig)
    with cluster.load():
        guest.run("systemd-run --on-active 1 --timer-property AccuracySec=1ms systemctl poweroff")
        guest.process.wait(180)
    assert "Unmounted" in guest.screen() and "Failed unmounting" not in guest.screen(), guest.screen()
    rig.step("m3 is shut down")
    del guest.plugged["disk-c"]
    guest.switch_on()
    guest.wait_for_boot()
    guest.retry("systemctl is-active cadole-node", 180)
    cluster.wait_for_disks(3, ["bay-01", "bay-03", "bay-04"])
    cluster.wait_for_problem("DISK_NOT_SERVED", "bay-02")
    guest.run("systemctl is-active cadole-meta")
    assert guest.run("ls -A /srv/bay-02") == "", "the node has written to the system disk"
    rig.step("m3 has booted without a disk")
    mount_again(cluster, "disk-c", "bay-02")
    cluster.compare()
