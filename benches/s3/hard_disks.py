"""Block devices that answer at the pace of hard disks: loop devices on the files of `bench-disks`, which has the model."""

import collections
import contextlib
import json
import os
import subprocess
import time
from pathlib import Path

CAPACITY = 6 * 10**12
# Disks of this size can be filled in minutes. They have the stroke and the speed of the large ones.
SMALL_CAPACITY = 2 << 30
# The disks count as idle once they have worked for less than this share of one second.
IDLE_SHARE = 0.02
IDLE_WAITS_MAX = 60


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class HardDisks(contextlib.ExitStack):
    """The disks of one turn. They take no time, except between `begin` and `end`. The process needs a mount namespace of its own."""

    def __init__(self, program: Path, directory: Path, count: int, capacity: int, slowdown: float) -> None:
        super().__init__()
        self.count = count
        self.capacity = capacity
        self.slowdown = slowdown
        self.directory = directory
        self.mounts: list[Path] = []
        self.taken = 0
        directory.mkdir()
        self.callback(directory.rmdir)
        # If the model were the last process in our namespace, its exit would unmount the disks, and wait for its own answers.
        command = ["unshare", "--mount", str(program), str(directory), f"--disks={count}", f"--capacity={capacity}"]
        self.model = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
        self.enter_context(self.model)
        self.counters()

    def counters(self, slowdown: float | None = None) -> collections.Counter[str]:
        """The sums of all disks."""
        assert self.model.stdin and self.model.stdout
        if slowdown is not None:
            print(slowdown, file=self.model.stdin, flush=True)
        report = json.loads(self.model.stdout.readline())
        self.bytes_per_s: float = report["bytes_per_s"]
        sums: collections.Counter[str] = collections.Counter()
        for disk in report["disks"]:
            sums.update(disk)
        return sums

    def device(self) -> str:
        """The next unused disk."""
        in_model = ["nsenter", f"--mount=/proc/{self.model.pid}/ns/mnt"]
        path = run(*in_model, "losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096", self.directory / str(self.taken))
        self.taken += 1
        # The kernel removes the device with its last user.
        self.callback(os.close, os.open(path, os.O_RDONLY))
        run("losetup", "--detach", path)
        Path(f"/sys/block/{Path(path).name}/queue/rotational").write_text("1")
        return path

    def mount(self, target: Path) -> None:
        """Mounts the next unused disk with a new XFS, which all stores here advise or accept."""
        device = self.device()
        run("mkfs.xfs", "-q", "-K", device)
        target.mkdir(parents=True, exist_ok=True)
        run("mount", "-o", "noatime", device, target)
        self.callback(run, "umount", target)
        self.mounts.append(target)

    def used_share(self) -> float:
        spaces = [os.statvfs(mount) for mount in self.mounts]
        return 1 - sum(space.f_bfree for space in spaces) / sum(space.f_blocks for space in spaces)

    def sync(self) -> None:
        if self.mounts:
            run("sync", "--file-system", *self.mounts)

    def evict(self) -> None:
        """Drops pages, inodes and directories from the kernel's caches, which could not hold those of full disks."""
        self.sync()
        Path("/proc/sys/vm/drop_caches").write_text("3")

    def begin(self) -> None:
        """From now on, the disks take their time."""
        self.sync()
        self.before = self.counters(self.slowdown)

    def end(self) -> dict[str, float]:
        """Returns the work since `begin`, with the writes that the store and the kernel have put off."""
        self.sync()
        after = self.counters(self.slowdown)
        for _ in range(IDLE_WAITS_MAX):
            busy_s = after["busy_s"]
            time.sleep(1)
            after = self.counters(self.slowdown)
            if (after["busy_s"] - busy_s) * self.slowdown < IDLE_SHARE * self.count:
                break
        self.counters(0)
        return {name: value - self.before[name] for name, value in after.items()} | {"bytes_per_s": self.bytes_per_s}
