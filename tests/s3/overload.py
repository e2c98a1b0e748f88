"""Hostile clients of all kinds at once neither exhaust the memory of a gateway nor stop another tenant.

CADOLE_OVERLOAD_SCALE multiplies the number of the clients, and the time for which they stay.
"""

import asyncio
import collections
import contextlib
import email.utils
import itertools
import os
import random
import resource
import socket
import sys
import time

from gateway import FORM, MIB, Case, chunk, form_body, head, new_key, new_tenant, presign, public_bucket, send
from limits import HTTP2_PREFACE, http2_answers, set_long_rules
from servers import Gateway

SCALE = int(os.environ.get("CADOLE_OVERLOAD_SCALE", 1))
MEMORY_MIB_MAX = 192
# The least time from the arrival of the last client to the end.
STAY_S = 8 * SCALE


class Crowd:
    """The hostile clients. A client whose connection ends comes back after a pause."""

    def __init__(self, gateway, bucket):
        self.gateway, self.bucket = gateway, bucket
        self.connections = collections.Counter()

    def head(self, method, target, headers, is_signed=False):
        endpoint = self.gateway.endpoint
        return head(method, presign(method, target, seconds=3600, endpoint=endpoint) if is_signed else target, headers, endpoint)

    @contextlib.asynccontextmanager
    async def connection(self, kind):
        """Gives functions that send and receive. Nothing is read unless the client asks for it."""
        loop = asyncio.get_running_loop()
        with socket.socket() as line:
            line.setblocking(False)
            # Small buffers keep the kernel's memory for thousands of connections small.
            line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            line.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
            await loop.sock_connect(line, ("127.0.0.1", self.gateway.port))
            self.connections[kind] += 1
            with contextlib.suppress(ConnectionError):
                yield (lambda data: loop.sock_sendall(line, data)), (lambda: loop.sock_recv(line, 4096))

    async def endless_form(self, write, read):
        await write(self.head("POST", "/no-such-bucket", {**FORM, "Transfer-Encoding": "chunked"}) + chunk(form_body({"key": "k"}, bytes(100))[:-50]))
        for piece in itertools.repeat(chunk(bytes(MIB)), 400):
            await write(piece)
            await asyncio.sleep(0)
        while await read():
            pass

    async def unfinished_xml(self, write, read, is_signed=False):
        await write(self.head("POST", f"/{self.bucket}?delete=", {"Content-Length": 8 * MIB + 1}, is_signed))
        for piece in itertools.repeat(b" " * 65536, 128):
            await write(piece)
            await asyncio.sleep(0)
        while await read():
            pass

    async def unfinished_signed_xml(self, write, read):
        await self.unfinished_xml(write, read, is_signed=True)

    async def stalled_public_download(self, write, _):
        await write(self.head("GET", f"/website/{self.bucket}", {}))
        await asyncio.sleep(3600)

    async def stalled_signed_download(self, write, _):
        await write(self.head("GET", f"/{self.bucket}/film", {}, is_signed=True))
        await asyncio.sleep(3600)

    async def trickling_put(self, write, _):
        await write(self.head("PUT", f"/{self.bucket}/trickle", {"Content-Length": 24 * MIB}, is_signed=True) + bytes(random.choice([1, 300_000])))
        while True:
            await asyncio.sleep(2)
            await write(b"x")

    async def idle_http2(self, write, read, requests=b""):
        await write(HTTP2_PREFACE + requests)
        rest = b""
        while received := await read():
            answers, rest = http2_answers(rest + received)
            await write(answers)

    async def stalled_http2_downloads(self, write, read):
        """A hundred streams, whose windows never open again."""
        fields = {":method": "GET", ":scheme": "http", ":authority": f"127.0.0.1:{self.gateway.port}", ":path": f"/website/{self.bucket}"}
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items()).encode()
        frames = [len(block).to_bytes(3, "big") + b"\1\5" + stream.to_bytes(4, "big") + block for stream in range(1, 200, 2)]
        await self.idle_http2(write, read, b"".join(frames))

    async def unfinished_head(self, write, read):
        await write(self.head("GET", "/no-such-bucket", {"Padding": "x" * random.choice([7000, 15_000, 30_000, 60_000])})[:-2])
        while await read():
            pass

    async def stay(self, behaviour):
        while True:
            with contextlib.suppress(TimeoutError):
                async with self.connection(behaviour.__name__) as line:
                    await behaviour(*line)
            await asyncio.sleep(random.uniform(5, 15))

    async def unknown_key_ids(self, count):
        for length in itertools.islice(itertools.cycle([200_000, 20]), 2 * count):
            headers = {"Date": email.utils.formatdate(usegmt=True), "Authorization": f"AWS {random.randbytes(8).hex():A<{length}}:{'A' * 27}="}
            async with self.connection("unknown_key_id") as (write, read):
                await write(self.head("GET", "/no-such-bucket", headers))
                await read()

    def flood_audit(self, end):
        """Changes expiry rules without a pause."""
        while not end.is_set():
            with contextlib.suppress(ConnectionError, TimeoutError):
                self.connections["audit_flood"] += 1
                set_long_rules(self.bucket, 100 + self.connections["audit_flood"], endpoint=self.gateway.endpoint)

    async def run(self, at_its_height):
        """Calls `at_its_height` when all clients have arrived. None leaves before it returns."""
        counts = {
            self.stalled_public_download: 256, self.stalled_signed_download: 256, self.trickling_put: 256, self.idle_http2: 100,
            self.unfinished_xml: 50, self.unfinished_signed_xml: 10, self.endless_form: 1, self.stalled_http2_downloads: 4,
            self.unfinished_head: 50,
        }
        behaviours = [behaviour for behaviour, count in counts.items() for _ in range(count * SCALE)]
        random.Random(0).shuffle(behaviours)
        end = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.to_thread(self.flood_audit, end))
            try:
                floods = [group.create_task(self.unknown_key_ids(250)) for _ in range(4 * SCALE)]
                staying = []
                for start in range(0, len(behaviours), 50):
                    staying += [group.create_task(self.stay(behaviour)) for behaviour in behaviours[start:start + 50]]
                    await asyncio.sleep(0.05)
                await asyncio.gather(at_its_height(), asyncio.sleep(STAY_S), *floods)
                for task in staying:
                    task.cancel()
            finally:
                end.set()


class Overload(Case):
    def test_another_tenant_is_served_within_the_memory(self):
        gateway = Gateway(self, 'memory = "64MiB"')
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.put("film", random.randbytes(24 * MIB))
        self.s3.copy_object(Bucket=public_bucket(), Key=self.bucket, CopySource=f"{self.bucket}/film")
        tenant, first_key = new_tenant()
        self.assert_status(send("PUT", f"/{self.bucket}", key=first_key), 200)
        # The gateway first sees the second key when all hostile clients have arrived.
        keys, late_key = [first_key], new_key("--tenant", tenant)
        crowd, failures, times_s = Crowd(gateway, self.bucket), [], []

        def request(method, body):
            began = time.monotonic()
            try:
                answer = send(method, self.path, body=body if method == "PUT" else b"", endpoint=gateway.endpoint, key=keys[-1])
                if (answer.status, answer.body) != (200, body if method == "GET" else b""):
                    failures.append((method, answer.status, answer.body[:300]))
            except OSError as error:
                failures.append((method, error))
            times_s.append(time.monotonic() - began)

        async def at_its_height():
            keys.append(late_key)
            enough = len(times_s) + 40
            while len(times_s) < enough and not failures:
                await asyncio.sleep(0.1)

        async def both():
            hostile = asyncio.create_task(crowd.run(at_its_height))
            while not hostile.done():
                body = random.randbytes(random.choice([10, 4000, 60_000]))
                for method in ["PUT", "GET"]:
                    await asyncio.to_thread(request, method, body)
                await asyncio.sleep(0.05)
            await hostile

        asyncio.run(both())
        times_s.sort()
        print(f"\nhostile connections: {dict(crowd.connections)}\npeak resident memory: {gateway.peak_memory_mib()} MiB", file=sys.stderr)
        median_ms, longest_ms = 1000 * times_s[len(times_s) // 2], 1000 * times_s[-1]
        print(f"other tenant: {len(times_s)} requests, {len(failures)} failed, median {median_ms:.0f} ms, longest {longest_ms:.0f} ms", file=sys.stderr)
        self.assertEqual(failures[:5], [])
        self.assertLess(gateway.peak_memory_mib(), MEMORY_MIB_MAX)
