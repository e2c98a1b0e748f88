"""A thief copies a bucket through two gateways. The operator knows only what the product prints."""

import concurrent.futures
import csv
import datetime
import http.client
import io
import json
import os
import shlex
import socket
import subprocess
import sys
import time
import urllib.parse

from botocore.exceptions import BotoCoreError, ClientError
from gateway import ENDPOINT, FORM, MIB, Case, client, eventually, form_body, form_fields, head, new_key, operator, presign, receive, signed
from servers import Gateway, directory

GIB = 1 << 30
IN_DOUBT = 8
ALARM_WITHIN_S = 10
UNCOUNTED_BYTES_MAX = 256 * MIB
OBJECT_BYTES = 32 * MIB
OBJECTS = 40
HOSTILE = '=cmd|"/c calc"!A1;é'


def problems(code, key):
    health = subprocess.run(["clusterctl", "--json", "health"], check=False, text=True, capture_output=True)
    return [it for it in json.loads(health.stdout)["problems"] if it["code"] == code and key[0] in it["what"]]


def typed(problem, start, *more):
    """Runs the command of the advice that begins like this."""
    [line] = [step[step.index("clusterctl") :] for step in problem["next"].split("; ") if f"clusterctl {start}" in step]
    return subprocess.run([*shlex.split(line), *more], check=False, text=True, capture_output=True)


def from_address(address, method, target, headers=None, body=b"", endpoint=ENDPOINT):
    """Sends a request from another address of loopback."""
    server = urllib.parse.urlsplit(endpoint)
    with socket.create_connection((server.hostname, server.port), 60, (address, 0)) as connection:
        connection.sendall(head(method, target, {"Content-Length": len(body), **(headers or {})}, endpoint) + body)
        return receive(connection, method)


class Copy(Case):
    def fill(self):
        """Copies share their shards, so a bucket of 1.25 GiB takes little time and space."""
        self.names = [HOSTILE, *(f"payroll/{number}" for number in range(1, OBJECTS))]
        self.put(HOSTILE, os.urandom(OBJECT_BYTES))
        for name in self.names[1:]:
            self.s3.copy_object(Bucket=self.bucket, Key=name, CopySource={"Bucket": self.bucket, "Key": HOSTILE})

    def steal(self, key, names):
        """Gets objects through both gateways at once. Returns the bytes that have arrived of each, and the time at which they reached 1 GiB."""
        got, passed_s = {}, []

        def fetch(endpoint, share):
            s3 = client(endpoint, key)
            for name in share:
                try:
                    for piece in s3.get_object(Bucket=self.bucket, Key=name)["Body"].iter_chunks(MIB):
                        got[name] = got.get(name, 0) + len(piece)
                        if sum(list(got.values())) >= GIB:
                            passed_s.append(time.monotonic())
                except (BotoCoreError, ClientError, http.client.HTTPException):
                    continue

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(fetch, [ENDPOINT, self.second.endpoint], [names[::2], names[1::2]]))
        return got, min(passed_s, default=None)

    def test_a_copy_is_noticed_bounded_and_listed(self):
        operator("s3", "records", "--keep", "30d")
        self.second = Gateway(self)
        self.fill()
        self.a_limit_stops_it()
        self.wait_for_records()
        key, since = new_key("--preset", "read", "--description", "reception PC"), datetime.datetime.now(datetime.UTC)
        got, passed_s = self.steal(key, self.names[:33])
        self.assertEqual(got, dict.fromkeys(self.names[:33], OBJECT_BYTES))
        [alarm] = eventually("the alarm is raised", lambda: problems("MASS_READ", key))
        print(f"the alarm came at most {time.monotonic() - passed_s:.1f} s of {ALARM_WITHIN_S} s after its threshold", file=sys.stderr)
        for part in ["reception PC", self.bucket, "127.0.0.1"]:
            self.assertIn(part, alarm["what"])

        self.assertIn("reception PC", operator("tenant", "incident", "demo"))
        self.assertEqual(typed(alarm, "s3 key suspend").returncode, 0)
        # The advised period begins before the records were on.
        advised = typed(alarm, "tenant taken")
        self.assertEqual(advised.returncode, IN_DOUBT, advised.stderr)
        self.assertIn("the records were off", advised.stdout)
        listed_period = self.compare_list(key, since, got)
        self.assertEqual(typed(alarm, "tenant incident demo --close").returncode, 0)
        self.assertEqual(problems("MASS_READ", key), [])

        [usage] = json.loads(operator("--json", "usage", "--traffic", "demo"))
        [own] = [author for author in usage["authors"] if key[0] in json.dumps(author)]
        self.assertEqual(sum(day["read_bytes"] for day in own["days"]), sum(got.values()))
        self.the_records_outlive_the_key(key, listed_period, got)

        operator("tenant", "rm", "cadole-records", "--with-objects", "--yes")
        self.assertFalse(json.loads(operator("--json", "s3", "records"))["on"])

    def the_records_outlive_the_key(self, key, period, got):
        operator("s3", "key", "rm", key[0])
        for network, expected in [("127.0.0.0/8", got), ("2001:db8::/32", {})]:
            taken = json.loads(operator("--json", "tenant", "taken", "demo", "--by", key[0], *period, "--from", network))
            self.assertEqual({it["key"]: it["bytes"] for it in taken["objects"]}, expected)

    def a_limit_stops_it(self):
        key, limit = new_key("--preset", "read"), 100 * MIB
        operator("s3", "key", "limit", key[0], "--read-bytes", "100MiB")
        got, _ = self.steal(key, self.names)
        print(f"a limit of 100 MiB has stopped the thief after {sum(got.values()) // MIB} MiB", file=sys.stderr)
        self.assertLessEqual(sum(got.values()), limit + 2 * UNCOUNTED_BYTES_MAX)
        self.assertTrue(problems("KEY_SUSPENDED", key))
        [alarm] = problems("MASS_READ", key)

        # It was a restore, so the operator lets it go on.
        operator("s3", "key", "limit", key[0], "--read-bytes", "none")
        operator("s3", "key", "resume", key[0])
        self.assertEqual(typed(alarm, "tenant incident demo --close").returncode, 0)
        whole = dict.fromkeys(self.names[:2], OBJECT_BYTES)
        eventually("both gateways serve the key again", lambda: self.steal(key, self.names[:2])[0] == whole)

    def wait_for_records(self):
        """The first gateway ran before the records were on, and finds their bucket within a minute."""
        stored = lambda: {
            it["key"].split("_")[1]
            for it in json.loads(operator("--json", "--tenant", "cadole-records", "object", "ls", "reads"))["objects"]
        }
        eventually("both gateways store records", lambda: len(stored()) == 2)

    def compare_list(self, key, since, got):
        """Returns the options for the listed period. Its records are stored, so a further list of it does not wait."""
        home = directory(self)
        files = ["--table", home / "taken.csv", "--summary", home / "taken.txt", "--language", "fr"]
        period = ["--since", since.isoformat(timespec="milliseconds")]
        taken = json.loads(operator("--json", "tenant", "taken", "demo", "--by", key[0], *period, *files))
        self.assertEqual((taken["complete"], {it["key"]: it["bytes"] for it in taken["objects"]}), (True, got))
        rows = list(csv.reader(io.StringIO((home / "taken.csv").read_text("utf-8-sig")), delimiter=";"))
        self.assertEqual({row[1] for row in rows[1:]}, {f"'{HOSTILE}", *got} - {HOSTILE})
        self.assertIn("33", (home / "taken.txt").read_text("utf-8-sig").split("Lus, en tout ou en partie")[1].splitlines()[0])
        until = datetime.datetime.fromtimestamp(taken["until_ms"] / 1000, datetime.UTC)
        return [*period, "--until", until.isoformat(timespec="milliseconds")]


class Networks(Case):
    HOME, ABROAD = "127.0.0.7", "127.0.0.66"

    def requests(self, key, endpoint=ENDPOINT):
        """A signed get, presigned URLs of both versions, and a form."""
        return [
            ("GET", self.path, signed("GET", self.path, endpoint=endpoint, key=key), b""),
            *[("GET", presign("GET", self.path, version=version, endpoint=endpoint, key=key), {}, b"") for version in [2, 4]],
            ("POST", f"/{self.bucket}", FORM, form_body(form_fields(self.bucket, {"key": "form"}, key=key), b"bytes")),
        ]

    def bind(self, key, *networks):
        made = json.loads(operator("--json", "s3", "key", "bind", key[0], *(f"--from={network}" for network in networks)))
        return made["id"], made["secret"]

    def test_a_bound_key_works_only_from_its_networks(self):
        self.put()
        old = new_key("--description", "scanner")
        self.assert_status(from_address(self.HOME, *self.requests(old)[0]), 200)
        proposal = lambda: json.loads(operator("--json", "s3", "key", "bind", old[0]))["proposed"]
        self.assertEqual(eventually("the address is known", proposal), [self.HOME])
        limits = json.loads(operator("--json", "s3", "key", "limit", old[0], "--read-bytes", "7GB", "--deleted-versions", "500"))
        key = self.bind(old, self.HOME, "2001:db8::/48")
        self.assertEqual(json.loads(operator("--json", "s3", "key", "limit", key[0])), {**limits, "id": key[0]})

        forged = {"X-Forwarded-For": self.HOME, "Forwarded": f"for={self.HOME}", "X-Real-IP": self.HOME}
        for method, target, headers, body in self.requests(key):
            self.assert_status(from_address(self.HOME, method, target, headers, body), 200, 204)
            refused = from_address(self.ABROAD, method, target, {**headers, **forged}, body)
            self.assertEqual(refused.outcome, (403, "AccessDenied"))
            self.assertIn(self.ABROAD.encode(), refused.body)
        [alarm] = eventually("the refusals raise the alarm", lambda: problems("FOREIGN_ADDRESS", key))
        self.assertIn(self.ABROAD, alarm["what"])
        self.assertIn(f"{self.ABROAD} (refused)", operator("tenant", "incident", "demo"))

        proxied = Gateway(self, 'trusted_proxies = ["127.0.0.1"]').endpoint
        method, target, headers, _ = self.requests(key, proxied)[0]
        for chain, status in [("2001:db8::1", 200), ("2001:db9::1", 403), (f"::ffff:{self.HOME}", 200), (f"{self.HOME}, 192.0.2.66", 403)]:
            self.assert_status(from_address("127.0.0.1", method, target, {**headers, "X-Forwarded-For": chain}, endpoint=proxied), status)

        self.assertEqual(typed(alarm, "s3 key suspend").returncode, 0)
        eventually("the alarm has ended", lambda: typed(alarm, "tenant incident demo --close") and not problems("FOREIGN_ADDRESS", key))

        # The refused address was the town's new one.
        moved = self.bind(key, self.ABROAD)
        self.assert_status(from_address(self.ABROAD, *self.requests(moved)[0]), 200)
        self.assert_status(from_address(self.HOME, *self.requests(moved)[0]), 403)
