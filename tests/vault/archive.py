"""The development clusters in the archives of a release. tests/src/released.rs describes the files.

The variable RELEASE_FILES names the directory with the archives, and RELEASED the one with the unpacked programs.
"""

import hashlib
import json
import os
import pathlib
import platform
import shutil
import tempfile
import time
import unittest

from sites import Processes, eventually, launch, run

FILES = pathlib.Path(os.environ["RELEASE_FILES"])
RELEASED = pathlib.Path(os.environ["RELEASED"])
CURRENT = pathlib.Path(shutil.which("clusterctl")).parent
METAS = [f"meta-{number}" for number in range(1, 4)]
NODES = [f"node-{number}" for number in range(1, 7)]
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
LIBFAKETIME = pathlib.Path(f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1")


def unpack(home, *names):
    for name in names:
        run(f"tar --extract --zstd --file {name}.tar.zst --directory {home}", cwd=FILES)


def s3_versions():
    return [json.loads(line) for line in (FILES / "s3.jsonl").read_text().splitlines()]


def stored_buckets():
    """The tenant and the name of each bucket of the cluster."""
    objects = [line.split("\t") for line in (FILES / "objects.tsv").read_text().splitlines()]
    buckets = {(tenant, path.partition("/")[0]) for _, _, tenant, path in objects}
    return buckets | {("demo", row["bucket"]) for row in s3_versions()}


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


class ArchivedSite:
    """An unpacked cluster, and the directory of the programs that run it."""

    def __init__(self, directory, programs):
        self.dir = directory
        self.programs = programs
        self.processes = Processes(directory)
        # These variables shift the wall clock of a program.
        self.clock = {}

    def set_clock(self, time_ms):
        """The clocks of all programs that start from now on run on from this time."""
        assert LIBFAKETIME.exists(), f"install libfaketime: {LIBFAKETIME} is missing"
        offset_s = round(time_ms / 1000 - time.time())
        self.clock = {"LD_PRELOAD": str(LIBFAKETIME), "FAKETIME": f"{offset_s:+}", "NO_FAKE_STAT": "1", "FAKETIME_DISABLE_SHM": "1"}

    def with_clock(self):
        """The words that start one of Cadole's programs with the site's clock. Its timers need the real monotonic clock."""
        variables = [f"{name}={value}" for name, value in self.clock.items()]
        return " ".join(["/usr/bin/env", "FAKETIME_DONT_FAKE_MONOTONIC=1", *variables])

    def run(self, line, status=0):
        return run(f"{self.with_clock()} {self.programs}/{line}", status, cwd=self.dir)

    def ctl(self, line, status=0, user="clusterctl"):
        return self.run(f"clusterctl --config {user}.toml {line}", status)

    def json(self, line, status=0, user="clusterctl"):
        return json.loads(self.ctl(f"--json {line}", status, user).stdout)

    def retry(self, line):
        eventually(f"`{line}` succeeds", lambda: self.ctl(line, None).returncode == 0)

    def start(self, *names, programs=None):
        """Starts daemons, and waits until they serve."""
        launch(self.dir, f"start {programs or self.programs}/cadoled", *names, within=self.with_clock(), threads=1)

    def stop(self, *names):
        """Stops these daemons, or the whole site."""
        if not names:
            self.processes.stop()
        launch(self.dir, "stop", *names or ["all"])

    def start_dev(self):
        """Runs `cadoled dev`, and returns its greeting."""
        words = [*self.with_clock().split(), self.programs / "cadoled", "dev", "--dir", self.dir]
        self.processes.start("dev", words, {"TOKIO_WORKER_THREADS": "1"})
        self.processes.wait_until_ready("dev")
        return self.processes.log("dev")

    def wait_until_readable(self):
        """The stored map has all disks as up before their nodes have opened them, so only a proof can tell."""
        self.retry("prove")

    def close(self):
        self.stop()
        self.processes.check_logs()

    def compare_objects(self):
        """Reads all objects that the release stored, through the library and through the gateway."""
        for line in (FILES / "objects.tsv").read_text().splitlines():
            digest, _, tenant, path = line.split("\t")
            bucket = path.partition("/")[0]
            copies = self.dir / "copies" / tenant
            if not (copies / bucket).exists():
                self.ctl(f"--tenant {tenant} object get --recursive {bucket}/ {copies / bucket}")
            assert sha256(copies / path) == digest, f"{tenant}/{path} differs"
        shutil.rmtree(self.dir / "copies")
        self.run_s3_tests("Stored")

    def run_s3_tests(self, *classes):
        """Runs these classes of tests/s3/released.py with the gateway."""
        variables = dict(word.split("=", 1) for word in (self.dir / "s3-1/env").read_text().split() if "=" in word)
        variables.update(HOME="/nonexistent", ENDPOINTS=variables["AWS_ENDPOINT_URL"], VERSIONS=str(FILES / "s3.jsonl"))
        names = " ".join(f"released.{name}" for name in classes)
        run(f"/usr/bin/python3 -B -W ignore::ResourceWarning -m unittest {names}", cwd="../s3", env={**variables, **self.clock})

    def check_tombstone(self):
        """The release has removed the tenant `beaune`. A new tenant of that name is told so."""
        assert "beaune" not in [tenant["name"] for tenant in self.json("tenant ls")], "the removed tenant is back"
        said = self.ctl("tenant create beaune").stderr
        assert "an earlier tenant beaune was removed at " in said, f"the tombstone is lost: {said}"


class WithArchives(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def site(self, directory, programs):
        site = ArchivedSite(self.home / directory, programs)
        self.addCleanup(site.close)
        return site

    def release_date_ms(self):
        """The time of the signed proof in the unpacked records. The release stopped its cluster within minutes after it."""
        return json.loads((self.home / "records/proof.json").read_text())["report"]["ended_ms"]

    def site_at_its_date(self):
        """The cluster with the current programs, an hour after the release wrote it. Its invitation and its upload last only a week."""
        site = self.site("cluster", CURRENT)
        site.set_clock(self.release_date_ms() + HOUR_MS)
        return site
