"""The restore of a backup whose shards a recoding has released, by "Backups" in docs/operators/routine/change-the-erasure-code.md."""

import json
import os
import shutil

from recoveries import ENCRYPTED, SHARE, Customer, Way, retention
from sites import FAILED, create_network, eventually


def setUpModule():
    create_network()


class OlderBackup(Way):
    def test_salvage_rebuilds_all_versions(self):
        main = self.main
        customer = Customer(main, "dijon", has_lock=True)
        small, large = os.urandom(5000), os.urandom(6_000_000)
        lock = retention("COMPLIANCE", 9)
        locked = customer.put("a", large, **lock)
        customer.put("a", small, **ENCRYPTED)
        upload = {**SHARE, "Key": "b", "UploadId": customer.s3.create_multipart_upload(**SHARE, Key="b", **ENCRYPTED)["UploadId"]}
        send = lambda number, body: customer.s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]
        parts = [{"PartNumber": number, "ETag": send(number, body)} for number, body in [(1, large), (2, small)]]
        customer.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        versions = customer.versions()
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        back_up = "meta backup backups --key-file backup.key --full-every 0s --keep 0s --yes"
        main.ctl(back_up)
        shutil.copytree(main.dir / "backups", main.dir / "copy")

        # The backup knows neither the second node nor the new profile.
        customer.put("c", large)
        main.prepare_to_recode()
        customer.recode(extents=5, release=False)
        main.ctl(back_up)
        drill = "clusterctl --config alice.toml meta drill copy --key-file backup.key --scratch ."
        eventually("the old shards go", lambda: main.run(drill, None).returncode == FAILED)
        eventually("all old shards are gone", lambda: not json.loads(main.run("clusterctl --config alice.toml --json status", None).stdout)["redundancy"]["garbage_extents"])
        main.kill("meta-1")
        shutil.rmtree(main.dir / "meta-1/data")
        self.assertIn("has to rebuild", main.ctl("meta restore copy --key-file backup.key --server meta-1/meta.toml --scratch . --yes"))
        main.restart()
        main.start_gateway(None)
        eventually("both nodes return", lambda: len(main.json("node ls")) == 2)
        main.retry("salvage --dry-run")

        self.assertTrue(main.json("scrub start --yes")["shards_missing"])
        health = lambda: main.run("clusterctl --config alice.toml --json health", None).stdout
        eventually("health asks for a salvage", lambda: "which rebuilds data" in health())
        self.assertIn("can be rebuilt", main.ctl("salvage --dry-run"))
        refused = main.run("clusterctl --config alice.toml meta salvage --yes", FAILED)
        self.assertIn("your certificate is older", refused.stdout + refused.stderr)
        main.grant("operator", "alice", "alice")
        main.give_sealing_key("s3.key")
        self.assertIn("rebuilt from its recoded shards", main.ctl("salvage --yes"))
        self.assertTrue([customer.history(key) for key in "abc"] == [[small, large], [large + small], [large]])
        self.assertEqual((customer.versions()[:3], customer.lock("a", VersionId=locked)), (versions, lock))
        self.assertEqual(main.json("salvage --yes")["counts"], {"already_back": 1})
