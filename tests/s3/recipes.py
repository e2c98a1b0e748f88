"""With their recipes, five programs prune side by side in one tenant without an alarm, and an attack beside them is named at once.

The test takes minutes, so every version is young enough to pass for a scratch object. The silence of the alarm alone would therefore
not show that a routine fits its program. So the test also compares each routine with the deletions in the gateway's log.
"""

import concurrent.futures
import datetime
import json
import pathlib
import re
import subprocess
import sys
import time
import typing
import unittest

from applications import PERIOD_S, DeltaLake, Litestream, PgBackRest, Registry, Restic
from gateway import client, new_key
from servers import Gateway

PERIODS = 8
PRUNINGS_MIN = 3
DOCUMENTS = 200
ALARM_DEADLINE_S = 10
RECIPES = pathlib.Path(__file__).parents[2] / "docs/users/recipes.md"


class Deletion(typing.NamedTuple):
    time_s: float
    age_s: float
    key: str
    # The objects that the bucket had just before.
    objects: int


def deletions(log, bucket):
    """Replays the successful changes of a bucket in a gateway's log."""
    put_s, found = {}, []
    for line in log.read_text().splitlines():
        request = re.search(rf'operation="(\w+)" bucket="{bucket}" keys?=(.*) status=20', line)
        if not request:
            continue
        time_s = datetime.datetime.fromisoformat(line.split()[0]).timestamp()
        named, _ = json.JSONDecoder().raw_decode(request[2])
        if request[1] in ["PutObject", "CopyObject", "CompleteMultipartUpload"]:
            put_s[named] = time_s
        elif request[1] in ["DeleteObject", "DeleteObjects"]:
            for key in named if isinstance(named, list) else [named]:
                if key in put_s:
                    found.append(Deletion(time_s, time_s - put_s[key], key, len(put_s)))
                    del put_s[key]
    return found


def alarms():
    """The lines of `clusterctl health` about mass deletions and thefts."""
    health = subprocess.run(["clusterctl", "health"], check=False, text=True, capture_output=True)
    # The status 4 reports a problem, which need not be an alarm.
    assert health.returncode in [0, 4], health.stderr
    return [line for line in health.stdout.splitlines() if any(code in line for code in ["MASS_DELETION", "MASS_READ", "FOREIGN_ADDRESS"])]


def live(application):
    """The whole life of a program. Returns the times at which its periods began."""
    application.set_up()
    began_s = []
    for _ in range(PERIODS):
        began_s.append(time.time())
        application.work()
        time.sleep(max(0, began_s[-1] + PERIOD_S - time.time()))
    application.restore_and_compare()
    return began_s


class SideBySide(unittest.TestCase):
    def test_prunings_raise_no_alarm_and_hide_no_attack(self):
        self.gateway = Gateway(self, https=True)
        applications = [self.install(kind) for kind in [PgBackRest, Litestream, Registry, DeltaLake, Restic]]
        self.store_documents()
        with concurrent.futures.ThreadPoolExecutor(len(applications)) as pool:
            lives = [pool.submit(live, application) for application in applications]
            while concurrent.futures.wait(lives, timeout=1).not_done:
                self.assertEqual(alarms(), [])
        for application, life in zip(applications, lives, strict=True):
            with self.subTest(application.bucket):
                self.check_routine(application, life.result())
        self.assertEqual(alarms(), [])
        self.attack_documents()

    def install(self, kind):
        client().create_bucket(Bucket=kind.bucket)
        application = kind(self, self.gateway)
        self.assertIn(f"bucket routine {kind.bucket} {application.documented_routine()}\n", RECIPES.read_text())
        application.declare_routine()
        return application

    def store_documents(self):
        client().create_bucket(Bucket="documents")
        office = client(key=new_key("--preset", "backup", "--bucket", "documents"))
        for number in range(DOCUMENTS):
            office.put_object(Bucket="documents", Key=f"deed-{number}", Body=b"signed")

    def check_routine(self, application, began_s):
        """The program has pruned several times, and its routine covers each of these deletions."""
        prunings = {}
        for deletion in deletions(self.gateway.log, application.bucket):
            period = sum(time_s <= deletion.time_s for time_s in began_s)
            if period > application.starting_periods and not application.is_scratch(deletion.key):
                prunings.setdefault(period, []).append(deletion)
        pruned = [deletion for pruning in prunings.values() for deletion in pruning]
        self.assertGreaterEqual(len(prunings), PRUNINGS_MIN)
        youngest = min(pruned, key=lambda deletion: deletion.age_s)
        percent_max = max(100 * len(pruning) / pruning[0].objects for pruning in prunings.values())
        print(
            f"{application.bucket}: {len(prunings)} prunings deleted {len(pruned)} objects, at most {percent_max:.0f} % at a time;",
            f"the youngest was {youngest.age_s:.0f} s old",
            file=sys.stderr,
        )
        if application.pruned_after_days:
            self.assertGreaterEqual(youngest.age_s, application.seconds(application.pruned_after_days), youngest)
        else:
            self.assertLess(percent_max, application.alarm_percent)

    def attack_documents(self):
        stolen = new_key("--preset", "backup", "--bucket", "documents")
        intruder = client(key=stolen)
        began_s = time.monotonic()
        intruder.delete_objects(Bucket="documents", Delete={"Objects": [{"Key": f"deed-{number}"} for number in range(DOCUMENTS)]})
        while not (found := alarms()) and time.monotonic() < began_s + ALARM_DEADLINE_S:
            time.sleep(0.1)
        taken_s = time.monotonic() - began_s
        print(f"{taken_s:.2f} s after the attack began, health says:", *found, file=sys.stderr)
        self.assertEqual(len(found), 1, found)
        self.assertIn(stolen[0], found[0])
        self.assertIn("documents", found[0])
        self.assertLess(taken_s, ALARM_DEADLINE_S)
