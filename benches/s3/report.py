"""Turns the rounds into medians, tables and the chart. `python3 report.py s3.json` does so again for an earlier run."""

import json
import statistics
import sys
from pathlib import Path

import ceilings
import chart
import counts
from cases import CASES
from chart import BEFORE, ENCRYPTED, OURS, WIDE, number
from systems import NODES


def speed(case, result):
    return result["operations"] / result["seconds"] * (CASES[case].size / 1e6 if CASES[case].unit == "MB/s" else 1)


def cpu_s_per_gb(case, result):
    return result["server_cpu_s"] / (result["operations"] * CASES[case].size / 1e9)


def disk_ms(_, result):
    return result["disks"]["busy_s"] * 1e3 / result["operations"]


def disk_speed(case, result):
    """The speed for each second of one disk."""
    return speed(case, result | {"seconds": result["disks"]["busy_s"]})


def seeks(_, result):
    return result["disks"]["seeks"] / result["operations"]


def redundancy(case, result):
    """The bytes that the disks move for each byte of an object."""
    return result["overhead"] if case.startswith("put") or case in ("restic", "multipart") else 1


def bytes_ms(case, result):
    """The time that the disks need for the bytes alone."""
    return CASES[case].size * redundancy(case, result) / result["disks"]["bytes_per_s"] * 1e3


def disk_summary(case, result):
    disks, operations = result["disks"], result["operations"]
    each = f"{number(disk_ms(case, result))} ms, {number(seeks(case, result))} seeks, {disks['flushes'] / operations:.2f} flushes"
    each += f", {number(disks['read_bytes'] / operations / 1024)} KiB read, {number(disks['written_bytes'] / operations / 1024)} KiB written"
    return f"{operations} operations, {result['errors']} errors, disks {result['busy_share']:.0%} busy; for each operation {each}"


def summary(case, result):
    if "disks" in result:
        return disk_summary(case, result)
    servers, client = (number(result[f"{side}_cpu_s"] * 1e6 / result["operations"]) for side in ("server", "client"))
    rate = f"{number(speed(case, result))} {CASES[case].unit} for {result['seconds']:.1f} s"
    return f"{rate}, {result['errors']} errors; CPU-µs for each operation: servers {servers}, client {client}"


class Row:
    """One figure of all systems. `samples` has a pair of a system and a value for each turn."""

    def __init__(self, title, unit, samples, best=max):
        self.title, self.unit, self.values = title, unit, {}
        for system, value in samples:
            self.values.setdefault(system, []).append(value)
        self.medians = {system: statistics.median(values) for system, values in self.values.items()}
        self.best = best((system for system in self.medians if system != OURS), key=self.medians.get, default=None)
        self.ratio = self.medians[OURS] / self.medians[self.best] if OURS in self.medians and self.medians.get(self.best) else None


def turns(results, variant=None):
    """The turns of one variant of Cadole, or those of Cadole and its peers."""
    wanted = {variant} if variant else set(chart.MARKS)
    return [turn for each in results["rounds"] for turn in each["systems"].items() if turn[0] in wanted]


def compared(results, title, one, other):
    """Compares a variant of Cadole with Cadole."""
    for case in results["cases"]:
        samples = [(system, turn[case]) for system, turn in turns(results, one) + turns(results, other) if case in turn]
        rate, cpu = (Row("", "", [(system, figure(case, each)) for system, each in samples if CASES[case].size]).medians for figure in (speed, cpu_s_per_gb))
        if {one, other} <= rate.keys():
            yield f"{title}, {CASES[case].title}: {rate[one] / rate[other]:.0%} of the speed, and {cpu[one] / cpu[other]:.0%} of the CPU time."


def counted(results):
    """The table of events for each operation, in the last round."""
    lines = []
    for case in results["cases"]:
        for system, turn in results["rounds"][-1]["systems"].items():
            for role, each in turn.get(case, {}).get("counts", {}).items():
                lines.append([system, CASES[case].title, role, *(number(each.get(title, 0) / turn[case]["operations"]) for title in counts.TITLES)])
    head = [["for each operation", "case", "process", *counts.TITLES], ["---"] * 3 + ["---:"] * len(counts.TITLES)]
    return [markdown_table(head + lines)] if lines else []


def task_ceilings(results):
    """The table of the busiest tasks and threads, in the last round."""
    lines = []
    for case, result in results["rounds"][-1]["systems"].get(OURS, {}).items():
        if "busiest" in result and CASES[case].size:
            moved = result["operations"] * CASES[case].size
            of_node = moved * redundancy(case, result) / NODES
            lines += [[CASES[case].title, *row] for row in ceilings.rows(result["busiest"], moved, of_node)]
    head = [["case", "process", "busiest work", "ceiling, GB/s"], ["---"] * 3 + ["---:"]]
    return [markdown_table(head + lines)] if lines else []


def rows(results, figure, cases, best=max):
    for case in cases:
        samples = [(system, figure(case, turn[case])) for system, turn in turns(results) if case in turn]
        yield Row(CASES[case].title, CASES[case].unit if figure in (speed, disk_speed) else "", samples, best)


def memory(results):
    main = [(system, turn) for system, turn in turns(results) if "start" in turn]
    yield Row("after the start", "", [(system, turn["start"]["memory_mib"]) for system, turn in main], min)
    yield Row("most after a case", "", [(system, max(each["memory_mib"] for each in turn.values())) for system, turn in main], min)


def table(title, figures):
    figures = list(figures)
    systems = chart.systems_of(figures)
    lines = [[title, *systems, f"{OURS} / best peer"], ["---"] + ["---:"] * (len(systems) + 1)]
    for row in figures:
        cells = [number(row.medians[system]) if system in row.medians else "–" for system in systems]
        lines.append([row.title + (row.unit and f", {row.unit}"), *cells, f"{row.ratio:.2f}" if row.ratio else "–"])
    return markdown_table(lines)


def disk_table(results):
    """The disk time of all systems, beside that of Cadole's bytes alone."""
    figures = list(rows(results, disk_ms, results["cases"], min))
    systems = chart.systems_of(figures)
    lines = [["disk time for each operation, ms", "bytes alone", *systems, f"best peer / {OURS}"], ["---"] + ["---:"] * (len(systems) + 2)]
    for case, row in zip(results["cases"], figures):
        ours = [turn[case] for _, turn in turns(results, OURS) if case in turn and CASES[case].size]
        cells = [number(row.medians[system]) if system in row.medians else "–" for system in systems]
        lines.append([row.title, number(bytes_ms(case, ours[0])) if ours else "–", *cells, f"{1 / row.ratio:.2f}" if row.ratio else "–"])
    return markdown_table(lines)


def disk_variant(results, variant):
    for case in results["cases"]:
        samples = [(system, disk_ms(case, turn[case])) for system, turn in turns(results, variant) + turns(results, OURS) if case in turn]
        medians = Row("", "", samples).medians
        if {variant, OURS} <= medians.keys():
            yield f"{variant}, {CASES[case].title}: {number(medians[variant])} ms, or {medians[variant] / medians[OURS]:.2f} times as long."


def markdown_table(lines):
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def conditions(results):
    rounds = len(results["rounds"])
    disks = "modelled hard disks, with " if results.get("slowdown") else ""
    return f"{f'Medians of {rounds} rounds' if rounds > 1 else 'One round'} on {disks}{results['machine']}."


def markdown(results):
    cases = results["cases"]
    notes = [f"{system}: {version}" for system, version in results["versions"].items()]
    disk = Row("", "", [rate for each in results["rounds"] for rate in each["disk_mb_per_s"].items()])
    notes += [f"fio {direction}s {rate:.0f} MB/s." for direction, rate in disk.medians.items()]
    if results.get("slowdown"):
        notes += [*disk_variant(results, WIDE), *disk_variant(results, BEFORE)]
        tables = [disk_table(results), table("seeks for each operation", rows(results, seeks, cases, min))]
    else:
        notes += compared(results, "Encrypted", ENCRYPTED, OURS)
        notes += compared(results, "Compared with the programs before", OURS, BEFORE)
        tables = [
            table("speed", rows(results, speed, cases)),
            table("servers' CPU-s/GB", rows(results, cpu_s_per_gb, [case for case in cases if CASES[case].size], min)),
        ]
    for system, turn in [turn for each in results["rounds"] for turn in each["systems"].items()]:
        notes += [f"{system}, {case}: {each['errors']} failed requests are not counted." for case, each in turn.items() if each.get("errors")]
    notes += [f"No result for {gap}" for gap in results["gaps"]]
    parts = [
        conditions(results),
        *tables,
        table("servers' anonymous memory, MiB", memory(results)),
        *counted(results),
        *task_ceilings(results),
        "\n".join(f"- {note}" for note in notes),
    ]
    return "\n\n".join(parts)


def write(results, out):
    if results.get("slowdown"):
        name, figure, title = "hard-disks", disk_speed, "Speed for each modelled hard disk, as a multiple of the best peer's"
    else:
        name, figure, title = "s3", speed, "Speed through S3, as a multiple of the best peer's"
    (out / f"{name}.json").write_text(json.dumps(results, indent=1) + "\n")
    (out / f"{name}.md").write_text(markdown(results) + "\n")
    (out / f"{name}.svg").write_text(chart.draw(list(rows(results, figure, results["cases"])), title, conditions(results)))


if __name__ == "__main__":
    write(json.loads(Path(sys.argv[1]).read_text()), Path(sys.argv[1]).parent)
