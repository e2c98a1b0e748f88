"""Runs programs, and reads what they cost. No program sees the user's variables or home directory."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

from client import Bucket, Failure

FAILURES = Failure, OSError, ValueError, subprocess.SubprocessError
WAIT_S_MAX = 90
# Garage keeps a deleted block for ten minutes.
RECLAIM_S_MAX = 1200
SETTLE_S_MAX, SETTLED_CORES_MAX = 30, 0.1
# Garage accepts only keys of this form.
KEY, SECRET = "GK" + "be" * 12, "5e" * 32


def surroundings(home, variables):
    return {"cwd": home, "env": {"PATH": os.environ["PATH"], "HOME": str(home), **(variables or {})}}


def run(line, home, variables=None, typed=""):
    done = subprocess.run(line.split(), input=typed, capture_output=True, text=True, timeout=WAIT_S_MAX, **surroundings(home, variables))
    if done.returncode:
        raise Failure(f"`{line}` has failed: {done.stderr[-300:].strip()}")
    return done.stdout.strip()


def cpu_seconds(pid):
    """Reads the clock that clock_getcpuclockid(3) names, which is much finer than the ticks in /proc."""
    return time.clock_gettime(~pid << 3 | 2)


class System:
    """The daemons of one store, with all their files in `home`. They stop at the end of a `with` block.

    A subclass has `create`, which starts a new cluster, and the `address` of its gateway. If a new cluster and its first objects
    take long, it also has `start`, which starts a stopped cluster. It has `cases` if it takes part in only some of them.
    `overhead` is the number of bytes that it stores for each byte of a large object. With an `authority`, its gateway has HTTPS.

    With `disks`, the objects lie on these hard disks. Everything else stays in `home`, which stands for the SSDs.
    """

    variables, start, cases, stop_signal = {}, None, None, signal.SIGKILL
    disks, disk_count, overhead, authority = None, 6, 1.5, None

    def __init__(self, home, programs):
        self.home, self.programs, self.daemons = home, programs, []
        self.variables = self.variables | {"PATH": f"{programs}:{os.defpath}"}

    def __enter__(self):
        self.home.mkdir(exist_ok=True)
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        for daemon in self.daemons:
            daemon.send_signal(self.stop_signal)
        while self.daemons:
            self.daemons[-1].wait(WAIT_S_MAX)
            self.daemons.pop()

    def run(self, line, typed=""):
        return run(line, self.home, self.variables, typed)

    def spawn(self, line):
        with open(self.home / "log", "a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.daemons.append(subprocess.Popen(line.split(), **streams, **surroundings(self.home, self.variables)))

    def retry(self, action):
        """Repeats `action` until it succeeds, while the daemons start."""
        deadline = time.monotonic() + WAIT_S_MAX
        while all(daemon.poll() is None for daemon in self.daemons):
            try:
                return action()
            except FAILURES:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.2)
        raise Failure(f"a daemon has ended: {(self.home / 'log').read_text()[-400:]}")

    def drive(self, name):
        """Creates a directory for objects."""
        if self.disks:
            self.disks.mount(self.home / name)
        (self.home / name).mkdir(parents=True, exist_ok=True)

    def reclaim(self, used_share):
        """Frees the space of deleted objects, and waits until the hard disks are at most this full."""
        deadline = time.monotonic() + RECLAIM_S_MAX
        while self.used_share() > used_share:
            if time.monotonic() > deadline:
                raise Failure(f"the disks are still {self.used_share():.0%} full after the deletes")
            time.sleep(1)

    def used_share(self):
        return self.disks.used_share()

    def await_port(self, port):
        self.retry(lambda: socket.create_connection(("127.0.0.1", port)).close())

    def buckets(self):
        """The bucket for each column of the results. Only the first one gets large objects."""
        return {self.title: Bucket(self.address, KEY, SECRET, authority=self.authority)}

    def create_bucket(self, bucket):
        bucket.call("PUT")

    def pids(self):
        return [daemon.pid for daemon in self.daemons]

    def settle(self):
        """Waits for the end of the work that follows a start, such as a first scrub."""
        for _ in range(SETTLE_S_MAX):
            before = sum(map(cpu_seconds, self.pids()))
            time.sleep(1)
            if sum(map(cpu_seconds, self.pids())) - before < SETTLED_CORES_MAX:
                return

    def memory_mib(self):
        """Anonymous resident memory, which leaves out programs and mapped files."""
        sizes = re.findall(r"RssAnon:\s*(\d+)", "".join(Path(f"/proc/{pid}/status").read_text() for pid in self.pids()))
        if len(sizes) < len(self.pids()):
            raise Failure("a daemon has ended")
        return sum(map(int, sizes)) / 1024

    def evict(self):
        """Removes the system's files from the page cache. The daemons keep their own caches."""
        if self.disks:
            self.disks.evict()
            return
        os.sync()
        for folder, _, names in os.walk(self.home):
            for name in names:
                # Daemons remove files at any time, and sockets cannot be opened.
                with contextlib.suppress(OSError), open(f"{folder}/{name}", "rb", buffering=0) as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
