"""Two sites that differ by a version, as docs/operators/routine/upgrade.md describes them. RELEASED names the directory with the older programs."""

import os

from sites import FAILED, TwoSites, create_network
from tenant import Tenant

CURRENT = os.environ["PATH"]
RELEASED = f"{os.environ['RELEASED']}:{CURRENT}"
FINALIZE = "upgrade finalize --yes"


def setUpModule():
    create_network()


class Versions(TwoSites):
    def setUp(self):
        super().setUp()
        self.main.path = RELEASED
        self.second.path = RELEASED
        self.set_up_vault()
        self.second.open_firewall()
        self.second.grant("reader", "restore", "vault", to=self.main)
        self.main.start_gateway(self.sealing_key)
        self.tenant = Tenant(self.main, self.main.new_key())
        self.tenant.s3.create_bucket(Bucket="files")
        self.copy_and_restore("both-released")

    def upgrade(self, site):
        site.path = CURRENT
        site.restart()
        site.retry("prove")
        if site is self.main:
            site.start_gateway(None)

    def copy_and_restore(self, name):
        """An encrypted object goes to the vault and back. Each site uses its own programs."""
        body = os.urandom(200_000)
        self.tenant.put("files", name, body, ServerSideEncryption="AES256")
        self.second.pull()
        self.second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")
        self.main.ctl(f"vault restore files --from vault.toml --prefix {name} --into {name} --yes")
        self.assertTrue(self.tenant.s3.get_object(Bucket=name, Key=name)["Body"].read() == body, name)

    def test_the_vault_is_newer(self):
        self.upgrade(self.second)
        self.copy_and_restore("vault-upgraded")
        self.second.retry(FINALIZE)
        self.copy_and_restore("vault-finalized")
        self.second.path = RELEASED
        self.copy_and_restore("puller-released")

    def test_the_source_is_newer(self):
        self.upgrade(self.main)
        self.copy_and_restore("source-upgraded")

        # The wrong order stops the copy until the vault and its puller have caught up. The points stay readable.
        self.main.retry(FINALIZE)
        self.assert_copy_waits()
        self.main.ctl("vault restore files --from vault.toml --into meanwhile --yes")
        self.assertEqual(self.tenant.keys("meanwhile"), self.tenant.keys("files"))
        self.upgrade(self.second)
        self.assert_copy_waits()
        self.second.retry(FINALIZE)
        self.second.path = RELEASED
        self.assert_copy_waits()
        self.second.path = CURRENT
        self.copy_and_restore("both-finalized")

    def assert_copy_waits(self):
        self.assertRegex(self.second.pull(FAILED), "the vault is at level .*upgrade its programs.*upgrade finalize")
