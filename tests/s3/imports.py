"""`clusterctl import s3` copies from a real MinIO. boto3 then gets the same answers from MinIO and from the gateway."""

import base64
import concurrent.futures
import contextlib
import datetime
import gzip
import hashlib
import json
import os
import pathlib
import re
import select
import shutil
import socket
import subprocess
import threading
import time
import types
import unittest
import uuid

from botocore.handlers import add_expect_header

from gateway import MIB, client, connect, eventually, exchange
from servers import certificate, directory, free_port, start

ROOT = ("importer", "secret-of-the-source")
CONFIG = pathlib.Path(os.environ["CADOLE_CONFIG"])
FIELDS = """ETag ContentLength LastModified ContentType CacheControl ContentDisposition ContentEncoding ContentLanguage Expires Metadata
    ObjectLockMode ObjectLockRetainUntilDate ObjectLockLegalHoldStatus ServerSideEncryption""".split()


def in_days(days):
    return datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(days=days)


class Link:
    """Passes plain HTTP on to MinIO. `alter` sees the bytes of the answers, and cuts the connection by returning nothing."""

    def __init__(self, test, alter):
        self.target, self.alter, self.bytes = test.endpoint, alter, 0
        self.listener = test.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.relay, args=self.listener.accept()[:1], daemon=True).start()

    def relay(self, near):
        with contextlib.suppress(OSError), near, connect(self.target) as far:
            data = near.recv(MIB)
            far.sendall(data)
            while data:
                if near in select.select([near, far], [], [])[0]:
                    far.sendall(data := near.recv(MIB))
                else:
                    near.sendall(data := self.alter(far.recv(MIB)) or b"")
                    self.bytes += len(data)


class Case(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        owner = types.SimpleNamespace(addCleanup=cls.addClassCleanup, enterContext=cls.enterClassContext)
        home, address = directory(owner), f"127.0.0.1:{free_port()}"
        (home / "certs").mkdir()
        for file, name in zip(certificate(), ["public.crt", "private.key"]):
            shutil.copy(file, home / "certs" / name)
        settings = {"ROOT_USER": ROOT[0], "ROOT_PASSWORD": ROOT[1], "UPDATE": "off", "BROWSER": "off", "CI_CD": "1"}
        settings["KMS_SECRET_KEY"] = "test:" + base64.b64encode(os.urandom(32)).decode()
        env = {"PATH": os.environ["PATH"], "HOME": home, **{f"MINIO_{name}": value for name, value in settings.items()}}
        minio = start(owner, "minio", "server", "--quiet", "--address", address, "--certs-dir", home / "certs", home / "data", env=env)
        cls.endpoint = f"https://{address}"

        def is_ready():
            assert minio.poll() is None, "MinIO has ended"
            with contextlib.suppress(OSError):
                return exchange("GET", "/minio/health/cluster", endpoint=cls.endpoint).status == 200

        eventually("MinIO is ready", is_ready)
        cls.old, cls.new = client(cls.endpoint, ROOT, str(certificate()[0])), client()
        # MinIO sends no "100 Continue" for an empty body, and botocore then misreads the next answer.
        cls.old.meta.events.unregister("before-call.s3", add_expect_header)

    def begin(self, has_lock=False):
        self.home, self.bucket = directory(self), f"import-{uuid.uuid4().hex[:12]}"
        self.old.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=has_lock)
        self.configure()

    def configure(self, **changes):
        settings = {"endpoint": self.endpoint, "access_key": ROOT[0], "secret_key": ROOT[1], "ca": str(certificate()[0]), **changes}
        text = "".join(f"{name} = {json.dumps(value)}\r\n" for name, value in settings.items() if value)
        (self.home / "old.toml").write_text(text, encoding="utf-8-sig")

    def through(self, alter):
        link = Link(self, alter)
        self.configure(endpoint=link.endpoint, ca=None)
        return link

    def spawn(self, *flags, bucket=None):
        # This proxy would cut each connection.
        env = {**os.environ, "XDG_CACHE_HOME": self.home, "ALL_PROXY": Link(self, lambda _: None).endpoint}
        words = ["--json", "import", "s3", self.home / "old.toml", bucket or self.bucket, "--yes", *flags]
        return start(self, "clusterctl", *words, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def imports(self, *flags, status=0, bucket=None, **expected):
        process = self.spawn(*flags, bucket=bucket)
        out, err = process.communicate(timeout=300)
        self.assertEqual(process.returncode, status, out + err)
        result = json.loads(out)
        self.assertEqual({name: result.get(name) for name in expected}, expected, out + err)
        return result

    def reports(self, reasons, *flags, **expected):
        problems = self.imports(*flags, status=1, complete=False, **expected)["problems"]
        self.assertCountEqual([problem["key"] for problem in problems], reasons, problems)
        for problem in problems:
            self.assertIn(reasons[problem["key"]], problem["reason"])

    def at(self, key):
        return {"Bucket": self.bucket, "Key": key}

    def put(self, key, body=b"bytes", **more):
        return self.old.put_object(**self.at(key), Body=body, **more).get("VersionId")

    def upload(self, key, sizes, **more):
        upload = {**self.at(key), "UploadId": self.old.create_multipart_upload(**self.at(key), **more)["UploadId"]}
        etags = [self.old.upload_part(**upload, PartNumber=n, Body=os.urandom(size))["ETag"] for n, size in enumerate(sizes, 1)]
        parts = [{"PartNumber": n, "ETag": etag} for n, etag in enumerate(etags, 1)]
        self.old.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def tag(self, s3, key, value):
        s3.put_object_tagging(**self.at(key), Tagging={"TagSet": [{"Key": "state", "Value": value}]})

    def read(self, key):
        return self.new.get_object(**self.at(key))["Body"].read()

    def listed(self, s3):
        pages = list(s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket))
        return [version for kind in ["Versions", "DeleteMarkers"] for page in pages for version in page.get(kind, [])]

    def describe(self, s3, version, fields):
        found = {name: version[name] for name in ["Key", "IsLatest"]} | {"time": version["LastModified"].replace(microsecond=0)}
        if "ETag" in version and fields:
            name = {**self.at(version["Key"]), "VersionId": version["VersionId"]}
            got = s3.get_object(**name)
            found |= {field: got.get(field) for field in fields} | {"bytes": hashlib.sha1(got["Body"].read()).hexdigest()}
            found["tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**name)["TagSet"]}
            parts = int(got["ETag"].strip('"').partition("-")[2] or 0)
            found["parts"] = [s3.head_object(**name, PartNumber=n + 1)["ContentLength"] for n in range(parts)]
        return found

    def assert_same(self, without=()):
        fields = [field for field in FIELDS if field not in without]
        old, new = ([self.describe(s3, version, fields) for version in self.listed(s3)] for s3 in [self.old, self.new])
        self.assertEqual(len(old), len(new))
        for theirs, ours in zip(old, new):
            self.assertEqual(theirs, ours)

    def require_encryption(self):
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        self.new.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": rules})


class Usual(Case):
    def test_versions_arrive_exactly_and_changes_follow(self):
        self.begin(has_lock=True)
        for key in [" a b ", "a+b", "a%20b%", "é/日本語", "q?x=1&y#<z>", "dots../..x", "folder-", "folder/x", "folder0", "line\nbreak"]:
            self.put(key, key.encode())
        self.put("folder/", b"")
        first = self.put("history", os.urandom(70_000))
        self.old.delete_object(**self.at("history"))
        self.put("history", b"")
        self.put("deleted")
        self.old.delete_object(**self.at("deleted"))
        self.upload("parts", [5 * MIB + 1, 5 * MIB, 3])
        headers = {"ContentType": "text/x-odd", "CacheControl": "no-cache", "ContentDisposition": "inline", "ContentLanguage": "fr"}
        headers |= {"ContentEncoding": "gzip", "Expires": in_days(1), "Metadata": {"owner": "a b", "town": "=?UTF-8?B?TcOiY29u?="}}
        self.put("rich", gzip.compress(b"text"), Tagging="state=new&a%20b=c%2Bd&empty=", **headers)
        self.put("locked", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=in_days(1), ObjectLockLegalHoldStatus="ON")
        self.imports("--versions", "--dry-run", copied=19, complete=False)
        self.assertNotIn(self.bucket, [bucket["Name"] for bucket in self.new.list_buckets()["Buckets"]])
        self.imports("--versions", "--prefix", "a+", "--limit", "1MB/s", copied=1)
        self.imports("--versions", "--compare-bytes", copied=18, equal=19, new_etags=0, complete=True)
        self.assert_same()

        self.tag(self.old, "rich", "old")
        self.old.put_object_retention(**self.at("locked"), Retention={"Mode": "COMPLIANCE", "RetainUntilDate": in_days(2)})
        self.old.put_object_legal_hold(**self.at("locked"), LegalHold={"Status": "OFF"})
        self.old.delete_object(**self.at("history"), VersionId=first)
        self.imports("--versions", copied=0, updated=2, deleted=0, surplus=1)
        self.imports("--versions", "--delete", copied=0, updated=0, deleted=1, surplus=0)
        self.assert_same()

        self.new.put_object_legal_hold(**self.at("a+b"), LegalHold={"Status": "ON"})
        self.new.delete_object(**self.at("rich"))
        self.reports({"a+b": "stronger lock", "rich": "deleted in this cluster"}, "--versions", "--delete", deleted=0)

    def test_writes_of_others_stay(self):
        self.begin()
        for key in ["replaced", "deleted", "contested", "tagged"]:
            self.put(key)
        self.imports(copied=4)
        self.new.put_object(**self.at("contested"), Body=b"theirs")
        self.new.copy_object(**self.at("own"), CopySource=self.at("deleted"))
        self.tag(self.new, "tagged", "theirs")
        self.old.delete_object(**self.at("deleted"))
        for key in ["replaced", "contested", "raced"]:
            self.put(key, f"second {key}".encode())

        def write_meanwhile(data):
            if b"second raced" in data:
                self.new.put_object(**self.at("raced"), Body=b"theirs")
                self.put("late")
            return data

        self.through(write_meanwhile)
        self.reports(dict.fromkeys(["contested", "raced", "tagged"], "--overwrite"), "--delete", copied=2, deleted=1, foreign=3)
        self.assertEqual([self.read(key) for key in ["contested", "raced", "own"]], [b"theirs", b"theirs", b"bytes"])
        self.configure()
        self.imports("--overwrite", "--delete", overwritten=2, updated=1, foreign=1)
        self.new.delete_object(**self.at("own"))
        self.assert_same()

    def test_keys_that_minio_hides_keep_their_versions(self):
        self.begin(has_lock=True)
        for key in ["photos/1", "photos/2"]:
            self.put(key)
        self.old.delete_object(**self.at("photos/2"))
        self.imports("--versions", copied=3)
        self.put("photos")
        self.reports(dict.fromkeys(["photos/1", "photos/2"], "does not list"), "--versions", "--delete", copied=1, deleted=0)

    def test_encrypted_versions_stay_encrypted_and_wrong_bytes_are_reported(self):
        self.begin(has_lock=True)
        self.put("sealed", os.urandom(100_001), ServerSideEncryption="AES256")
        for size in [0, 65520]:
            self.put(f"sealed-{size}", os.urandom(size), ServerSideEncryption="AES256")
        self.upload("sealed-parts", [5 * MIB + 1, 7], ServerSideEncryption="AES256")
        self.put("damaged", b"right bytes")
        unfit = {"customer": self.put("customer", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)}
        unfit["long"] = self.put("long", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=in_days(4000))
        self.put("customer")
        damage = lambda data: data.replace(b"right bytes", b"wrong bytes")
        self.through(damage)
        self.reports({"customer": "SSE-C", "damaged": "MD5", "long": "longest retention"}, "--versions", copied=5)
        for key, version in unfit.items():
            self.old.delete_object(**self.at(key), VersionId=version, BypassGovernanceRetention=True)
        self.configure()
        self.imports("--versions", copied=1)
        self.assert_same(without=["ETag"])
        self.through(damage)
        self.reports({"damaged": "other bytes"}, "--versions", "--dry-run", "--compare-bytes")

    def test_a_large_version_continues_after_a_kill_and_an_outage(self):
        self.begin()
        self.upload("large", [33 * MIB + 1, 34 * MIB])
        self.new.create_bucket(Bucket=self.bucket)
        self.require_encryption()
        first = self.through(lambda data: data if first.bytes < 65 * MIB else None)
        process = self.spawn()
        self.assertTrue(any("trying again" in line and first.bytes >= 65 * MIB for line in process.stderr))
        process.kill()
        cuts = iter([None] * 3)
        second = self.through(lambda data: data if second.bytes < MIB else next(cuts, data))
        self.imports(copied=1, new_etags=0, complete=True)
        self.assertLess(second.bytes, 32 * MIB)
        self.assertEqual(list((self.home / "cadole/import").iterdir()), [])
        self.assertEqual(self.new.head_object(**self.at("large"))["ServerSideEncryption"], "AES256")
        self.assert_same(without=["ServerSideEncryption"])

    def test_mistakes_are_named(self):
        self.begin()
        for changes, words in [
            ({"endpoint": None}, "missing field `endpoint`"),
            ({"endpoint": f"{self.endpoint}/bucket"}, "without a bucket"),
            ({"endpoint": self.endpoint.replace("https", "http"), "ca": None}, "endpoint"),
            ({"access_key": "nobody"}, "check access_key"),
            ({"secret_key": "wrong"}, "check secret_key"),
            ({"secret": ROOT[1]}, "line 5: unknown field"),
            ({"ca": str(next(CONFIG.parent.rglob("ca.crt")))}, "check endpoint and ca"),
            ({"ca": "old.toml"}, "no certificate"),
        ]:
            self.configure(**changes)
            error = self.imports(status=1)["error"]
            self.assertIn(words, error)
            self.assertNotIn(ROOT[1], error)
        self.configure()
        self.assertIn("name of the bucket", self.imports(status=1, bucket="missing")["error"])
        self.new.create_bucket(Bucket=self.bucket)
        self.require_encryption()
        (self.home / "wrong.key").write_text("0" * 64)
        config = CONFIG.with_name(f"{self.bucket}.toml")
        config.write_text(re.sub("sealing_key = .*", f'sealing_key = "{self.home}/wrong.key"', CONFIG.read_text()))
        self.assertRegex(self.imports("--config", config, status=1)["error"], "requires encryption.*different sealing key")

    def test_keys_that_minio_refuses_come_from_a_gateway(self):
        self.begin()
        self.new.create_bucket(Bucket=self.bucket)
        for key in ["a//b", "/b", "a/../b", "b", "c/", "back\\slash", "%2e%2e/b"]:
            self.new.put_object(**self.at(key), Body=key.encode())
        self.configure(ca=None, **{name: os.environ[name.upper()] for name in ["endpoint", "access_key", "secret_key"]})
        self.reports({"a/../b": "segment"}, "--versions", "--compare-bytes", "--into", f"{self.bucket}-2", copied=6, equal=6)


class Nightly(Case):
    def test_many_pages_arrive_once_despite_kills(self):
        self.begin(has_lock=True)

        def write(key):
            self.put(key)
            self.old.delete_object(**self.at(key))
            self.put(key)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(write, [f"é +%/{number % 7}/{number}" for number in range(1100)]))
        self.new.create_bucket(Bucket=self.bucket)
        for wanted in [100, 300, 600]:
            process = self.spawn("--versions")
            eventually("keys arrive", lambda: self.new.list_objects_v2(Bucket=self.bucket, MaxKeys=wanted)["IsTruncated"])
            process.kill()
        self.imports("--versions", equal=3300, surplus=0, complete=True)
        self.imports(equal=1100, copied=0)
        self.assert_same(without=FIELDS)

    def test_a_silent_link_is_waited_out(self):
        self.begin()
        self.put("large", os.urandom(64 * MIB + 1))
        stalls = iter(range(14))
        link = self.through(lambda data: data if link.bytes < MIB or next(stalls, None) is None else time.sleep(5))
        self.imports("--timeout", "3", "--compare-bytes", copied=1, new_etags=0, complete=True)
        self.assert_same()
