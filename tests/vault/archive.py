"""The development clusters in the archives of a release. tests/src/released.rs describes the files.

The variable RELEASE_FILES names the directory with the archives, and RELEASED the one with the unpacked programs.
"""

import hashlib
import json
import os
import pathlib
import shutil

from sites import Processes, eventually, launch, run

FILES = pathlib.Path(os.environ["RELEASE_FILES"])
RELEASED = pathlib.Path(os.environ["RELEASED"])
CURRENT = pathlib.Path(shutil.which("clusterctl")).parent
METAS = [f"meta-{number}" for number in range(1, 4)]
NODES = [f"node-{number}" for number in range(1, 7)]


def unpack(home, *names):
    for name in names:
        run(f"tar --extract --zstd --file {name}.tar.zst --directory {home}", cwd=FILES)


def s3_versions():
    return [json.loads(line) for line in (FILES / "s3.jsonl").read_text().splitlines()]


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


class ArchivedSite:
    """An unpacked cluster, and the directory of the programs that run it."""

    def __init__(self, directory, programs):
        self.dir = directory
        self.programs = programs
        self.processes = Processes(directory)

    def ctl(self, line, status=0, user="clusterctl"):
        return run(f"{self.programs}/clusterctl --config {user}.toml {line}", status, cwd=self.dir)

    def json(self, line, status=0, user="clusterctl"):
        return json.loads(self.ctl(f"--json {line}", status, user).stdout)

    def retry(self, line):
        eventually(f"`{line}` succeeds", lambda: self.ctl(line, None).returncode == 0)

    def start(self, *names, programs=None):
        """Starts daemons, and waits until they serve."""
        launch(self.dir, f"start {programs or self.programs}/cadoled", *names, threads=1)

    def stop(self, *names):
        """Stops these daemons, or the whole site."""
        if not names:
            self.processes.stop()
        launch(self.dir, "stop", *names or ["all"])

    def start_dev(self):
        """Runs `cadoled dev`, and returns its greeting."""
        self.processes.start("dev", [self.programs / "cadoled", "dev", "--dir", self.dir], {"TOKIO_WORKER_THREADS": "1"})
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

        variables = dict(word.split("=", 1) for word in (self.dir / "s3-1/env").read_text().split() if "=" in word)
        variables.update(HOME="/nonexistent", ENDPOINTS=variables["AWS_ENDPOINT_URL"], VERSIONS=str(FILES / "s3.jsonl"))
        run("/usr/bin/python3 -B -W ignore::ResourceWarning -m unittest released.Stored", cwd="../s3", env=variables)
