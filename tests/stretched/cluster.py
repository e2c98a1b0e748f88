"""A cluster of real processes at the sites of `network`, and a load on it."""

import collections
import itertools
import json
import os
import random
import shutil
import threading

# This also puts the helpers of tests/vault on the path.
from network import HOSTS
from sites import Processes, eventually, launch, run

TENANT = "dijon"
GATEWAY_PORT = 7300
# In the metadata record, replicated, and of several stripes.
SIZES = [1_000, 20_000, 500_000]


def within(site):
    return f"nsenter --net=/run/netns/{site}"


class Cluster:
    """All sites share one directory. A daemon runs in the network of its site, and a command in that of `at` or `home`."""

    def __init__(self, directory):
        self.dir = directory
        self.daemons = collections.defaultdict(list)
        self.metas = {}
        self.nodes = 0
        self.s3_key = None
        self.home = "east"
        self.meta_settings = []
        run("cadoled ca init", cwd=self.dir)
        run("cadoled ca issue --role operator --id alice --out alice", cwd=self.dir)

    def destroy(self):
        launch(self.dir, "kill", "all")
        Processes(self.dir).check_logs()

    def run(self, at, line, status=0):
        return run(f"{within(at)} {line}", status, cwd=self.dir, env={"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"})

    def ctl(self, line, status=0, at=None):
        at = at or self.home
        done = self.run(at, f"clusterctl --config {at}.toml {line}", status)
        return done.stdout + done.stderr

    def json(self, line, status=0, at=None):
        at = at or self.home
        return json.loads(self.run(at, f"clusterctl --config {at}.toml --json {line}", status).stdout)

    def retry(self, line):
        eventually(f"`{line}` succeeds", lambda: self.run(self.home, f"clusterctl --config {self.home}.toml {line}", None).returncode == 0)

    def start(self, site, *names):
        launch(self.dir, "start", shutil.which("cadoled"), *names or self.daemons[site], within=within(site))

    def kill(self, site):
        launch(self.dir, "kill", *self.daemons[site])

    def install(self, site, name, addition, *settings):
        launch(self.dir, "add", addition)
        launch(self.dir, "set", name, *settings)
        self.daemons[site].append(name)
        self.start(site, name)

    def add_meta(self, site):
        """Returns the server as `meta add` wants it."""
        number = len(self.metas) + 1
        address = self.metas[number] = f"{HOSTS[site]}:{7100 + number}"
        place = [f"meta.site='{site}'", f"meta.rack='servers-{number}'"]
        self.install(site, f"meta-{number}", f"meta {number} {address}", *place, *self.meta_settings)
        self.write_configurations()
        return f"{number}={address}"

    def add_nodes(self, site, racks, disks=2):
        """Adds a node in each of these racks, and returns their ids."""
        ids = []
        for rack in racks:
            number = self.nodes = self.nodes + 1
            addition = f"node {number} {HOSTS[site]}:{7200 + number} {rack} {disks}"
            self.install(site, f"node-{number}", addition, f"node.site='{site}'", "node.disk.capacity='1GiB'")
            ids.append(number)
        return ids

    def add_gateway(self, site, profile):
        """The gateway serves on the loopback address of its site."""
        if not self.s3_key:
            self.ctl("s3 sealing-key create s3.key")
            made = self.json("s3 key add")
            self.s3_key = f"{made['id']}:{made['secret']}"
        self.install(site, f"s3-{site}", f"gateway s3-{site} 127.0.0.1:{GATEWAY_PORT} {profile} ../s3.key", f"site='{site}'")

    def write_configurations(self):
        """Each site has a configuration of clusterctl. The one named `old` has no key that a release refuses."""
        common = f"metas = {json.dumps(list(self.metas.values()))}\ntenant = '{TENANT}'\n"
        tls = "[tls]\nca = 'alice/ca.crt'\ncertificate = 'alice/operator-alice.crt'\nkey = 'alice/operator-alice.key'\n"
        (self.dir / "old.toml").write_text(common + tls)
        for site in HOSTS:
            (self.dir / f"{site}.toml").write_text(f"{common}site = '{site}'\n{tls}[s3]\nsealing_key = 's3.key'\n")

    def bootstrap(self, *sites):
        self.ctl(f"meta bootstrap {' '.join([self.add_meta(site) for site in sites])}")

    def create_bucket(self, profile, options):
        self.retry(f"profile create {profile} --shard 64KiB {options}")
        self.ctl(f"tenant create {TENANT}")
        self.ctl(f"bucket create files --profile {profile}")

    def curl(self, at, words, status=0):
        return self.run(at, f"curl --silent --show-error --fail-with-body --max-time 60 {words}", status)

    def s3(self, at, key, words):
        signature = f"--aws-sigv4 aws:amz:us-east-1:s3 --user {self.s3_key} --header x-amz-content-sha256:UNSIGNED-PAYLOAD"
        self.curl(at, f"{signature} {words} http://127.0.0.1:{GATEWAY_PORT}/files/{key}")

    def tolerated(self):
        """The sites and the further disks that the status promises."""
        tolerance = self.json("status", None).get("redundancy", {}).get("site_tolerance") or {}
        return tolerance.get("sites", 0), tolerance.get("further_disks", 0)

    def wait_for_promise(self):
        eventually("the cluster tolerates a site and a disk", lambda: self.tolerated() == (1, 1))


class Load(threading.Thread):
    """Puts objects at one site, in turn through its gateway and with clusterctl, and reads each and an older one. Nothing may fail."""

    def __init__(self, cluster, site):
        super().__init__(daemon=True)
        self.cluster, self.site = cluster, site
        self.stored = 0
        self.failure = None
        self.ends = threading.Event()
        self.start()

    @staticmethod
    def content(number):
        return random.Random(number).randbytes(SIZES[number % len(SIZES)])

    def put(self, number):
        (self.cluster.dir / "put").write_bytes(self.content(number))
        if number % 2:
            self.cluster.s3(self.site, number, "--upload-file put")
        else:
            self.cluster.ctl(f"object put put files/{number}", at=self.site)

    def get(self, number, at):
        copy = self.cluster.dir / "got"
        copy.unlink(missing_ok=True)
        if number % 4 < 2 and at == self.site:
            self.cluster.s3(at, number, "--output got")
        else:
            self.cluster.ctl(f"object get files/{number} got", at=at)
        assert copy.read_bytes() == self.content(number), f"object {number} has other bytes"

    def run(self):
        try:
            for number in itertools.count():
                self.put(number)
                self.get(number, self.site)
                self.get(number // 2, self.site)
                self.stored = number + 1
                if self.ends.is_set():
                    return
        except Exception as error:  # noqa: BLE001
            self.failure = error

    def check(self):
        if self.failure:
            raise self.failure

    def wait_for(self, objects):
        """Waits until this many further objects are stored."""
        goal = self.stored + objects
        eventually(f"{goal} objects are stored", lambda: self.failure or self.stored >= goal)
        self.check()

    def end(self):
        self.ends.set()
        self.join()
        self.check()

    def read_all(self, at):
        for number in range(self.stored):
            self.get(number, at)
