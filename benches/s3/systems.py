"""The stores. Each one keeps its objects when two disks fail, and is set to flush their bytes before it acknowledges a put."""

import itertools
import json
import re
import signal
import uuid

from ceph import Ceph
from chart import BEFORE, ENCRYPTED, MINIO_TLS, WIDE
from client import REGION, Bucket, Failure
from processes import KEY, SECRET, System, run

# MinIO refuses loopback addresses in a container, so the loopback interface of the namespace has this one, too.
HOST = "192.0.2.1"
NODES = 6


class Cadole(System):
    """Three metadata servers, six nodes with the code 4 + 2, and a gateway. The daemons have TLS between them."""

    title, version = "Cadole", "cadoled --version"
    stop_signal = signal.SIGTERM  # The supervisor has to stop its daemons.
    code, shard_size, nodes_per_rack = "--k 4 --m 2", "auto", 2

    def create(self):
        disks_per_node = self.disk_count // NODES
        if self.disks:
            for node, disk in itertools.product(range(1, NODES + 1), range(disks_per_node)):
                self.drive(f"cluster/node-{node}/disk-{disk}")
        self.spawn(f"cadoled dev --dir cluster --disks {disks_per_node} --racks {NODES // self.nodes_per_rack} --nodes-per-rack {self.nodes_per_rack}")
        self.retry(self.check_ready)
        # The size of segments and shards follows that of the disks.
        if self.disks and min(disk["capacity_bytes"] for disk in self.clusterctl("disk ls")) < self.disks.capacity * 0.8:
            raise Failure("the nodes use only a part of their disks")

    def log_also(self, log_filter):
        """Restarts the cluster with a further filter in the log of each daemon."""
        self.stop()
        for path in [*self.home.glob("cluster/meta-*/*.toml"), *self.home.glob("cluster/node-*/*.toml")]:
            path.write_text(path.read_text().replace('level = "', f'level = "{log_filter},'))
        with open(self.home / "cluster/s3-1/s3.toml", "a") as gateway:
            print(f'[log]\nlevel = "info,s3s=off,{log_filter}"', file=gateway)
        (self.home / "log").unlink()
        self.spawn("cadoled dev --dir cluster")
        self.retry(self.check_ready)

    def clusterctl(self, line):
        return json.loads(self.run(f"clusterctl --config cluster/clusterctl.toml --json {line}"))

    def create_bucket(self, bucket):
        """The profile has the settings that `cadoled init` proposes."""
        profile = self.clusterctl(f"profile create bench {self.code} --shard-size {self.shard_size}")
        if self.disks and self.disks.capacity > 10**12 and self.shard_size == "auto" and profile["shard_bytes"] <= 1 << 20:
            raise Failure("the profile has small shards on large hard disks")
        self.clusterctl(f"bucket create {bucket.name} --profile bench")

    def reclaim(self, used_share):
        self.clusterctl("tenant purge demo --yes")
        super().reclaim(used_share)

    def used_share(self):
        disks = self.clusterctl("disk ls")
        return sum(disk["used_bytes"] for disk in disks) / sum(disk["capacity_bytes"] for disk in disks)

    def check_ready(self):
        if "the cluster is ready" not in (self.home / "log").read_text():
            raise Failure("the cluster is not ready")

    def settle(self):
        """The first scrub begins some seconds after the start, and would read new shards at full speed."""
        self.retry(self.check_scrubbed)
        super().settle()

    def check_scrubbed(self):
        if self.clusterctl("status")["not_known"]:
            raise Failure("the first scrub has not ended")

    def buckets(self):
        variables = dict(re.findall(r"\bAWS_(\w+)=(?:http://)?(\S+)", (self.home / "cluster/s3-1/env").read_text()))
        return {self.title: Bucket(variables["ENDPOINT_URL"], variables["ACCESS_KEY_ID"], variables["SECRET_ACCESS_KEY"])}

    def pids(self):
        return [int(path.read_text().split()[0]) for path in sorted(self.home.glob("cluster/*/pid"))]


class Encrypted(Cadole):
    """The same cluster, with a bucket that encrypts its objects."""

    title, cases = ENCRYPTED, ["put-4m", "get-4m"]

    def create_bucket(self, bucket):
        super().create_bucket(bucket)
        setting = "AES256"
        for name in "SSEAlgorithm", "ApplyServerSideEncryptionByDefault", "Rule", "ServerSideEncryptionConfiguration":
            setting = f"<{name}>{setting}</{name}>"
        bucket.call("PUT", query="encryption=", body=setting.encode())


class Wide(Cadole):
    """18 disks with the code 14 + 4, which the planner recommends for large clusters."""

    title, cases = WIDE, ["put-1m", "get-1m", "put-16m", "get-16m"]
    code, nodes_per_rack, disk_count, overhead = "--k 14 --m 4", 1, 18, 18 / 14


class Before(Cadole):
    """The same cluster with other programs, such as those of the last release."""

    title, shard_size = BEFORE, "1MiB"  # Older programs cannot choose.


class Minio(System):
    """Six servers with one drive each, and the code 4 + 2."""

    title, version = "MinIO", "minio --version"
    variables = {
        "MINIO_ROOT_USER": KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_STORAGE_CLASS_STANDARD": "EC:2",
        "MINIO_CI_CD": "on",  # This allows drives on the root file system.
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }

    def start(self):
        ports = range(9100, 9106)
        drives = " ".join(f"{'https' if self.authority else 'http'}://{HOST}:{port}{self.home}/drive-{port}" for port in ports)
        for port in ports:
            self.drive(f"drive-{port}")
        for port in ports:
            self.spawn(f"minio server --address {HOST}:{port} {drives}")
        candidates = itertools.cycle(ports)
        self.address = self.retry(lambda: self.with_all_drives(f"{HOST}:{next(candidates)}"))

    create = start

    def with_all_drives(self, address):
        """A server may begin to serve with only four drives. It then writes less, until it finds the others after 15 s."""
        probe = Bucket(address, KEY, SECRET, "probe", self.authority)
        if not any(self.home.glob("drive-*/probe")):
            probe.call("PUT")
        probe.call("PUT", key := uuid.uuid4().hex, body=b"probe")
        drives = len(list(self.home.glob(f"drive-*/probe/{key}")))
        probe.call("DELETE", key)
        if drives < 6:
            raise Failure(f"only {drives} drives are in use")
        return address


class MinioTls(Minio):
    """MinIO with TLS between its servers, like Cadole. A server has one port, so the client's connections have TLS, too."""

    title = MINIO_TLS
    cases = [f"{verb}-{size}" for size in ("4k", "64k", "4m", "stream") for verb in ("put", "get")] + ["list", "mixed", "delete"]

    def create(self):
        certificates = self.home / ".minio/certs"
        certificates.mkdir(parents=True)
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout private.key"
        run(f"openssl req -x509 {key} -subj /CN=bench -addext subjectAltName=IP:{HOST} -out public.crt", certificates)
        self.start()

    @property
    def authority(self):
        return self.home / ".minio/certs/public.crt"


class Seaweed(System):
    """A master, a volume server for each disk, three copies, and a filer, whose database is neither replicated nor flushed.

    This version accepts the setting for flushes, but the modelled disks count almost none. That favours its puts.
    """

    title, version, address, overhead = "SeaweedFS", "weed version", "127.0.0.1:8333", 3

    def create(self):
        user = {"name": "bench", "actions": ["Admin"], "credentials": [{"accessKey": KEY, "secretKey": SECRET}]}
        (self.home / "users.json").write_text(json.dumps({"identities": [user]}))
        volume_mib = min(4096, self.disks.capacity // 32 >> 20) if self.disks else 4096
        self.spawn(f"weed master -ip 127.0.0.1 -peers none -mdir master -defaultReplication 002 -volumeSizeLimitMB {volume_mib}")
        self.await_port(19333)
        member = "-ip 127.0.0.1 -master 127.0.0.1:9333"
        for port in range(8100, 8100 + (self.disk_count if self.disks else 3)):
            self.drive(f"volumes-{port}")
            (self.home / f"index-{port}").mkdir()
            self.spawn(f"weed volume {member} -port {port} -dir volumes-{port} -dir.idx index-{port} -max 64")
        self.spawn(f"weed filer {member} -localSocket filer.sock -s3 -s3.localSocket s3.sock -s3.config users.json -s3.port.iceberg 0")
        self.await_port(8333)
        if '"fsync"' not in self.run("weed shell -master 127.0.0.1:9333", "fs.configure -locationPrefix /buckets/ -fsync -apply\n"):
            raise Failure("the filer did not turn fsync on")

    def reclaim(self, used_share):
        """The filer deletes chunks in the background, so one vacuum may not find them all."""

        def vacuum():
            self.run("weed shell -master 127.0.0.1:9333", "lock\nvolume.vacuum -garbageThreshold 0.05\nunlock\n")
            if self.used_share() > used_share:
                raise Failure(f"the disks are still {self.used_share():.0%} full after a vacuum")

        self.retry(vacuum)


class Garage(System):
    """A node for each disk, in three zones, with three copies."""

    title, version, address, overhead = "Garage", "garage --version", "127.0.0.1:3900", 3
    variables = {"RUST_LOG": "warn"}

    def nodes(self):
        return range(self.disk_count if self.disks else 3)

    def create(self):
        for node in self.nodes():
            self.drive(f"data-{node}")
        self.configure(peers=[])
        self.start()
        peers = [self.retry(lambda: self.run(f"garage -c {node}.toml node id --quiet")) for node in self.nodes()]
        self.configure(peers)
        lines = [f"node connect {peer}" for peer in peers[1:]]
        lines += [f"layout assign --zone zone-{node % 3} --capacity 100G {peer[:16]}" for node, peer in enumerate(peers)]
        for line in *lines, "layout apply --version 1", f"key import --yes {KEY} {SECRET}", f"key allow --create-bucket {KEY}":
            self.retry(lambda: self.run(f"garage -c 0.toml {line}"))

    def configure(self, peers):
        for node in self.nodes():
            settings = {
                "replication_factor": 3,
                "compression_level": "none",
                "data_dir": f"data-{node}",
                "data_fsync": True,
                "metadata_dir": f"metadata-{node}",
                "metadata_fsync": True,
                "bootstrap_peers": peers,
                "rpc_secret": SECRET,
                "rpc_bind_addr": f"127.0.0.1:{3800 + node}",
                "rpc_public_addr": f"127.0.0.1:{3800 + node}",
                "s3_api.api_bind_addr": f"127.0.0.1:{3900 + node}",
                "s3_api.s3_region": REGION,
            }
            if self.disks:
                settings["block_size"] = 10 << 20  # Its manual advises this for large files.
            (self.home / f"{node}.toml").write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))

    def start(self):
        # The node that serves S3 comes last, so its first attempt to reach the others succeeds.
        for node in reversed(self.nodes()):
            self.spawn(f"garage -c {node}.toml server")
            self.await_port(3800 + node)


SYSTEMS = {
    "cadole": Cadole,
    "cadole-encrypted": Encrypted,
    "cadole-wide": Wide,
    "minio": Minio,
    "minio-tls": MinioTls,
    "seaweedfs": Seaweed,
    "garage": Garage,
    "ceph": Ceph,
}
