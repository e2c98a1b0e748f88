"""A cluster on three machines, which is installed by the manual, and the objects that it has acknowledged."""

import contextlib
import json
import re
import shlex

import plants
from container import Container
from machine import Job, eventually
from manual import Section, adapted

DEVICES = "/dev/sdb /dev/sdc /dev/sdd /dev/sde"
# Puts objects in the metadata, as copies, and in stripes. A name joins the list when its put is acknowledged.
LOAD = """
mkdir -p sent; touch acknowledged
while [ ! -e stop ]; do
    for size in 1000 30000 300000 1500000; do
        name=$(date +%s%N); head -c $size /dev/urandom >sent/$name
        if clusterctl --tenant dijon object put sent/$name archives/load/$name; then echo $name >>acknowledged; fi
        sleep 0.1
    done
done
rm stop
"""
COMPARISON = """
rm -rf received; clusterctl --tenant dijon object get -r archives/load received
while read -r name; do cmp sent/$name received/$name; done <acknowledged
"""


def install_packages(machines, directory="/packages"):
    command = Section("operators/set-up/install.md", "Install the packages").command("apt install")
    for job in [machine.start(f"cd {directory}; {command}") for machine in machines]:
        job.ok()


def at_a_terminal(command):
    """The command with a terminal, at which the operator answers yes."""
    return f"echo y | script --quiet --return --command {shlex.quote(command)} /dev/null"


class Cluster:
    """The operator works on m1."""

    def __init__(self, rig, third=Container):
        self.rig = rig
        self.m3 = third(rig, "m3")
        self.m1 = Container(rig, "m1")
        self.m2 = Container(rig, "m2")
        self.machines = [self.m1, self.m2, self.m3]
        for machine in self.machines:
            machine.wait_for_boot()
        rig.step("three machines have booted")

    def install(self, options_of_third=""):
        """Goes from blank machines to a bucket without S3."""
        install_packages(self.machines)
        self.rig.step("the packages are installed")
        disks = [" ".join(machine.blank_disks()) for machine in self.machines]
        self.form([f"{disks[0]} --yes", disks[1], f"{disks[2]} --yes {options_of_third}"])
        plants.apply(self.rig.plant, self.m3)

    def form(self, disks):
        """`disks` has the words behind each machine's --disk. m2 has a terminal."""
        first, other = Section("operators/set-up/install.md", "Form the cluster").commands()
        self.first_command = adapted(first, {DEVICES: disks[0]})
        waiting = self.m1.start(self.first_command)
        self.joins = {}
        for machine, rack, its_disks in [(self.m2, "r2", disks[1]), (self.m3, "r3", disks[2])]:
            token = waiting.prints(rf"on {machine.name}\b.*\n +cadoled init --token (\S+)\n")[1]
            self.joins[machine] = adapted(other, {"r2": rack, DEVICES: its_disks, "TOKEN": token})
        for job in [self.m2.start(at_a_terminal(self.joins[self.m2])), self.m3.start(self.joins[self.m3])]:
            self.rig.log(job.ok())
        self.summary = waiting.ok()
        self.rig.log(self.summary)
        self.rig.step("the cluster is formed")

    def create_bucket(self, shard_size="auto"):
        page = Section("operators/set-up/install.md", "Store the first object")
        self.m1.run(adapted(page.command("clusterctl profile create"), {"auto": shard_size}))
        for beginning in ["tenant create", "--tenant dijon bucket create"]:
            self.m1.run(page.command(f"clusterctl {beginning}"))

    def json(self, command):
        """The answer of clusterctl, also if it reports a problem. `None` without a leader."""
        _, output = Job(self.m1, f"clusterctl --json {command} 2>/dev/null").result()
        with contextlib.suppress(ValueError):
            answer = json.loads(output)
            if "error" not in answer:
                return answer
        return None

    def disk(self, node, name):
        """The newest disk with this name."""
        disks = eventually("the disks are listed", lambda: self.json("disk ls"))
        return max((disk for disk in disks if (disk["node"], disk["name"]) == (node, name)), key=lambda disk: disk["id"])

    def wait_for_disks(self, node, names, seconds=120):
        def are_up():
            up = [disk["name"] for disk in self.json("disk ls") or [] if disk["node"] == node and disk["health"] == "up"]
            return set(names) <= set(up)

        eventually(f"the disks {names} of node {node} serve", are_up, seconds)

    def wait_for_problem(self, code, text=""):
        def problem():
            problems = (self.json("health") or {}).get("problems", [])
            return [problem for problem in problems if problem["code"] == code and text in json.dumps(problem)]

        return eventually(f"health has {code} {text}", problem)[0]

    def give_up(self, disk):
        """Does at once what the cluster does after ten minutes, and waits for the repair."""
        self.m1.run(f"clusterctl disk fail {disk['id']} --yes")
        eventually("the slots have left the dead disk", lambda: self.disk(disk["node"], disk["name"])["slots"] == 0)

    def restart(self, machine, role):
        number = self.machines.index(machine) + 1
        self.m1.retry(
            adapted(
                Section("operators/routine/maintenance.md", "Stop a daemon").command("clusterctl can-stop"), {"node 3": f"{role} {number}"}
            )
        )
        machine.run(f"systemctl restart cadole-{role}")

    @contextlib.contextmanager
    def load(self):
        """Puts objects meanwhile. Some are acknowledged before the block, and some after it."""
        job = Job(self.m1, LOAD)
        self.wait_for_puts()
        yield
        self.wait_for_puts()
        self.m1.run("touch stop")
        self.rig.log(job.ok())

    def acknowledged(self):
        return int(Job(self.m1, "touch acknowledged; wc -l <acknowledged").ok())

    def wait_for_puts(self, count=8):
        before = self.acknowledged()
        eventually(f"{count} more puts are acknowledged", lambda: self.acknowledged() >= before + count)

    def compare(self):
        """Reads each acknowledged object without the node of m2, so that each shard on m3 is needed."""
        self.m1.retry("clusterctl can-stop node 2", 240)
        self.m2.run("systemctl stop cadole-node")
        self.m1.run(COMPARISON)
        self.m2.run("systemctl start cadole-node")
        self.rig.step(f"all {self.acknowledged()} acknowledged objects are right")

    def access_key(self):
        """The values for the example of rclone."""
        added = self.m1.run(
            Section("operators/set-up/install.md", "Store the first object").command("clusterctl --tenant dijon s3 key add")
        )
        found = re.search(r"AWS_ACCESS_KEY_ID=(\S+) AWS_SECRET_ACCESS_KEY=(\S+)", added)
        return {" KEY ": f" {found[1]} ", " SECRET ": f" {found[2]} "}
