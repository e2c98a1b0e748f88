"""The versions that an S3 client stores, with their list `s3.jsonl`. `tests/s3/released.py` compares its fields."""

import datetime
import json
import pathlib
import re
import socket
import urllib.parse
from typing import Any

import boto3
from cluster import DIRECTORY, Cluster, wait_until
from objects import content, sha256

# An inline object, a replicated one, and an erasure-coded one.
SIZES = [100, 30_000, 400_000]
CUSTOMER_KEY = "0123456789abcdef" * 2
# The bucket `locked` has an erasure-coded object of this size for each mode.
RETAINED_BYTES = 90_000
LOCK_MODES = ["COMPLIANCE", "GOVERNANCE"]
LOCK_TIME = datetime.timedelta(days=8 * 365)


class Versions:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        variables = dict(re.findall(r"(AWS_\w+)=(\S+)", (DIRECTORY / "s3-1/env").read_text()))
        self.endpoint = urllib.parse.urlsplit(variables["AWS_ENDPOINT_URL"])
        self.s3 = boto3.client(
            "s3",
            endpoint_url=variables["AWS_ENDPOINT_URL"],
            region_name="us-east-1",
            aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
        )
        self.rows: list[dict[str, Any]] = []

    def note(self, bucket: str, key: str, data: bytes, reply: dict[str, Any], expected: dict[str, Any]) -> None:
        etag = reply.get("CopyObjectResult", reply)["ETag"]
        name = {"bucket": bucket, "key": key, "version": reply.get("VersionId")}
        self.rows.append({**name, "size": len(data), "sha256": sha256(data), "etag": etag, **expected})

    def put(self, bucket: str, key: str, size: int, expected: dict[str, Any] | None = None, **options: Any) -> bytes:
        """`options` are those of PutObject. `expected` has the further fields of the version's row."""
        data = content(size)
        self.note(bucket, key, data, self.s3.put_object(Bucket=bucket, Key=key, Body=data, **options), expected or {})
        return data

    def put_in_parts(self, bucket: str, key: str, expected: dict[str, Any]) -> None:
        upload = {"Bucket": bucket, "Key": key, "UploadId": self.s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]}
        bodies = [content(5 << 20), content(300_001)]
        parts = []
        for number, body in enumerate(bodies, start=1):
            parts.append({"PartNumber": number, "ETag": self.s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]})
        reply = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        self.note(bucket, key, b"".join(bodies), reply, {"parts": len(parts), **expected})

    def fill_plain_bucket(self) -> None:
        self.s3.create_bucket(Bucket="plain")
        data = self.put("plain", "original", 500_000, {"tags": {"service": "voirie"}}, Tagging="service=voirie")
        # The copy shares the extents of the original.
        self.note("plain", "copy", data, self.s3.copy_object(Bucket="plain", Key="copy", CopySource="plain/original"), {})
        self.put_in_parts("plain", "in-parts", {})
        self.put("plain", "own-key", 200_000, {"customer_key": CUSTOMER_KEY}, SSECustomerAlgorithm="AES256", SSECustomerKey=CUSTOMER_KEY)

    def fill_versioned_bucket(self) -> None:
        self.s3.create_bucket(Bucket="versioned")
        self.s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
        for size in SIZES:
            self.put("versioned", "budget.ods", size)
        self.put("versioned", "gone", 5000)
        self.s3.delete_object(Bucket="versioned", Key="gone")
        rule = {"ID": "tmp", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
        self.s3.put_bucket_lifecycle_configuration(Bucket="versioned", LifecycleConfiguration={"Rules": [rule]})

    def fill_encrypted_bucket(self) -> None:
        self.s3.create_bucket(Bucket="encrypted")
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        self.s3.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration={"Rules": [rule]})
        for size in SIZES:
            self.put("encrypted", f"size-{size}", size, {"encryption": "AES256"})
        self.put_in_parts("encrypted", "in-parts", {"encryption": "AES256"})

    def fill_locked_bucket(self) -> None:
        self.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        until = datetime.datetime.now(datetime.UTC) + LOCK_TIME
        for mode in LOCK_MODES:
            self.put("locked", mode.lower(), RETAINED_BYTES, {"lock": mode}, ObjectLockMode=mode, ObjectLockRetainUntilDate=until)
        self.put("locked", "held", 900, {"lock": "hold"}, ObjectLockLegalHoldStatus="ON")

    def fill_public_bucket(self) -> None:
        self.s3.create_bucket(Bucket="public")
        self.cluster.ctl("bucket", "public", "public", "--allow")
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::public/open/*"}
        self.s3.put_bucket_policy(Bucket="public", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        self.s3.put_bucket_website(Bucket="public", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        self.put("public", "open/index.html", 3000, {"public": True}, ContentType="text/html")
        self.put("public", "by-acl", 80_000, {"public": True}, ACL="public-read")
        self.put("public", "private", 80_000, {"public": False})

    def leave_an_upload_open(self) -> None:
        upload = self.s3.create_multipart_upload(Bucket="plain", Key="unfinished")["UploadId"]
        self.s3.upload_part(Bucket="plain", Key="unfinished", UploadId=upload, PartNumber=1, Body=content(150_000))

    def put_under_a_new_tenant_key(self) -> None:
        self.cluster.ctl("s3", "tenant-key", "renew", "demo")
        # A gateway keeps the old key for some seconds, unless it is restarted.
        self.cluster.dev("kill", "s3-1")
        self.cluster.dev("start", "s3-1")
        wait_until("the gateway listens", self.gateway_listens)
        self.put("encrypted", "second-tenant-key", 140_000, {"encryption": "AES256"})

    def gateway_listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self.endpoint.hostname, self.endpoint.port)) == 0

    def write_list(self, out: pathlib.Path) -> None:
        (out / "s3.jsonl").write_text("".join(json.dumps(row) + "\n" for row in self.rows))
