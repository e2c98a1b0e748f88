"""Measures Cadole and its peers through S3, over HTTP in a network namespace without a way out.

In each round, the systems take turns with a new cluster. So only one system runs at a time, all rounds have the same conditions,
and the disk holds the objects of only one turn.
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

import counts
import report
from cases import CASES, SMALL, Loads, write_inputs
from client import Failure
from processes import FAILURES, cpu_seconds, run
from systems import HOST, SYSTEMS, Before, Cadole

CLONE_NEWNET = 0x40000000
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
        os.sync()
        if OPTIONS.beside:
            names = {"SYSTEM": self.system.home.name, "CASE": self.case, "PIDS": ",".join(map(str, self.pids))}
            self.beside = subprocess.Popen(f"exec {OPTIONS.beside}", shell=True, env=os.environ | names)
            time.sleep(1)  # A profiler needs time to attach.
        self.counter = OPTIONS.count and isinstance(self.system, Cadole) and counts.Counter(self.system)
        if self.counter:
            self.counter.__enter__()
        self.before = self.read()
        return self.result

    def __exit__(self, *_):
        try:
            self.result |= {name: value - self.before[name] for name, value in self.read().items()}
            self.result["memory_mib"] = self.system.memory_mib()
        finally:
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


def columns(system):
    for index, (title, bucket) in enumerate(system.buckets().items()):
        cases = [case for case in OPTIONS.cases if case in (SMALL if index else system.cases or CASES)]
        yield title, Loads(bucket, OPTIONS.seconds, system.home.with_name("files")), cases


def set_up(system):
    RESULTS["versions"][system.title] = system.run(system.version).splitlines()[0]
    system.create()
    for _, loads, cases in columns(system):
        system.retry(lambda: system.create_bucket(loads.bucket))
        system.retry(loads.warm_up)
        loads.prepare(cases)


def start_copy(system):
    """A system that is slow to set up starts on a copy of the files of its first cluster."""
    name, scratch = system.home.name, system.home.parent
    if (scratch / f"{name}.new").exists():
        run(f"cp --archive --no-target-directory {name}.new {name}", scratch)
    else:
        set_up(system)
        system.stop()
        run(f"cp --archive {name} {name}.new", scratch)
    system.start()


def remove(directory):
    """Removes many files at a time, because a file system that discards takes milliseconds for each one."""
    trash = Path(tempfile.mkdtemp(dir=directory.parent))
    directory.rename(trash / "files")
    steps = [f"find files {kind} -print0 | xargs -0 -P 64 -n 32 rm -rf" for kind in ("-type f", "-type d -empty")]
    return subprocess.Popen("; ".join([*steps, "rm -rf files"]), shell=True, cwd=trash, stderr=subprocess.DEVNULL)


def take_turn(system, figures, removal):
    """The `removal` of the last turn's files goes on while this system starts."""
    say(f"starting {system.title}")
    with system:
        (start_copy if system.start else set_up)(system)
        removal.close()
        system.settle()
        for title, loads, cases in columns(system):
            system.retry(loads.warm_up)
            if title == system.title:
                figures[title] = {"start": {"memory_mib": system.memory_mib()}}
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
                with gap_on_failure(system.title):
                    take_turn(system, figures, removal)
                removal.enter_context(remove(system.home))
        if not OPTIONS.no_fio:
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

        return {"type": parse, "default": list(names), "help": f"some of these, with commas between them: {', '.join(names)}"}

    parser = argparse.ArgumentParser(prog="cargo xtask bench s3", description=__doc__)
    add = parser.add_argument
    add("--bin", type=path, required=True, help="the directory with Cadole's programs; xtask builds them by default")
    add("--before", type=path, metavar="DIR", help="also measure the programs in this directory, and compare Cadole with them")
    add("--count", action="store_true", help="count allocations, system calls and wake-ups in each process, which spoils the times")
    add("--dir", type=path, required=True, help="a directory on the disk to measure; xtask uses .cadole/bench by default")
    add("--out", type=path, default=".cadole/results", help="the directory for s3.json, s3.md and s3.svg (default: %(default)s)")
    add("--only", metavar="SYSTEMS", **some_of(SYSTEMS))
    add("--cases", **some_of(CASES))
    add("--seconds", type=float, default=1.5, help="a case begins no request after this time (default: %(default)s)")
    add("--rounds", type=int, default=5, help="the figures are medians of this many rounds (default: %(default)s)")
    add("--no-fio", action="store_true", help="do not measure the disk")
    add("--beside", metavar="COMMAND", help="a profiler that runs during each case until SIGINT, and gets $SYSTEM, $CASE and $PIDS")
    add("--peers", type=path, default="/", help=argparse.SUPPRESS)
    add("--machine", default=f"{os.cpu_count()} cores", help=argparse.SUPPRESS)
    parsed = parser.parse_args()
    if parsed.rounds < 1 or not 0 < parsed.seconds <= 600:
        parser.error("--rounds has to be at least 1, and --seconds between 0 and 600")
    return parsed


OPTIONS = options()
RESULTS = {"machine": OPTIONS.machine, "seconds": OPTIONS.seconds, "cases": OPTIONS.cases, "versions": {}, "gaps": [], "rounds": []}
if ctypes.CDLL(None).unshare(CLONE_NEWNET):
    sys.exit("cannot create a network namespace: run this as root")
signal.signal(signal.SIGTERM, signal.default_int_handler)
for directory in OPTIONS.dir, OPTIONS.out:
    directory.mkdir(parents=True, exist_ok=True)
with tempfile.TemporaryDirectory(dir=OPTIONS.dir) as SCRATCH:
    compare(Path(SCRATCH))
print(report.markdown(RESULTS))
say(f"the results are in {OPTIONS.out}")
sys.exit(any(gap.startswith(report.OURS) for gap in RESULTS["gaps"]))
