"""An operator who types only the commands that the product prints undoes an attack, and keeps the honest work."""

import json
import re
import shlex
import subprocess

from gateway import Case, client, eventually, new_key, operator

FILES = 130
IN_DOUBT = 8


def typed(line, *more):
    """Runs a command as the product has printed it."""
    return subprocess.run([*shlex.split(line), *more], check=False, text=True, capture_output=True)


def alarms():
    problems = json.loads(typed("clusterctl --json health").stdout)["problems"]
    return [problem for problem in problems if problem["code"] == "MASS_DELETION"]


def advice(plan, words):
    """The command behind these words of a plan."""
    return re.search(f"{words}.*?: (clusterctl .*)", plan)[1]


class Intruder(Case):
    def key(self, description):
        key = new_key("--preset", "full", "--description", description)
        return key[0], client(key=key)

    def write(self, s3, numbers, content):
        for number in numbers:
            s3.put_object(Bucket=self.bucket, Key=f"deed-{number}", Body=content)

    def contents(self):
        keys = [entry["Key"] for entry in self.s3.list_objects_v2(Bucket=self.bucket)["Contents"]]
        return {key: self.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read() for key in keys}

    def test_two_keys_are_undone_and_edits_stay(self):
        office_id, office = self.key("office")
        first_id, first = self.key("file server")
        second_id, second = self.key("PC of the reception")
        self.set_versioning()
        self.write(office, range(FILES), b"signed")
        self.write(first, range(3), b"encrypted")
        self.write(second, [*range(3, FILES - 1), "ransom"], b"encrypted")
        self.write(office, [10, "new"], b"edited")

        eventually("the alarm is raised", alarms)
        [alarm] = alarms()
        self.assertIn("PC of the reception", json.dumps(alarm))
        *steps, restore, thaw, _close = alarm["next"].split("; ")
        for step in steps:
            self.assertEqual(typed(step).returncode, 0, step)
        ended = typed(restore, "--yes")
        self.assertEqual(ended.returncode, IN_DOUBT, ended.stderr)
        self.assertEqual(set(re.findall(r'/(deed-\d+)" at', ended.stderr)), {"deed-0", "deed-1", "deed-2", "deed-10"})
        self.assertNotIn(f"--by {office_id}", ended.stderr)

        ended = typed(advice(ended.stderr, "file server.* are the intruder's work"), "--yes")
        self.assertEqual(ended.returncode, IN_DOUBT, ended.stderr)
        expected = {f"deed-{number}": b"signed" for number in range(FILES)} | {"deed-new": b"edited"}
        self.assertEqual(self.contents(), expected | {"deed-10": b"edited"})
        undoing_edits = advice(ended.stderr, "to return to the state before the attack")
        typed(undoing_edits, "--yes")
        self.assertEqual(self.contents(), expected)
        ended = typed(undoing_edits, "--yes")
        self.assertEqual(ended.returncode, 0, ended.stderr)
        self.assertEqual(typed(thaw.removeprefix("afterwards: ")).returncode, 0)
        self.assertEqual(alarms(), [])

        operator("s3", "key", "rm", second_id)
        history = json.loads(operator("--json", "object", "history", f"{self.bucket}/deed-5"))
        puts = [change["author"]["description"] for change in history if change["change"] == "put"]
        self.assertEqual(puts, ["office", "PC of the reception"])
        tenant = shlex.split(restore)[3]
        changes = json.loads(typed(f"clusterctl --json tenant changes {tenant} --by {first_id}").stdout)
        self.assertEqual([change["key"] for change in changes["files"]], ["deed-0", "deed-1", "deed-2"])
        mistyped = typed(restore.replace(second_id, "MISTYPED"), "--yes")
        self.assertEqual(mistyped.returncode, 1)
        self.assertIn(second_id, mistyped.stderr)
