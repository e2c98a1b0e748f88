"""Real programs that prune their own data, each set up by its recipe in docs/users/recipes.md.

Each program repeats its work in periods. A period stands for a day or a week of its recipe, and takes at least PERIOD_S here. The ages
in the program's retention and in the bucket's routine shrink by the same factor.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import sqlite3
import sys
import time
import typing

from gateway import MIB, eventually, new_key, operator
from processes import is_listening
from servers import certificate, directory, free_port, program, run, start

PERIOD_S = 20
# PostgreSQL refuses to run as root, and skopeo would keep a cache in /var.
UNPRIVILEGED = {"user": "nobody"} if os.geteuid() == 0 else {}


class Application:
    """A program with its own bucket, access key and directory. It sees no settings of the machine or its user."""

    bucket: str
    # The days of the recipe that one period stands for.
    period_days = 1
    # The routine of the recipe: one of the two.
    pruned_after_days = None
    alarm_percent = None
    # Matches the keys that the program removes within minutes. They are scratch objects at any scale.
    scratch = None
    # The first periods, whose deletions the routine need not cover.
    starting_periods = 0
    # The options of `subprocess` that choose its user.
    user: typing.ClassVar = {}

    def __init__(self, test, gateway):
        self.test = test
        self.endpoint = gateway.endpoint
        self.home = directory(test)
        if self.user:
            shutil.chown(self.home, **self.user)
        self.key = new_key("--preset", "backup", "--bucket", self.bucket)
        self.variables = {
            "PATH": "/usr/bin:/bin",
            "HOME": str(self.home),
            "TMPDIR": str(self.home),
            "AWS_ACCESS_KEY_ID": self.key[0],
            "AWS_SECRET_ACCESS_KEY": self.key[1],
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "SSL_CERT_FILE": shutil.copy(certificate()[0], self.home),
        }

    def seconds(self, days):
        """The time that stands for these days of the recipe."""
        return days * PERIOD_S // self.period_days

    def documented_routine(self):
        if self.pruned_after_days:
            return f"--pruned-after {self.pruned_after_days}d"
        return f"--alarm-percent {self.alarm_percent}"

    def declare_routine(self):
        if self.pruned_after_days:
            operator("bucket", "routine", self.bucket, "--pruned-after", f"{self.seconds(self.pruned_after_days)}s")
        else:
            operator("bucket", "routine", self.bucket, "--alarm-percent", str(self.alarm_percent))

    def is_scratch(self, key):
        return bool(self.scratch and re.search(self.scratch, key))

    def run(self, *words):
        return run(*words, cwd=self.home, env=self.variables, **self.user)

    def serve(self, *words):
        """Starts a server, whose log is printed at the end of the test."""
        path = self.home / "server.log"
        with path.open("a") as log:
            server = start(self.test, *words, cwd=self.home, env=self.variables, stdout=log, stderr=log, **self.user)
        self.test.addCleanup(print_end, path, self.bucket)
        return server


def print_end(log, name):
    print(f"--- the end of the log of {name}", *log.read_text().splitlines()[-5:], sep="\n", file=sys.stderr)


def stop(server):
    server.terminate()
    server.wait()


class PgBackRest(Application):
    """Archives the WAL of PostgreSQL. Each week has a full backup, which expires the oldest of four, and an incremental one."""

    bucket = "pgbackrest"
    period_days = 7
    pruned_after_days = 13
    user = UNPRIVILEGED

    def set_up(self):
        self.programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
        (self.home / "empty.conf").touch()
        settings = {
            "config": self.home / "empty.conf",
            "stanza": "main",
            "pg1-path": self.home / "data",
            "pg1-socket-path": self.home,
            "lock-path": self.home,
            "spool-path": self.home,
            "log-level-file": "off",
            "start-fast": "y",
            "process-max": 4,
            "repo1-type": "s3",
            "repo1-path": "/repo",
            "repo1-s3-endpoint": self.endpoint.replace("https://127.0.0.1", "localhost"),
            "repo1-s3-bucket": self.bucket,
            "repo1-s3-region": "us-east-1",
            "repo1-s3-uri-style": "path",
            "repo1-s3-key": self.key[0],
            "repo1-s3-key-secret": self.key[1],
            "repo1-storage-ca-file": self.variables["SSL_CERT_FILE"],
            "repo1-retention-full": 3,
        }
        self.variables |= {f"PGBACKREST_{name.upper().replace('-', '_')}": str(value) for name, value in settings.items()}
        self.variables |= {"PGDATA": str(self.home / "data"), "PGHOST": str(self.home)}
        self.run(self.programs / "initdb", "--no-sync", "--wal-segsize=1")
        self.start_postgres()
        self.run("pgbackrest", "stanza-create")
        self.sql("create table deeds (number serial, text text)")

    def start_postgres(self):
        options = ["--listen_addresses=", "--hot_standby=off", "--archive_mode=on", "--archive_command=pgbackrest archive-push %p"]
        self.server = self.serve(self.programs / "postgres", "-k", self.home, *options)
        state, recovery = self.home / "data/postmaster.pid", self.home / "data/recovery.signal"
        eventually("PostgreSQL is ready", lambda: state.exists() and "ready" in state.read_text() and not recovery.exists())

    def sql(self, text):
        return self.run(self.programs / "psql", "--no-align", "--tuples-only", "--command", text, "postgres").strip()

    def add_deeds(self):
        self.sql("insert into deeds (text) select md5(random()::text) from generate_series(1, 10000)")

    def work(self):
        for kind in ["full", "incr"]:
            self.add_deeds()
            self.run("pgbackrest", "backup", f"--type={kind}")

    def restore_and_compare(self):
        summary = "select count(*), md5(string_agg(text, '' order by number)) from deeds"
        # These rows are only in the archived WAL. `check` waits until it has arrived.
        self.add_deeds()
        self.run("pgbackrest", "check")
        expected = self.sql(summary)
        stop(self.server)
        shutil.rmtree(self.home / "data")
        self.run("pgbackrest", "restore")
        self.start_postgres()
        self.test.assertEqual(self.sql(summary), expected)
        stop(self.server)


class Litestream(Application):
    """Replicates a busy SQLite database. Each day has a snapshot, and ends the oldest one with the changes that follow it."""

    bucket = "litestream"
    pruned_after_days = 2
    # The files of level 0, which it keeps for a minute.
    scratch = "^db/0000/"
    # It soon deletes the few changes that precede its very first snapshot.
    starting_periods = 3

    def set_up(self):
        self.database = sqlite3.connect(self.home / "live.db", isolation_level=None, check_same_thread=False, timeout=60)
        self.database.executescript("pragma journal_mode = wal; create table visits (data blob)")
        replica = {"type": "s3", "endpoint": self.endpoint, "bucket": self.bucket, "path": "db", "region": "us-east-1"}
        config = {
            "snapshot": {"interval": f"{self.seconds(1)}s", "retention": f"{self.seconds(4)}s"},
            # At the scale of the days, no request would be fast enough for these times. Level 0 is about ten times as fast as in the
            # recipe, so it has about as many files.
            "levels": [{"interval": "1s"}, {"interval": "5s"}, {"interval": "10s"}],
            "l0-retention": "5s",
            "l0-retention-check-interval": "1s",
            "dbs": [{"path": str(self.home / "live.db"), "monitor-interval": "100ms", "replica": {**replica, "sync-interval": "100ms"}}],
        }
        (self.home / "litestream.yml").write_text(json.dumps(config))
        self.server = self.serve("litestream", "replicate", "-config", "litestream.yml")

    def work(self):
        end = time.monotonic() + PERIOD_S
        while time.monotonic() < end:
            self.database.execute("insert into visits values (randomblob(200))")
            time.sleep(0.1)

    def restore_and_compare(self):
        # An idle database gets no new files, so the deletion of its last files of level 0 looks most like an attack.
        files = ["litestream", "ltx", "-config", "litestream.yml", "-level", "0", self.home / "live.db"]
        eventually("Litestream has removed its files of level 0", lambda: len(self.run(*files).splitlines()) < 10 or time.sleep(1))
        stop(self.server)
        self.run("litestream", "restore", "-config", "litestream.yml", "-o", "restored.db", self.home / "live.db")
        with contextlib.closing(sqlite3.connect(self.home / "restored.db")) as restored:
            self.test.assertEqual(restored.execute("pragma integrity_check").fetchall(), [("ok",)])
            visits = "select rowid, data from visits order by rowid"
            self.test.assertTrue(restored.execute(visits).fetchall() == self.database.execute(visits).fetchall())


class Registry(Application):
    """The Docker registry keeps eight images. Each day, two are pushed, the oldest two are deleted, and their garbage is collected."""

    bucket = "registry"
    alarm_percent = 40
    scratch = "/_uploads/"
    IMAGES_KEPT = 8

    def set_up(self):
        self.address = f"127.0.0.1:{free_port()}"
        storage = {"s3": {"regionendpoint": self.endpoint, "region": "us-east-1", "bucket": self.bucket}, "delete": {"enabled": True}}
        config = {"version": "0.1", "log": {"level": "warn"}, "http": {"addr": self.address, "secret": "test"}, "storage": storage}
        (self.home / "registry.yml").write_text(json.dumps(config))
        if UNPRIVILEGED:
            shutil.chown(self.home, **UNPRIVILEGED)
        self.serve("docker-registry", "serve", "registry.yml")
        eventually("the registry listens", lambda: is_listening(f"http://{self.address}"))
        self.tags = []
        self.pushed = 0
        for _ in range(self.IMAGES_KEPT):
            self.push()

    def skopeo(self, *words):
        variables = {**self.variables, "XDG_RUNTIME_DIR": str(self.home)}
        return run("skopeo", "--insecure-policy", "--tmpdir", self.home, *words, cwd=self.home, env=variables, **UNPRIVILEGED)

    def make_image(self, folder):
        """Writes an image of random layers in skopeo's format `dir`."""

        def blob(kind, data):
            digest = hashlib.sha256(data).hexdigest()
            (folder / digest).write_bytes(data)
            return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(data)}

        folder.mkdir()
        layers = [blob("layer.v1.tar", random.randbytes(20_000)) for _ in range(8)]
        config = {"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]}}
        manifest = {
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": blob("config.v1+json", json.dumps(config).encode()),
            "layers": layers,
        }
        (folder / "manifest.json").write_text(json.dumps(manifest))
        (folder / "version").write_text("Directory Transport Version: 1.1\n")

    def push(self):
        self.pushed += 1
        tag = f"v{self.pushed}"
        self.make_image(self.home / tag)
        self.skopeo("copy", "--preserve-digests", "--dest-tls-verify=false", f"dir:{tag}", f"docker://{self.address}/site:{tag}")
        self.tags.append(tag)

    def work(self):
        self.push()
        self.push()
        while len(self.tags) > self.IMAGES_KEPT:
            self.skopeo("delete", "--tls-verify=false", f"docker://{self.address}/site:{self.tags.pop(0)}")
        self.run("docker-registry", "garbage-collect", "registry.yml")

    def restore_and_compare(self):
        for tag in self.tags:
            self.skopeo("copy", "--preserve-digests", "--src-tls-verify=false", f"docker://{self.address}/site:{tag}", f"dir:pulled-{tag}")
            self.run("diff", "--recursive", tag, f"pulled-{tag}")


class DeltaLake(Application):
    """A table gets many small appends. Each week it is compacted and vacuumed, with the default retentions."""

    bucket = "delta"
    period_days = 7
    pruned_after_days = 7
    APPENDS = 40

    def set_up(self):
        self.variables["PYTHONPATH"] = str(pathlib.Path(program("cadole-s3")).with_name("python-modules"))
        self.variables["AWS_ENDPOINT_URL"] = self.endpoint
        self.rows = 0
        self.table("create", self.seconds(7), self.seconds(30))

    def table(self, action, *numbers):
        script = pathlib.Path(__file__).with_name("delta_table.py")
        return self.run("python3", "-B", script, f"s3://{self.bucket}/readings", action, *map(str, numbers))

    def work(self):
        self.table("append", self.rows, self.APPENDS)
        self.rows += self.APPENDS
        self.table("maintain")

    def restore_and_compare(self):
        self.test.assertEqual(json.loads(self.table("read")), list(range(self.rows)))


class Restic(Application):
    """Backs up a folder of which a tenth changes each day, and prunes all snapshots but the last two."""

    bucket = "restic"
    alarm_percent = 40
    scratch = "^restic/locks/"
    FILES = 30

    def set_up(self):
        self.variables |= {"RESTIC_REPOSITORY": f"s3:{self.endpoint}/{self.bucket}/restic", "RESTIC_PASSWORD": "secret"}
        self.variables |= {"RESTIC_PACK_SIZE": "4", "RESTIC_COMPRESSION": "off"}
        (self.home / "tree").mkdir()
        self.write(range(self.FILES))
        self.run("restic", "init")
        self.run("restic", "backup", "tree")

    def write(self, numbers):
        for number in numbers:
            (self.home / "tree" / str(number)).write_bytes(random.randbytes(4 * MIB))

    def work(self):
        self.write(random.sample(range(self.FILES), self.FILES // 10))
        self.run("restic", "backup", "tree")
        self.run("restic", "forget", "--keep-last", "2", "--prune")

    def restore_and_compare(self):
        self.run("restic", "check")
        self.run("restic", "restore", "latest", "--target", "restored")
        self.run("diff", "--recursive", "tree", "restored/tree")
