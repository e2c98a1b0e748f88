"""Scripts for the released programs keep working. RELEASED names the directory with the released programs."""

import concurrent.futures
import json
import os
import shutil
import tempfile
import unittest

from grammar import Command, ask_for_help, commands
from sites import DEADLINE_S, run

RELEASED = f"{os.environ['RELEASED']}/clusterctl"
PROGRAMS = ["clusterctl", "cadoled", "cadole-s3", "cadole-portal"]

# The released commands whose output is not compared, with the reasons.
NOT_COMPARED = {
    "completions": "prints a shell script",
    "manual": "writes man pages",
    "protect release-time": "succeeds only after a jump of the clocks, so only its refusal is compared",
    "protect set-time-back": "succeeds only after a jump of the clocks, so only its refusal is compared",
}
# These commands report measurements or work in the background, so a list may be empty or a value null in only one of two runs.
VARYING = (
    *["status", "health", "energy", "whatif", "bench", "group ls", "s3 key ls", "meta add", "meta ls", "meta lead", "meta rm"],
    *["node", "disk", "scrub", "task", "rebalance", "restore", "tenant restore", "bucket rm", "recode", "maintenance"],
)


class Grammar(unittest.TestCase):
    def test_each_command_and_flag_is_accepted(self):
        for name in PROGRAMS:
            self.compare_program(f"{os.environ['RELEASED']}/{name}", shutil.which(name))

    def compare_program(self, released, current):
        for old in commands(released):
            with self.subTest(program=current, command=old.name):
                new = Command(current, old.name)
                self.assertLessEqual(new.required_count, old.required_count, "more arguments are required")
                self.assertGreaterEqual(len(new.arguments), len(old.arguments), "an argument is gone")
                for argument, successor in zip(old.arguments, new.arguments):
                    self.compare(current, old.name, argument, successor)
                for name, flag in old.flags.items():
                    self.compare(current, f"{old.name} {name}", flag, new.flags.get(name))

    def compare(self, current, words, old, new):
        """A form that the current help omits may be a hidden alias, so the parser decides."""
        for choice in set(old.choices) - set(new.choices if new else []):
            self.assertEqual(ask_for_help(current, f"{words} {choice}").stderr, "")
        if new is None:
            # The parser objects to the value only if it knows the flag.
            self.assertRegex(ask_for_help(current, f"{words}=1" if old.takes_value else words).stderr, "^$|invalid value '1'")
            return
        self.assertEqual(new.takes_value, old.takes_value, words)
        for name in ["is_repeatable", "default", "variable"]:
            if getattr(old, name):
                self.assertEqual(getattr(new, name), getattr(old, name), f"{words}: {name}")


def fields(value, path=""):
    """The path and the type of a JSON value, and of all values in it. The items of a list share one path."""
    if value is not None:
        yield path, type(value).__name__
    if value is None or value == []:
        yield path, "empty"
    elif isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")
    elif isinstance(value, dict):
        for name, item in value.items():
            yield from fields(item, f"{path}.{name}")


def lost_fields(old, new, is_varying):
    """The fields of `old` that `new` lacks, or has with another type. A field that was null may have any type."""
    present = set(fields(new))
    paths = {path for path, _ in present}
    excused = tuple(path + end for path, kind in present if is_varying and kind == "empty" for end in ".[")
    lost = set(fields(old)) - present
    return sorted((path, kind) for path, kind in lost if not (kind == "empty" and path in paths) and not f"{path}.".startswith(excused))


def take_tour(path):
    """Runs tour.py in a network of its own, with the programs on `path`. Returns the steps."""
    with tempfile.NamedTemporaryFile() as steps:
        isolate = "unshare --mount --net --pid --fork --kill-child --mount-proc"
        variables = {**os.environ, "PATH": path, "STEPS": steps.name}
        # The tour has hundreds of commands, each with a deadline of its own.
        run(f"{isolate} python3 -B -W ignore::ResourceWarning -m unittest tour", timeout=5 * DEADLINE_S, env=variables)
        return json.load(steps)


class Output(unittest.TestCase):
    maxDiff = None

    def test_each_json_field_keeps_its_name_and_type(self):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            tours = pool.map(take_tour, [f"{os.environ['RELEASED']}:{os.environ['PATH']}", os.environ["PATH"]])
            names = {command.name for command in commands(RELEASED) if not command.needs_subcommand}
            released, current = tours
        compared = set()
        for old, new in zip(released, current, strict=True):
            line = old["line"]
            if old["has_result"]:
                compared.add(max((name for name in names if f"{line} ".startswith(f"{name} ")), key=len))
            with self.subTest(line=line):
                self.assertEqual(lost_fields(old["output"], new["output"], line.startswith(VARYING)), [])
        self.assertEqual(names - compared, set(NOT_COMPARED), "add each command to tour.py or to NOT_COMPARED")

    def test_the_comparison_finds_lost_fields(self):
        old = {"rows": [{"size": 1, "owner": None}]}
        self.assertFalse(lost_fields(old, {"rows": [{"size": 2, "owner": "alice", "added": 3}]}, False))
        self.assertFalse(lost_fields(old, {"rows": []}, True))
        self.assertTrue(lost_fields(old, {"rows": []}, False))
        for row in [{"size": "1", "owner": None}, {"bytes": 1, "owner": None}, {"size": 1}]:
            self.assertTrue(lost_fields(old, {"rows": [row]}, True), row)
