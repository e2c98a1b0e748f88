"""Measures a vault beside `rclone sync`. `cargo xtask bench vault` runs this script.

Each case has two new clusters in two network namespaces. This script carries their packets, since not every kernel has netem.
"""

import argparse
import collections
import contextlib
import fcntl
import json
import os
import re
import select
import shutil
import struct
import subprocess
import threading
import time
from pathlib import Path

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


class Site:
    """A development cluster in a namespace without a way out."""

    def __init__(self, stack, name, host):
        self.dir, self.space, self.port = OPTIONS.dir / name, f"{name}{os.getpid()}", 7000 + 100 * host
        subprocess.run(["ip", "netns", "add", self.space], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", self.space])
        self.tun = stack.enter_context(open("/dev/net/tun", "r+b", buffering=0))
        fcntl.ioctl(self.tun, TUNSETIFF, struct.pack("16sH", self.space.encode(), IFF_TUN | IFF_NO_PI))
        subprocess.run(["ip", "link", "set", self.space, "netns", self.space, "name", "wan"], check=True)
        self.run(f"ip address add 192.0.2.{host}/24 dev wan")
        self.run("ip link set wan mtu 65000 txqueuelen 10000 up")
        self.run("ip link set lo up")
        self.run("sysctl -q net.ipv4.conf.wan.route_localnet=1 net.ipv4.conf.wan.accept_local=1 net.ipv4.conf.wan.rp_filter=0")
        # Both clusters listen on 127.0.0.1, so the port decides where a packet goes.
        self.run("ip rule add pref 100 lookup local")
        self.run("ip rule delete pref 0")
        self.run(f"ip route add 127.0.0.1 via 192.0.2.{3 - host} src 192.0.2.{host} table 7")
        stack.callback(shutil.rmtree, self.dir)
        supervisor = self.start(stack, f"cadoled dev --metas 1 --nodes-per-rack 1 --base-port {self.port} --dir", self.dir)
        assert any(line.startswith("the cluster is ready") for line in supervisor.stdout), "the cluster did not start"
        self.s3 = dict(re.findall(r"(\w+)=(\S+)", (self.dir / "s3-1/env").read_text()))

    def start(self, stack, line, *more, **options):
        command = ["ip", "netns", "exec", self.space, *line.split(), *more]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=LOG, text=True, **options))
        stack.callback(process.terminate)
        return process

    def run(self, line, *more, **options):
        """Returns the output, the seconds and the peak of the resident memory in MiB."""
        with contextlib.ExitStack() as stack:
            began, process = time.monotonic(), self.start(stack, line, *more, **options)
            output, (_, status, usage) = process.stdout.read(), os.wait4(process.pid, 0)
        assert status == 0, f"`{line}` has failed: {output}; see {LOG.name}"
        return output, time.monotonic() - began, usage.ru_maxrss >> 10

    def ctl(self, line, *more):
        return self.run(f"clusterctl --timeout 120 {line}", *more, "--config", self.dir / "clusterctl.toml")

    def configuration(self, role):
        self.run(f"cadoled ca issue --role {role} --id bench --dir ca --out {role}", cwd=self.dir)
        tls = f'ca = "ca.crt"\ncertificate = "{role}-bench.crt"\nkey = "{role}-bench.key"\n'
        (self.dir / role / "site.toml").write_text(f'metas = ["127.0.0.1:{self.port}"]\n[tls]\n{tls}')
        return self.dir / role / "site.toml"


class Pair(contextlib.ExitStack):
    """The main site, the second site, and the link between them."""

    def __init__(self, round_trip_ms=0):
        super().__init__()
        with contextlib.ExitStack() as stack:
            self.main, self.second = Site(stack, "main", 1), Site(stack, "second", 2)
            for near, far in (self.main, self.second), (self.second, self.main):
                for ports in f"{far.port}-{far.port + 99}", far.s3["AWS_ENDPOINT_URL"].split(":")[-1]:
                    near.run(f"ip rule add pref 10 iif lo to 127.0.0.1 dport {ports} lookup 7")
            self.puller = ["--from", self.main.configuration("reader"), "--config", self.second.configuration("importer")]
            self.push(stack.pop_all())
        stop = threading.Event()
        carrier = threading.Thread(target=self.carry, args=(round_trip_ms / 2000, stop))
        carrier.start()
        self.callback(carrier.join)
        self.callback(stop.set)

    def carry(self, delay, stop):
        other, packets = {self.main.tun: self.second.tun, self.second.tun: self.main.tun}, collections.deque()
        while not stop.is_set():
            for tun in select.select(list(other), [], [], max(packets[0][0] - time.monotonic(), 0) if packets else 0.1)[0]:
                packets.append((time.monotonic() + delay, other[tun], tun.read(65536)))
            while packets and packets[0][0] <= time.monotonic():
                _, tun, packet = packets.popleft()
                tun.write(packet)

    def fill(self, objects, size, at_once):
        self.main.ctl(f"bench put --keep --bucket files --size {size} -n {objects} -c {at_once}")

    def follow(self):
        self.second.ctl("vault follow --yes", self.puller[1])

    def pull(self):
        return self.second.run("clusterctl --timeout 120 vault pull --once", *self.puller)

    def rclone(self, flags, keys):
        """`keys` is the site whose access key the second site's gateway accepts."""
        env = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true", "RCLONE_CONFIG": os.devnull}
        for name, site, key in ("MAIN", self.main, self.main), ("SECOND", self.second, keys):
            remote = {"TYPE": "s3", "PROVIDER": "Other", "REGION": "us-east-1", "ENDPOINT": site.s3["AWS_ENDPOINT_URL"]}
            remote |= {field: key.s3[f"AWS_{field}"] for field in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")}
            env |= {f"RCLONE_CONFIG_{name}_{field}": value for field, value in remote.items()}
        tuned = "--fast-list --use-server-modtime --s3-no-check-bucket --s3-no-head --s3-no-head-object"
        return self.second.run(f"rclone sync main:files second:files {tuned} {flags}", env=env)[1]


def first_copy(objects, size, at_once):
    times = []
    for round_trip_ms in 0, 20:
        with Pair(round_trip_ms) as pair:
            pair.fill(objects, size, at_once)
            theirs = pair.rclone(f"--size-only --transfers {at_once}", pair.second)
            # The vault cannot use rclone's copies, which have other versions. It would only have to move them to its history.
            pair.second.ctl("bucket rm files --with-objects --yes")
            pair.follow()
            _, ours, mib = pair.pull()
        times.append(ours)
        print(f"{objects} x {size}, {round_trip_ms} ms: vault {ours:.1f} s, {mib} MiB; rclone {theirs:.1f} s; ratio {theirs / ours:.1f}")
    print(f"with the delay, the vault has {times[0] / times[1]:.0%} of its speed")


def unchanged():
    with Pair() as pair:
        pair.fill(OPTIONS.objects, 0, 256)
        pair.follow()
        (_, first, mib), (_, ours, _) = pair.pull(), pair.pull()
        verify, take_over = pair.second.ctl("vault verify")[1], pair.second.ctl("vault take-over --yes")[1]
        print(f"{OPTIONS.objects} empty objects: first copy {first:.0f} s, {mib} MiB; verify {verify:.1f} s; take-over {take_over:.0f} s")
        shutil.copy(pair.main.dir / "s3-1/sealing.key", pair.second.dir / "s3-1")
        for verb in "kill", "start":
            pair.second.run("cadoled dev --dir", pair.second.dir, verb, "gateways")
        pair.rclone("--size-only --max-depth 1 --fast-list=false --exclude=**", pair.main)
        theirs = pair.rclone("--size-only", pair.main)
        print(f"a round without changes: vault {ours:.2f} s; rclone {theirs:.1f} s; ratio {theirs / ours:.0f}")


def memory():
    """Restores make ten times `--objects` much faster than puts do."""
    with Pair() as pair:
        pair.fill(OPTIONS.objects // 4, 0, 256)
        pair.follow()
        pair.pull()
        vault = pair.second.configuration("reader")
        seconds = sum(pair.main.ctl(f"vault restore files --into copy-{n} --yes --from", vault)[1] for n in range(40))
        print(f"{10 * OPTIONS.objects} empty objects in 40 buckets: restored in {seconds:.0f} s")
        _, seconds, mib = pair.pull()
        print(f"their first copy: {seconds:.0f} s, {mib} MiB")


def lag():
    with Pair(20) as pair:
        pair.follow()
        pair.pull()
        # The copy has replaced the encryption key of the second site's own tenant, which raises an alarm.
        pair.second.ctl("vault accept demo --yes")
        pair.second.start(pair, "clusterctl vault pull", *pair.puller)
        puts = "clusterctl bench put --keep --bucket files --size 64KiB --rate 100 -d 90 --config"
        load, lags = pair.main.start(pair, puts, pair.main.dir / "clusterctl.toml"), []
        while load.poll() is None:
            status = json.loads(pair.second.ctl("vault status --json")[0])
            lags.append((status["time_ms"] - status["copies"][0]["points"][0]["point_ms"]) / 1000)
            time.sleep(1)
        assert load.returncode == 0, f"the load has failed; see {LOG.name}"
        print(f"100 puts/s of 64 KiB for 90 s, 20 ms: lag {sum(lags) / len(lags):.0f} s on average, {max(lags):.0f} s at most")


CASES = {
    "large": lambda: first_copy(16, "128MiB", 8),
    "small": lambda: first_copy(30_000, "4KiB", 64),
    "unchanged": unchanged,
    "lag": lag,
    "memory": memory,
}
PARSER = argparse.ArgumentParser(prog="cargo xtask bench vault", description="Measures a vault beside `rclone sync`.")
PARSER.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
PARSER.add_argument("--dir", type=Path, required=True, help=argparse.SUPPRESS)
PARSER.add_argument("--objects", type=int, default=1_000_000, help="the objects of `unchanged`; `memory` has ten times as many")
PARSER.add_argument("--only", choices=CASES, action="append", help="run only this case")
OPTIONS = PARSER.parse_args()
os.environ["PATH"] = f"{OPTIONS.bin}:{os.environ['PATH']}"
with open(OPTIONS.dir / "log", "w") as LOG:
    for case in OPTIONS.only or CASES:
        CASES[case]()
