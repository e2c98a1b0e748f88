"""The loads. Each case prepares its objects, runs its measured part within `with meter as result`, and checks the outcome."""

import collections
import contextlib
import copy
import functools
import hashlib
import itertools
import os
import random
import re
import shutil

from client import REGION, Failure, Request
from processes import run

KIB, MIB = 1 << 10, 1 << 20
CONNECTIONS = 16
LISTED = [f"listed/{number:04}" for number in range(1000)]
STREAM_BYTES, UPLOAD_BYTES = 256 * MIB, 96 * MIB
BACKUP_FILES, BACKUP_FILE_BYTES = 384, 256 * KIB
RANGE_BYTES = 256 * KIB
FULL_SHARE = 0.7


@functools.cache
def noise():
    return os.urandom(STREAM_BYTES + MIB)


class Content:
    """An object. Each one begins at another offset of the same random bytes, so no store finds equal blocks."""

    numbers = itertools.count()

    def __init__(self, size):
        number = next(self.numbers)
        self.key, self.offset, self.size = f"{size}/{number}", number % MIB, size

    def put(self):
        return Request("PUT", self.key, body=memoryview(noise())[self.offset : self.offset + self.size])

    def get(self):
        return Request("GET", self.key, expected=self)

    def get_range(self, size, quarter):
        """Gets this many bytes from a random offset in one quarter."""
        start = quarter * self.size // 4 + random.randrange(self.size // 4 - size)
        part = copy.copy(self)
        part.offset, part.size = self.offset + start, size
        return Request("GET", self.key, expected=part, headers=f"range: bytes={start}-{start + size - 1}\r\n")

    def compare(self, position, piece):
        """Returns the position after `piece`."""
        if not noise().startswith(piece, self.offset + position, self.offset + self.size):
            raise Failure(f"{self.key} came back with wrong bytes")
        return position + len(piece)


class Loads:
    """The cases on one bucket during one turn. `files` is the directory with the input of restic and the AWS CLI."""

    def __init__(self, bucket, seconds, files):
        self.bucket, self.seconds, self.files, self.puts = bucket, seconds, files, {}
        self.has_backup, self.old_contents = False, None

    def prepare(self, cases):
        """Stores the objects with which every turn begins."""
        requests = [Request("PUT", key, body=b"listed") for key in LISTED if "list" in cases]
        if uses_restic(cases):
            for path in [self.files / "repository/config", *self.files.glob("repository/keys/*")]:
                requests.append(Request("PUT", str(path.relative_to(self.files)), body=path.read_bytes()))
        self.complete(requests)

    def warm_up(self, sizes=(4 * KIB, 256 * KIB)):
        """Opens connections, and lets the daemons take the memory that they keep for such objects."""
        contents = [Content(size) for size in sizes for _ in range(CONNECTIONS)]
        self.complete(map(Content.put, contents))
        self.complete(map(Content.get, contents))

    def complete(self, requests):
        if errors := self.bucket.load([iter(requests)] * CONNECTIONS)["errors"]:
            raise Failure(f"{errors} requests have failed")

    def fill(self, size, connections):
        puts = self.puts[size] = {}
        script = (puts.setdefault(content, content.put()) for content in map(Content, itertools.repeat(size)))
        return self.bucket.load([script] * connections, self.seconds)

    def stored(self, size, connections):
        """The objects of the put case, in a random order. If that case was not selected, its load runs now."""
        if size not in self.puts:
            self.fill(size, connections)
        contents = [content for content, put in self.puts[size].items() if put.succeeded]
        return random.sample(contents, len(contents))

    def put(self, meter, size, connections):
        if connections > 1:
            self.warm_up([size])
        with meter as result:
            result |= self.fill(size, connections)

    def get(self, meter, size, connections):
        """Reads each object at most once, because a second get would measure a cache."""
        self.read_cold(meter, map(Content.get, self.stored(size, connections)), connections)

    def ranges(self, meter):
        contents = self.stored(16 * MIB, CONNECTIONS)
        self.read_cold(meter, [content.get_range(RANGE_BYTES, quarter) for quarter in range(4) for content in contents])

    def read_cold(self, meter, gets, connections=CONNECTIONS):
        script = iter(self.bucket.signed(gets))
        meter.system.evict()
        with meter as result:
            result |= self.bucket.load([script] * connections, self.seconds)

    def age(self, system):
        """Fills the hard disks with objects of 1 MiB, deletes a random half, and fills them again. Returns the objects."""
        if self.old_contents is None:
            half = int(FULL_SHARE * system.disk_count * system.disks.capacity / system.overhead / MIB / 2)
            contents = [Content(MIB) for _ in range(2 * half)]
            self.complete(map(Content.put, contents))
            random.shuffle(contents)
            self.complete(Request("DELETE", content.key) for content in contents[half:])
            system.reclaim(0.65 * FULL_SHARE)
            contents[half:] = [Content(MIB) for _ in range(half)]
            self.complete(map(Content.put, contents[half:]))
            self.old_contents = random.sample(contents, len(contents))
        return self.old_contents

    def put_when_full(self, meter):
        # The puts must not fill the disks much further.
        count = len(self.age(meter.system)) // 10
        script = iter([Content(MIB).put() for _ in range(count)])
        with meter as result:
            result |= self.bucket.load([script] * CONNECTIONS, self.seconds)

    def get_when_full(self, meter):
        self.read_cold(meter, map(Content.get, self.age(meter.system)))

    def keys(self, prefix):
        page = self.bucket.call("GET", query=f"list-type=2&prefix={prefix.replace('/', '%2F')}")
        return re.findall("<Key>(.*?)</Key>", page.decode())

    def list(self, meter):
        """One client asks again and again for a full page."""

        def script():
            while True:
                yield (page := Request("GET", query="list-type=2&prefix=listed%2F"))
                if page.succeeded and page.reply.count(b"<Key>") != len(LISTED):
                    raise Failure("a listing is incomplete")

        if self.keys("listed/") != LISTED:
            raise Failure("a listing has wrong keys")
        with meter as result:
            result |= self.bucket.load([script()], self.seconds / 2)
        result["operations"] *= len(LISTED)

    def delete(self, meter):
        deletes = self.bucket.signed(Request("DELETE", content.key) for content in self.stored(4 * KIB, CONNECTIONS))
        with meter as result:
            result |= self.bucket.load([iter(deletes)] * CONNECTIONS, self.seconds)
        sample = [Request("HEAD", delete.key) for delete in deletes if delete.succeeded][-CONNECTIONS:]
        self.bucket.load([sample])
        if any(head.status != 404 for head in sample):
            raise Failure("a deleted object is still there")

    def mixed(self, meter):
        """Each client repeats a put, four gets, two heads and a delete, with objects of 4 KiB, 64 KiB and 1 MiB in turn."""
        sizes = itertools.cycle((4 * KIB, 64 * KIB, MIB))

        def script(old):
            for new in map(Content, sizes):
                yield (put := new.put())
                if put.succeeded:
                    for content in old, new:
                        yield from (content.get(), Request("HEAD", content.key), content.get())
                    yield Request("DELETE", old.key)
                    old = new

        contents = [Content(next(sizes)) for _ in range(CONNECTIONS)]
        self.complete(map(Content.put, contents))
        with meter as result:
            result |= self.bucket.load(map(script, contents), self.seconds)

    def restic_line(self, command):
        return f"restic {command} --quiet --no-cache --compression off --repo s3:http://{self.bucket.address}/{self.bucket.name}/repository"

    def restic(self, meter):
        self.program(meter, self.restic_line("backup tree"))
        self.has_backup = True
        # The name of a pack is the hash of its bytes.
        packs = [Request("GET", key) for key in self.keys("repository/data/")]
        self.complete(packs)
        intact = [pack.reply for pack in packs if pack.key.endswith(hashlib.sha256(pack.reply).hexdigest())]
        if len(intact) < len(packs) or sum(map(len, intact)) < BACKUP_FILES * BACKUP_FILE_BYTES:
            raise Failure("the backup came back damaged")

    def restore(self, meter):
        if not self.has_backup:
            self.restic(contextlib.nullcontext({}))
        meter.system.evict()
        try:
            self.program(meter, self.restic_line("restore latest --target restored"))
            run("diff --brief --recursive tree restored/tree", self.files)
        finally:
            shutil.rmtree(self.files / "restored", ignore_errors=True)

    def multipart(self, meter):
        target = f"s3://{self.bucket.name}/{UPLOAD.key} --endpoint-url http://{self.bucket.address}"
        self.program(meter, f"/usr/bin/aws s3 cp --only-show-errors upload {target}")
        self.complete([UPLOAD.get()])

    def program(self, meter, line):
        """The time includes the start of the program."""
        user = {"AWS_ACCESS_KEY_ID": self.bucket.key, "AWS_SECRET_ACCESS_KEY": self.bucket.secret, "AWS_DEFAULT_REGION": REGION}
        with meter as result:
            run(line, self.files, user | {"AWS_EC2_METADATA_DISABLED": "true", "RESTIC_PASSWORD": "bench"})
            result |= {"operations": 1, "errors": 0}


def uses_restic(cases):
    return "restic" in cases or "restore" in cases


def write_inputs(files, cases):
    (files / "tree").mkdir(parents=True)
    if "multipart" in cases:
        (files / "upload").write_bytes(UPLOAD.put().body)
        run("/usr/bin/aws --version", files)  # The first system must not pay for reading the program from the disk.
    if uses_restic(cases):
        for number in range(BACKUP_FILES):
            (files / f"tree/{number}").write_bytes(os.urandom(BACKUP_FILE_BYTES))
        # All systems get a copy of one repository, because `init` calibrates the cost of the password's hash.
        run("restic init --no-cache --repo repository", files, {"RESTIC_PASSWORD": "bench"})


def put_and_get(name, title, size, connections=CONNECTIONS):
    unit = "objects/s" if size < MIB else "MB/s"
    for verb, load in ("put", Loads.put), ("get", Loads.get):
        yield f"{verb}-{name}", Case(f"{verb} {title}", unit, size, functools.partial(load, size=size, connections=connections))


UPLOAD = Content(UPLOAD_BYTES)
# `size` is the number of bytes of one operation, if all operations have the same.
Case = collections.namedtuple("Case", "title unit size load")
CASES = {
    **dict(put_and_get("4k", "4 KiB", 4 * KIB)),
    **dict(put_and_get("64k", "64 KiB", 64 * KIB)),
    **dict(put_and_get("1m", "1 MiB", MIB)),
    **dict(put_and_get("4m", "4 MiB", 4 * MIB)),
    **dict(put_and_get("16m", "16 MiB", 16 * MIB)),
    "range": Case("get a range of 256 KiB", "MB/s", RANGE_BYTES, Loads.ranges),
    **dict(put_and_get("stream", "256 MiB, one stream", STREAM_BYTES, 1)),
    "restic": Case("restic backup", "MB/s", BACKUP_FILES * BACKUP_FILE_BYTES, Loads.restic),
    "restore": Case("restic restore", "MB/s", BACKUP_FILES * BACKUP_FILE_BYTES, Loads.restore),
    "multipart": Case("AWS CLI, upload in parts", "MB/s", UPLOAD_BYTES, Loads.multipart),
    "list": Case("list", "keys/s", None, Loads.list),
    # These come last, because systems clean up in the background after deletes.
    "mixed": Case("mixed load", "requests/s", None, Loads.mixed),
    "delete": Case("delete", "objects/s", None, Loads.delete),
    "get-full": Case("get 1 MiB, 70 % full", "MB/s", MIB, Loads.get_when_full),
    "put-full": Case("put 1 MiB, 70 % full", "MB/s", MIB, Loads.put_when_full),
}
# These cases have a cluster of their own, on small hard disks.
ON_FULL_DISKS = ["get-full", "put-full"]
ON_HARD_DISKS = ["put-64k", "get-64k", "put-1m", "get-1m", "put-16m", "get-16m", "range", "restic", "restore", "mixed", *ON_FULL_DISKS]
ON_SSD = [f"{verb}-{size}" for size in ("4k", "64k", "4m", "stream") for verb in ("put", "get")]
ON_SSD += ["restic", "multipart", "list", "mixed", "delete"]
SMALL = ["put-4k", "get-4k", "put-64k", "get-64k", "mixed", "delete"]
