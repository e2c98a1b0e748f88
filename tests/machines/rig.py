"""The network, the scratch space and the control groups of one scenario. The process has namespaces of its own."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import tempfile
import time

from machine import Job

BRIDGE = "machines"


def run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def prepare_namespaces():
    assert os.getpid() == 1, "this test changes mounts and networks: start it with `cargo xtask machines`"
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    # The containers use the unified hierarchy, whatever the host does.
    run("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", BRIDGE, "address", "02:00:00:77:00:fe", "up", "type", "bridge")
    run("ip", "address", "add", "10.77.0.254/24", "dev", BRIDGE)


class Rig(contextlib.ExitStack):
    """Everything that a scenario has made ends with it, the newest thing first."""

    def __init__(self, name, packages, released, plant):
        super().__init__()
        self.name = name
        self.packages = packages
        self.released = released
        self.plant = plant
        self.machines = []
        self.began = time.monotonic()

    def __enter__(self):
        self.logs = pathlib.Path(tempfile.mkdtemp(prefix="cadole-machines-"))
        self.transcript = self.enter_context(open(self.logs / "transcript", "w", buffering=1))
        # The daemons judge the space of their file system, which must not depend on the host's other files.
        self.scratch = self.logs / "scratch"
        self.scratch.mkdir()
        device = self.loop_device("64G").path
        run("mkfs.ext4", "-q", "-O", "^has_journal", "-E", "nodiscard", "-T", "largefile", "-N", "100000", device)
        self.mount(self.scratch, "-o", "noinit_itable,nobarrier", device)

        own = next(line for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::"))
        self.group = pathlib.Path(f"/sys/fs/cgroup{own[3:]}") / self.logs.name
        self.group.mkdir()
        self.callback(self.remove_groups)
        return self

    def __exit__(self, kind, error, traceback):
        if isinstance(error, Exception):
            self.save_journals()
        super().__exit__(kind, error, traceback)
        if error is None:
            shutil.rmtree(self.logs)

    def step(self, text):
        print(f"{self.name} {time.monotonic() - self.began:4.0f} s: {text}", flush=True)
        self.log(f"## {text}")

    def log(self, text):
        self.transcript.write(f"[{time.monotonic() - self.began:.0f}] {text}\n")

    def mount(self, target, *arguments):
        run("mount", *arguments, target)
        self.callback(run, "umount", "--lazy", target)

    def root_over(self, image, name):
        """A new root directory, which begins with the files of the image."""
        root, upper, work = [self.scratch / name / part for part in ["root", "upper", "work"]]
        for directory in [root, upper, work]:
            directory.mkdir(parents=True)
        self.mount(root, "-t", "overlay", "-o", f"lowerdir={image},upperdir={upper},workdir={work}", "overlay")
        return root

    def loop_device(self, size):
        return self.enter_context(LoopDevice(self.logs, size))

    def remove_groups(self):
        for directory, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(directory)

    def save_journals(self):
        for machine in self.machines:
            with contextlib.suppress(OSError, AssertionError):
                journal = Job(
                    machine, "journalctl --no-pager --output short-monotonic | grep -v 'agent@\\|Reloading\\|cadole-smart'"
                ).result(30)[1]
                (self.logs / f"{machine.name}.journal").write_text(journal)
                print(f"--- the end of the journal of {machine.name}", *journal.splitlines()[-10:], sep="\n")
        print(f"--- {self.logs} has all commands with their output, and the journals", flush=True)


class LoopDevice(contextlib.AbstractContextManager):
    """A blank device on a sparse file. The kernel removes both with their last user, even if the test is killed."""

    def __init__(self, directory, size):
        self.file, name = tempfile.mkstemp(dir=directory)
        run("truncate", "--size", size, name)
        self.path = run("losetup", "--find", "--show", name)
        self.device = os.open(self.path, os.O_RDONLY)
        run("losetup", "--detach", self.path)
        os.unlink(name)

    def __exit__(self, *_):
        os.close(self.device)
        os.close(self.file)

    def die(self):
        """Each later read and write fails."""
        os.ftruncate(self.file, 0)
        run("losetup", "--set-capacity", self.path)
