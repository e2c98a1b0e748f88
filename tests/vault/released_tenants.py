"""Tenants that a release removed, by docs/operators/emergencies/restore-a-tenant.md, "Removed tenants". RELEASED names the directory with the older programs."""

from record import CHOSEN, VERSIONED, Record
from released_sites import CURRENT, FINALIZE, RELEASED, setUpModule  # noqa: F401
from sites import FAILED, NEEDS_APPROVAL, TENANT, TwoSites
from tenant import Tenant
from tour import now

BACKUP = "backups --key-file backup.key"
# The release removes these tenants. It also creates another tenant with the first name.
REUSED, ERASED, TAKEN_BACK = "autun", "beaune", "cluny"


class RemovedTenants(TwoSites):
    def test_the_upgraded_sites_tell_removed_tenants_from_new_ones(self):
        self.main.path = RELEASED
        self.second.path = RELEASED
        self.set_up_vault()
        self.main.start_gateway(self.sealing_key)
        self.records = {}
        self.remove_tenants()
        self.import_objects()
        self.back_up()
        self.check()
        self.upgrade()
        self.check()
        self.main.ctl(f"meta drill {BACKUP} --scratch .")
        self.take_back()
        self.erase_old_key()
        self.undo_imports()
        self.second.ctl(f"vault drill --all --sealing-key {self.main.dir}/s3.key")

    def tenant(self, name):
        return Tenant(self.main, self.main.new_key(f"--tenant {name}"))

    def fill(self, name):
        """Stores a large and a small encrypted object."""
        record = self.records[name] = Record(self.tenant(name))
        record.create_bucket("files")
        for key, size in [("large", 100_000), ("small", 100)]:
            record.put("files", key, size, {"owner": name}, ServerSideEncryption="AES256")
        self.assertEqual(record.differences(), [])

    def keys(self, name):
        """The ids of the tenant keys that are stored under a name."""
        file = self.main.dir / "tenant.keys"
        file.unlink(missing_ok=True)
        self.main.ctl(f"s3 tenant-key export {file}")
        return {words[1] for words in map(str.split, file.read_text().splitlines()) if words[:1] == [name]}

    def alarms(self):
        """Makes new recovery points, and returns the codes of the vault's problems."""
        self.second.pull()
        return {problem["code"] for problem in self.second.json("health", None)["problems"] if problem["code"].startswith("VAULT_")}

    def check(self):
        for name, record in self.records.items():
            self.assertEqual(record.differences(), [], name)
        self.assertEqual(self.alarms(), set())

    def remove_tenants(self):
        main = self.main
        self.fill(TENANT)
        for name in [REUSED, ERASED, TAKEN_BACK]:
            main.ctl(f"tenant create {name}")
            self.fill(name)
        self.second.pull()
        self.before_removal = now()
        self.removed = {}
        for name in [REUSED, ERASED, TAKEN_BACK]:
            main.ctl(f"tenant rm {name} --with-objects --yes")
            self.removed[name] = self.records.pop(name)
        main.ctl(f"tenant create {REUSED}")
        self.fill(REUSED)
        self.assertEqual(self.alarms(), {"VAULT_MASS_CHANGE"})
        for name in self.removed:
            self.second.with_approval(f"vault accept {name}")

    def import_objects(self):
        """The source is another bucket of the same tenant. The key `later` is imported after the upgrade."""
        record = self.records[TENANT]
        for bucket in ["source", "imported"]:
            record.create_bucket(bucket)
            record.configure(bucket, bucket_versioning=VERSIONED)
        for key in ["early", "early", "later"]:
            record.put("source", key, 10_000, ServerSideEncryption="AES256")
        self.assertEqual(record.differences(), [])
        access_key, secret = self.main.new_key()
        source = f'endpoint = "{self.main.endpoint}"\nca = "../https.crt"\naccess_key = "{access_key}"\nsecret_key = "{secret}"\n'
        (self.main.dir / "old.toml").touch(0o600)
        (self.main.dir / "old.toml").write_text(source)
        self.before_import = now()
        self.import_key("early")

    def import_key(self, key):
        self.main.ctl(f"import s3 old.toml source --into imported --prefix {key} --versions --yes")
        versions = self.records[TENANT].versions
        versions["imported", key] = [{**version, "VersionId": CHOSEN} for version in versions["source", key]]

    def back_up(self):
        (self.main.dir / "backups").mkdir()
        self.main.ctl("meta backup-key backup.key")
        self.main.ctl(f"meta backup {BACKUP}")

    def upgrade(self):
        """Follows docs/operators/routine/upgrade.md, "Two sites"."""
        sites = [self.second, self.main]
        for site in sites:
            site.path = CURRENT
            site.restart()
            site.retry("prove")
        self.main.start_gateway(None)
        for site in sites:
            self.assertEqual(self.alarms(), set())
            site.retry(FINALIZE)
        self.second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")

    def take_back(self):
        main = self.main
        self.assertIn("removed", main.ctl(f"tenant create {TAKEN_BACK}"))
        self.assertIn("removed tenant", main.ctl(f"restore {TAKEN_BACK} --as-of {self.before_removal} --yes"))
        self.records[TAKEN_BACK] = self.removed[TAKEN_BACK]
        self.records[TAKEN_BACK].tenant = self.tenant(TAKEN_BACK)
        self.check()
        # These two tenants have versions under their earlier keys, so no key belongs to a removed tenant alone.
        for name in [TAKEN_BACK, REUSED]:
            self.assertIn("no such key", main.ctl(f"tenant erase {name} --removed --dry-run", FAILED))

    def erase_old_key(self):
        main = self.main
        [old] = self.keys(ERASED)
        self.assertIn("removed", main.ctl(f"tenant create {ERASED}"))
        self.fill(ERASED)
        [new] = self.keys(ERASED) - {old}
        self.check()
        erase = f"tenant erase {ERASED} --removed"
        self.assertIn("content of 2 versions", main.ctl(f"{erase} --dry-run"))
        request = main.json(f"{erase} --yes", NEEDS_APPROVAL)["request"]["request"]
        self.assertIn(f"next: clusterctl {erase}", main.ctl(f"approve {request} --yes", user="bob"))
        main.ctl(f"{erase} --yes")
        self.assertEqual(self.keys(ERASED), {new})
        self.assertEqual(self.alarms(), {"VAULT_CONFLICT", "VAULT_KEYS_CHANGED"})
        self.second.with_approval(f"vault accept {ERASED}")
        self.second.ctl(f"vault drill --sealing-key {main.dir}/s3.key")
        # A new gateway has no tenant key in its cache.
        main.kill("s3-1")
        main.start_gateway(None)
        self.check()

    def undo_imports(self):
        """A version that the release imported counts from its date. A version that is imported now counts from its arrival."""
        self.import_key("later")
        self.check()
        self.main.ctl(f"restore {TENANT} --bucket imported --as-of {self.before_import} --remove-newer --yes")
        del self.records[TENANT].versions["imported", "later"]
        self.check()
