"""Finds the busiest tasks, threads and locks of Cadole's processes. Each runs on one core at a time, so it limits its process on any machine."""

import collections
import re
from pathlib import Path
from typing import NamedTuple

LOG_FILTER = "os::task_times=trace,env::lock_times=trace"
REPORT = re.compile(r' (task|lock)="([^"]+)" number=(\d+) cpu_us=(\d+)')
# The time of these threads is that of the tasks which they run.
WORKERS = "tokio-"
ROLES = {"s3": "gateway", "node": "node", "meta": "metadata server"}
# The table has this many kinds of work for each role, and its busiest lock.
ROWS = 3


class Work(NamedTuple):
    """One task, thread or lock. `kind` is shared by all that run the same code."""

    process: str
    kind: str
    number: str


class Times:
    """The processor time since the creation of this object, in a cluster whose log has `LOG_FILTER`."""

    def __init__(self, cluster: Path) -> None:
        self.homes = [pid.parent for role in ROLES for pid in sorted(cluster.glob(f"{role}-*/pid"))]
        self.before = self.read()

    def read(self) -> dict[Work, float]:
        seconds: dict[Work, float] = collections.defaultdict(float)
        for home in self.homes:
            for sort, name, number, microseconds in REPORT.findall((home / "log").read_text()):
                seconds[Work(home.name, f"{sort} {name}", number)] += int(microseconds) / 1e6
            pid = (home / "pid").read_text().split()[0]
            for thread in Path(f"/proc/{pid}/task").iterdir():
                try:
                    name = (thread / "comm").read_text().strip()
                    nanoseconds = int((thread / "schedstat").read_text().split()[0])
                except OSError:
                    continue  # The thread has ended.
                if not name.startswith(WORKERS):
                    seconds[Work(home.name, f"thread {name}", thread.name)] = nanoseconds / 1e9
        return seconds

    def busiest(self) -> dict[str, dict[str, float]]:
        """For each role and each kind of work, the seconds of the busiest one."""
        roles: dict[str, dict[str, float]] = {role: {} for role in ROLES.values()}
        for work, seconds in self.read().items():
            kinds = roles[ROLES[work.process.split("-")[0]]]
            kinds[work.kind] = max(kinds.get(work.kind, 0), seconds - self.before.get(work, 0))
        return roles


def rows(busiest: dict[str, dict[str, float]], object_bytes: float, node_bytes: float) -> list[list[str]]:
    """The rates at which the busiest kinds of work would fill a core. A node is measured by the bytes of its own shards."""
    table = []
    for role, kinds in busiest.items():
        moved = node_bytes if role == "node" else object_bytes
        ranked = sorted(kinds.items(), key=lambda item: -item[1])
        locks = [(kind, seconds) for kind, seconds in ranked if kind.startswith("lock ")]
        for kind, seconds in dict(ranked[:ROWS] + locks[:1]).items():
            if seconds > 0:
                table.append([role, kind, f"{moved / seconds / 1e9:.1f}"])
    return table
