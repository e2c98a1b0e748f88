"""One tenant suffers each loss of docs/operators/emergencies/data-is-gone.md in turn, and the operators follow that page and the pages that it links to.

After each stage, all versions and settings are compared with the test's own record, and `health` is read at both sites.
"""

import shutil

from cases import setUpModule, wait_for_points  # noqa: F401
from record import CHOSEN, HEADERS, LOCKED, MARKER, VERSIONED, Record, retention, tag_set
from sites import FAILED, NEEDS_APPROVAL, PROBLEM, TENANT, TwoSites, eventually
from tenant import Tenant, error_of

BACKUP = "backups --key-file backup.key"
ROTATE = "s3 sealing-key rotate --yes"
FROM_VAULT = "--from vault.toml --yes"
ENCRYPTED = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
CORS = {"CORSRules": [{"AllowedOrigins": ["https://town.test"], "AllowedMethods": ["GET"]}]}
# The alarm needs the loss of 100 versions.
NOTES = [f"notes/{number}" for number in range(100)]
# These problems come from a busy machine, and may last longer than a test waits.
OF_THE_MACHINE = {"META_SLOW", "DISK_SLOW"}


def default_retention(mode, days):
    return {**LOCKED, "Rule": {"DefaultRetention": {"Mode": mode, "Days": days}}}


def expiry(name, prefix, days):
    return {"Rules": [{"ID": name, "Status": "Enabled", "Filter": {"Prefix": prefix}, "Expiration": {"Days": days}}]}


class History(TwoSites):
    def test_each_version_lock_tag_and_setting_is_right_at_the_end(self):
        self.move_in()
        self.start_vault()
        self.store_backups()
        self.rotate_and_drill()
        self.repair(self.attack())
        at_backup, at_point = self.lose_metadata()
        self.recover_metadata(at_backup, at_point)
        self.resume_vault(at_point)
        self.take_over_after_fire()
        self.work_at_second_site()
        self.fail_back()
        self.try_protections()

    def check(self):
        self.assertEqual(self.record.differences(), [])

    def health(self, site, *codes):
        """Waits until the site has exactly these problems. Returns the codes of its notices."""

        def report():
            health = site.json("health", None)
            return {problem["code"] for problem in health["problems"]} - OF_THE_MACHINE == set(codes) and health

        return {notice["code"] for notice in eventually(f"the {site.name} site has the problems {codes}", report)["notices"]}

    def assert_healthy(self):
        self.health(self.main)
        self.health(self.second)

    def serve(self, site):
        """Starts the gateway with the sealing key from the safe, and points the tenant to it."""
        site.start_gateway(self.sealing_key)
        self.record.tenant = Tenant(site, self.key)

    def move_in(self):
        """The old store is a cluster with another sealing key, on the machine that later becomes the vault."""
        main, old = self.main, self.second
        old.install()
        old.ctl(f"tenant create {TENANT}")
        old.ctl("s3 sealing-key create old.key")
        old.start_gateway(old.dir / "old.key")
        access_key, secret = old.new_key()
        record = self.record = Record(Tenant(old, (access_key, secret)))
        record.create_bucket("registry", locked=True)
        record.put("registry", "births", 40_000, {"year": "2025"}, **retention("COMPLIANCE", 300), ServerSideEncryption="AES256")
        record.put("registry", "births", 50_000, ContentType="text/csv", Metadata={"author": "clerk"})
        record.put_in_parts("registry", "maps", **retention("GOVERNANCE", 200), ServerSideEncryption="AES256")
        record.put("registry", "deeds", 100, ObjectLockLegalHoldStatus="ON")
        record.put("registry", "draft", 200)
        record.delete("registry", "draft")
        record.configure("registry", bucket_cors=CORS)

        main.install()
        main.ctl(f"tenant create {TENANT}")
        main.start_gateway(self.sealing_key)
        self.key = main.new_key()
        source = f'endpoint = "{old.endpoint}"\nca = "../https.crt"\naccess_key = "{access_key}"\nsecret_key = "{secret}"\n'
        (main.dir / "old.toml").touch(0o600)
        (main.dir / "old.toml").write_text(source)
        main.ctl("import s3 old.toml registry --versions --yes")
        record.put("registry", "draft", 300)
        record.tag("registry", "maps", {"scale": "5000"})
        self.check()
        main.ctl("import s3 old.toml registry --versions --delete --compare-bytes --yes")
        old.destroy()

        # An import gives new version ids, and copies no setting but versioning and object lock.
        record.tenant = Tenant(main, self.key)
        del record.settings["registry"]["bucket_cors"]
        for versions in record.versions.values():
            for version in versions:
                version["VersionId"] = CHOSEN
        self.check()
        record.configure("registry", bucket_cors=CORS)

    def start_vault(self):
        main, second = self.main, self.second
        second.install()
        second.ctl("protect two-persons --yes")
        second.prepare_to_follow(main)
        second.ctl("vault follow source.toml --keep 30d --daily-budget 20TB --yes")
        second.pull()
        self.assertIn("VAULT_NO_DRILL", self.health(second))
        second.ctl(f"vault drill --sealing-key {self.sealing_key}")
        self.assertNotIn("VAULT_NO_DRILL", self.health(second))
        self.assertIn("NO_BACKUP", self.health(main))
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl(f"meta backup {BACKUP}")

    def store_backups(self):
        record = self.record
        record.create_bucket("backups", locked=True)
        record.configure("backups", bucket_encryption=ENCRYPTED, object_lock_configuration=default_retention("GOVERNANCE", 10))
        record.put_in_parts("backups", "full", {"kind": "full"}, **retention("COMPLIANCE", 90), ContentType="application/x-tar")
        record.put("backups", "daily", 90_000, {"day": "monday"})
        record.put("backups", "daily", 91_000, {"day": "tuesday"}, **retention("GOVERNANCE", 30))
        record.put("backups", "evidence", 500, {"case": "7"}, ObjectLockLegalHoldStatus="ON")
        record.put("backups", "index", 600, **retention("COMPLIANCE", 90))
        record.create_bucket("share")
        record.configure("share", bucket_tagging=tag_set({"owner": "town"}), bucket_cors=CORS)
        record.configure("share", bucket_lifecycle_configuration=expiry("tmp", "tmp/", 30))
        record.put("share", "budget", 300_000, {"state": "voted"}, CacheControl="no-cache", Metadata={"author": "mayor"})
        record.put("share", "salaries", 20_000, ServerSideEncryption="AES256")
        for note in NOTES:
            record.put("share", note, 20)
        self.second.pull()
        self.check()
        self.assert_healthy()

    def rotate(self, options=""):
        """The tenant has locks, so a second operator approves. The operators and the gateway share one file."""
        self.main.ctl(f"{ROTATE} {options}", NEEDS_APPROVAL)
        self.main.approve()
        if "continue the rotation" in self.main.ctl("s3 sealing-key status", None):
            self.main.ctl(ROTATE)
        self.main.retry("s3 sealing-key status")

    def rotate_and_drill(self):
        main, second = self.main, self.second
        self.rotate()
        second.pull()
        self.health(second, "VAULT_KEYS_CHANGED")
        second.ctl(f"vault drill --sealing-key {self.sealing_key}", FAILED)
        shutil.copy(main.dir / "s3.key", self.sealing_key)
        main.ctl(f"meta backup {BACKUP}")
        main.ctl(f"meta drill {BACKUP} --scratch . --sealing-key {self.sealing_key}")
        second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")
        second.ctl("vault take-over --dry-run")

        second.open_firewall()
        second.grant("reader", "restore", "vault", to=main)
        main.ctl(f"vault restore backups {FROM_VAULT} --key daily --into drill")
        second.close_firewall(main)
        # The new bucket lacks the default retention.
        self.record.settings["drill"] = {**self.record.settings["backups"], "object_lock_configuration": LOCKED}
        self.record.add("drill", "daily", self.record.latest("backups", "daily"))
        second.pull()
        self.check()
        self.assert_healthy()

    def attack(self):
        """The intruder has a key that may bypass GOVERNANCE. Returns his version that has a COMPLIANCE retention."""
        self.stolen = self.main.new_key("--bypass")
        intruder = self.record.copy()
        intruder.tenant = Tenant(self.main, self.stolen)
        s3 = intruder.tenant.s3
        victims = [
            {"Bucket": bucket, "Key": key, "VersionId": version["VersionId"]}
            for bucket, key in [("backups", "daily"), ("backups", "evidence"), ("registry", "maps"), ("registry", "deeds")]
            for version in intruder.versions[bucket, key]
        ]
        # Only the lifting of a real hold counts as the preparation of an attack, so that comes first.
        for named in sorted(victims, key=lambda named: s3.head_object(**named).get("ObjectLockLegalHoldStatus") != "ON"):
            s3.put_object_legal_hold(**named, LegalHold={"Status": "OFF"})
        intruder.configure("share", bucket_lifecycle_configuration=expiry("hostile", "", 1))
        intruder.configure("backups", object_lock_configuration=LOCKED)
        s3.delete_bucket_encryption(Bucket="backups")
        s3.delete_bucket_cors(Bucket="registry")
        intruder.tag("backups", "full", {"kind": "worthless"})
        intruder.delete("backups", "full")
        for named in victims:
            s3.delete_object(**named, BypassGovernanceRetention=True)
        for bucket, key in [("share", "budget"), ("share", "READ-ME"), ("registry", "births")]:
            intruder.put(bucket, key, 6000)
        intruder.put("registry", "READ-ME", 100, **retention("COMPLIANCE", 5))
        intruder.create_bucket("ransom")
        s3.delete_objects(Bucket="share", Delete={"Objects": [{"Key": note} for note in NOTES]})
        self.second.pull()
        self.health(self.main, "MASS_DELETION")
        self.health(self.second, "VAULT_MASS_CHANGE")
        return intruder.latest("registry", "READ-ME")

    def repair(self, ransom_note):
        main, second = self.main, self.second
        stolen, _ = self.stolen
        main.ctl(f"freeze {TENANT}")
        self.health(main, "MASS_DELETION", "TENANT_FROZEN")
        incident = main.json(f"incident {TENANT}")
        self.assertEqual(incident["actors"][0]["actor"]["access_key"], stolen)
        # This time has to be before the lifting of the legal holds, which was the intruder's first change.
        before = incident["restore_earlier"].split()[-1]
        main.ctl(f"s3 key rm {stolen}")
        main.ctl(f"restore {TENANT} --as-of {before} --remove-newer --yes")
        self.assertNotIn("hostile", main.ctl(f"thaw {TENANT}"))

        # A COMPLIANCE retention cannot be undone, so the intruder's note stays below a delete marker.
        self.record.versions["registry", "READ-ME"] = [ransom_note]
        self.record.add("registry", "READ-ME", {"Body": MARKER})
        self.check()
        second.pull()
        self.health(second, "VAULT_MASS_CHANGE")
        second.with_approval(f"vault accept {TENANT}")
        second.pull()
        self.assert_healthy()

    def lose_metadata(self):
        """Returns the records of the times of the last backup and of the vault's last point."""
        main, record = self.main, self.record
        main.ctl(f"meta backup {BACKUP}")
        at_backup = record.copy()
        main.ctl(f"s3 tenant-key renew {TENANT}")
        self.rotate()
        shutil.copy(main.dir / "s3.key", self.sealing_key)
        record.put_in_parts("backups", "weekly", {"kind": "weekly"}, **retention("COMPLIANCE", 60), Metadata={"host": "files"})
        record.put("backups", "index", 700, {"edition": "2"}, **retention("COMPLIANCE", 90))
        record.put("backups", "index", 800, {"edition": "3"}, **retention("COMPLIANCE", 90))
        record.retain("backups", "full", "COMPLIANCE", 120)
        record.hold("backups", "daily")
        record.tag("share", "salaries", {"state": "paid"})
        record.put("share", "budget", 310_000, {"state": "amended"}, ContentType="text/csv")
        record.delete("share", NOTES[0])
        record.configure("share", bucket_tagging=tag_set({"owner": "region"}))
        record.create_bucket("photos")
        record.configure("photos", bucket_versioning=VERSIONED, bucket_cors=CORS)
        record.put("photos", "market", 30_000, ContentType="image/jpeg")
        self.second.pull()
        self.second.ctl(f"vault drill --sealing-key {self.sealing_key}")
        self.check()
        self.assert_healthy()
        at_point = record.copy()
        record.put("backups", "late", 70_000, {"day": "friday"}, **retention("COMPLIANCE", 60), ContentType="application/x-tar")
        record.put("photos", "late", 31_000, ContentType="image/jpeg")
        record.put("share", "late-and-small", 100)
        main.kill("meta-1", "s3-1")
        shutil.rmtree(main.dir / "meta-1/data")
        return at_backup, at_point

    def recover_metadata(self, at_backup, at_point):
        main, second = self.main, self.second
        main.ctl(f"meta restore {BACKUP} --server meta-1/meta.toml --yes")
        main.restart()
        # A proof passes once the node has opened its disks.
        main.retry("prove")
        main.ctl("scrub start --no-wait --yes")
        second.pull(FAILED)
        self.health(second, "VAULT_PAUSED")
        second.open_firewall()
        self.rotate("--after-restore")
        shutil.copy(main.dir / "s3.key", self.sealing_key)
        self.assertEqual(main.json("s3 tenant-key import --vault vault.toml")["added"], 1)
        self.assertRegex(main.ctl("salvage --yes", FAILED), "(?s)photos/late[^\n]*no such bucket.*took back 3 versions")
        plans = {bucket: main.ctl(f"vault restore {bucket} {FROM_VAULT} --keep-newer") for bucket in at_point.settings}
        self.assertRegex(plans["share"], "omit +the point's .*region")
        second.close_firewall(main)
        self.assertRegex(main.ctl("salvage --yes", FAILED), "backups/weekly.*already back\n.*photos/late.*taken back")
        self.record = self.after_recovery(at_backup, at_point, self.record)
        self.serve(main)
        self.check()
        self.assertIn("PURGES_HELD", self.health(main))
        self.record.delete("share", NOTES[0])
        self.record.configure("share", bucket_tagging=at_point.settings["share"]["bucket_tagging"])

    def after_recovery(self, at_backup, at_point, at_loss):
        """The state of the backup, with the objects of the salvage and of the vault above it.

        The deleted note is back, `share` has its earlier tags, and `share/late-and-small` is lost. `backups/index` lacks its second edition.
        """
        record = at_backup.copy()
        record.settings["photos"] = at_point.settings["photos"]
        # A salvaged object has its bytes and its encryption, but no attributes, and the default retention of its bucket.
        for bucket, key in [("backups", "weekly"), ("backups", "late"), ("photos", "late")]:
            salvaged = {**HEADERS, **record.defaults(bucket), "Metadata": CHOSEN, "FirstPart": CHOSEN, "Tags": {}}
            record.add(bucket, key, {**salvaged, "Body": at_loss.latest(bucket, key)["Body"]})
        # The latest versions of the point return with new ids and times.
        for name in [("backups", "weekly"), ("backups", "index"), ("share", "budget"), ("share", "salaries"), ("photos", "market")]:
            record.add(*name, at_point.latest(*name))
        # The later locks return to the versions that the backup has.
        for name in [("backups", "full"), ("backups", "daily")]:
            record.versions[name] = at_point.versions[name]
        return record

    def resume_vault(self, at_point):
        main, second = self.main, self.second
        second.with_approval("vault accept --source")
        second.pull()
        # The few versions that the source has lost are young enough for scratch objects, so they are no mass change.
        self.health(second, "VAULT_CONFLICT", "VAULT_KEYS_CHANGED")
        self.assertIn("--lost-locks", second.ctl("health", PROBLEM))
        second.open_firewall()
        main.ctl(f"vault restore backups {FROM_VAULT} --lost-locks")
        second.close_firewall(main)

        # Each version that got a COMPLIANCE retention between the backup and the point returns under a key of its own.
        names = self.record.tenant.keys("backups")
        for key, count in [("weekly", 1), ("index", 2)]:
            for version in at_point.versions["backups", key][:count]:
                [name] = [name for name in names if name.startswith(f"{key}@{version['VersionId']}.")]
                self.record.add("backups", name, version)
        self.check()
        second.with_approval(f"vault accept {TENANT}")
        second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")
        main.ctl(f"meta backup {BACKUP}")
        second.pull()
        self.assert_healthy()

    def take_over_after_fire(self):
        main, second = self.main, self.second
        self.record.put("backups", "daily", 92_000, {"day": "saturday"})
        self.record.delete("registry", "births")
        second.pull()
        self.check()
        # No point has this put, so it is lost with the site.
        self.record.tenant.put("share", "uncopied", b"lost")
        main.destroy()
        second.with_approval("vault take-over")
        second.wait_until("serving")
        self.serve(second)
        self.check()
        self.health(second)

    def work_at_second_site(self):
        record = self.record
        record.put("backups", "daily", 93_000, {"day": "sunday"})
        record.put_in_parts("backups", "full", {"kind": "full"}, **retention("COMPLIANCE", 90))
        record.put("registry", "births", 60_000)
        record.retain("registry", "maps", "GOVERNANCE", 250)
        record.hold("backups", "index")
        record.tag("registry", "deeds", {"checked": "yes"})
        record.delete("share", NOTES[1])
        record.configure("backups", object_lock_configuration=default_retention("GOVERNANCE", 20))
        record.create_bucket("insurance")
        record.configure("insurance", bucket_encryption=ENCRYPTED)
        record.put("insurance", "claim", 25_000)
        self.check()
        self.health(self.second)

    def fail_back(self):
        main, second = self.main, self.second
        main.install()
        main.ctl("protect two-persons --yes")
        main.prepare_to_follow(second)
        main.ctl("vault follow source.toml --yes")
        main.start_puller()
        wait_for_points(main)
        self.assert_healthy()
        self.record.put("insurance", "answer", 100)
        second.ctl("freeze --all")
        self.health(second, "TENANT_FROZEN")
        wait_for_points(main)
        main.with_approval("vault take-over --final --from source.toml")
        main.wait_until("serving")
        main.kill("puller")
        self.serve(main)

        second.kill("s3-1")
        second.with_approval(f"cert revoke {main.dir}/source/reader-vault-main.crt")
        second.prepare_to_follow(main)
        second.with_approval("vault follow source.toml")
        second.wait_until("following")
        self.assertIn(" 0 B copied", second.pull())
        self.record.put("backups", "daily", 94_000, {"day": "monday"})
        second.pull()
        second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")
        second.ctl("vault verify --all")
        self.assert_healthy()

    def try_protections(self):
        """The stolen key has not returned, and each lock of the record refuses a delete."""
        self.assertEqual(error_of(Tenant(self.main, self.stolen).s3.list_buckets), "InvalidAccessKeyId")
        for (bucket, key), versions in self.record.versions.items():
            for version in versions:
                if version.get("ObjectLockMode") or version.get("ObjectLockLegalHoldStatus") == "ON":
                    named = {"Bucket": bucket, "Key": key, "VersionId": version["VersionId"]}
                    self.assertEqual(error_of(self.record.tenant.s3.delete_object, **named), "AccessDenied", named)
        self.check()
