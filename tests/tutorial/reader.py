"""Types the commands of the tutorial into one shell, and compares their outputs with the page. `page.py` has the rules."""

import os
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest

from page import Notes, steps_of
from shell import Shell

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from processes import Processes

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
PAGE = "docs/tutorial.md"


class Tutorial(unittest.TestCase):
    def test_each_command_prints_what_the_page_shows(self):
        # The daemons of a failed test end with the namespace, and the S3 client cannot leave it.
        self.assertEqual(os.getpid(), 1, "run the test under `unshare --mount --net --pid --fork --mount-proc`")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        self.addCleanup(Processes(home).check_logs)
        shell = Shell(home)
        self.addCleanup(shell.close)

        steps = steps_of((REPOSITORY / PAGE).read_text())
        self.assertGreater(len(steps), 30)
        notes = Notes(PAGE)
        for step in steps:
            command = notes.command_of(step)
            print(f"{time.strftime('%T')} $ {command}", flush=True)
            output = shell.type(command)
            print(output, end="")
            notes.compare(step, output)
        self.assertEqual(list(home.iterdir()), [], "the last step removes all files")


class Comparison(unittest.TestCase):
    def compare(self, shown, output, notes=None):
        [step] = steps_of(f"```console\n$ command\n{shown}\n```")
        (notes or Notes("page")).compare(step, output)

    def test_omissions_and_values_fit(self):
        self.compare("", "")
        self.compare("…", "")
        self.compare("one\n…\ntwo\n…", "one\ntwo\n")
        self.compare("under …/dev\n…\nlast", "under /home/dev\nmore\nlines\nlast\n")
        self.compare("disk 7 has 3 slots,\n  1.5 MiB", "disk 12 has 1 slot, 900 KiB\n")

    def test_other_text_does_not_fit(self):
        for shown, output in [
            ("", "a warning"),
            ("one", "one\ntwo"),
            ("…\none\n…\ntwo\n…", "two\none"),
            ("… 20 files", "has 120 files"),
            ("20 …", "201"),
            ("0 B", "1 KiB"),
            ("1 KiB", "0 B"),
        ]:
            with self.assertRaises(AssertionError, msg=shown):
                self.compare(shown, output)

    def test_a_failure_shows_the_command_and_both_outputs(self):
        with self.assertRaisesRegex(AssertionError, r"(?s)page:2: .*`nodes 6 of 6 up`.*\$ command.*6 of 6.*4 of 6"):
            self.compare("first\nnodes 6 of 6 up\n…", "first\nnodes 4 of 6 up\nlast\n")

    def test_values_are_copied_from_the_real_output(self):
        example, real, other = (f"CADOLE{digit * 14}" for digit in "012")
        [step] = steps_of(f"```console\n$ suspend {example}\n```")
        notes = Notes("page")
        with self.assertRaisesRegex(AssertionError, "no earlier output shows"):
            notes.command_of(step)
        self.compare(f"key {example}", f"key {real}", notes)
        self.assertEqual(notes.command_of(step), f"suspend {real}")
        with self.assertRaisesRegex(AssertionError, "stood for"):
            self.compare(f"by {example}", f"by {other}", notes)
