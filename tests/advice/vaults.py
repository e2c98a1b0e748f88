"""Problems of the copy at a second site."""

import os
import shutil

from cases import wait_for_points
from harness import TENANT, Advice, agree, problem, setUpModule  # noqa: F401
from sites import TwoSites
from tenant import Tenant

BACKUP = "backups --key-file backup.key"


class Vaults(TwoSites):
    def setUp(self):
        super().setUp()
        self.set_up_vault()
        self.main.start_gateway(self.sealing_key)
        self.tenant = Tenant(self.main, self.main.new_key())
        self.tenant.s3.create_bucket(Bucket="share", ObjectLockEnabledForBucket=True)
        self.tenant.put("share", "secret", b"secret", ServerSideEncryption="AES256")

    def at_the_source(self, advice):
        return Advice(self.main, {"what": advice.what, "next": advice.text})

    def test_the_puller_is_started_and_keys_are_drilled(self):
        main, second = self.main, self.second
        with problem(second, "VAULT_BEHIND") as advice:
            advice.says("systemctl enable --now cadole-vault")
            second.start_puller()
        wait_for_points(second)
        with problem(second, "VAULT_NO_DRILL") as advice:
            advice.type("vault drill", FILE=self.sealing_key)
        agree(main, "s3 sealing-key rotate")
        with problem(second, "VAULT_KEYS_CHANGED") as advice:
            advice.says("put the source's newest sealing key into this site's safe")
            shutil.copy(main.dir / "s3.key", self.sealing_key)
            advice.type("vault drill", FILE=self.sealing_key)

    def test_a_mass_change_is_accepted(self):
        keys = [f"notes/{number}" for number in range(120)]
        self.tenant.s3.create_bucket(Bucket="plain")
        for key in keys:
            self.tenant.put("plain", key, b"note")
        self.second.pull()
        self.tenant.s3.delete_objects(Bucket="plain", Delete={"Objects": [{"Key": key} for key in keys]})
        self.second.pull()
        with problem(self.second, "VAULT_MASS_CHANGE") as advice:
            self.assertIn("plain", self.at_the_source(advice).type("tenant incident"))
            advice.type("vault accept")

    def test_a_gap_is_accepted(self):
        main, second = self.main, self.second
        second.pull()
        self.tenant.put("share", "uncopied", os.urandom(600_000))
        main.kill("node-1")
        for disk in main.dir.glob("node-1/disk-[01]"):
            shutil.rmtree(disk)
            disk.mkdir()
        main.start_daemons("node-1")
        second.ctl("--timeout 3 vault pull --from source.toml --once", None, "importer")
        with problem(second, "VAULT_GAP") as advice:
            self.assertIn("UNREADABLE", self.at_the_source(advice).type("health"))
            advice.type("vault accept")

    def test_a_restored_source_is_accepted(self):
        main, second = self.main, self.second
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl(f"meta backup {BACKUP}")
        self.tenant.put("share", "deed", b"deed", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=self.in_a_month())
        second.pull()
        main.kill()
        shutil.rmtree(main.dir / "meta-1/data")
        main.ctl(f"meta restore {BACKUP} --server meta-1/meta.toml --yes")
        main.restart()
        second.pull(None)
        with problem(second, "VAULT_PAUSED") as advice:
            advice.type("vault status")
            advice.type("vault accept --source")
            second.pull()
        with problem(second, "VAULT_CONFLICT") as advice:
            advice.says("vault restore --lost-locks")
            second.open_firewall()
            second.grant("reader", "restore", "vault", to=main)
            main.ctl("vault restore share --from vault.toml --lost-locks --yes")
            self.at_the_source(advice).type("tenant incident")
            advice.type("vault accept")

    def in_a_month(self):
        return self.second.vault_status()["time_ms"] // 1000 + 30 * 86_400
