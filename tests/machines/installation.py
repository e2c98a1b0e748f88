"""From blank machines to S3, and then through the routine tasks while m2 has a dead disk."""

import re

import tasks
from cluster import Cluster
from manual import Section, adapted

COMMANDS_MAX = 8


def run(rig):
    cluster = Cluster(rig)
    cluster.install()
    rclone = first_object(cluster)
    dead = tasks.kill_a_disk(cluster)
    with cluster.load():
        repeated_commands(cluster)
        tasks.smart(cluster.m2)
        tasks.set_up_backups(cluster.m2)
        rig.step("SMART, the backup and the drill have run")
        tasks.renew_certificates(cluster)
        tasks.fire_timers(cluster.m2)
        rig.step("the timers work after a renewal")
    tasks.second_gateway(cluster, rclone)
    tasks.portal(cluster)
    tasks.vault(cluster)
    tasks.maintenance(cluster)
    tasks.add_a_disk(cluster)
    tasks.swap_a_disk(cluster, dead)
    tasks.purge(cluster)
    cluster.compare()


def first_object(cluster):
    """Types the rest of the installation, and returns the command of rclone."""
    m1 = cluster.m1
    page = Section("operators/set-up/install.md", "Store the first object")
    commands = page.commands()
    commands = commands[: commands.index(page.command("rclone")) + 1]
    assert len(cluster.machines) + len(commands) <= COMMANDS_MAX, commands
    assert "3 metadata servers, 3 nodes and 12 disks" in cluster.summary and commands[0] in cluster.summary, cluster.summary
    for command in commands[:-1]:
        printed = m1.run(command)
    key = re.search(r"AWS_ACCESS_KEY_ID=(\S+) AWS_SECRET_ACCESS_KEY=(\S+)", printed)
    rclone = adapted(commands[-1], {" KEY ": f" {key[1]} ", " SECRET ": f" {key[2]} "})
    m1.run(rclone)
    m1.says(adapted(rclone, {"rclone copy": "rclone check --download"}), "0 differences found")
    cluster.rig.step(f"{len(cluster.machines) + len(commands)} commands have stored objects through S3")
    for command in page.commands()[len(commands) :]:
        m1.run(command)
    return rclone


def repeated_commands(cluster):
    """Ansible repeats each command. None changes a file, or restarts a daemon."""
    state = "cat /etc/fstab /etc/cadole/*.toml; systemctl show --property InvocationID cadole-meta cadole-node cadole-s3"
    before = [machine.run(state) for machine in cluster.machines]
    cluster.m1.says(cluster.first_command, "keep as bay-04", "on m2, disk bay-04 does not serve")
    cluster.m1.says("cadoled setup gateway --host m1", "nothing has changed")
    cluster.m2.says(adapted(cluster.joins[cluster.m2], {" /dev/sde": ""}), "warning: disk bay-04")
    cluster.m3.run(cluster.joins[cluster.m3])
    cluster.m3.says("cadoled setup disks /dev/sdb /dev/sdc", "nothing has changed")
    assert [machine.run(state) for machine in cluster.machines] == before
    cluster.rig.step("repeated commands have changed nothing")
