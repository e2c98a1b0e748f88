"""Ceph: one monitor, six OSDs and a gateway, with one pool for the code 4 + 2 and one for three copies.

The cluster has its own configuration and listens on loopback, so no existing cluster is touched. It has no manager, and neither
authentication nor encryption between its daemons, which favours Ceph. An OSD with a hard disk has its database and its log on the SSD.

`python3 ceph.py PEERS HOME` runs the cluster without a gateway until its input ends, for `cargo xtask bench cluster`. It prints one
line of JSON with the daemons' process ids and the variables that Ceph's programs need.
"""

import concurrent.futures
import json
import os
import socket
import sys
import sysconfig
import uuid
from pathlib import Path

from client import Bucket, Failure
from processes import KEY, SECRET, System

OSDS = range(6)
POOLS = {"coded": "32 32 erasure four-two", "copies": "32 32 replicated"}
GATEWAY_POOLS = [".rgw.root", "index", "uploads", *(f"default.rgw.{name}" for name in ("log", "control", "meta"))]
CONFIGURATION = """[global]
fsid = {cluster}
mon host = {monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
plugin dir = {libraries}/ceph
erasure code dir = {libraries}/ceph/erasure-code
osd class dir = {libraries}/rados-classes
admin socket =
keyring = {home}/keyring
run dir = {home}
crash dir = {home}
log file = {home}/$name.log
mon cluster log file = {home}/cluster.log
mon data = {home}/$name
osd data = {home}/$name
rgw data = {home}
mon data avail crit = 1
paxos propose interval = 0.05
osd crush chooseleaf type = 0
osd pool default pg autoscale mode = off
osd memory target = 1073741824
rgw frontends = beast endpoint={gateway} tcp_nodelay=1
debug rgw = 0
"""
ON_SSD = """osd op num shards = 8
osd op num threads per shard = 2
bluestore block size = 17179869184
bluestore debug enforce settings = ssd
"""
ON_HARD_DISK = """[osd.{osd}]
bluestore block path = {device}
bluestore block db path = {home}/osd.{osd}.db
bluestore block db create = true
bluestore block db size = 4294967296
"""


class Ceph(System):
    title, version, address = "Ceph", "radosgw --version", "127.0.0.1:7480"

    def __init__(self, home, peers):
        super().__init__(home, peers)
        usr = peers / "usr"  # Debian's packages are only unpacked.
        self.libraries = usr / "lib" / sysconfig.get_config_var("MULTIARCH")
        # Some packages keep their libraries outside `usr`.
        others = usr.resolve().with_name("lib") / self.libraries.name
        self.variables = {
            "CEPH_CONF": f"{home}/ceph.conf",
            "PATH": f"{usr}/bin:{os.defpath}",
            "LD_LIBRARY_PATH": f"{usr}/lib:{self.libraries}:{self.libraries}/ceph:{others}",
            "PYTHONPATH": f"{usr}/lib/python3/dist-packages",
        }

    def create_pools(self, pools):
        with socket.create_server(("127.0.0.1", 0)) as free:
            cluster, monitor = uuid.uuid4(), f"[v2:127.0.0.1:{free.getsockname()[1]}]"
        text = CONFIGURATION.format(cluster=cluster, monitor=monitor, home=self.home, libraries=self.libraries, gateway=self.address)
        if self.disks:
            text += "".join(ON_HARD_DISK.format(osd=osd, device=self.disks.device(), home=self.home) for osd in OSDS)
        else:
            text += ON_SSD
        (self.home / "ceph.conf").write_text(text)
        self.run(f"monmaptool --create --fsid {cluster} --enable-all-features --addv a {monitor} monmap")
        self.run("ceph-mon --mkfs -i a --monmap monmap")
        self.spawn("ceph-mon -f -i a")
        with concurrent.futures.ThreadPoolExecutor(len(OSDS)) as threads:
            list(threads.map(self.create_osd, OSDS))
        self.retry(self.check_osds)
        self.run("ceph osd erasure-code-profile set four-two plugin=isa k=4 m=2 crush-failure-domain=osd")
        for name, kind in pools.items():
            self.run(f"ceph osd pool create {name} {kind}")
        self.await_pools()

    def create_osd(self, osd):
        name = uuid.uuid4()
        (self.home / f"osd.{osd}").mkdir()
        self.run(f"ceph osd new {name} {osd}")
        self.run(f"ceph-osd -i {osd} --mkfs --osd-uuid {name}")
        self.spawn(f"ceph-osd -f -i {osd}")

    def check_osds(self):
        if not all("booting -> active" in (self.home / f"osd.{osd}.log").read_text() for osd in OSDS):
            raise Failure("not all OSDs are up")

    def await_pools(self):
        for pool in POOLS:
            self.run(f"rados --pool {pool} ls")  # A listing waits for every placement group.

    def create(self):
        self.create_pools(POOLS | dict.fromkeys(GATEWAY_POOLS, "8 8 replicated"))
        self.run(f"radosgw-admin user create --uid bench --display-name bench --access-key {KEY} --secret-key {SECRET}")
        # A storage class would not do, because the head of each object stays in the pool of the standard class.
        for pool in POOLS:
            add = f"placement add --rgw-zonegroup default --rgw-zone default --placement-id {pool}"
            self.run(f"radosgw-admin zonegroup {add}")
            self.run(f"radosgw-admin zone {add} --data-pool {pool} --index-pool index --data-extra-pool uploads")
        self.spawn("radosgw -f")

    def start(self):
        self.spawn("ceph-mon -f -i a")
        for osd in OSDS:
            (self.home / f"osd.{osd}.log").unlink()
            self.spawn(f"ceph-osd -f -i {osd}")
        self.retry(self.check_osds)
        self.spawn("radosgw -f")
        self.await_pools()

    def reclaim(self, _):
        self.run("radosgw-admin gc process --include-all")

    def buckets(self):
        return {title: Bucket(self.address, KEY, SECRET, pool) for title, pool in zip((self.title, "Ceph, 3 copies"), POOLS)}

    def create_bucket(self, bucket):
        placement = f"<LocationConstraint>:{bucket.name}</LocationConstraint>"
        bucket.call("PUT", body=f"<CreateBucketConfiguration>{placement}</CreateBucketConfiguration>".encode())


if __name__ == "__main__":
    with Ceph(peers=Path(sys.argv[1]), home=Path(sys.argv[2])) as ceph:
        ceph.create_pools(POOLS)
        print(json.dumps([ceph.pids(), ceph.variables]), flush=True)
        sys.stdin.read()
