"""A tenant's own record of its buckets. It is made from the requests, and is compared with the answers of a site."""

import copy
import datetime
import hashlib
import os

from tenant import SETTINGS, without

# The site chooses this value. The next comparison notes it, and it must not change afterwards.
CHOSEN = "chosen by the site"
MARKER = "delete marker"
# The headers of a version that are compared, with their values if a put does not name them.
HEADERS = {
    "ContentType": "binary/octet-stream",
    "CacheControl": None,
    "Metadata": {},
    "ServerSideEncryption": None,
    "ObjectLockMode": None,
    "ObjectLockRetainUntilDate": None,
    "ObjectLockLegalHoldStatus": None,
    "ETag": CHOSEN,
    "FirstPart": None,
}
# For each setting: the argument of its put, and the field of the answer that has the value, or None for the whole answer.
ARGUMENTS = {
    "bucket_versioning": ("VersioningConfiguration", None),
    "bucket_encryption": ("ServerSideEncryptionConfiguration", "ServerSideEncryptionConfiguration"),
    "bucket_tagging": ("Tagging", None),
    "bucket_cors": ("CORSConfiguration", None),
    "bucket_lifecycle_configuration": ("LifecycleConfiguration", None),
    "object_lock_configuration": ("ObjectLockConfiguration", "ObjectLockConfiguration"),
}
VERSIONED = {"Status": "Enabled"}
LOCKED = {"ObjectLockEnabled": "Enabled"}


def in_days(days):
    return datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(days=days)


def retention(mode, days):
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": in_days(days)}


def tag_set(tags):
    return {"TagSet": [{"Key": name, "Value": value} for name, value in tags.items()]}


class Record:
    """`settings` has the settings of each bucket. `versions` has the versions of each bucket and key, the latest first."""

    def __init__(self, tenant):
        self.tenant = tenant
        self.settings = {}
        self.versions = {}

    def copy(self):
        other = Record(self.tenant)
        other.settings = copy.deepcopy(self.settings)
        other.versions = copy.deepcopy(self.versions)
        return other

    def create_bucket(self, bucket, locked=False):
        self.tenant.s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=locked)
        self.settings[bucket] = {"bucket_versioning": VERSIONED, "object_lock_configuration": LOCKED} if locked else {}

    def configure(self, bucket, **settings):
        for name, value in settings.items():
            getattr(self.tenant.s3, f"put_{name}")(Bucket=bucket, **{ARGUMENTS[name][0]: value})
            self.settings[bucket][name] = value

    def put(self, bucket, key, size, tags=None, **headers):
        body = os.urandom(size)
        answer = self.tenant.s3.put_object(Bucket=bucket, Key=key, Body=body, **headers, **self.tagging(tags))
        self.note(bucket, key, body, answer, tags, headers)

    def put_in_parts(self, bucket, key, tags=None, **headers):
        s3, named = self.tenant.s3, {"Bucket": bucket, "Key": key}
        bodies = [os.urandom(5_300_001), os.urandom(70_001)]
        named["UploadId"] = s3.create_multipart_upload(**named, **headers, **self.tagging(tags))["UploadId"]
        upload = lambda number, body: {"PartNumber": number, "ETag": s3.upload_part(**named, PartNumber=number, Body=body)["ETag"]}
        answer = s3.complete_multipart_upload(**named, MultipartUpload={"Parts": list(map(upload, [1, 2], bodies))})
        self.note(bucket, key, b"".join(bodies), answer, tags, {**headers, "FirstPart": len(bodies[0])})

    def tagging(self, tags):
        return {"Tagging": "&".join(map("=".join, tags.items()))} if tags else {}

    def note(self, bucket, key, body, answer, tags, headers):
        version = {**HEADERS, **self.defaults(bucket), **headers, "ETag": answer["ETag"], "Tags": tags or {}}
        self.add(bucket, key, {**version, "Body": hashlib.sha256(body).hexdigest()}, answer.get("VersionId", "null"))

    def defaults(self, bucket):
        """The headers that a new version gets from the settings of its bucket."""
        settings = self.settings[bucket]
        headers = {"ServerSideEncryption": "AES256"} if "bucket_encryption" in settings else {}
        if rule := settings.get("object_lock_configuration", {}).get("Rule"):
            default = rule["DefaultRetention"]
            headers.update(ObjectLockMode=default["Mode"], ObjectLockRetainUntilDate=datetime.timedelta(days=default["Days"]))
        return headers

    def add(self, bucket, key, version, version_id=CHOSEN):
        """Notes a new latest version, without a request."""
        older = self.versions.get((bucket, key), []) if "bucket_versioning" in self.settings[bucket] else []
        self.versions[bucket, key] = [{**version, "VersionId": version_id, "LastModified": CHOSEN}, *older]

    def delete(self, bucket, key):
        answer = self.tenant.s3.delete_object(Bucket=bucket, Key=key)
        if "bucket_versioning" in self.settings[bucket]:
            self.add(bucket, key, {"Body": MARKER}, answer["VersionId"])
        else:
            del self.versions[bucket, key]

    def latest(self, bucket, key):
        return self.versions[bucket, key][0]

    def tag(self, bucket, key, tags):
        self.tenant.s3.put_object_tagging(Bucket=bucket, Key=key, Tagging=tag_set(tags))
        self.latest(bucket, key)["Tags"] = tags

    def hold(self, bucket, key):
        self.tenant.s3.put_object_legal_hold(Bucket=bucket, Key=key, LegalHold={"Status": "ON"})
        self.latest(bucket, key)["ObjectLockLegalHoldStatus"] = "ON"

    def retain(self, bucket, key, mode, days):
        until = in_days(days)
        self.tenant.s3.put_object_retention(Bucket=bucket, Key=key, Retention={"Mode": mode, "RetainUntilDate": until})
        self.latest(bucket, key).update(ObjectLockMode=mode, ObjectLockRetainUntilDate=until)

    def differences(self):
        """Reads all settings and versions from the site. Returns one line for each difference from the record."""
        buckets = [bucket["Name"] for bucket in self.tenant.s3.list_buckets()["Buckets"]]
        settings = {bucket: self.read_settings(bucket) for bucket in buckets}
        versions = {(bucket, key): found for bucket in buckets for key, found in self.read_versions(bucket).items()}
        lines = list(compare("settings", self.settings, settings))
        for name in sorted({*self.versions, *versions}):
            noted, found = self.versions.get(name, []), versions.get(name, [])
            if len(noted) != len(found):
                lines.append(f"{name} has the versions {found}, not {noted}")
                continue
            for number, (version, actual) in enumerate(zip(noted, found)):
                note_choices(version, actual)
                lines.extend(compare(f"{name}, version {number}", version, actual))
        return lines

    def read_settings(self, bucket):
        found = {}
        for name in SETTINGS:
            answer = self.tenant.setting(bucket, name)
            # A missing setting is an empty answer or an error code.
            if answer and isinstance(answer, dict):
                _, key = ARGUMENTS[name]
                found[name] = answer[key] if key else without(answer, "TransitionDefaultMinimumObjectSize")
        return found

    def read_versions(self, bucket):
        listing = self.tenant.s3.list_object_versions(Bucket=bucket)
        assert not listing["IsTruncated"]
        markers = listing.get("DeleteMarkers", [])
        found = {}
        for row in self.in_order(bucket, listing):
            version = {"Body": MARKER} if row in markers else self.read_version(bucket, row)
            versions = found.setdefault(row["Key"], [])
            assert row["IsLatest"] == (not versions), row
            versions.append({**version, "VersionId": row["VersionId"], "LastModified": row["LastModified"]})
        return found

    def in_order(self, bucket, listing):
        """Boto3 separates the delete markers from the versions, so only pages of one row show the order of a key that has both."""
        marked = {row["Key"] for row in listing.get("DeleteMarkers", [])}
        yield from (row for row in listing.get("Versions", []) if row["Key"] not in marked)
        paginator = self.tenant.s3.get_paginator("list_object_versions")
        for key in sorted(marked):
            for page in paginator.paginate(Bucket=bucket, Prefix=key, PaginationConfig={"PageSize": 1}):
                yield from (row for row in page.get("Versions", []) + page.get("DeleteMarkers", []) if row["Key"] == key)

    def read_version(self, bucket, row):
        found = self.tenant.describe(bucket, row["Key"], VersionId=row["VersionId"])
        tags = {tag["Key"]: tag["Value"] for tag in found.get("Tags", [])}
        return {**{header: found.get(header) for header in HEADERS}, "Body": found["Body"], "Tags": tags}


def note_choices(version, actual):
    """Notes the values that the site has chosen. The end of a default retention is accepted if it has the right number of days."""
    version.update({header: actual.get(header) for header, value in version.items() if value == CHOSEN})
    period = version.get("ObjectLockRetainUntilDate")
    until = actual.get("ObjectLockRetainUntilDate")
    if isinstance(period, datetime.timedelta) and until and abs(until - actual["LastModified"] - period) < datetime.timedelta(hours=1):
        version["ObjectLockRetainUntilDate"] = until


def compare(place, noted, found):
    for name in sorted({*noted, *found}):
        if noted.get(name) != found.get(name):
            yield f"{place}: {name} is {found.get(name)}, not {noted.get(name)}"
