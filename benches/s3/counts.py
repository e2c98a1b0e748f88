"""Counts events in each of Cadole's processes with `perf`. Counts vary less than times, so they show the removal of a small step."""

import collections
import re
import signal
import subprocess
import time

from processes import run

GROUP = "cadole_bench"
# The events of the kernel, and the patterns for the symbols of functions in the programs.
TRACEPOINTS = {"system calls": "raw_syscalls:sys_enter", "socket writes": "sock:sock_send_length", "thread wake-ups": "sched:sched_waking"}
FUNCTIONS = {"allocations": r"mi_[mz]alloc_aligned|mi_realloc_aligned", "task wake-ups": r"_ZN5tokio\S*multi_thread\S*13schedule_task17h\S*"}
TITLES = [*TRACEPOINTS, *FUNCTIONS]


class Counter:
    """Counts during a `with` block. The probes slow the programs down, which makes their rounds larger than in a timed run."""

    def __init__(self, system):
        self.system, self.counts = system, collections.defaultdict(collections.Counter)

    def add_probes(self):
        titles = {event: title for title, event in TRACEPOINTS.items()}
        for program in self.system.programs / "cadoled", self.system.programs / "cadole-s3":
            symbols = self.system.run(f"nm --defined-only {program}")
            # `perf` takes offsets in the file, and does not find functions without debug information by name.
            start, offset = re.search(r"\.text +\S+ +(\S+) +\S+ +(\S+)", self.system.run(f"objdump -h {program}")).groups()
            for title, pattern in FUNCTIONS.items():
                for address in set(re.findall(rf"^(\w+) [tT] (?:{pattern})$", symbols, re.MULTILINE)):
                    titles[event := f"{GROUP}:probe{len(titles)}"] = title
                    place = int(address, 16) - int(start, 16) + int(offset, 16)
                    self.system.run(f"perf probe --quiet --exec {program} --add={event}={place:#x}")
        return titles

    def __enter__(self):
        self.titles = self.add_probes()
        self.perfs = {}
        for path in sorted(self.system.home.glob("cluster/*/pid")):
            line = f"perf stat --field-separator=, --event={','.join(self.titles)} --pid={path.read_text().split()[0]}"
            self.perfs[path.parent.name] = subprocess.Popen(line.split(), stderr=subprocess.PIPE, text=True)
        time.sleep(2)  # `perf` needs time to attach.

    def __exit__(self, *_):
        for perf in self.perfs.values():
            perf.send_signal(signal.SIGINT)
        for process, perf in self.perfs.items():
            for count, event in re.findall(r"^(\d+),,([^,]+),", perf.communicate()[1], re.MULTILINE):
                self.counts[process][self.titles[event]] += int(count)
        run(f"perf probe --quiet --del {GROUP}:*", self.system.home)


def by_role(counts):
    """Adds the counts of processes with the same role. The leader is the metadata server that writes most often to its sockets."""
    leader = max((name for name in counts if name.startswith("meta")), key=lambda name: counts[name]["socket writes"])
    roles = {role: collections.Counter() for role in ("gateway", "leader", "followers", "nodes")}
    for name, each in counts.items():
        roles["leader" if name == leader else {"s3": "gateway", "meta": "followers", "node": "nodes"}[name.split("-")[0]]].update(each)
    return roles
