"""A cluster of real processes, and an operator who knows only what `clusterctl health` tells him.

A test causes a problem, and follows its advice within `with cluster.problem(CODE) as advice`. The problem has to end.
"""

import contextlib
import os
import pathlib
import platform
import re
import sys
import tempfile
import unittest

sys.path.append(str(pathlib.Path(__file__).parents[1] / "vault"))
from sites import DEADLINE_S, NEEDS_APPROVAL, TENANT, Site, create_network, eventually, run  # noqa: F401

REPOSITORY = pathlib.Path(__file__).parents[2]
LIBFAKETIME = f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1"
RACKS = ["north", "east", "south", "west"]
# The paths in the units of systemd, and their places in a test's cluster.
INSTALLED = {"/var/backups/cadole": "backups", "%d/": "", "/var/cache/cadole-drill": "."}


class Advice:
    """The text `next` of one problem. Each method fails unless that text asks for its step."""

    def __init__(self, site, finding):
        self.site, self.what, self.text = site, finding["what"], finding["next"]

    def says(self, words):
        assert words in self.text, f"the advice lacks `{words}`: {self.text}"

    def command(self, start):
        """The whole command of the advice that begins like this, without the name of the program."""
        found = re.search(rf"(?:clusterctl|cadoled) ({start}[^;,`]*)", self.text)
        assert found, f"the advice has no command `{start}`: {self.text}"
        return found[1]

    def type(self, start, **blanks):
        """Types that command, with these values for its words in capitals. The operators agree to each question."""
        line = " ".join(str(blanks.get(word, word)) for word in self.command(start).split())
        return agree(self.site, line)

    def start_unit(self, name):
        """Runs the command of a unit of systemd that the advice names."""
        self.says(name)
        unit = (REPOSITORY / f"deploy/systemd/{name}.service").read_text()
        line = re.search(r"^ExecStart=\S+clusterctl --config \S+ (.*)", unit, re.MULTILINE)[1]
        for installed, here in INSTALLED.items():
            line = line.replace(installed, here)
        self.site.ctl(line)


def agree(site, line):
    done = site.run(f"clusterctl --config alice.toml {line}", None)
    if done.returncode != 0 and "--yes" in done.stderr:
        done = site.run(f"clusterctl --config alice.toml {line} --yes", None)
    if done.returncode == NEEDS_APPROVAL:
        site.approve()
    else:
        # Status 4 reports a problem, such as the one that the test is about.
        assert done.returncode in [0, 4], f"`{line}` ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def finding(site, code):
    """The first problem or notice with this code; `None` if there is none. It waits for an answer."""

    def health():
        report = site.json("health", None)
        return "problems" in report and report

    report = eventually("health answers", health)
    return next((it for it in report["problems"] + report["notices"] if it["code"] == code), None)


@contextlib.contextmanager
def problem(site, code):
    yield Advice(site, eventually(f"health reports {code}", lambda: finding(site, code)))
    eventually(f"{code} has ended", lambda: not finding(site, code))


class Cluster(Site):
    """By default: one metadata server, four racks of one node, and the bucket `files` with the profile `rs-2-2`."""

    def __init__(self, home):
        super().__init__("main", home, 2)
        self.profile = "rs-2-2"
        self.variables = ""
        self.nodes = 0
        self.disks, self.capacity = 1, "256MiB"

    def within(self, line):
        return super().within(f"env {self.variables} {line}")

    def build(self, *settings, metas=1, racks=RACKS, domain="rack"):
        """`settings` are those of the metadata servers."""
        self.dir.mkdir()
        self.run("cadoled ca init")
        self.grant("operator", "alice", "alice")
        self.grant("operator", "bob", "bob")
        members = [f"{number}={self.host}:{7200 + number}" for number in range(1, metas + 1)]
        for member in members:
            self.launch("add meta", member.replace("=", " "))
        self.launch("set metas meta.down_after_ms=5000", *[f"meta.{setting}" for setting in settings])
        self.start_daemons("metas")
        for user in ["alice", "bob"]:
            config = self.dir / f"{user}.toml"
            addresses = str([member.split("=")[1] for member in members])
            config.write_text(re.sub(r"^metas = .*", f"metas = {addresses}", config.read_text()))
        self.ctl(f"meta bootstrap {' '.join(members)}")
        self.add_nodes(*racks)
        self.retry(f"profile create rs-2-2 --k 2 --m 2 --shard 64KiB --failure-domain {domain}")
        self.ctl(f"tenant create {TENANT}")
        self.ctl("bucket create files --profile rs-2-2")

    def add_nodes(self, *racks):
        """Starts a node in each of these racks, which are RACK or SITE/RACK, and waits until the cluster has their disks."""
        names = []
        for label in racks:
            site, _, rack = label.rpartition("/")
            self.nodes += 1
            names.append(f"node-{self.nodes}")
            self.launch(f"add node {self.nodes} {self.host}:{7300 + self.nodes} {rack} {self.disks}")
            self.launch(f"set {names[-1]} node.disk.capacity='{self.capacity}'")
            if site:
                self.launch(f"set {names[-1]} node.site='{site}'")
        self.start_daemons(*names)
        eventually("the disks are known", lambda: sum(self.disk_of(node) is not None for node in range(self.nodes + 1)) == self.nodes)

    def disk_of(self, node):
        """The id of the first disk of a node."""
        return next((disk["id"] for disk in self.json("disk ls") if disk["node"] == node and disk["name"] == "disk-0"), None)

    def put(self, key, size=300_000, status=0):
        (self.dir / "content").write_bytes(os.urandom(size))
        return self.ctl(f"object put content files/{key}", status)

    def put_many(self, folder, count, size=300_000):
        (self.dir / folder).mkdir()
        for number in range(count):
            (self.dir / folder / str(number)).write_bytes(os.urandom(size))
        self.ctl(f"object put --recursive {folder} files/{folder}")

    def problem(self, code):
        return problem(self, code)

    def repeat_until(self, code, step):
        """Repeats the step until `health` has this code."""
        eventually(f"the steps lead to {code}", lambda: finding(self, code) or (step() and None))

    def set_clocks(self, hours):
        """Restarts all daemons with clocks that are this far ahead of the real time."""
        self.kill()
        self.variables = f"LD_PRELOAD={LIBFAKETIME} FAKETIME=+{hours}h FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 FAKETIME_DISABLE_SHM=1"
        self.start_daemons("all")
        self.retry("tenant ls")


class WithCluster(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cluster = Cluster(self.home)
        self.addCleanup(self.cluster.destroy)

    def mount(self, options, path):
        path.mkdir(exist_ok=True)
        run(f"mount {options} {path}")
        self.addCleanup(run, f"umount --lazy {path}", None)


def setUpModule():
    if not pathlib.Path("/run/netns/main").exists():
        create_network()
