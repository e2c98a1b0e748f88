"""The list of a theft, and the binding of a key, beside encryption, a take-over, approvals and a restore of the metadata."""

import datetime
import re
import shutil

from cases import WithTenant
from recoveries import IN_DOUBT, moment
from sites import NEEDS_APPROVAL, TENANT, create_network, eventually
from tenant import Tenant


def setUpModule():
    create_network()


class Records(WithTenant):
    def test_the_list_names_the_times_without_counts(self):
        main = self.main
        main.ctl("s3 records --keep 30d")
        main.ctl("s3 encryption require --all --yes")
        self.at_main.s3.create_bucket(Bucket="share")
        self.at_main.put("share", "payroll", b"salaries")
        self.restart_gateway()
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl("meta backup backups --key-file backup.key")

        # The put may have had no record, and so the thief has a key of his own.
        self.stolen = main.new_key()
        since = moment()
        Tenant(main, self.stolen).s3.get_object(Bucket="share", Key="payroll")["Body"].read()
        self.period = f"--since {since} --until {moment()}"
        self.restart_gateway()
        eventually("the read is counted", lambda: self.stolen[0] in main.ctl(f"usage --traffic {TENANT}"))
        self.assertEqual(self.listed(main, self.stolen), (["payroll"], set()))
        # The tenant is new, so only a period that begins after its creation has no gap.
        before = (datetime.datetime.fromisoformat(since) - datetime.timedelta(hours=2)).isoformat()
        earlier = main.json(f"tenant taken {TENANT} --by {self.stolen[0]} --since {before}", IN_DOUBT)
        self.assertIn("uncounted", {gap["cause"] for gap in earlier["gaps"]})
        self.open_encrypted_records()

        bypassing, _ = main.new_key("--bypass")
        self.second.pull()
        self.take_over()
        self.assertEqual(self.listed(self.second, self.stolen, IN_DOUBT), (["payroll"], {"uncounted"}))
        self.bind_with_approval(bypassing)
        self.restore_metadata()

    def restart_gateway(self):
        """A gateway stores its records when it starts and when it stops."""
        self.main.launch("stop", "s3-1")
        self.main.start_gateway(None)

    def listed(self, site, key, status=0):
        """The objects that the key has read, and the causes of the gaps."""
        taken = site.json(f"tenant taken {TENANT} --by {key[0]} {self.period}", status)
        return [it["key"] for it in taken["objects"]], {gap["cause"] for gap in taken["gaps"]}

    def open_encrypted_records(self):
        self.main.grant("operator", "carol", "carol")
        command = f"tenant taken {TENANT} --by {self.stolen[0]} {self.period}"
        self.assertIn("add: --sealing-key FILE", self.main.ctl(command, IN_DOUBT, user="carol"))
        opened = self.main.ctl(f"{command} --sealing-key {self.sealing_key}", user="carol")
        self.assertRegex(opened, "(?s)complete.*share/payroll")

    def bind_with_approval(self, old):
        """A new key that may bypass locks needs a second operator."""
        second = self.second
        second.ctl(f"s3 key limit {old} --read-bytes 7GB")
        advice = second.ctl(f"s3 key bind {old} --from 203.0.113.0/24", NEEDS_APPROVAL)
        self.assertRegex(advice, "give it those of .*7 ?GB")
        second.approve()
        [command] = re.findall(r"`clusterctl (s3 key limit \w+)`", advice)
        self.assertRegex(second.ctl(f"{command} --read-bytes 7GB"), "may read 7 ?GB")

    def restore_metadata(self):
        main = self.main
        main.kill("meta-1")
        shutil.rmtree(main.dir / "meta-1/data")
        main.ctl("meta restore backups --key-file backup.key --server meta-1/meta.toml --scratch . --yes")
        main.restart()
        main.start_gateway(None)
        objects, causes = self.listed(main, self.key, IN_DOUBT)
        self.assertEqual(objects, [])
        self.assertIn("uncounted", causes)
