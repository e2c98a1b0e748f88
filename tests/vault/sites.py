"""Sites of real processes, each with its own network namespace, certificate authority and directory.

The tests run as root in new namespaces for mounts, processes and the network, which have no way out. S3 clients run in that network,
and reach the sites through a bridge. Cadole's programs are found on PATH.
"""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import unittest

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from processes import DEADLINE_S, Processes, eventually

META, NODE, GATEWAY, SECOND_NODE = 7101, 7102, 7103, 7104
TENANT = "dijon"
# Exit statuses of clusterctl.
FAILED, PROBLEM, NEEDS_APPROVAL, UNREADABLE = 1, 4, 6, 7


def run(line, status=0, timeout=DEADLINE_S, **options):
    """Runs a command whose words have no spaces. Checks its exit status, unless `status` is None."""
    done = subprocess.run(line.split(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, **options)
    print(f"{time.strftime('%T')} $ {line}\n{done.stdout}{done.stderr}", end="")
    assert status in [None, done.returncode], f"`{line}` ended with {done.returncode}, not {status}: {done.stdout}{done.stderr}"
    return done


def create_network():
    assert os.getpid() == 1, "run the tests under `unshare --mount --net --pid --fork --mount-proc`"
    run("mount -t tmpfs run /run")
    run("ip link set lo up")
    # Without a fixed hardware address, a bridge takes the lowest one of its ports.
    run("ip link add name switch address 02:00:00:00:00:01 up type bridge")
    run("ip address add 10.78.0.1/24 dev switch")
    for name, host in Site.HOSTS.items():
        run(f"ip netns add {name}")
        run(f"ip link add name {name} up master switch type veth peer name eth0 netns {name}")
        run(f"ip -netns {name} address add {host}/24 dev eth0")
        run(f"ip -netns {name} link set eth0 up")
        run(f"ip -netns {name} link set lo up")


def launch(directory, *words, within="", threads=2):
    """Runs the launcher, which configures, starts and ends the daemons of the cluster in `directory`."""
    variables = {"PATH": os.environ["PATH"], "TOKIO_WORKER_THREADS": str(threads)}
    run(f"{within} cadole-launcher {directory} {' '.join(words)}", cwd=directory, env=variables)


class Site:
    """One metadata server, one storage node, and on request a gateway and a puller. Commands run in the site's network and directory.

    The daemons have the names and the files of `cadoled dev`. `processes` are commands that run in the background.
    """

    HOSTS = {"main": "10.78.0.2", "second": "10.78.0.3"}

    def __init__(self, name, home, data_shards):
        self.name, self.host, self.dir, self.data_shards = name, self.HOSTS[name], home / name, data_shards
        self.endpoint = f"https://{self.host}:{GATEWAY}"
        self.profile = f"rs-{data_shards}-1"
        self.path = os.environ["PATH"]
        self.processes = Processes(self.dir)

    def within(self, line):
        return f"nsenter --net=/run/netns/{self.name} {line}"

    def run(self, line, status=0):
        return run(self.within(line), status, cwd=self.dir, env={"PATH": self.path})

    def ctl(self, line, status=0, user="alice"):
        """Runs clusterctl with the configuration of `user`, and returns both of its outputs."""
        done = self.run(f"clusterctl --config {user}.toml {line}", status)
        return done.stdout + done.stderr

    def json(self, line, status=0):
        return json.loads(self.run(f"clusterctl --config alice.toml --json {line}", status).stdout)

    def with_approval(self, line):
        """Makes a change that must wait for the second operator."""
        self.ctl(f"{line} --yes", NEEDS_APPROVAL)
        self.approve()

    def approve(self):
        [pending] = self.json("approve")
        self.ctl(f"approve {pending['request']} --yes", user="bob")

    def start(self, name, line):
        self.processes.start(name, self.within(line).split(), {"PATH": self.path})

    def launch(self, *words):
        launch(self.dir, *words, within=self.within(""))

    def start_daemons(self, *names):
        self.launch("start", shutil.which("cadoled", path=self.path), *names)

    def pid(self, daemon):
        return int((self.dir / daemon / "pid").read_text().split()[0])

    def kill(self, *names):
        """Kills these daemons and commands, or all of them."""
        commands = [name for name in names if name in self.processes]
        daemons = [name for name in names if name not in commands]
        if commands or not names:
            self.processes.stop(*commands, kill=True)
        if (daemons or not names) and (self.dir / "cluster.toml").exists():
            self.launch("kill", *daemons or ["all"])

    def destroy(self):
        self.kill()
        self.processes.check_logs()
        if self.dir.exists():
            shutil.rmtree(self.dir)

    def grant(self, role, name, file, to=None, address=None, limits=""):
        """Gives the site `to` a certificate of this site, and the configuration `file`.toml for it."""
        out = (to or self).dir / file
        shutil.rmtree(out, ignore_errors=True)
        address = address or f"{self.host}:{META}"
        self.run(f"cadoled ca issue --role {role} --id {name} --out {out} {limits}")
        tls = f'[tls]\nca = "{out}/ca.crt"\ncertificate = "{out}/{role}-{name}.crt"\nkey = "{out}/{role}-{name}.key"\n'
        out.with_suffix(".toml").write_text(f'metas = ["{address}"]\ntenant = "{TENANT}"\n{tls}')

    def install(self, capacity="1GiB"):
        """Creates a cluster with a new authority, two operators and a profile, but without tenants."""
        self.dir.mkdir()
        self.run("cadoled ca init")
        self.grant("operator", "alice", "alice")
        self.grant("operator", "bob", "bob")
        self.ctl(f"meta bootstrap 1={self.add_meta(1, META)}")
        self.add_node(1, NODE, self.data_shards + 1, capacity)
        self.retry(f"profile create {self.profile} --k {self.data_shards} --m 1 --shard 256KiB --failure-domain disk")

    def add_meta(self, number, port):
        """Returns the address."""
        self.launch(f"add meta {number} {self.host}:{port}")
        self.start_daemons(f"meta-{number}")
        return f"{self.host}:{port}"

    def add_node(self, number, port, disks, capacity="1GiB"):
        self.launch(f"add node {number} {self.host}:{port} a {disks}")
        self.launch(f"set node-{number} node.site='{self.name}' node.disk.capacity='{capacity}'")
        self.start_daemons(f"node-{number}")

    def prepare_to_recode(self):
        """Adds the second node that a recoding needs, and the profile `wide`."""
        self.add_node(2, SECOND_NODE, 1)
        self.retry(f"profile create wide --k {self.data_shards + 1} --m 1 --shard 256KiB --failure-domain disk")

    def recode(self, data, extents, release=True):
        """Waits until at least this many extents have the profile `wide`, and their old shards are released."""
        line = f"recode {data} --to wide --keep-old 0s --no-wait --yes"
        if self.run(f"clusterctl --config alice.toml {line}", None).returncode == NEEDS_APPROVAL:
            self.approve()
        number = self.json(line)["task"]["id"]
        task = lambda: self.json(f"task show {number}")
        eventually("the old shards wait for a backup", lambda: "backup" in (task()["stuck"] or ""))
        assert task()["slots_done"] >= extents
        if release:
            (self.dir / "recoded").mkdir()
            self.ctl("meta backup-key recoded.key")
            self.ctl("meta backup recoded --key-file recoded.key")
            eventually("the old shards are released", lambda: not task()["recode"]["kept_bytes"])

    def retry(self, line):
        eventually(f"`{line}` succeeds", lambda: self.run(f"clusterctl --config alice.toml {line}", None).returncode == 0)

    def restart(self, nodes="nodes"):
        self.kill()
        self.start_daemons("meta-1", nodes)
        self.retry("tenant ls")

    def start_gateway(self, sealing_key):
        if not (self.dir / "s3-1").exists():
            shutil.copy(sealing_key, self.dir / "s3.key")
            self.launch(f"add gateway s3-1 {self.host}:{GATEWAY} {self.profile} ../s3.key")
            self.launch("set s3-1 https.certificate='../../https.crt' https.key='../../https.key'")
            self.give_sealing_key("s3.key")
        self.start_daemons("s3-1")

    def give_sealing_key(self, file):
        """Names the file in the configurations of both operators."""
        for config in [self.dir / "alice.toml", self.dir / "bob.toml"]:
            config.write_text(config.read_text().split("[s3]")[0] + f'[s3]\nsealing_key = "{file}"\n')

    def new_key(self, options=""):
        made = self.json(f"s3 key add {options}")
        return made["id"], made["secret"]

    def close_firewall(self, other):
        """Drops all packets from the other site, except answers."""
        rule = f"ip saddr {other.host} ct state != established drop;"
        self.run(f"nft table inet firewall {{ chain in {{ type filter hook input priority 0; {rule} }}; }}")

    def open_firewall(self):
        run(self.within("nft flush ruleset"))

    def prepare_to_follow(self, source):
        """Issues the puller's two certificates, and lets connections pass only from this site to the source."""
        source.grant("reader", f"vault-{self.name}", "source", to=self)
        self.grant("importer", "puller", "importer")
        source.open_firewall()
        self.close_firewall(source)

    def pull(self, status=0):
        return self.ctl("vault pull --from source.toml --once", status, user="importer")

    def start_puller(self, options=""):
        self.start("puller", f"clusterctl --config importer.toml vault pull --from source.toml --every 1 {options}")

    def vault_status(self):
        return self.json("vault status", None)

    def wait_until(self, phase):
        eventually(f"the site is {phase}", lambda: self.vault_status()["phase"] == phase)


class TwoSites(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        # The profiles differ, so each copy has to be encoded anew.
        self.main, self.second = Site("main", self.home, 2), Site("second", self.home, 3)
        for site in [self.main, self.second]:
            site.open_firewall()
            self.addCleanup(site.destroy)
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -out https.crt -keyout https.key"
        run(f"{request} -addext subjectAltName=IP:{self.main.host},IP:{self.second.host}", cwd=self.home)
        # This is the copy in the safe.
        self.sealing_key = self.home / "s3.key"
        run(f"clusterctl s3 sealing-key create {self.sealing_key}")

    def set_up_vault(self, **options):
        """Follows the section "Set up" of the manual."""
        self.main.install()
        self.main.ctl(f"tenant create {TENANT}")
        self.second.install(**options)
        self.second.ctl("protect two-persons --yes")
        self.second.prepare_to_follow(self.main)
        self.second.ctl("vault follow source.toml --keep 30d --daily-budget 20TB --yes")
