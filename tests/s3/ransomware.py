"""The S3 side of tests/tests/clusters/rehearsal.rs: a tenant's data on Friday, an intruder, and the comparison on Monday.

Usage: ransomware.py friday|attack|monday FILE. FILE holds the state of Friday.
"""

import concurrent.futures
import itertools
import json
import os
import pathlib
import sys
import unittest

from botocore.exceptions import ClientError

from gateway import client, md5

s3 = client(retries={"max_attempts": 0})
SMALL = [f"letters/{number}" for number in range(110)]
LARGE = [f"scans/{number}" for number in range(6)]
LARGE_BYTES = 1_000_000
SETTINGS = ["get_bucket_versioning", "get_bucket_tagging", "get_bucket_cors", "get_bucket_lifecycle_configuration", "get_object_lock_configuration"]


def each(work, items):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return list(pool.map(work, items))


def put(bucket, key, size=100, **arguments):
    return s3.put_object(Bucket=bucket, Key=key, Body=os.urandom(size), **arguments)


def tags(**pairs):
    return {"TagSet": [{"Key": name, "Value": value} for name, value in pairs.items()]}


def configure(bucket, owner, days):
    s3.put_bucket_tagging(Bucket=bucket, Tagging=tags(owner=owner))
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [{"AllowedOrigins": [f"https://{owner}.test"], "AllowedMethods": ["GET"]}]})
    rule = {"ID": owner, "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": days}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def set_versioning(bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def setting(bucket, call):
    try:
        return {name: value for name, value in getattr(s3, call)(Bucket=bucket).items() if name != "ResponseMetadata"}
    except ClientError as error:
        return error.response["Error"]["Code"]


def content(bucket, version):
    named = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
    found = s3.get_object(**named)
    found_tags = s3.get_object_tagging(**named)["TagSet"] if found.get("TagCount") else []
    return [version, md5(found["Body"].read()), found["Metadata"], found.get("ObjectLockMode"), found_tags]


def state():
    """Each bucket with its settings, and each version with its id, time, bytes, lock and tags."""
    buckets = {}
    for bucket in [found["Name"] for found in s3.list_buckets()["Buckets"]]:
        listing = s3.list_object_versions(Bucket=bucket)
        versions = each(lambda version: content(bucket, version), listing.get("Versions", []))
        buckets[bucket] = [{call: setting(bucket, call) for call in SETTINGS}, listing.get("DeleteMarkers"), *versions]
    return json.dumps(buckets, default=str, indent=1, sort_keys=True)


def friday(file):
    for bucket in ["share", "archive", "site", "old"]:
        s3.create_bucket(Bucket=bucket)
        if bucket in ["share", "old"]:
            configure(bucket, "town", 3650)
        if bucket == "archive":
            set_versioning(bucket, "Enabled")
        put(bucket, "budget", 20_000, Tagging="year=2026", Metadata={"author": "treasury"})
    each(lambda key: put("share", key), SMALL)
    each(lambda key: put("share", key, LARGE_BYTES), LARGE)
    for key in ["budget", "withdrawn", "minutes"]:
        put("archive", key, Tagging="state=final")
    s3.delete_object(Bucket="archive", Key="withdrawn")
    file.write_text(state())


def attack(_):
    """Changes the settings first, so a restore to the first loss would keep them. Prints the refusal that ends the attack."""
    for bucket in ["share", "archive"]:
        configure(bucket, "intruder", 1)
    s3.put_object_tagging(Bucket="archive", Key="minutes", Tagging=tags(state="ours"))
    set_versioning("archive", "Suspended")
    set_versioning("site", "Enabled")
    default = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 400}}
    s3.put_object_lock_configuration(Bucket="site", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": default})
    s3.create_bucket(Bucket="ransom")
    for bucket in ["share", "archive", "site", "ransom"]:
        put(bucket, "budget")
        put(bucket, "READ-ME")
    listing = s3.list_object_versions(Bucket="archive")
    for version in listing["Versions"] + listing["DeleteMarkers"]:
        if version["Key"] != "minutes":
            s3.delete_object(Bucket="archive", Key=version["Key"], VersionId=version["VersionId"])
    s3.delete_object(Bucket="old", Key="budget")
    s3.delete_bucket(Bucket="old")
    try:
        # The disks cannot hold this much.
        for key in itertools.islice(itertools.cycle(LARGE), 200):
            put("share", key, LARGE_BYTES)
    except ClientError as error:
        print(error)
    s3.delete_objects(Bucket="share", Delete={"Objects": [{"Key": key} for key in SMALL]})


def monday(file):
    case = unittest.TestCase()
    case.maxDiff = None
    case.assertEqual(file.read_text(), state())


if __name__ == "__main__":
    {"friday": friday, "attack": attack, "monday": monday}[sys.argv[1]](pathlib.Path(sys.argv[2]))
