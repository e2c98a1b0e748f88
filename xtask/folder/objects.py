"""The objects that `clusterctl` stores, with their lists `objects.tsv` and `deleted.tsv`."""

import hashlib
import pathlib
import random

from cluster import Cluster

# The largest inline object, replicated ones, and erasure-coded ones of less than a stripe, one stripe, and several stripes.
SIZES = [0, 1, 4096, 4097, 20_000, 65_536, 65_537, 300_000, 4 << 20, 9_000_001]
RANDOM = random.Random(4)


def content(size: int) -> bytes:
    """Repeats a random block, so that the archive stays small. Its length is a prime, so shifted bytes are still noticed."""
    block = RANDOM.randbytes(1021)
    return (block * (size // len(block) + 1))[:size]


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def row(data: bytes, tenant: str, path: str) -> str:
    return f"{sha256(data)}\t{len(data)}\t{tenant}\t{path}\n"


class Objects:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.stored: list[str] = []
        self.deleted: list[str] = []

    def put(self, path: str, size: int, tenant: str = "demo", with_metadata: bool = True) -> None:
        data = content(size)
        pathlib.Path("file").write_bytes(data)
        metadata = ["--content-type", "application/x-test", "--meta", f"sha256={sha256(data)}"] if with_metadata else []
        self.cluster.ctl("--tenant", tenant, "object", "put", "file", path, *metadata)
        self.stored.append(row(data, tenant, path))

    def put_each_kind(self) -> None:
        for size in SIZES:
            self.put(f"files/size-{size}", size)
        self.put("files/état civil/été 2026 + 100%.pdf", 70_000)
        self.put_many()
        self.put("files/deleted", 200_000)
        self.cluster.ctl("object", "rm", "files/deleted")
        self.deleted.append(self.stored.pop())

        self.cluster.ctl("tenant", "create", "dijon")
        self.cluster.ctl("--tenant", "dijon", "bucket", "create", "archives", "--profile", "rs-4-2")
        if self.cluster.level >= 2:
            self.cluster.ctl("tenant", "quota", "dijon", "--bytes", "9TB")
        self.put("archives/deliberation", 123_456, tenant="dijon", with_metadata=False)

    def put_many(self) -> None:
        """These small objects arrive together, so that their shards share packs."""
        folder = pathlib.Path("many")
        folder.mkdir()
        for number in range(120):
            data = content(4200 + 97 * number)
            (folder / str(number)).write_bytes(data)
            self.stored.append(row(data, "demo", f"files/many/{number}"))
        self.cluster.ctl("object", "put", "--recursive", "--jobs", "32", "many", "files/many")

    def put_without_a_node(self) -> None:
        """The extent of this object may lack a shard, which a later version has to repair."""
        self.cluster.dev("kill", "node-3")
        self.put("files/while-node-3-was-down", 600_000, with_metadata=False)

    def write_lists(self, out: pathlib.Path) -> None:
        (out / "objects.tsv").write_text("".join(self.stored))
        # Level 1 keeps no deleted objects.
        if self.cluster.level >= 2:
            (out / "deleted.tsv").write_text("".join(self.deleted))
