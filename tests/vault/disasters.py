"""Operators follow docs/operators/emergencies/data-is-gone.md, and type only `clusterctl recover`.

tests/tests/clusters/vault.rs runs each class.
"""

import os
import re
import shutil
from time import sleep

from cases import setUpModule  # noqa: F401
from record import CHOSEN, HEADERS, VERSIONED, Record, retention, tag_set
from recoveries import IN_DOUBT, LEASE_KEPT_S, moment
from sites import FAILED, NEEDS_APPROVAL, TENANT, UNREADABLE, TwoSites, eventually
from tenant import Tenant, error_of

RECOVER = "recover --from vault.toml --yes"
BACKUP = "backups --key-file backup.key"
# The alarm needs the loss of 100 versions.
NOTES = [f"notes/{number}" for number in range(110)]


class Towns(TwoSites):
    def setUp(self):
        super().setUp()
        self.set_up_vault()
        self.main.start_gateway(self.sealing_key)
        self.keys, self.records = {}, {}

    def move_in(self, name):
        if name != TENANT:
            self.main.ctl(f"tenant create {name}")
        self.keys[name] = self.main.new_key(f"--tenant {name}")
        self.records[name] = Record(Tenant(self.main, self.keys[name]))
        return self.records[name]

    def copy_and_spare(self, *names):
        """These tenants are so small that their ordinary work would pass for a mass change."""
        self.second.pull()
        for name in names:
            self.second.with_approval(f"vault accept {name} --alarm-percent 0")

    def let_main_read_the_vault(self):
        self.second.open_firewall()
        self.second.grant("reader", "restore", "vault", to=self.main)

    def check(self, site):
        for name, record in self.records.items():
            record.tenant = Tenant(site, self.keys[name])
            self.assertEqual(record.differences(), [], name)


def fill(record, numbers):
    """Creates a bucket for each number. The buckets take turns in having object lock, versioning, and neither."""
    for number in numbers:
        bucket = f"bucket-{number}"
        record.create_bucket(bucket, locked=number % 3 == 0)
        if number % 3 == 1:
            record.configure(bucket, bucket_versioning=VERSIONED)
        record.put(bucket, "kept", 9000, ServerSideEncryption="AES256")
        record.put(bucket, "edited", 100, {"state": "draft"})
        record.put(bucket, "deleted", 6000)


def work(record):
    for bucket, settings in record.settings.items():
        lock = retention("COMPLIANCE", 30) if "object_lock_configuration" in settings else {}
        record.put(bucket, "edited", 7000, {"state": "voted"}, **lock, ContentType="text/csv")
        record.put(bucket, "edited", 200, **lock, Metadata={"author": "clerk"})
        record.tag(bucket, "kept", {"checked": "yes"})
        record.delete(bucket, "deleted")
        record.configure(bucket, bucket_tagging=tag_set({"owner": "town"}))


class LostMetadata(Towns):
    def test_three_tenants_with_twenty_buckets_are_back(self):
        main, second = self.main, self.second
        dijon, beaune = self.move_in(TENANT), self.move_in("beaune")
        fill(dijon, range(6))
        fill(beaune, range(5))
        self.copy_and_spare(TENANT, "beaune")
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl(f"meta backup {BACKUP}")
        backup = moment()
        fill(dijon, range(6, 8))
        fill(beaune, range(5, 7))
        fill(self.move_in("autun"), range(5))
        for record in self.records.values():
            work(record)
        dijon.put_in_parts("bucket-0", "parts", {"kind": "full"}, **retention("COMPLIANCE", 60), ServerSideEncryption="AES256")
        self.check(main)
        second.pull()
        # Only the disks have this put. It returns with a new id, and without its attributes.
        dijon.put("bucket-2", "late", 70_000)
        late = {**HEADERS, "Metadata": CHOSEN, "FirstPart": CHOSEN, "Tags": {}, "Body": dijon.latest("bucket-2", "late")["Body"]}
        dijon.add("bucket-2", "late", late)
        # This put may be an intruder's, and raises no alarm. It gets a write lease of its own.
        attack = moment()
        sleep(LEASE_KEPT_S)
        dijon.put("bucket-2", "suspect", 70_000)
        suspect = {**late, "Body": dijon.latest("bucket-2", "suspect")["Body"]}
        del dijon.versions["bucket-2", "suspect"]
        main.kill("meta-1", "s3-1")
        shutil.rmtree(main.dir / "meta-1/data")

        advised = re.search("`clusterctl (.*)` names the ways back", main.ctl("--timeout 2 tenant ls", None))[1]
        self.assertIn("--backups DIR", main.ctl(f"--timeout 2 {advised}", NEEDS_APPROVAL))
        self.let_main_read_the_vault()
        restored = main.ctl(f"--timeout 2 recover --backups {BACKUP} --server meta-1/meta.toml --yes", NEEDS_APPROVAL)
        self.assertIn("clusterctl recover", restored)
        main.restart()
        self.assertIn("--from vault.toml", main.ctl("recover --yes", NEEDS_APPROVAL))
        self.assertIn("return with their ids", main.ctl("recover --from vault.toml --dry-run"))
        self.assertIn("does not limit the vault", main.ctl(f"recover --from vault.toml --until {backup} --dry-run"))
        account = main.json(f"{RECOVER} --until {attack}", IN_DOUBT)
        main.start_gateway(self.sealing_key)
        self.check(main)
        self.assertEqual([(row["tenant"], row["salvaged"]) for row in account["tenants"]], [("autun", 0), ("beaune", 0), (TENANT, 1)])

        [doubt] = account["doubts"]
        main.ctl(doubt.split("clusterctl ")[1].replace("TENANT", TENANT) + " --yes")
        dijon.add("bucket-2", "suspect", suspect)
        self.check(main)

        self.assertRegex(main.ctl(RECOVER), "(?s)vault accept --source.*can be read.*add --until TIME")
        self.check(main)
        second.pull(FAILED)
        second.with_approval("vault accept --source")
        second.pull()
        self.assertNotIn("VAULT_CONFLICT", second.ctl("health", None))
        # The vault has now confirmed the unchanged points. That does not make the lost changes fewer.
        for first, again in zip(account["tenants"], main.json(RECOVER)["tenants"], strict=True):
            self.assertLessEqual(again["complete_until_ms"], first["complete_until_ms"])

    def test_an_attack_that_the_vault_has_copied_is_undone_by_the_advice(self):
        main, second = self.main, self.second
        record = self.move_in(TENANT)
        fill(record, range(1, 3))
        self.copy_and_spare(TENANT)
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl(f"meta backup {BACKUP}")
        work(record)
        second.pull()
        attack = moment()
        # Two files are too few for an alarm.
        for bucket in record.settings:
            record.tenant.put(bucket, "edited", os.urandom(7000))
        second.pull()
        main.kill("meta-1", "s3-1")
        shutil.rmtree(main.dir / "meta-1/data")

        self.let_main_read_the_vault()
        main.ctl(f"--timeout 2 recover --backups {BACKUP} --server meta-1/meta.toml --yes", NEEDS_APPROVAL)
        main.restart()
        account = main.json(f"{RECOVER} --until {attack}", IN_DOUBT)
        self.assertRegex(account["warnings"][0], "make new backups")
        [advised] = re.findall("was attacked: clusterctl (.*)", "\n".join(account["tenants"][0]["doubts"]))
        main.ctl(f"{advised.replace('FILE', 'vault.toml')} --yes")
        main.start_gateway(self.sealing_key)
        self.check(main)

    def test_a_rebuilt_site_with_another_sealing_key_gets_everything(self):
        main = self.main
        record = self.move_in(TENANT)
        fill(record, range(3))
        work(record)
        self.check(main)
        self.second.pull()
        main.destroy()
        main.install()
        main.ctl("s3 sealing-key create new.key")
        main.start_gateway(main.dir / "new.key")
        main.kill("s3-1")
        self.let_main_read_the_vault()
        main.ctl(f"s3 sealing-key merge {self.sealing_key}")
        self.assertIn("reader's certificate of this cluster", main.ctl(RECOVER))
        main.start_gateway(self.sealing_key)
        self.check(main)


class LostDisks(Towns):
    def test_locked_versions_keep_their_ids(self):
        main, second = self.main, self.second
        record = self.move_in(TENANT)
        record.create_bucket("backups", locked=True)
        for size in [600_000, 9000, 100]:
            record.put("backups", "daily", size, **retention("COMPLIANCE", 30))
        record.put_in_parts("backups", "full", **retention("COMPLIANCE", 30), ServerSideEncryption="AES256")
        self.check(main)
        second.pull()
        record.create_bucket("share")
        record.tenant.put("share", "uncopied", os.urandom(600_000))
        main.kill("node-1")
        for disk in main.dir.glob("node-1/disk-[01]"):
            shutil.rmtree(disk)
            disk.mkdir()
        main.start_daemons("node-1")
        eventually("puts succeed", lambda: not error_of(record.tenant.put, bucket="share", key="probe", body=os.urandom(9000)))
        record.tenant.s3.delete_object(Bucket="share", Key="probe")
        main.ctl("prove", UNREADABLE)

        self.let_main_read_the_vault()
        self.assertIn("clusterctl disk fail", main.ctl(RECOVER, NEEDS_APPROVAL))
        for disk in [1, 2]:
            main.ctl(f"disk fail {disk} --no-wait --yes")
        self.assertRegex(main.ctl(f"--timeout 3 {RECOVER}", UNREADABLE), "lost +dijon: .*uncopied")
        record.tenant.s3.delete_object(Bucket="share", Key="uncopied")
        self.check(main)
        main.ctl(RECOVER)
        # The deleted version would stay unreadable during its grace period.
        main.ctl(f"tenant purge {TENANT} --yes")
        main.retry("prove")


class AttackAndFire(Towns):
    def test_only_the_changes_of_the_intruder_are_left_out(self):
        main, second = self.main, self.second
        dijon, beaune = self.move_in(TENANT), self.move_in("beaune")
        fill(dijon, range(3))
        fill(beaune, range(3))
        for note in NOTES:
            dijon.put("bucket-2", note, 20)
        self.copy_and_spare("beaune")
        stolen = main.new_key()
        intruder = Tenant(main, stolen)
        for note in NOTES:
            intruder.put("bucket-2", note, b"encrypted")
        for record in self.records.values():
            work(record)
        second.pull()
        main.destroy()

        self.assertIn("--source-is-lost", second.ctl("recover --yes", NEEDS_APPROVAL))
        plan = second.ctl("recover --source-is-lost --yes", NEEDS_APPROVAL)
        self.assertRegex(plan, f"without the changes by.*{stolen[0]}")
        self.assertIn("clusterctl approve", plan)
        second.approve()
        second.ctl("recover --source-is-lost --yes")
        second.start_gateway(self.sealing_key)
        # A vault does not know who has changed a setting, so the attacked tenant has those from before the attack.
        for settings in dijon.settings.values():
            del settings["bucket_tagging"]
        self.check(second)
        self.assertIsNotNone(error_of(Tenant(second, stolen).put, bucket="bucket-2", key="again", body=b""))
