"""Each way in which data returns or arrives meets each feature, by docs/internals/recoveries.md.

A class is a table of that page, and a method is a cell. The methods of a class share one installation, and each has its own
tenants. tests/tests/clusters/vault.rs runs each class.
"""

import datetime
import functools
import json
import os
import re
import shutil
import types
import unittest
from time import sleep

from botocore.exceptions import ClientError
from botocore.handlers import disable_signing

from sites import FAILED, NEEDS_APPROVAL, UNREADABLE, Site, TwoSites, create_network, eventually
from tenant import Tenant, error_of

NOT_FOUND = 3
IN_DOUBT = 8
# A client reuses a write lease for this long: `KEPT_FOR` in client/src/leases.rs.
LEASE_KEPT_S = 1
SHARE = {"Bucket": "share"}
ENCRYPTED = {"ServerSideEncryption": "AES256"}
# The bodies are too large for the metadata, so a salvage finds them.
OLD, NEW = os.urandom(5000), os.urandom(6000)
KEYS = ["a", "b", "c"]
# A day of an expiry rule lasts a second here, and no test lasts this many seconds.
MANY_DAYS = 30_000
# After `test_recoding`, a site has two profiles, so a new bucket needs this option.
FIRST_PROFILE = "--profile rs-2-1"


def setUpModule():
    create_network()


def clock():
    return datetime.datetime.now(datetime.UTC)


def moment():
    """A time for `--as-of` that lies after all earlier changes, and before all later ones."""
    margin = datetime.timedelta(milliseconds=10)
    time = clock() + margin
    eventually("the moment has passed", lambda: clock() > time + margin)
    return time.isoformat(timespec="milliseconds")


def retention(mode, days):
    """The arguments of a put with a retention, which are also the fields of its answer to a get."""
    until = clock().replace(microsecond=0) + datetime.timedelta(days=days)
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": until}


def days_left(lock):
    return round((lock["ObjectLockRetainUntilDate"] - clock()) / datetime.timedelta(days=1))


class FastSite(Site):
    """A site with short days in expiry rules. If it `expires`, it searches for expired objects all the time."""

    expires = True

    def start_daemons(self, *names):
        if "s3-1" in names:
            self.launch("set s3-1 day_ms=1000")
        if "meta-1" in names and self.expires:
            self.launch("set meta-1 meta.expiry_every_ms=200")
        super().start_daemons(*names)


class Customer:
    """A new tenant with an access key and the bucket `share`, and the operator's commands for it."""

    def __init__(self, site, name, has_bucket=True, has_lock=False):
        self.name = name
        site.ctl(f"tenant create {name}")
        self.key = site.new_key(f"--tenant {name} --bypass")
        self.move_to(site)
        if has_bucket:
            self.s3.create_bucket(**SHARE, ObjectLockEnabledForBucket=has_lock)

    def move_to(self, site):
        self.site = site
        self.s3 = Tenant(site, self.key).s3

    def ctl(self, line, status=0):
        """In `line`, the word TENANT stands for the tenant's name."""
        return self.site.ctl(f"--tenant {self.name} {line.replace('TENANT', self.name)}", status)

    def put(self, key, body=OLD, **arguments):
        return self.s3.put_object(**SHARE, Key=key, Body=body, **arguments).get("VersionId")

    def put_all(self, body=OLD):
        for key in KEYS:
            self.put(key, body)

    def delete(self, *keys, **arguments):
        for key in keys:
            self.s3.delete_object(**SHARE, Key=key, **arguments)

    def destroy(self, key, version):
        self.delete(key, VersionId=version, BypassGovernanceRetention=True)

    def read(self, key, **version):
        return self.s3.get_object(**SHARE, Key=key, **version)["Body"].read()

    def head(self, key, **version):
        return self.s3.head_object(**SHARE, Key=key, **version)

    def keys(self):
        return [row["Key"] for row in self.s3.list_objects_v2(**SHARE).get("Contents", [])]

    def lock(self, key, **version):
        return {name: value for name, value in self.head(key, **version).items() if name.startswith("ObjectLock") and value != "OFF"}

    def versions(self, kind="Versions"):
        """The ids of all versions or of all delete markers, the newest of each key first."""
        return [row["VersionId"] for row in self.s3.list_object_versions(**SHARE).get(kind, [])]

    def history(self, key):
        rows = self.s3.list_object_versions(**SHARE, Prefix=key).get("Versions", [])
        return [self.read(key, VersionId=row["VersionId"]) for row in rows]

    def versioning(self):
        return self.s3.get_bucket_versioning(**SHARE).get("Status")

    def enable_versioning(self):
        self.s3.put_bucket_versioning(**SHARE, VersioningConfiguration={"Status": "Enabled"})

    def set_default_retention(self):
        default = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}
        self.s3.put_object_lock_configuration(**SHARE, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": default})

    def set_rules(self, **days):
        """Sets an expiry rule for all keys with each of these ids."""
        rules = [{"ID": name, "Status": "Enabled", "Filter": {}, "Expiration": {"Days": count}} for name, count in days.items()]
        self.s3.put_bucket_lifecycle_configuration(**SHARE, LifecycleConfiguration={"Rules": rules})

    def has_rules(self):
        return not error_of(self.s3.get_bucket_lifecycle_configuration, **SHARE)

    def wait_for_expiry(self):
        eventually("the objects have expired", lambda: not self.keys())

    def publish(self):
        """Makes the key `a` public by policy, and lets ACLs publish further ones."""
        self.ctl("bucket public share --allow")
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::share/a*"}
        self.s3.put_bucket_policy(**SHARE, Policy=json.dumps({"Statement": statement}))

    def put_published(self):
        """`b` has a public ACL, and `c` is private."""
        for key in KEYS:
            self.put(key, ACL="public-read" if key == "b" else "private")

    def public_keys(self):
        reader = Tenant(self.site, self.key).s3
        reader.meta.events.register("choose-signer.s3.*", disable_signing)
        return [key for key in KEYS if not error_of(reader.head_object, Bucket=f"{self.name}_share", Key=key)]

    def is_frozen(self):
        [frozen] = [row["frozen"] for row in self.site.json("tenant ls") if row["name"] == self.name]
        return frozen

    def has_alarm(self):
        return any("MASS_DELETION" in line and self.name in line for line in self.site.ctl("health", None).splitlines())

    def bind_key(self):
        """Makes a key that works only from elsewhere, and has a limit on reads."""
        self.bound = self.site.new_key(f"--tenant {self.name} --from 203.0.113.0/24")
        self.ctl(f"s3 key limit {self.bound[0]} --read-bytes 7GB")

    def recode(self, extents, **options):
        self.site.recode(f"--tenant {self.name} --bucket share", extents, **options)

    def profile(self):
        [bucket] = self.site.json(f"--tenant {self.name} bucket ls")
        return bucket["profile"]

    def erase(self, options=""):
        self.site.with_approval(f"tenant erase {self.name} {options}")

    def remove(self):
        self.ctl("tenant rm TENANT --with-objects --yes")


class Way(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.sites = types.SimpleNamespace(addCleanup=cls.addClassCleanup, enterContext=cls.enterClassContext)
        TwoSites.setUp(cls.sites)
        cls.main = cls.sites.main = FastSite("main", cls.sites.home, 2)
        cls.second = cls.sites.second = FastSite("second", cls.sites.home, 3)
        for site in [cls.main, cls.second]:
            cls.addClassCleanup(site.destroy)
        cls.install()
        cls.main.start_gateway(cls.sites.sealing_key)

    @classmethod
    def install(cls):
        cls.main.install()

    def assert_no_losses(self, customer):
        """The tenant has the objects `KEYS` and a limit of one lost version, which only its own deletes exceed."""
        self.assertEqual((customer.is_frozen(), customer.has_alarm()), (False, False))
        # With the key that has put them, these young objects would pass for scratch objects.
        other = Tenant(customer.site, customer.site.new_key(f"--tenant {customer.name}")).s3
        other.delete_object(**SHARE, Key="a")
        self.assertFalse(customer.is_frozen())
        other.delete_object(**SHARE, Key="b")
        self.assertEqual((customer.is_frozen(), customer.has_alarm()), (True, True))

    def assert_key_is_bound(self, customer):
        self.assertRegex(customer.ctl(f"s3 key limit {customer.bound[0]}"), "may read 7 ?GB")
        with self.assertRaisesRegex(ClientError, "bound to other networks"):
            Tenant(customer.site, customer.bound).s3.list_buckets()
        # Other tests of the class may expect a healthy cluster.
        eventually("the alarm is closed", lambda: customer.site.json(f"tenant incident {customer.name} --close")["closed"])

    def assert_default_retention(self, customer, key):
        lock = customer.lock(key)
        self.assertEqual(lock.get("ObjectLockMode"), "GOVERNANCE")
        self.assertEqual(days_left(lock), 2)


class SharedDisaster(Way):
    """The tests of such a class run side by side up to their last `yield`. The class does one of its `events` at each `yield`."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        names = unittest.defaultTestLoader.getTestCaseNames(cls)
        cls.paused = {name: getattr(cls, name).__wrapped__(cls(name)) for name in names}
        for event in cls.events():
            for test in cls.paused.values():
                next(test)
            event()


def in_stages(test):
    """Marks a test of a `SharedDisaster`. Only its last stage is left when unittest calls it."""

    @functools.wraps(test)
    def finish(self):
        self.assertEqual(list(self.paused[test.__name__]), [], "the test has more stages than its class has events")

    return finish


class Undelete(Way):
    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        version = customer.put("a", **retention("GOVERNANCE", 9))
        before = moment()
        customer.destroy("a", version)
        lock = retention("COMPLIANCE", 5)
        present = customer.put("a", NEW, **lock)
        customer.set_default_retention()
        undelete = f"undelete share/a --as-of {before} --yes"
        self.assertRegex(customer.ctl(undelete, FAILED), "(?is)governance.*--apply-later-settings")
        self.assertRegex(customer.ctl(f"{undelete} --apply-later-settings"), "(?i)governance")
        self.assertEqual(customer.history("a"), [OLD, NEW])
        self.assert_default_retention(customer, "a")
        self.assertEqual(customer.lock("a", VersionId=present), lock)

    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.enable_versioning()
        destroyed = customer.put("a")
        customer.destroy("a", destroyed)
        customer.ctl("undelete share/a --yes")
        self.assertEqual(customer.history("a"), [OLD])
        self.assertNotIn(destroyed, customer.versions())
        customer.put("b")
        customer.delete("b")
        customer.ctl("undelete share/b --yes")
        self.assertEqual(customer.read("b"), OLD)

    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.put("a")
        stored = customer.head("a")["LastModified"]
        before = moment()
        customer.set_rules(hasty=1)
        customer.wait_for_expiry()
        self.assertRegex(customer.ctl(f"undelete share/a --as-of {before} --yes", FAILED), "(?s)hasty.*--apply-later-settings")
        customer.set_rules(patient=MANY_DAYS)
        self.assertIn("patient", customer.ctl("undelete share/a --dry-run"))
        customer.ctl("undelete share/a --yes")
        self.assertGreater(customer.head("a")["LastModified"], stored)

    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        customer.put_all()
        before = moment()
        customer.delete("a")
        customer.put("b", NEW)
        customer.ctl("freeze TENANT")
        customer.ctl(f"undelete share/ --as-of {before} --yes")
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)
        self.assertTrue(customer.is_frozen())

    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        before = moment()
        customer.put_all(NEW)
        customer.ctl("incident TENANT --close")
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        customer.ctl(f"undelete share/ --as-of {before} --yes")
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)
        self.assert_no_losses(customer)

    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.put("a")
        customer.delete("a")
        customer.bind_key()
        customer.ctl("undelete share/a --yes")
        self.assertEqual(customer.read("a"), OLD)
        self.assert_key_is_bound(customer)

    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.put_all()
        customer.delete(*KEYS)
        customer.ctl("tenant quota TENANT --objects 1")
        self.assertIn("of its quota", customer.ctl("undelete share/ --yes"))
        self.assertEqual(customer.keys(), KEYS)
        self.assertEqual(error_of(customer.put, key="newer"), "QuotaExceeded")

    def test_public_access(self):
        customer = Customer(self.main, "public")
        customer.ctl("bucket public share --allow")
        customer.put_published()
        before = moment()
        customer.delete(*KEYS)
        customer.publish()
        undelete = f"undelete share/ --as-of {before} --yes"
        self.assertRegex(customer.ctl(undelete, FAILED), "(?s)public access.*--apply-later-settings")
        self.assertIn("public access", customer.ctl(f"{undelete} --apply-later-settings"))
        self.assertEqual(customer.public_keys(), ["a", "b"])

    def test_keys(self):
        customer = Customer(self.main, "keys")
        customer.put("a", **ENCRYPTED)
        customer.put("b")
        customer.delete("a", "b")
        customer.ctl("s3 encryption require TENANT --yes")
        customer.ctl("undelete share/ --yes")
        self.assertEqual([customer.read(key) for key in "ab"], [OLD, OLD])
        self.assertEqual([customer.head(key).get("ServerSideEncryption") for key in "ab"], ["AES256", None])
        customer.delete("a")
        customer.erase()
        self.assertRegex(customer.ctl("undelete share/a --yes", FAILED), "(?s)erased.*--undo")

    def test_removed_tenants(self):
        removed = Customer(self.main, "removed")
        removed.put("a", **ENCRYPTED)
        removed.remove()
        self.assertIn("no tenant", removed.ctl("undelete share/a --yes", NOT_FOUND))
        customer = Customer(self.main, "removed")
        self.assertIn("data of a removed tenant", customer.ctl("undelete share/a --dry-run"))
        customer.ctl("undelete share/a --yes")
        self.assertEqual(customer.read("a"), OLD)
        self.assertRegex(customer.ctl("tenant erase TENANT --dry-run"), "content of 2 versions")
        customer.ctl("tenant erase TENANT --removed --dry-run", FAILED)

    def test_recoding(self):
        customer = Customer(self.main, "recoding")
        customer.put_all()
        customer.delete("a")
        self.main.prepare_to_recode()
        customer.recode(extents=3)
        customer.delete("b")
        customer.ctl("undelete share/ --yes")
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)


class Restore(Way):
    def restore(self, customer, time, options="", status=0):
        return customer.ctl(f"restore TENANT --as-of {time} {options} --yes", status)

    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        lock = retention("GOVERNANCE", 9)
        version = customer.put("a", **lock)
        customer.put("b")
        customer.put("c")
        before = moment()
        customer.destroy("a", version)
        customer.ctl("lock retain share/c --mode compliance --for 2d --yes")
        until = lock["ObjectLockRetainUntilDate"]
        customer.s3.put_object_retention(**SHARE, Key="b", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until})
        self.restore(customer, before, "--keep-locks")
        self.assertEqual([customer.lock(key) for key in "ab"], [lock, lock])
        self.assertRegex(self.restore(customer, before), "keeps +later locks on 1 version")
        self.assertEqual([customer.lock(key).get("ObjectLockMode") for key in KEYS], ["GOVERNANCE", None, "COMPLIANCE"])

    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.put("a")
        unversioned = moment()
        customer.enable_versioning()
        second = customer.put("a", NEW)
        customer.delete("a")
        versions = customer.versions()
        [marker] = customer.versions("DeleteMarkers")
        versioned = moment()
        customer.destroy("a", second)
        customer.destroy("a", marker)
        self.restore(customer, versioned)
        self.assertEqual((customer.versions(), customer.versions("DeleteMarkers")), (versions, [marker]))
        self.assertIn("could not be put back", self.restore(customer, unversioned))
        self.assertEqual((customer.read("a"), customer.versioning()), (OLD, "Suspended"))
        customer.ctl("freeze TENANT")
        self.restore(customer, unversioned, "--remove-newer")
        self.assertEqual((customer.history("a"), customer.versioning()), ([OLD], None))

    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.set_rules(patient=MANY_DAYS)
        customer.put("a")
        stored = customer.head("a")["LastModified"]
        before = moment()
        customer.set_rules(hasty=1)
        customer.wait_for_expiry()
        # The restore of a key keeps the present rule, which would delete the version again.
        self.assertRegex(self.restore(customer, before, "--bucket share --key a --dry-run"), "will apply.*hasty")
        self.assertRegex(self.restore(customer, before), "will apply.*patient")
        self.assertNotIn("hasty", customer.ctl("bucket expiry share"))
        self.assertEqual(customer.head("a")["LastModified"], stored)
        customer.delete("a")
        self.assertRegex(self.restore(customer, before, "--dry-run"), "may delete restored versions.*patient")

    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        customer.put("a")
        before = moment()
        customer.put_all(NEW)
        customer.ctl("freeze TENANT")
        advice = re.search("end the freeze: clusterctl (.*)", self.restore(customer, before, "--remove-newer"))
        self.assertEqual((customer.keys(), customer.read("a")), (["a"], OLD))
        self.assertTrue(customer.is_frozen())
        self.main.ctl(advice[1])
        self.assertNotIn("thaw", self.restore(customer, before))

    def test_an_empty_selection_may_be_purged(self):
        customer = Customer(self.main, "selection")
        customer.put("a")
        before = moment()
        customer.delete("a")
        self.restore(customer, before, "--bucket share --key mistyped", NOT_FOUND)
        customer.ctl("tenant purge TENANT --yes")
        eventually("it is purged", lambda: "are purged" in self.restore(customer, before, "--dry-run"))
        # The key was not mistyped, and a vault may still have it.
        self.assertRegex(self.restore(customer, before, "--bucket share --key a", IN_DOUBT), "(?s)matches 0 versions.*are purged")

    def test_a_thaw_names_the_rules_without_an_alarm(self):
        customer = Customer(self.main, "thaw")
        customer.set_rules(**{"-cleanup": MANY_DAYS})
        customer.ctl("freeze TENANT")
        self.assertFalse(customer.has_alarm())
        advice = re.search("(?s)expiry resumes in thaw/share.*first type: clusterctl ([^\n]*)", customer.ctl("thaw TENANT"))
        customer.ctl("freeze TENANT")
        self.main.ctl(advice[1])
        self.assertNotIn("expiry", customer.ctl("thaw TENANT"))
        self.assertFalse(customer.has_rules())

    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        before = moment()
        customer.put_all(NEW)
        customer.put("newer")
        customer.ctl("incident TENANT --close")
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        self.restore(customer, before, "--remove-newer")
        self.assertEqual([customer.read(key) for key in customer.keys()], [OLD] * 3)
        self.assert_no_losses(customer)

    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.put("a")
        before = moment()
        customer.delete("a")
        customer.bind_key()
        self.restore(customer, before)
        self.assertEqual(customer.read("a"), OLD)
        self.assert_key_is_bound(customer)

    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.put_all()
        before = moment()
        customer.delete(*KEYS)
        customer.ctl("tenant quota TENANT --objects 1")
        self.assertIn("of its quota", self.restore(customer, before))
        self.assertEqual(customer.keys(), KEYS)
        self.assertEqual(error_of(customer.put, key="newer"), "QuotaExceeded")

    def test_public_access(self):
        customer = Customer(self.main, "public")
        private = moment()
        customer.publish()
        customer.put_published()
        public = moment()
        customer.s3.delete_bucket_policy(**SHARE)
        for key, acl in [("b", "private"), ("c", "public-read")]:
            customer.s3.put_object_acl(**SHARE, Key=key, ACL=acl)
        self.assertIn("this will be public", self.restore(customer, public))
        self.assertEqual(customer.public_keys(), ["a", "b"])
        for time in [private, public]:
            self.assertNotIn("will be public", self.restore(customer, time))
            self.assertEqual(customer.public_keys(), [])

    def test_keys(self):
        customer = Customer(self.main, "keys")
        customer.put("a", **ENCRYPTED)
        customer.put("b")
        before = moment()
        customer.delete("a", "b")
        customer.ctl("s3 encryption require TENANT --yes")
        self.restore(customer, before)
        self.assertEqual([customer.read(key) for key in "ab"], [OLD, OLD])
        self.assertEqual([customer.head(key).get("ServerSideEncryption") for key in "ab"], ["AES256", None])
        self.assertIn("encrypt", customer.ctl("object put node-1/node.toml share/plain", FAILED))
        customer.delete("a")
        customer.erase()
        self.assertRegex(self.restore(customer, before, status=FAILED), "(?s)erased.*--undo")

    def test_removed_tenants(self):
        removed = Customer(self.main, "removed")
        removed.put("a", **ENCRYPTED)
        before = moment()
        removed.remove()
        self.assertIn("tenant create", self.restore(removed, before, status=NOT_FOUND))
        customer = Customer(self.main, "removed", has_bucket=False)
        self.assertIn("data of a removed tenant", self.restore(customer, before))
        self.assertEqual(customer.read("a"), OLD)
        self.assertNotIn(removed.key[0], customer.ctl("s3 key ls"))
        self.assertRegex(customer.ctl("tenant erase TENANT --dry-run"), "content of 1 version")
        customer.ctl("tenant erase TENANT --removed --dry-run", FAILED)

    def test_recoding(self):
        customer = Customer(self.main, "recoding", has_lock=True)
        lock = retention("GOVERNANCE", 9)
        version = customer.put("a", **lock, **ENCRYPTED)
        before = moment()
        customer.destroy("a", version)
        customer.ctl("freeze TENANT")
        self.main.prepare_to_recode()
        customer.recode(extents=1)
        self.restore(customer, before)
        self.assertEqual((customer.read("a"), customer.versions(), customer.lock("a"), customer.profile()), (OLD, [version], lock, "wide"))


class FromVault(Way):
    @classmethod
    def install(cls):
        TwoSites.set_up_vault(cls.sites)
        cls.second.open_firewall()
        cls.second.grant("reader", "restore", "vault", to=cls.main)


class VaultRestore(FromVault):
    def restore(self, customer, options="", status=0):
        return customer.ctl(f"vault restore share --from vault.toml {options} --yes", status)

    def test_an_object_of_many_parts(self):
        """The source names the places of only the first four parts when the puller begins."""
        customer = Customer(self.main, "parts")
        named = {**SHARE, "Key": "a"}
        named["UploadId"] = customer.s3.create_multipart_upload(**named)["UploadId"]
        bodies = [bytes([number]) * (5 << 20) for number in range(4)] + [OLD]
        upload = lambda number, body: {"PartNumber": number, "ETag": customer.s3.upload_part(**named, PartNumber=number, Body=body)["ETag"]}
        customer.s3.complete_multipart_upload(**named, MultipartUpload={"Parts": list(map(upload, range(1, 6), bodies))})
        self.second.pull()
        customer.delete("a")
        self.restore(customer)
        self.assertTrue(customer.read("a") == b"".join(bodies))

    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        lock = {**retention("GOVERNANCE", 9), "ObjectLockLegalHoldStatus": "ON"}
        versions = {"a": customer.put("a", **lock), "b": customer.put("b", **retention("GOVERNANCE", 300))}
        self.second.pull()
        customer.s3.put_object_legal_hold(**SHARE, Key="a", LegalHold={"Status": "OFF"})
        for key, version in versions.items():
            customer.destroy(key, version)
        customer.set_default_retention()
        customer.ctl("lock bucket share --longest 30d --yes")
        self.assertRegex(self.restore(customer, status=FAILED), "(?is)governance.*--apply-later-settings")
        self.assertIn("cut to 30 days", self.restore(customer, "--apply-later-settings"))
        self.assertEqual(customer.lock("a"), lock)
        self.assertEqual(days_left(customer.lock("b")), 30)
        customer.s3.create_bucket(Bucket="plain")
        self.assertIn("2 locks will be missing", self.restore(customer, "--into plain --dry-run"))

    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.enable_versioning()
        customer.put("a", b"older")
        copied = customer.put("a")
        customer.put("b")
        customer.delete("b")
        self.second.pull()
        customer.put("a", NEW)
        self.restore(customer)
        self.assertEqual(customer.history("a"), [OLD, NEW, OLD, b"older"])
        self.assertNotEqual(customer.head("a")["VersionId"], copied)
        customer.ctl("bucket rm share --with-objects --yes")
        self.assertIn("older version", self.restore(customer, FIRST_PROFILE))
        self.assertEqual((customer.keys(), customer.history("a"), customer.versioning()), (["a"], [OLD], "Enabled"))

    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.set_rules(patient=MANY_DAYS)
        customer.put("a")
        stored = customer.head("a")["LastModified"]
        self.second.pull()
        customer.set_rules(hasty=1)
        customer.wait_for_expiry()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)hasty.*--apply-later-settings")
        customer.ctl("bucket expiry share --remove hasty")
        self.assertRegex(self.restore(customer, "--dry-run"), "omit.*patient")
        customer.ctl("bucket rm share")
        self.assertIn("lacks the expiry rules", self.restore(customer))
        self.assertGreater(customer.head("a")["LastModified"], stored)
        self.assertFalse(customer.has_rules())

    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        customer.put_all()
        self.second.pull()
        customer.delete("a")
        customer.put("b", NEW)
        customer.ctl("freeze TENANT")
        self.restore(customer)
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)
        self.restore(customer, "--into other")
        self.assertEqual(customer.s3.list_objects_v2(Bucket="other")["KeyCount"], 3)
        self.assertTrue(customer.is_frozen())

    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        self.second.pull()
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        self.assertIn("3 present objects", self.restore(customer, "--replace-equal"))
        self.assert_no_losses(customer)

    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.put("a")
        self.second.pull()
        customer.delete("a")
        customer.bind_key()
        self.restore(customer)
        self.assertEqual(customer.read("a"), OLD)
        self.assert_key_is_bound(customer)

    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.put_all()
        self.second.pull()
        customer.delete(*KEYS)
        customer.ctl("tenant quota TENANT --objects 1")
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)will stop at the quota.*larger quota")
        self.assertLessEqual(len(customer.keys()), 1)
        customer.ctl("tenant quota TENANT --objects 3")
        self.restore(customer)
        self.assertEqual(customer.keys(), KEYS)

    def test_public_access(self):
        customer = Customer(self.main, "public")
        customer.ctl("bucket public share --allow")
        customer.put_published()
        self.second.pull()
        customer.delete(*KEYS)
        customer.publish()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)public access.*--apply-later-settings")
        self.assertIn("public access", self.restore(customer, "--apply-later-settings"))
        self.assertEqual(customer.public_keys(), ["a", "b"])
        customer.ctl("bucket rm share --with-objects --yes")
        self.assertIn("the new bucket is private", self.restore(customer))
        self.assertEqual((customer.keys(), customer.public_keys()), (KEYS, []))

    def test_keys(self):
        customer = Customer(self.main, "keys")
        customer.put("a", **ENCRYPTED)
        customer.put("b")
        self.second.pull()
        customer.delete("a", "b")
        customer.ctl("s3 encryption require TENANT --yes")
        self.restore(customer)
        self.assertEqual([customer.read(key) for key in "ab"], [OLD, OLD])
        self.assertEqual([customer.head(key).get("ServerSideEncryption") for key in "ab"], ["AES256", None])
        customer.erase()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)erased.*--undo")
        customer.delete("a")
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)erased.*--undo")

    def test_removed_tenants(self):
        removed = Customer(self.main, "removed")
        removed.put("a", **ENCRYPTED)
        self.second.pull()
        before = f"--as-of {moment()}"
        removed.remove()
        self.second.pull()
        self.assertIn("no tenant", self.restore(removed, before, NOT_FOUND))
        customer = Customer(self.main, "removed", has_bucket=False)
        self.assertRegex(self.restore(customer, f"{before} {FIRST_PROFILE}"), "was removed.*gets its data")
        self.assertEqual(customer.read("a"), OLD)
        self.assertRegex(customer.ctl("tenant erase TENANT --dry-run"), "content of 2 versions")
        customer.ctl("tenant erase TENANT --removed --dry-run", FAILED)

    def test_recoding(self):
        customer = Customer(self.main, "recoding")
        customer.put("a")
        self.second.pull()
        customer.put("b", **ENCRYPTED)
        self.main.prepare_to_recode()
        customer.recode(extents=2)
        self.second.pull()
        customer.delete("a", "b")
        self.restore(customer)
        self.assertEqual(([customer.read(key) for key in "ab"], customer.profile()), ([OLD, OLD], "wide"))


class ExactRestore(FromVault):
    def restore(self, customer, options="", status=0):
        return customer.ctl(f"vault restore --exact --from vault.toml {options} --yes", status)

    def purge(self, customer):
        """Afterwards only the vault has the bytes of the deleted versions."""
        if self.main.run(f"clusterctl --config alice.toml tenant purge {customer.name} --yes", None).returncode == NEEDS_APPROVAL:
            self.main.approve()

    def test_a_selection(self):
        customer = Customer(self.main, "selection")
        customer.put_all()
        self.second.pull()
        customer.delete(*KEYS)
        customer.put("newer")
        self.assertIn("matches 0 versions", self.restore(customer, "--prefix mistyped/", NOT_FOUND))
        self.restore(customer, "share --key b")
        self.assertEqual(customer.keys(), ["b", "newer"])
        self.restore(customer, "--remove-newer")
        self.assertEqual(customer.keys(), KEYS)

    def test_an_author_is_left_out(self):
        customer = Customer(self.main, "author")
        customer.put_all()
        self.second.pull()
        before = moment()
        stolen = self.main.new_key("--tenant author")
        Tenant(self.main, stolen).put("share", "a", b"encrypted")
        customer.put("b", NEW)
        self.second.pull()
        self.restore(customer, f"--leave-out {stolen[0]} --since {before}")
        self.assertEqual([customer.read(key) for key in KEYS], [OLD, NEW, OLD])

    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        lock = {**retention("GOVERNANCE", 9), "ObjectLockLegalHoldStatus": "ON"}
        versions = {"a": customer.put("a", **lock), "b": customer.put("b", **retention("GOVERNANCE", 300)), "c": customer.put("c")}
        self.second.pull()
        customer.s3.put_object_legal_hold(**SHARE, Key="a", LegalHold={"Status": "OFF"})
        for key, version in versions.items():
            customer.destroy(key, version)
        self.purge(customer)
        customer.set_default_retention()
        customer.ctl("lock bucket share --longest 30d --yes")
        self.assertRegex(self.restore(customer), "locks +2 versions")
        self.assertEqual([customer.lock("a"), days_left(customer.lock("b")), customer.lock("c")], [lock, 30, {}])
        self.restore(customer, "share --into drill --without-locks")
        customer.ctl("bucket rm drill --with-objects --yes")
        later = customer.put("a", NEW, **retention("COMPLIANCE", 1))
        self.assertIn("because of a lock", self.restore(customer, status=UNREADABLE))
        self.assertEqual(customer.head("a")["VersionId"], later)

    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.put("a", b"unversioned")
        customer.enable_versioning()
        customer.put("a")
        customer.put("b")
        customer.delete("b")
        listing = lambda: {kind: customer.s3.list_object_versions(**SHARE)[kind] for kind in ["Versions", "DeleteMarkers"]}
        then = listing()
        self.second.pull()
        customer.put("a", NEW)
        self.restore(customer)
        self.assertEqual(listing(), then)
        customer.ctl("bucket rm share --with-objects --yes")
        self.purge(customer)
        self.restore(customer, FIRST_PROFILE)
        self.assertEqual((listing(), customer.history("a")), (then, [OLD, b"unversioned"]))

    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.set_rules(patient=MANY_DAYS)
        customer.put("a")
        stored = customer.head("a")["LastModified"]
        self.second.pull()
        customer.set_rules(hasty=1)
        customer.wait_for_expiry()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)hasty.*--apply-later-settings")
        customer.set_rules(patient=MANY_DAYS)
        self.assertRegex(self.restore(customer), "counts from the old dates.*patient")
        self.assertEqual(customer.head("a")["LastModified"], stored)

    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        customer.put_all()
        self.second.pull()
        customer.delete("a")
        customer.put("b", NEW)
        self.purge(customer)
        customer.ctl("freeze TENANT")
        self.restore(customer)
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)
        self.assertTrue(customer.is_frozen())

    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        self.second.pull()
        customer.put_all(NEW)
        customer.ctl("incident TENANT --close")
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        self.restore(customer)
        self.assertEqual([customer.read(key) for key in KEYS], [OLD] * 3)
        self.assert_no_losses(customer)

    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.put("a")
        self.second.pull()
        customer.delete("a")
        customer.bind_key()
        self.restore(customer)
        self.assertEqual(customer.read("a"), OLD)
        self.assert_key_is_bound(customer)

    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.put_all()
        self.second.pull()
        customer.delete(*KEYS)
        self.purge(customer)
        customer.ctl("tenant quota TENANT --objects 1")
        self.assertIn("of its quota", self.restore(customer))
        self.assertEqual(customer.keys(), KEYS)
        self.assertEqual(error_of(customer.put, key="newer"), "QuotaExceeded")

    def test_public_access(self):
        customer = Customer(self.main, "public")
        customer.ctl("bucket public share --allow")
        customer.put_published()
        self.second.pull()
        customer.delete(*KEYS)
        customer.publish()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)public access.*--apply-later-settings")
        self.assertIn("this will be public", self.restore(customer, "--apply-later-settings"))
        self.assertEqual(customer.public_keys(), ["a", "b"])
        customer.ctl("bucket rm share --with-objects --yes")
        self.restore(customer)
        self.assertEqual((customer.keys(), customer.public_keys()), (KEYS, []))

    def test_keys(self):
        customer = Customer(self.main, "keys")
        customer.put("a", **ENCRYPTED)
        customer.put("b")
        self.second.pull()
        customer.delete("a", "b")
        self.purge(customer)
        customer.ctl("s3 encryption require TENANT --yes")
        self.restore(customer)
        self.assertEqual([customer.read(key) for key in "ab"], [OLD, OLD])
        self.assertEqual([customer.head(key).get("ServerSideEncryption") for key in "ab"], ["AES256", None])
        customer.erase()
        self.assertRegex(self.restore(customer, status=FAILED), "(?s)erased.*--undo")

    def test_removed_tenants(self):
        removed = Customer(self.main, "removed")
        removed.put("a", **ENCRYPTED)
        self.second.pull()
        before = f"--as-of {moment()}"
        removed.remove()
        self.second.pull()
        self.assertIn("no tenant", self.restore(removed, before, NOT_FOUND))
        customer = Customer(self.main, "removed", has_bucket=False)
        self.assertRegex(self.restore(customer, f"{before} {FIRST_PROFILE}"), "was removed.*gets its data")
        self.assertEqual(customer.read("a"), OLD)
        customer.ctl("tenant erase TENANT --removed --dry-run", FAILED)

    def test_recoding(self):
        customer = Customer(self.main, "recoding")
        customer.enable_versioning()
        versions = {"a": customer.put("a"), "b": customer.put("b", **ENCRYPTED)}
        self.second.pull()
        self.main.prepare_to_recode()
        customer.recode(extents=2)
        customer.destroy("a", versions["a"])
        self.purge(customer)
        customer.destroy("b", versions["b"])
        self.restore(customer)
        self.assertEqual(([customer.read(key, VersionId=versions[key]) for key in "ab"], customer.profile()), ([OLD, OLD], "wide"))


class TakeOver(SharedDisaster):
    """A test has three stages: before the first point, before the last point, and after the take-over."""

    @classmethod
    def install(cls):
        cls.main.expires = False
        TwoSites.set_up_vault(cls.sites)

    @classmethod
    def events(cls):
        return [cls.copy, cls.take_over]

    @classmethod
    def copy(cls):
        cls.second.pull()
        cls.first_point = moment()

    @classmethod
    def take_over(cls):
        cls.second.pull()
        cls.main.kill()
        cls.earlier_plan = cls.second.ctl(f"vault take-over --as-of {cls.first_point} --dry-run")
        cls.plan = cls.second.ctl("vault take-over --yes", NEEDS_APPROVAL)
        cls.second.approve()
        cls.second.wait_until("serving")
        cls.second.start_gateway(cls.sites.sealing_key)

    @in_stages
    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        locks = {"a": retention("COMPLIANCE", 9), "b": {"ObjectLockLegalHoldStatus": "ON"}}
        versions = {key: customer.put(key, **lock) for key, lock in locks.items()}
        versions["c"] = customer.put("c")
        yield
        customer.ctl("lock hold share/c --yes")
        customer.set_default_retention()
        yield
        customer.move_to(self.second)
        self.assertEqual({key: customer.lock(key) for key in locks}, locks)
        for key, version in versions.items():
            self.assertEqual(error_of(customer.destroy, key=key, version=version), "AccessDenied")
        self.assertEqual(error_of(customer.s3.put_object_legal_hold, **SHARE, Key="c", LegalHold={"Status": "OFF"}), "AccessDenied")
        customer.put("newer")
        self.assert_default_retention(customer, "newer")

    @in_stages
    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.put("a")
        yield
        customer.enable_versioning()
        customer.put("a", NEW)
        customer.delete("a")
        versions = customer.versions()
        markers = customer.versions("DeleteMarkers")
        yield
        customer.move_to(self.second)
        self.assertEqual((customer.keys(), customer.history("a")), ([], [NEW, OLD]))
        newest = customer.put("a")
        self.assertEqual((customer.versions(), customer.versions("DeleteMarkers")), ([newest, *versions], markers))

    @in_stages
    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.put("a")
        yield
        customer.set_rules(hasty=1)
        yield
        customer.move_to(self.second)
        self.assertRegex(self.plan, "expiry/share.*hasty")
        customer.wait_for_expiry()
        customer.ctl("bucket expiry share --remove hasty")
        customer.ctl("undelete share/a --yes")
        self.assertEqual(customer.read("a"), OLD)

    @in_stages
    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        customer.put("a")
        yield
        customer.ctl("freeze TENANT")
        yield
        customer.move_to(self.second)
        self.assertIn("--freeze: freezes", self.plan)
        self.assertFalse(customer.is_frozen())
        customer.put("a", NEW)

    @in_stages
    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        suspended = self.main.new_key("--tenant limits")
        yield
        customer.put_all(NEW)
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        customer.ctl("tenant alarm TENANT 37")
        customer.ctl(f"s3 key suspend {suspended[0]}")
        yield
        customer.move_to(self.second)
        self.assertRegex(customer.ctl("tenant alarm TENANT"), "37 ?%")
        self.assertEqual(error_of(Tenant(self.second, suspended).s3.list_buckets), "AccessDenied")
        self.assert_no_losses(customer)

    @in_stages
    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.put("a", os.urandom(2 << 20))
        customer.read("a")
        yield
        customer.bind_key()
        eventually("the read is counted", lambda: self.main.json("usage --traffic thefts")[0]["days"])
        yield
        customer.move_to(self.second)
        self.assertEqual(self.second.json("usage --traffic thefts")[0]["days"], [])
        self.assert_key_is_bound(customer)

    @in_stages
    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.ctl("bucket quota share --objects 3")
        customer.put("a")
        yield
        customer.put_all()
        customer.ctl("tenant quota TENANT --objects 1")
        yield
        customer.move_to(self.second)
        self.assertEqual(customer.keys(), KEYS)
        self.assertIn("quota-exceeded", customer.ctl("object put node-1/node.toml share/newer", FAILED))
        customer.ctl("tenant quota TENANT --objects none")
        self.assertIn("quota-exceeded", customer.ctl("object put node-1/node.toml share/newer", FAILED))

    @in_stages
    def test_public_access(self):
        customer = Customer(self.main, "public")
        customer.publish()
        customer.put_published()
        customer.put("c", ACL="public-read")
        yield
        customer.s3.put_object_acl(**SHARE, Key="c", ACL="private")
        yield
        self.assertIn("in bucket public/share, this will be public", self.plan)
        customer.move_to(self.second)
        self.assertEqual(customer.public_keys(), ["a", "b"])

    @in_stages
    def test_keys(self):
        customer = Customer(self.main, "keys")
        erased = Customer(self.main, "lyon")
        for each in [customer, erased]:
            each.put("a", **ENCRYPTED)
        yield
        customer.ctl("s3 encryption require TENANT --yes")
        erased.erase()
        yield
        for each in [customer, erased]:
            each.move_to(self.second)
        self.assertEqual(customer.read("a"), OLD)
        self.assertIn("encrypt", customer.ctl("object put node-1/node.toml share/plain", FAILED))
        self.assertEqual(error_of(erased.read, key="a"), "AccessDenied")
        self.assertIn("tenant lyon is erased", self.plan)
        self.assertRegex(self.earlier_plan, "tenant lyon was erased.*its keys return")

    @in_stages
    def test_removed_tenants(self):
        gone = Customer(self.main, "beaune")
        former = Customer(self.main, "autun")
        for each in [gone, former]:
            each.put("a")
        yield
        for each in [gone, former]:
            each.remove()
        customer = Customer(self.main, "autun")
        customer.put("b")
        yield
        for each in [former, customer]:
            each.move_to(self.second)
        self.assertNotIn("beaune", self.second.ctl("tenant ls").split())
        self.assertEqual(customer.keys(), ["b"])
        self.assertEqual(error_of(former.keys), "InvalidAccessKeyId")
        for name in ["beaune", "autun"]:
            self.assertRegex(self.earlier_plan, f"tenant {name} was removed.*returns")

    @in_stages
    def test_recoding(self):
        customer = Customer(self.main, "recoding")
        customer.put_all()
        yield
        self.second.prepare_to_recode()
        self.assertIn("vault follow", self.second.ctl(f"recode --from {self.second.profile} --to wide --dry-run", FAILED))
        self.second.with_approval("vault follow --profile wide")
        self.second.recode(f"--from {self.second.profile}", extents=3)
        yield
        customer.move_to(self.second)
        self.assertEqual(([customer.read(key) for key in KEYS], customer.profile()), ([OLD] * 3, "wide"))


class Salvage(SharedDisaster):
    """A test has three stages: before the backup of the metadata, after it, and after its restore."""

    @classmethod
    def events(cls):
        return [cls.back_up, cls.restore_metadata]

    @classmethod
    def back_up(cls):
        (cls.main.dir / "backups").mkdir()
        cls.main.ctl("meta backup-key backup.key")
        cls.main.ctl("meta backup backups --key-file backup.key")

    @classmethod
    def restore_metadata(cls):
        main = cls.main
        [older] = (main.dir / "backups").iterdir()
        main.ctl("meta backup backups --key-file backup.key")
        main.kill("meta-1")
        shutil.rmtree(main.dir / "meta-1/data")
        restore = f"meta restore {older} --key-file backup.key --server meta-1/meta.toml --scratch ."
        cls.revival_plan = main.ctl(f"{restore} --revive-removed --dry-run")
        cls.restore_plan = main.ctl(f"{restore} --yes")
        main.restart()
        main.start_gateway(None)
        # The plan fails until all disks serve again.
        main.retry("--tenant freezes salvage --dry-run")

    @in_stages
    def test_locks(self):
        customer = Customer(self.main, "locks", has_lock=True)
        lock = retention("COMPLIANCE", 9)
        older = customer.put("a", **lock)
        customer.set_default_retention()
        yield
        customer.put("a", NEW, **lock, ObjectLockLegalHoldStatus="ON")
        yield
        self.assertRegex(customer.ctl("salvage --dry-run"), "(?i)governance")
        self.assertRegex(customer.ctl("salvage --yes"), "lost unless a vault has them.*locks")
        self.assertEqual(customer.history("a"), [NEW, OLD])
        self.assert_default_retention(customer, "a")
        self.assertNotIn("ObjectLockLegalHoldStatus", customer.lock("a"))
        self.assertEqual(customer.lock("a", VersionId=older), lock)

    @in_stages
    def test_versioning(self):
        customer = Customer(self.main, "versioning")
        customer.enable_versioning()
        yield
        customer.put("a")
        customer.put("a", NEW)
        customer.delete("a")
        customer.put("b")
        yield
        customer.put("b", NEW)
        self.assertIn("a version from after the restore", customer.ctl("salvage --yes", FAILED))
        self.assertEqual((customer.keys(), customer.history("a"), customer.history("b")), (["a", "b"], [NEW, OLD], [NEW]))

    @in_stages
    def test_expiry(self):
        customer = Customer(self.main, "expiry")
        customer.set_rules(patient=MANY_DAYS)
        yield
        customer.put("a")
        customer.s3.delete_bucket_lifecycle(**SHARE)
        yield
        began = clock().replace(microsecond=0)
        self.assertIn("patient", customer.ctl("salvage --dry-run"))
        customer.ctl("salvage --yes")
        self.assertGreaterEqual(customer.head("a")["LastModified"], began)
        self.assertTrue(customer.has_rules())

    @in_stages
    def test_freezes(self):
        customer = Customer(self.main, "freezes")
        yield
        customer.put("a")
        customer.ctl("freeze TENANT")
        yield
        self.assertFalse(customer.is_frozen())
        customer.ctl("freeze TENANT")
        self.assertRegex(customer.ctl("salvage --yes", FAILED), "frozen.*thaw")
        customer.ctl("thaw TENANT")
        customer.ctl("salvage --yes")
        self.assertEqual(customer.read("a"), OLD)

    @in_stages
    def test_limits(self):
        customer = Customer(self.main, "limits")
        customer.put_all()
        yield
        customer.put_all(NEW)
        yield
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        customer.ctl("salvage --yes")
        self.assertEqual([customer.read(key) for key in KEYS], [NEW] * 3)
        self.assert_no_losses(customer)

    @in_stages
    def test_an_empty_selection(self):
        customer = Customer(self.main, "selection")
        yield
        yield
        customer.ctl("salvage")
        customer.ctl("salvage --prefix mistyped/ --dry-run")
        for flags in ["", "--yes"]:
            self.assertIn("matches 0 versions", customer.ctl(f"salvage --prefix mistyped/ {flags}", NOT_FOUND))
            self.main.ctl(f"--tenant mistyped salvage {flags}", NOT_FOUND)

    @in_stages
    def test_thefts(self):
        customer = Customer(self.main, "thefts")
        customer.bind_key()
        yield
        later = self.main.new_key("--tenant thefts --from 203.0.113.0/24")
        customer.ctl(f"s3 key limit {customer.bound[0]} --read-bytes 1GB")
        yield
        self.assertEqual(error_of(Tenant(self.main, later).s3.list_buckets), "InvalidAccessKeyId")
        self.assert_key_is_bound(customer)

    @in_stages
    def test_quotas(self):
        customer = Customer(self.main, "quotas")
        customer.ctl("tenant quota TENANT --objects 1")
        yield
        customer.ctl("tenant quota TENANT --objects 3")
        customer.put_all()
        yield
        self.assertIn("larger quota", customer.ctl("salvage --yes", FAILED))
        self.assertLessEqual(len(customer.keys()), 1)
        customer.ctl("tenant quota TENANT --objects 3")
        customer.ctl("salvage --yes")
        self.assertEqual(customer.keys(), KEYS)

    @in_stages
    def test_public_access(self):
        customer = Customer(self.main, "public")
        customer.publish()
        yield
        customer.put_published()
        customer.ctl("bucket public share --withdraw")
        yield
        self.assertIn("in bucket public/share, this will be public", self.restore_plan)
        self.assertIn("public access", customer.ctl("salvage --yes"))
        self.assertEqual((customer.keys(), customer.public_keys()), (KEYS, ["a"]))

    @in_stages
    def test_keys(self):
        customer = Customer(self.main, "keys")
        erased = Customer(self.main, "lyon")
        yield
        for each in [customer, erased]:
            each.put("a", **ENCRYPTED)
        customer.put("b")
        yield
        customer.ctl("s3 encryption require TENANT --yes")
        self.assertRegex(customer.ctl("salvage --yes", FAILED), "require encryption")
        self.assertEqual((customer.keys(), customer.read("a")), (["a"], OLD))
        customer.ctl("s3 encryption require TENANT --off --yes")
        customer.ctl("salvage --yes")
        self.assertEqual(customer.read("b"), OLD)
        erased.erase()
        self.assertRegex(erased.ctl("salvage --yes", FAILED), "(?s)erased.*--undo")
        self.assertEqual(erased.keys(), [])

    @in_stages
    def test_removed_tenants(self):
        former = Customer(self.main, "removed")
        returning = Customer(self.main, "returning")
        yield
        for each in [former, returning]:
            each.put("a")
            each.remove()
            Customer(self.main, each.name).put("b")
        Customer(self.main, "later").put("a")
        yield
        self.assertRegex(self.restore_plan, "tenant removed at .* without its access keys")
        self.assertNotIn("tenant removed", self.revival_plan)
        former.move_to(self.main)
        self.assertEqual(error_of(former.keys), "InvalidAccessKeyId")
        self.assertRegex(former.ctl("salvage --yes", FAILED), "(?s)share/a[^\\n]*taken back.*share/b[^\\n]*later tenant.*removed was removed")
        self.assertNotIn("b", former.ctl("object ls share").split())
        former.remove()
        successor = Customer(self.main, "removed")
        self.assertRegex(successor.ctl("salvage --yes"), "share/a.*belongs to a removed tenant")
        self.assertEqual(successor.keys(), ["b"])
        returning.ctl("salvage --same-customer --yes")
        returning.key = self.main.new_key("--tenant returning")
        returning.move_to(self.main)
        self.assertEqual(returning.keys(), ["a", "b"])
        self.assertIn("no such bucket", self.main.ctl("--tenant later salvage --yes", FAILED))
        later = Customer(self.main, "later")
        later.ctl("salvage --yes")
        self.assertEqual(later.read("a"), OLD)

    @in_stages
    def test_recoding(self):
        customer = Customer(self.main, "recoding")
        customer.enable_versioning()
        customer.put("a")
        self.main.prepare_to_recode()
        yield
        customer.put("b")
        customer.recode(extents=2, release=False)
        # With the lease of `b`, the gateway would store `c` with the old profile, and the task would recode `c`, too.
        sleep(LEASE_KEPT_S)
        customer.put("c")
        yield
        self.assertIn("recoded  2 extents", self.restore_plan)
        customer.ctl("salvage --yes")
        self.assertEqual(([customer.history(key) for key in KEYS], customer.profile()), ([[OLD]] * 3, self.main.profile))


class Import(Way):
    """The source is the gateway of the second site."""

    @classmethod
    def install(cls):
        cls.main.install()
        cls.second.install()
        cls.second.start_gateway(cls.sites.sealing_key)

    def source(self, name, **options):
        source = Customer(self.second, name, **options)
        keys = f'access_key = "{source.key[0]}"\nsecret_key = "{source.key[1]}"\n'
        config = self.main.dir / f"{name}-source.toml"
        config.touch(0o600)
        config.write_text(f'endpoint = "{self.second.endpoint}"\nca = "../https.crt"\n{keys}')
        return source

    def copy(self, customer, options="", status=0):
        return customer.ctl(f"import s3 TENANT-source.toml share {options} --yes", status)

    def test_locks(self):
        source = self.source("locks", has_lock=True)
        locks = {"a": {**retention("COMPLIANCE", 9), "ObjectLockLegalHoldStatus": "ON"}, "b": retention("GOVERNANCE", 300), "c": {}}
        for key, lock in locks.items():
            source.put(key, **lock)
        customer = Customer(self.main, "locks", has_lock=True)
        customer.set_default_retention()
        customer.ctl("lock bucket share --longest 30d --yes")
        self.assertIn("longest retention", self.copy(customer, "--versions", FAILED))
        self.assertEqual(customer.keys(), ["a", "c"])
        customer.ctl("lock bucket share --longest 400d --yes")
        self.copy(customer, "--versions")
        self.assertEqual({key: customer.lock(key) for key in KEYS}, locks)
        customer.s3.create_bucket(Bucket="plain")
        self.assertIn("gets object lock", self.copy(customer, "--into plain --dry-run"))

    def test_versioning(self):
        source = self.source("versioning")
        source.enable_versioning()
        source.put("a")
        source.put("a", NEW)
        source.put("b")
        source.delete("b")
        customer = Customer(self.main, "versioning")
        self.assertIn("gets versioning", self.copy(customer, "--versions"))
        self.assertEqual((customer.keys(), customer.history("a"), customer.history("b")), (["a"], [NEW, OLD], [OLD]))
        self.assertEqual(customer.versioning(), "Enabled")
        self.assertRegex(self.copy(customer, f"--into latest {FIRST_PROFILE}"), "older versions.*--versions")
        self.assertEqual([row["Size"] for row in customer.s3.list_object_versions(Bucket="latest")["Versions"]], [len(NEW)])

    def test_expiry(self):
        source = self.source("expiry")
        source.set_rules(foreign=MANY_DAYS)
        source.put("a")
        customer = Customer(self.main, "expiry")
        customer.set_rules(patient=MANY_DAYS)
        self.assertIn("expiry rules count from the source's times", self.copy(customer, "--dry-run"))
        self.copy(customer)
        self.assertEqual(customer.head("a")["LastModified"], source.head("a")["LastModified"])
        self.assertNotIn("foreign", customer.ctl("bucket expiry share"))

    def test_freezes(self):
        self.source("freezes").put("a")
        customer = Customer(self.main, "freezes")
        customer.ctl("freeze TENANT")
        self.assertRegex(self.copy(customer, status=FAILED), "frozen.*thaw")
        self.assertEqual(customer.keys(), [])
        customer.ctl("thaw TENANT")
        self.copy(customer)
        self.assertEqual(customer.read("a"), OLD)

    def test_limits(self):
        source = self.source("limits")
        source.put_all()
        customer = Customer(self.main, "limits")
        customer.ctl("tenant limit TENANT --deleted-versions 1")
        self.copy(customer)
        source.put_all(NEW)
        self.copy(customer)
        self.assertEqual((customer.is_frozen(), customer.has_alarm()), (False, False))
        source.delete("a", "b")
        # For the operator who has imported them, these young objects would pass for scratch objects.
        self.main.ctl("--tenant limits import s3 limits-source.toml share --delete --yes", user="bob")
        self.assertEqual((customer.is_frozen(), customer.has_alarm()), (True, True))

    def test_thefts(self):
        self.source("thefts").put("a")
        customer = Customer(self.main, "thefts")
        customer.bind_key()
        self.copy(customer)
        self.assertEqual(customer.read("a"), OLD)
        self.assert_key_is_bound(customer)

    def test_quotas(self):
        self.source("quotas").put_all()
        customer = Customer(self.main, "quotas")
        customer.ctl("tenant quota TENANT --objects 1")
        self.assertIn("larger quota", self.copy(customer, status=FAILED))
        self.assertLessEqual(len(customer.keys()), 1)
        customer.ctl("tenant quota TENANT --objects 3")
        self.copy(customer)
        self.assertEqual(customer.keys(), KEYS)

    def test_public_access(self):
        source = self.source("public")
        source.publish()
        source.put_published()
        customer = Customer(self.main, "public")
        self.copy(customer)
        customer.publish()
        self.assertRegex(self.copy(customer), 'public +objects under "a"')
        self.assertEqual(customer.public_keys(), ["a"])

    def test_keys(self):
        source = self.source("keys")
        source.put("a", **ENCRYPTED)
        customer = Customer(self.main, "keys")
        self.copy(customer)
        source.put("b")
        customer.ctl("s3 encryption require TENANT --yes")
        self.copy(customer)
        self.assertEqual([(customer.read(key), customer.head(key).get("ServerSideEncryption")) for key in "ab"], [(OLD, "AES256")] * 2)
        customer.ctl("s3 encryption require TENANT --off --yes")
        customer.erase()
        self.assertRegex(self.copy(customer, status=FAILED), "(?s)erased.*--undo")
        source.put("c", **ENCRYPTED)
        self.assertIn("erased", self.copy(customer, status=FAILED))
        self.assertEqual(customer.keys(), ["a", "b"])

    def test_removed_tenants(self):
        self.source("removed").put("a", **ENCRYPTED)
        removed = Customer(self.main, "removed")
        self.copy(removed)
        removed.remove()
        self.assertIn("no tenant", self.copy(removed, status=NOT_FOUND))
        customer = Customer(self.main, "removed", has_bucket=False)
        self.copy(customer, FIRST_PROFILE)
        customer.erase("--removed")
        self.assertEqual(customer.read("a"), OLD)

    def test_recoding(self):
        self.source("recoding").put_all()
        customer = Customer(self.main, "recoding")
        customer.enable_versioning()
        self.copy(customer)
        versions = customer.versions()
        self.main.prepare_to_recode()
        customer.recode(extents=3)
        self.copy(customer)
        self.assertEqual((customer.versions(), customer.read("a")), (versions, OLD))
