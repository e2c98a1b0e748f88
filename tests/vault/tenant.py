"""A tenant who stores files with restic, the AWS CLI and boto3, and knows a site only by its S3 address."""

import datetime
import hashlib
import os
import pathlib

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from sites import run

os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
REGION = "us-east-1"
FILES = pathlib.Path(__file__).resolve().parents[2] / "docs"
BUCKETS = ["archive", "backup", "share"]
SETTINGS = ["bucket_versioning", "bucket_encryption", "bucket_tagging", "bucket_cors", "bucket_lifecycle_configuration", "object_lock_configuration"]


def customer_key(key):
    """The arguments for SSE-C, which the objects below `private/` use."""
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32} if key.startswith("private/") else {}


def without(answer, *names):
    return {name: value for name, value in answer.items() if name not in ["ResponseMetadata", *names]}


def error_of(call, **arguments):
    """The code of the error that a call returns, or None."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


class Tenant:
    def __init__(self, site, key):
        self.endpoint, self.home = site.endpoint, site.dir.parent
        self.certificate = str(self.home / "https.crt")
        keys = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1]}
        config = Config(s3={"addressing_style": "path"})
        self.s3 = boto3.client("s3", endpoint_url=self.endpoint, region_name=REGION, config=config, verify=self.certificate, **keys)
        self.variables = {name.upper(): value for name, value in keys.items()}
        self.variables.update(PATH=os.environ["PATH"], HOME=str(self.home), RESTIC_PASSWORD="secret")
        self.variables.update(AWS_DEFAULT_REGION=REGION, AWS_EC2_METADATA_DISABLED="true")

    def restic(self, line):
        run(f"restic --quiet --no-cache --cacert {self.certificate} --repo s3:{self.endpoint}/backup {line}", cwd=FILES, env=self.variables)

    def aws(self, line):
        run(f"aws --ca-bundle {self.certificate} --endpoint-url {self.endpoint} {line}", cwd=self.home, env=self.variables)

    def put(self, bucket, key, body, **arguments):
        return self.s3.put_object(Bucket=bucket, Key=key, Body=body, **customer_key(key), **arguments).get("VersionId")

    def put_in_parts(self, bucket, key, numbers=(1, 3)):
        """The first part ends neither with a stripe nor with a block of the cipher."""
        named = {"Bucket": bucket, "Key": key, **customer_key(key)}
        named["UploadId"] = self.s3.create_multipart_upload(**named)["UploadId"]
        upload = lambda number, size: self.s3.upload_part(**named, PartNumber=number, Body=os.urandom(size))["ETag"]
        parts = [{"PartNumber": number, "ETag": upload(number, size)} for number, size in zip(numbers, [5_300_001, 70_001])]
        self.s3.complete_multipart_upload(**named, MultipartUpload={"Parts": parts})

    def store(self):
        """Fills all buckets. Returns the id of the older version of `archive/manual`, which has a COMPLIANCE retention."""
        self.restic("init")
        self.restic("backup .")
        self.store_share()
        return self.store_archive()

    def store_share(self):
        s3, share = self.s3, {"Bucket": "share"}
        s3.create_bucket(**share)
        s3.put_bucket_tagging(**share, Tagging={"TagSet": [{"Key": "owner", "Value": "town"}]})
        s3.put_bucket_cors(**share, CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["https://town.test"], "AllowedMethods": ["GET"]}]})
        rule = {"ID": "tmp", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
        s3.put_bucket_lifecycle_configuration(**share, LifecycleConfiguration={"Rules": [rule]})
        self.put("share", "empty", b"")
        self.put("share", "a + b%20ü", b"odd", ChecksumAlgorithm="SHA256")
        self.put("share", "plan", os.urandom(300_000), CacheControl="no-cache", ChecksumAlgorithm="CRC32")
        s3.copy_object(**share, Key="copy", CopySource="share/plan")

    def store_archive(self):
        s3, archive = self.s3, {"Bucket": "archive"}
        s3.create_bucket(**archive, ObjectLockEnabledForBucket=True)
        encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        s3.put_bucket_encryption(**archive, ServerSideEncryptionConfiguration={"Rules": [encryption]})
        until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=90)
        locked = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
        older = self.put("archive", "manual", (FILES / "operators/protection/vault.md").read_bytes(), **locked, Tagging="state=draft")
        self.put("archive", "manual", (FILES / "users/s3.md").read_bytes(), **locked, ContentType="text/markdown", Metadata={"author": "clerk"})
        self.put("archive", "evidence", b"held", ObjectLockLegalHoldStatus="ON", Tagging="case=7")
        self.put("archive", "withdrawn", b"hidden")
        s3.delete_object(**archive, Key="withdrawn")
        default = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 10}}
        s3.put_object_lock_configuration(**archive, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": default})
        self.put("archive", "private/letter", b"secret")
        self.put_in_parts("archive", "scan")
        self.put_in_parts("archive", "private/scan")
        return older

    def setting(self, bucket, name):
        try:
            return without(getattr(self.s3, f"get_{name}")(Bucket=bucket))
        except ClientError as error:
            return error.response["Error"]["Code"]

    def describe(self, bucket, key, **version):
        """All headers of a version, its tags, the digest of its bytes, and the size of its first part."""
        named = {"Bucket": bucket, "Key": key, **version}
        found = without(self.s3.get_object(**named, **customer_key(key), ChecksumMode="ENABLED"))
        found["Body"] = hashlib.sha256(found["Body"].read()).hexdigest()
        if found.get("TagCount"):
            found["Tags"] = self.s3.get_object_tagging(**named)["TagSet"]
        if "-" in found["ETag"]:
            found["FirstPart"] = self.s3.head_object(**named, **customer_key(key), PartNumber=1)["ContentLength"]
        return found

    def state(self):
        """Each bucket with its settings, its delete markers and all its versions, in their order."""
        state = {}
        for bucket in self.s3.list_buckets()["Buckets"]:
            name = bucket["Name"]
            listing = self.s3.list_object_versions(Bucket=name)
            assert not listing["IsTruncated"]
            versions = [(row, self.describe(name, row["Key"], VersionId=row["VersionId"])) for row in listing.get("Versions", [])]
            state[name] = [bucket, {setting: self.setting(name, setting) for setting in SETTINGS}, listing.get("DeleteMarkers"), versions]
        return state

    def keys(self, bucket):
        return [row["Key"] for row in self.s3.list_objects_v2(Bucket=bucket).get("Contents", [])]

    def latest(self):
        """The latest version of each key, without the id and the time, which a restore does not keep."""
        return {(bucket, key): without(self.describe(bucket, key), "VersionId", "LastModified") for bucket in BUCKETS for key in self.keys(bucket)}
