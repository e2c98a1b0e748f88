"""Measures Cadole and its peers through S3, over HTTP in a network namespace without a way out.

In each round, the systems take turns with a new cluster. So only one system runs at a time, all rounds have the same conditions,
and the disk holds the objects of only one turn.

With --hard-disks, the objects lie on modelled hard disks, and the figure is the time for which these are busy.
"""

import argparse
import contextlib
import ctypes
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import ceilings
import counts
import hard_disks
import report
from cases import CASES, ON_FULL_DISKS, ON_HARD_DISKS, ON_SSD, SMALL, Loads, write_inputs
from client import Failure
from processes import FAILURES, cpu_seconds, run
from systems import HOST, SYSTEMS, Before, Cadole

CLONE_NEWNET, CLONE_NEWNS = 0x40000000, 0x20000
BEGAN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGAN:6.1f} s  {text}", file=sys.stderr, flush=True)


class Meter:
    """Measures a `with` block, which adds its counts to the result."""

    def __init__(self, system, case):
        self.system, self.case, self.pids, self.result = system, case, system.pids(), {}

    def read(self):
        client = time.process_time() + os.times().children_user + os.times().children_system
        return {"seconds": time.monotonic(), "client_cpu_s": client, "server_cpu_s": sum(map(cpu_seconds, self.pids))}

    def __enter__(self):
        if self.system.disks:
            self.system.disks.begin()
        else:
            os.sync()
        if OPTIONS.beside:
            names = {"SYSTEM": self.system.home.name, "CASE": self.case, "PIDS": ",".join(map(str, self.pids))}
            self.beside = subprocess.Popen(f"exec {OPTIONS.beside}", shell=True, env=os.environ | names)
            time.sleep(1)  # A profiler needs time to attach.
        self.counter = OPTIONS.count and isinstance(self.system, Cadole) and counts.Counter(self.system)
        if self.counter:
            self.counter.__enter__()
        self.times = OPTIONS.tasks and self.system.title == Cadole.title and ceilings.Times(self.system.home / "cluster")
        self.before = self.read()
        return self.result

    def __exit__(self, *_):
        try:
            self.result |= {name: value - self.before[name] for name, value in self.read().items()}
            self.result["memory_mib"] = self.system.memory_mib()
            if self.times:
                self.result |= {"busiest": self.times.busiest(), "overhead": self.system.overhead}
        finally:
            if disks := self.system.disks:
                self.result |= {"disks": disks.end(), "overhead": self.system.overhead}
                self.result["busy_share"] = self.result["disks"]["busy_s"] * disks.slowdown / disks.count / self.result["seconds"]
            if self.counter:
                self.counter.__exit__()
                self.result["counts"] = counts.by_role(self.counter.counts)
            if OPTIONS.beside:
                self.beside.send_signal(signal.SIGINT)
                self.beside.wait()


@contextlib.contextmanager
def gap_on_failure(subject):
    try:
        yield
    except FAILURES as error:
        RESULTS["gaps"].append(f"{subject}: {' '.join(str(error).split())}")
        say(RESULTS["gaps"][-1])


def columns(system, wanted):
    for index, (title, bucket) in enumerate(system.buckets().items()):
        cases = wanted
        if index:
            cases = [case for case in wanted if (case not in ON_FULL_DISKS if system.disks else case in SMALL)]
        yield title, Loads(bucket, OPTIONS.seconds, system.home.with_name("files")), cases


def set_up(system, wanted):
    RESULTS["versions"][system.title] = system.run(system.version).splitlines()[0]
    system.create()
    if OPTIONS.tasks and system.title == Cadole.title:
        system.log_also(ceilings.LOG_FILTER)
    for _, loads, cases in columns(system, wanted):
        system.retry(lambda: system.create_bucket(loads.bucket))
        system.retry(loads.warm_up)
        loads.prepare(cases)


def start_copy(system, wanted):
    """A system that is slow to set up starts on a copy of the files of its first cluster."""
    name, scratch = system.home.name, system.home.parent
    if (scratch / f"{name}.new").exists():
        run(f"cp --archive --no-target-directory {name}.new {name}", scratch)
    else:
        set_up(system, wanted)
        system.stop()
        run(f"cp --archive {name} {name}.new", scratch)
    system.start()


def remove(directory):
    """Removes many files at a time, because a file system that discards takes milliseconds for each one."""
    trash = Path(tempfile.mkdtemp(dir=directory.parent))
    directory.rename(trash / "files")
    steps = [f"find files {kind} -print0 | xargs -0 -P 64 -n 32 rm -rf" for kind in ("-type f", "-type d -empty")]
    return subprocess.Popen("; ".join([*steps, "rm -rf files"]), shell=True, cwd=trash, stderr=subprocess.DEVNULL)


def turns(system):
    """The cases of each cluster that the system needs, with the capacity of its hard disks."""
    cases = [case for case in OPTIONS.cases if case in (system.cases or CASES)]
    yield [case for case in cases if case not in ON_FULL_DISKS], hard_disks.CAPACITY
    yield [case for case in cases if case in ON_FULL_DISKS], hard_disks.SMALL_CAPACITY


def disks_of(system, capacity):
    if not OPTIONS.hard_disks:
        return contextlib.nullcontext()
    return hard_disks.HardDisks(OPTIONS.model, system.home.with_name("disks"), system.disk_count, capacity, OPTIONS.slowdown)


def take_turn(system, wanted, capacity, figures, removal):
    """The `removal` of the last turn's files goes on while this system starts."""
    say(f"starting {system.title}")
    with disks_of(system, capacity) as system.disks, system:
        (start_copy if system.start and not system.disks else set_up)(system, wanted)
        removal.close()
        system.settle()
        for title, loads, cases in columns(system, wanted):
            system.retry(loads.warm_up)
            if title == system.title:
                figures.setdefault(title, {"start": {"memory_mib": system.memory_mib()}})
            for case in cases:
                with gap_on_failure(f"{title}, {case}"):
                    CASES[case].load(loads, meter := Meter(system, case))
                    if not meter.result["operations"]:
                        raise Failure("no operation has succeeded")
                    figures.setdefault(title, {})[case] = meter.result
                    say(f"{title}, {case}: {report.summary(case, meter.result)}")


def measure_disk(scratch, rates):
    fio = "fio --name=disk --filename=disk --size=1g --bs=4m --iodepth=16 --direct=1 --ioengine=io_uring --end_fsync=1"
    os.sync()
    for direction in "write", "read":
        job = json.loads(run(f"{fio} --rw={direction} --output-format=json", scratch))["jobs"][0]
        rates[direction] = job[direction]["bw_bytes"] / 1e6
    (scratch / "disk").unlink()


def compare(scratch):
    run("mount --make-rprivate /", scratch)
    run("ip link set lo up", scratch)
    run(f"ip address add {HOST}/32 dev lo", scratch)
    write_inputs(scratch / "files", OPTIONS.cases)
    systems = [SYSTEMS[name](scratch / name, OPTIONS.bin if "cadole" in name else OPTIONS.peers) for name in OPTIONS.only]
    if OPTIONS.before:
        systems.insert(0, Before(scratch / "cadole-before", OPTIONS.before))
    for number in range(OPTIONS.rounds):
        say(f"round {number + 1} of {OPTIONS.rounds}")
        figures, disk = {}, {}
        with contextlib.ExitStack() as removal:
            for system in systems:
                for cases, capacity in turns(system):
                    if cases:
                        with gap_on_failure(system.title):
                            take_turn(system, cases, capacity, figures, removal)
                        system.home.mkdir(exist_ok=True)
                        removal.enter_context(remove(system.home))
        if not OPTIONS.no_fio and not OPTIONS.hard_disks:
            with gap_on_failure("fio"):
                measure_disk(scratch, disk)
        RESULTS["rounds"].append({"systems": figures, "disk_mb_per_s": disk})
        report.write(RESULTS, OPTIONS.out)
    for copy in list(scratch.glob("*.new")):
        remove(copy).wait()


def options():
    def path(text):
        return Path(text).absolute()

    def some_of(names):
        def parse(text):
            if unknown := set(text.split(",")) - set(names):
                raise argparse.ArgumentTypeError(f"{unknown.pop()!r} is none of {', '.join(names)}")
            return [name for name in names if name in text.split(",")]

        return {"type": parse, "help": f"some of these, with commas between them: {', '.join(names)}"}

    parser = argparse.ArgumentParser(prog="cargo xtask bench s3", description=__doc__)
    add = parser.add_argument
    add("--bin", type=path, required=True, help="the directory with Cadole's programs; xtask builds them by default")
    add("--before", type=path, metavar="DIR", help="also measure the programs in this directory, and compare Cadole with them")
    add("--count", action="store_true", help="count allocations, system calls and wake-ups in each process, which spoils the times")
    add("--tasks", action="store_true", help="find the tasks and threads that would limit a large server, which spoils the times")
    add("--dir", type=path, required=True, help="a directory on the disk to measure; xtask uses .cadole/bench by default")
    add("--out", type=path, default=".cadole/results", help="the directory for the figures, the tables and the chart (default: %(default)s)")
    add("--hard-disks", action="store_true", help="measure the busy time of modelled hard disks; this drops the caches of the whole machine")
    add("--slowdown", type=float, default=3, help="the hard disks are this many times slower, so that the cores keep them busy (default: 3)")
    add("--only", metavar="SYSTEMS", **some_of(SYSTEMS))
    add("--cases", **some_of(CASES))
    add("--seconds", type=float, help="a case begins no request after this time (default: 1.5, or 8 on hard disks)")
    add("--rounds", type=int, help="the figures are medians of this many rounds (default: 5, or 1 on hard disks)")
    add("--no-fio", action="store_true", help="do not measure the disk")
    add("--beside", metavar="COMMAND", help="a profiler that runs during each case until SIGINT, and gets $SYSTEM, $CASE and $PIDS")
    add("--peers", type=path, default="/", help=argparse.SUPPRESS)
    add("--model", type=path, help=argparse.SUPPRESS)
    add("--machine", default=f"{os.cpu_count()} cores", help=argparse.SUPPRESS)
    if parser.parse_args().hard_disks:
        # Encryption takes no disk time.
        only = [name for name in SYSTEMS if name not in ("cadole-encrypted", "minio-tls")]
        parser.set_defaults(only=only, cases=ON_HARD_DISKS, seconds=8, rounds=1)
    else:
        parser.set_defaults(only=[name for name in SYSTEMS if name != "cadole-wide"], cases=ON_SSD, seconds=1.5, rounds=5)
    parsed = parser.parse_args()
    if not parsed.hard_disks and set(parsed.cases) & set(ON_FULL_DISKS):
        parser.error(f"the cases {' and '.join(ON_FULL_DISKS)} need --hard-disks")
    if not 1 <= parsed.slowdown <= 20:
        parser.error("--slowdown has to be from 1 to 20")
    if parsed.rounds < 1 or not 0 < parsed.seconds <= 600:
        parser.error("--rounds has to be at least 1, and --seconds between 0 and 600")
    return parsed


OPTIONS = options()
RESULTS = {"machine": OPTIONS.machine, "seconds": OPTIONS.seconds, "cases": OPTIONS.cases, "versions": {}, "gaps": [], "rounds": []}
if OPTIONS.hard_disks:
    RESULTS["slowdown"] = OPTIONS.slowdown
if ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS):
    sys.exit("cannot create namespaces: run this as root")
signal.signal(signal.SIGTERM, signal.default_int_handler)
for directory in OPTIONS.dir, OPTIONS.out:
    directory.mkdir(parents=True, exist_ok=True)
with tempfile.TemporaryDirectory(dir=OPTIONS.dir) as SCRATCH:
    compare(Path(SCRATCH))
print(report.markdown(RESULTS))
say(f"the results are in {OPTIONS.out}")
sys.exit(any(gap.startswith(report.OURS) for gap in RESULTS["gaps"]))
