"""Recoveries that meet each other, by docs/operators/emergencies/data-is-gone.md. tests/tests/clusters/vault.rs runs each class."""

import os
import shutil
import subprocess

from cases import WithTenant, setUpModule  # noqa: F401
from sites import DEADLINE_S, FAILED, PROBLEM, TENANT, UNREADABLE, eventually
from tenant import Tenant, error_of

RESTORE = "vault restore share --from vault.toml --yes"


class WithShare(WithTenant):
    def setUp(self):
        super().setUp()
        self.at_main.s3.create_bucket(Bucket="share", ObjectLockEnabledForBucket=True)
        self.second.open_firewall()
        self.second.grant("reader", "restore", "vault", to=self.main)

    def read(self, tenant, key):
        return tenant.s3.get_object(Bucket="share", Key=key)["Body"].read()


class Salvage(WithShare):
    def test_exact_copies_win_and_later_settings_are_refused(self):
        main, s3 = self.main, self.at_main.s3
        self.at_main.put("share", "held", b"held")
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl("meta backup backups --key-file backup.key")
        s3.put_object_legal_hold(Bucket="share", Key="held", LegalHold={"Status": "ON"})
        # The salvage finds only the earlier, large version.
        for body in [os.urandom(90_000), b"latest"]:
            self.at_main.put("share", "index", body)
        self.second.pull()
        main.kill("meta-1")
        shutil.rmtree(main.dir / "meta-1/data")
        main.ctl("meta restore backups --key-file backup.key --server meta-1/meta.toml --yes")
        main.restart()
        main.start_gateway(self.sealing_key)
        main.retry("salvage --yes")
        rule = {"ID": "hostile", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
        s3.put_bucket_lifecycle_configuration(Bucket="share", LifecycleConfiguration={"Rules": [rule]})
        self.assertIn("--apply-later-settings", main.ctl(f"{RESTORE} --keep-newer", FAILED))
        main.ctl("bucket expiry share --remove hostile")
        self.assertIn("no object", main.ctl(f"{RESTORE} --key ind", FAILED))
        for changes in [1, 0]:
            done = main.json(f"{RESTORE} --keep-newer")
            self.assertEqual([done["objects"], done["relocked"]], [changes, changes])
        self.assertEqual(self.read(self.at_main, "index"), b"latest")
        self.assertEqual(s3.head_object(Bucket="share", Key="held")["ObjectLockLegalHoldStatus"], "ON")


class LostDisks(WithShare):
    def lose_two_disks(self):
        main = self.main
        main.kill("node-1")
        for disk in main.dir.glob("node-1/disk-[01]"):
            shutil.rmtree(disk)
            disk.mkdir()
        main.start_daemons("node-1")

    def answer(self, word):
        """Restores the bucket at a terminal, and gives this answer to the question."""
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, f"{word}\n".encode())
        main = self.main
        line = main.within("clusterctl --config alice.toml --timeout 3 vault restore share --from vault.toml").split()
        return subprocess.run(
            line, stdin=terminal, capture_output=True, text=True, timeout=DEADLINE_S, cwd=main.dir, env={"PATH": main.path}
        )

    def test_an_operator_agrees_at_a_terminal(self):
        body = os.urandom(600_000)
        self.at_main.put("share", "copied", body)
        self.second.pull()
        self.lose_two_disks()
        eventually("puts succeed", lambda: not error_of(self.at_main.put, bucket="share", key="later", body=body))
        for disk in [1, 2]:
            self.main.ctl(f"disk fail {disk} --no-wait --yes")
        # Until the slots of these disks have moved, the command asks to be repeated.
        eventually("the restore succeeds", lambda: self.answer("y").returncode == 0)
        self.assertEqual(self.read(self.at_main, "copied"), body)

    def test_the_unreadable_objects_return_and_the_others_are_copied(self):
        main, second = self.main, self.second
        body = os.urandom(600_000)
        self.at_main.put("share", "copied", body)
        self.at_main.put("share", "small", b"small")
        second.pull()
        self.at_main.put("share", "uncopied", body)
        self.lose_two_disks()
        eventually("puts succeed", lambda: not error_of(self.at_main.put, bucket="share", key="later", body=body))
        # The plan has nothing to change, and yet an operator is asked.
        self.assertRegex(self.answer("n").stderr, r"cannot be read\? \[y/N\] .*nothing was changed")
        # The vault lacks `uncopied`, so that object stays unreadable.
        done = main.json(f"--timeout 3 {RESTORE}", UNREADABLE)
        self.assertEqual([done["objects"], done["unreadable"], done["equal"]], [1, 1, 1])
        self.assertEqual(self.read(self.at_main, "copied"), body)

        main.ctl(f"freeze {TENANT}")
        self.assertIn("lacks 1 version", second.ctl("--timeout 3 vault pull --from source.toml --once", FAILED, "importer"))
        self.assertRegex(second.ctl("vault status", PROBLEM), "gap.*uncopied")
        self.assertIn("--freeze: dijon", second.ctl("vault take-over --dry-run"))
        self.take_over("--freeze")
        self.assertEqual(self.at_second.keys("share"), ["copied", "later", "small"])
        self.assertEqual(error_of(self.at_second.put, bucket="share", key="new", body=b""), "AccessDenied")


class HostileRotation(WithShare):
    def test_the_drilled_key_still_opens_the_copy(self):
        main, second = self.main, self.second
        self.at_main.put("share", "secret", b"secret", ServerSideEncryption="AES256")
        second.pull()
        second.ctl(f"vault drill --sealing-key {self.sealing_key}")
        hostile = main.json("s3 sealing-key rotate --yes")["current"]
        second.pull()
        self.assertIn("VAULT_KEYS_CHANGED", second.ctl("health", None))
        main.destroy()
        self.take_over("--without-access-keys")
        second.with_approval(f"s3 sealing-key rotate --abandon {hostile}")
        second.ctl("s3 sealing-key rotate --yes")
        self.assertEqual(self.read(Tenant(second, second.new_key()), "secret"), b"secret")


class RemovedTenant(WithShare):
    def test_neither_its_certificate_nor_its_erased_key_returns(self):
        main, second = self.main, self.second
        self.at_main.put("share", "secret", b"secret", ServerSideEncryption="AES256")
        main.grant("tenant", TENANT, "former")
        second.pull()
        self.take_over()
        second.with_approval(f"tenant rm {TENANT} --with-objects")
        second.with_approval(f"tenant erase {TENANT}")
        main.kill("s3-1")
        main.prepare_to_follow(second)
        main.ctl("vault follow source.toml --yes")
        main.wait_until("following")
        main.pull()
        main.ctl("vault take-over --final --from source.toml --yes")
        self.assertNotIn(TENANT, main.ctl("tenant ls").split())
        main.ctl("s3 tenant-key export keys", None)
        self.assertFalse((main.dir / "keys").exists() and TENANT in (main.dir / "keys").read_text())
        main.ctl(f"tenant create {TENANT}")
        self.assertIn("revoked", main.ctl("--timeout 3 bucket ls", None, "former"))
