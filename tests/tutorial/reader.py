"""Types the commands of a page into one shell, and compares their outputs with the page. `page.py` has the rules."""

import os
import pathlib
import re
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


class Pages(unittest.TestCase):
    def setUp(self):
        # The daemons of a failed test end with the namespace, and the S3 client cannot leave it.
        self.assertEqual(os.getpid(), 1, "run the test under `unshare --mount --net --pid --fork --mount-proc`")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        self.addCleanup(Processes(self.home).check_logs)
        self.shell = Shell(self.home)
        self.addCleanup(self.shell.close)

    def type(self, command):
        print(f"{time.strftime('%T')} $ {command}", flush=True)
        output = self.shell.type(command)
        print(output, end="")
        return output

    def follow(self, page):
        """Returns the output of each command."""
        notes = Notes(page)
        outputs = []
        for step in steps_of((REPOSITORY / page).read_text()):
            outputs.append(self.type(notes.command_of(step)))
            notes.compare(step, outputs[-1])
        return outputs

    def test_the_tutorial(self):
        self.assertGreater(len(self.follow("docs/tutorial.md")), 30)
        self.assertEqual(list(self.home.iterdir()), [], "the last step removes all files")

    def test_a_new_tenant_stores_a_file(self):
        self.type("cadoled dev --background --metas 1 --nodes-per-rack 1 --disk-size 512MiB")
        self.addCleanup(self.type, "cadoled dev stop")
        self.type('export CADOLE_CONFIG="$PWD/.cadole/dev/clusterctl.toml" RCLONE_CONFIG=/dev/null; . .cadole/dev/s3-1/env')
        outputs = self.follow("docs/operators/routine/add-a-tenant.md")
        advised = re.search("access key instead: (.*)", outputs[0])[1].replace("BUCKET", "backups")
        for added in ["".join(outputs), self.type(advised)]:
            self.type(f"export {re.search('AWS_ACCESS_KEY_ID=[^ ]+ AWS_SECRET_ACCESS_KEY=[0-9a-f]+', added)[0]}")
            self.type("echo minutes | rclone rcat --s3-no-check-bucket cadole:backups/minutes")
            self.assertEqual(self.type("rclone cat cadole:backups/minutes; rclone deletefile cadole:backups/minutes"), "minutes\n")
            self.assertIn("AccessDenied", self.type("rclone mkdir --retries 1 --s3-no-check-bucket=false cadole:other"))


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
