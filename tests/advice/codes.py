"""Each code of docs/health.md has a test that follows its advice, or a reason why it has none."""

import pathlib
import re
import unittest

HERE = pathlib.Path(__file__).parent
REPOSITORY = HERE.parents[1]
# These causes need the simulator, S3 clients, or a released cluster.
FOLLOWED_ELSEWHERE = {
    "DISK_SLOW": "sim/tests/scenarios/runs.rs",
    "DISK_OFTEN_SLOW": "sim/tests/scenarios/runs.rs",
    "CONTRADICTION": "sim/tests/scenarios/scrubs.rs",
    "MASS_READ": "tests/s3/thefts.py",
    "FOREIGN_ADDRESS": "tests/s3/thefts.py",
    "SITE_SILENT": "tests/stretched/cases.py",
    "SITE_CUT": "tests/stretched/cases.py",
    "GATEWAY_OLD": "tests/tests/clusters/released/gateways.rs",
    "FULL_DISKS_UNDECIDED": "tests/tests/clusters/released/open.rs",
}
# These tests cause the problem. Its advice is an inquiry by people, and no command ends it: it stays for a day.
ONLY_CAUSED = {
    "COMMAND_FAILED": "tests/tests/clusters/breaches.rs",
    "META_REFUSED": "tests/tests/clusters/compliance.rs",
}


class Codes(unittest.TestCase):
    def test_each_code_has_its_test(self):
        documented = re.findall(r"^\| `([A-Z_]+)`", (REPOSITORY / "docs/health.md").read_text(), re.MULTILINE)
        tests = "".join(file.read_text() for file in HERE.glob("*.py"))
        followed = re.findall(r'problem\((?:[\w.]+, )?"([A-Z_]+)"\)', tests)
        self.assertEqual({*followed, *FOLLOWED_ELSEWHERE, *ONLY_CAUSED}, set(documented))
        for code, file in {**FOLLOWED_ELSEWHERE, **ONLY_CAUSED}.items():
            self.assertIn(code, (REPOSITORY / file).read_text())
