"""Objects that a released gateway stored, and gateways of two versions that serve one cluster.

ENDPOINTS has the gateways, with spaces between them. AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY have the key. Needs boto3.
"""

import datetime
import hashlib
import json
import os
import random
import unittest
import urllib.error
import urllib.parse
import urllib.request
import uuid

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
KEYS = {"aws_access_key_id": os.environ["AWS_ACCESS_KEY_ID"], "aws_secret_access_key": os.environ["AWS_SECRET_ACCESS_KEY"]}
CONFIG = Config(s3={"addressing_style": "path"}, retries={"max_attempts": 3})
GATEWAYS = [boto3.client("s3", endpoint_url=url, region_name="us-east-1", config=CONFIG, **KEYS) for url in os.environ["ENDPOINTS"].split()]
PART = 5 << 20
# The upload that releases from 0.4.0 on leave open, and the size of its only part.
UNFINISHED = {"Bucket": "plain", "Key": "unfinished"}
UNFINISHED_BYTES = 150_000


def customers(key):
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": key} if key else {}


def tags(s3, **name):
    return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**name)["TagSet"]}


def stored_versions():
    with open(os.environ["VERSIONS"], encoding="utf-8") as lines:
        return [json.loads(line) for line in lines]


def read_anonymously(s3, path):
    """The status of a get without a signature, and the SHA-256 of the bytes if it has succeeded."""
    try:
        with urllib.request.urlopen(f"{s3.meta.endpoint_url}/{urllib.parse.quote(path)}") as answer:
            return answer.status, hashlib.sha256(answer.read()).hexdigest()
    except urllib.error.HTTPError as error:
        return error.code, None


class Case(unittest.TestCase):
    def refused(self, code, call, **arguments):
        with self.assertRaises(ClientError) as error:
            call(**arguments)
        self.assertEqual(error.exception.response["Error"]["Code"], code)

    def read(self, s3, **name):
        """Returns the answer to a get and its bytes, after it has compared a range over their middle."""
        answer = s3.get_object(**name)
        body = answer["Body"].read()
        first, last = len(body) // 3, len(body) - 2
        self.assertTrue(s3.get_object(**name, Range=f"bytes={first}-{last}")["Body"].read() == body[first : last + 1], "a range differs")
        return answer, body


class Stored(Case):
    """The file VERSIONS has one JSON object a line: `bucket`, `key`, `version`, and the properties that `properties` finds."""

    def properties(self, s3, bucket, key, version, customer_key=None, **expected):
        name = {"Bucket": bucket, "Key": key, **({"VersionId": version} if version else {})}
        secret = customers(customer_key)
        answer, body = self.read(s3, **name, **secret)
        found = {
            "size": len(body),
            "sha256": hashlib.sha256(body).hexdigest(),
            "etag": answer["ETag"],
            "encryption": answer.get("ServerSideEncryption"),
            "lock": "hold" if answer.get("ObjectLockLegalHoldStatus") == "ON" else answer.get("ObjectLockMode"),
        }
        if "parts" in expected:
            found["parts"] = s3.head_object(**name, **secret, PartNumber=1)["PartsCount"]
        if "tags" in expected:
            found["tags"] = tags(s3, **name)
        if "public" in expected:
            found["public"] = read_anonymously(s3, f"demo_{bucket}/{key}") == (200, found["sha256"])
        if "lock" in expected:
            self.refused("AccessDenied", s3.delete_object, **name)
        return found, {"encryption": None, "lock": None, **expected}

    def test_each_version_is_unchanged(self):
        versions = stored_versions()
        self.assertTrue(versions)
        for s3 in GATEWAYS:
            for version in versions:
                with self.subTest(gateway=s3.meta.endpoint_url, **version):
                    self.assertEqual(*self.properties(s3, **version))

    def test_markers_and_settings_are_unchanged(self):
        for s3 in GATEWAYS:
            self.refused("NoSuchKey", s3.get_object, Bucket="versioned", Key="gone")
            self.assertEqual([marker["Key"] for marker in s3.list_object_versions(Bucket="versioned")["DeleteMarkers"]], ["gone"])
            self.assertEqual(s3.get_bucket_versioning(Bucket="versioned")["Status"], "Enabled")
            rules = s3.get_bucket_lifecycle_configuration(Bucket="versioned")["Rules"]
            self.assertEqual([rule.get("Filter", rule)["Prefix"] for rule in rules], ["tmp/"])

    def test_anonymous_readers_get_only_the_public_objects(self):
        versions = stored_versions()
        public = {version["key"]: version["sha256"] for version in versions if version.get("public")}
        if not public:
            self.skipTest("releases have public objects from 0.4.0 on")
        private = [f"demo_{version['bucket']}/{version['key']}" for version in versions if not version.get("public")]
        for s3 in GATEWAYS:
            # The bucket has a short name, too.
            for bucket in ["demo_public", "public"]:
                for key, digest in public.items():
                    self.assertEqual(read_anonymously(s3, f"{bucket}/{key}"), (200, digest), key)
                self.assertEqual(read_anonymously(s3, f"{bucket}/open/"), (200, public["open/index.html"]), "the index document")
            for path in [*private, "public/private", "demo_public/"]:
                self.assertEqual(read_anonymously(s3, path), (403, None), path)


class Completion(Case):
    """An upload is aborted after a week, so the clocks have to show a time in the week after the release wrote its cluster."""

    def test_the_open_upload_is_completed(self):
        s3 = GATEWAYS[0]
        [listed] = s3.list_multipart_uploads(Bucket=UNFINISHED["Bucket"])["Uploads"]
        self.assertEqual(listed["Key"], UNFINISHED["Key"])
        upload = {**UNFINISHED, "UploadId": listed["UploadId"]}
        [part] = s3.list_parts(**upload)["Parts"]
        self.assertEqual((part["PartNumber"], part["Size"]), (1, UNFINISHED_BYTES))
        self.refused("NoSuchKey", s3.get_object, **UNFINISHED)
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        _, body = self.read(s3, **UNFINISHED)
        self.assertEqual((len(body), f'"{hashlib.md5(body).hexdigest()}"'), (UNFINISHED_BYTES, part["ETag"]))
        self.assertNotIn("Uploads", s3.list_multipart_uploads(Bucket=UNFINISHED["Bucket"]))


class Bound(Case):
    """The key is bound to this machine's address."""

    def test_only_the_current_gateway_accepts_the_key(self):
        released, current = GATEWAYS
        self.assertTrue(current.list_buckets()["Buckets"])
        with self.assertRaises(ClientError):
            released.list_buckets()


class Exchange(Case):
    """Each gateway writes, and the other one reads. A single gateway has both roles."""

    def pairs(self, **settings):
        for writer, reader in zip(GATEWAYS, reversed(GATEWAYS)):
            bucket = f"exchange-{uuid.uuid4().hex[:12]}"
            writer.create_bucket(Bucket=bucket, **settings)
            yield writer, reader, bucket

    def encryptions(self):
        """The name of each kind, with the arguments that create an object and those that read it."""
        own = customers("k" * 32)
        return [("plain", {}, {}), ("gateways", {"ServerSideEncryption": "AES256"}, {}), ("customers", own, own)]

    def holds(self, s3, body, **name):
        answer, found = self.read(s3, **name)
        self.assertTrue(found == body, f"{s3.meta.endpoint_url} returns other bytes for {name}")
        return answer

    def test_puts_and_copies(self):
        for writer, reader, bucket in self.pairs():
            for kind, create, secret in self.encryptions():
                for size in [100, 300_000]:
                    key, body = f"{kind} é {size}", random.Random(size).randbytes(size)
                    put = writer.put_object(Bucket=bucket, Key=key, Body=body, Metadata={"a": "b"}, Tagging="c=d", **create)
                    source = {f"CopySource{name}": value for name, value in secret.items()}
                    reader.copy_object(Bucket=bucket, Key=f"{key} copy", CopySource={"Bucket": bucket, "Key": key}, **source, **create)
                    self.assertEqual(self.holds(reader, body, Bucket=bucket, Key=key, **secret)["ETag"], put["ETag"])
                    copy = self.holds(writer, body, Bucket=bucket, Key=f"{key} copy", **secret)
                    self.assertEqual((copy["Metadata"], tags(writer, Bucket=bucket, Key=f"{key} copy")), ({"a": "b"}, {"c": "d"}))

    def test_uploads_with_parts_from_both(self):
        body = random.Random(1).randbytes(PART + 70_001)
        for writer, reader, bucket in self.pairs():
            for kind, create, secret in self.encryptions():
                name = {"Bucket": bucket, "Key": kind}
                upload = {**name, **secret, "UploadId": writer.create_multipart_upload(**name, **create)["UploadId"]}
                # The second part is sent twice, so it gets a second salt.
                sent = [(writer, 1, body[:PART]), (writer, 2, body[PART:]), (reader, 2, body[PART:])]
                etags = {number: s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"] for s3, number, part in sent}
                parts = [{"PartNumber": number, "ETag": etag} for number, etag in etags.items()]
                writer.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
                self.holds(reader, body, **name, **secret)

    def test_versions_under_a_lock(self):
        until = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(days=1)
        for writer, reader, bucket in self.pairs(ObjectLockEnabledForBucket=True):
            name = {"Bucket": bucket, "Key": "minutes"}
            version = writer.put_object(**name, Body=b"signed", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)["VersionId"]
            writer.delete_object(**name)
            self.refused("AccessDenied", reader.delete_object, **name, VersionId=version)
            self.assertEqual(self.holds(reader, b"signed", **name, VersionId=version)["ObjectLockRetainUntilDate"], until)
