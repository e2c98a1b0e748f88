"""The current programs finish the upload and the recoding that a release left open. Releases have them from 0.4.0 on."""

import shutil

from archive import DAY_MS, METAS, NODES, WithArchives, s3_versions, sha256, unpack
from sites import create_network, eventually

BACKUPS = "../records/backups --key-file ../records/backup.key"
# Objects up to this size lie in the metadata, and have no shards.
INLINE_BYTES_MAX = 4096


def setUpModule():
    create_network()


class OpenWork(WithArchives):
    def test_the_upload_and_the_recoding_come_to_their_ends(self):
        unpack(self.home, "cluster", "records")
        self.main = self.site_at_its_date()
        self.versions = [row for row in s3_versions() if row["bucket"] == "locked"]
        self.main.start(*METAS, *NODES)
        self.main.wait_until_readable()
        [self.task_id] = [task["id"] for task in self.main.json("task ls") if task["kind"] == "recode"]
        self.check_old_shards_are_kept()
        self.main.retry("upgrade finalize --yes")
        self.check_old_shards_are_kept()
        self.main.start("s3-1")
        self.main.run_s3_tests("Stored", "Completion")
        self.main.check_tombstone()
        self.wait_for_years()
        self.release_old_shards()

    def task(self):
        return self.main.json(f"task show {self.task_id}")

    def wait_until_task_says(self, words):
        eventually(f"the task says {words!r}", lambda: words in (self.task()["stuck"] or ""))

    def drill_old_backups(self, status):
        """Reads every object of the release's backups, which name the old shards."""
        return self.main.json(f"meta drill {BACKUPS} --scratch . --sample 9999", status)

    def check_old_shards_are_kept(self):
        self.wait_until_task_says("old shards stay until")
        task = self.task()
        recoded_bytes = sum(row["size"] for row in self.versions if row["size"] > INLINE_BYTES_MAX)
        self.assertEqual((task["state"], task["recode"]["kept_bytes"]), ("running", recoded_bytes))
        self.drill_old_backups(0)

    def wait_for_years(self):
        """The cluster is off until the time of `--keep-old` is over. No command shortens that time."""
        main = self.main
        keep_ms = self.task()["recode"]["keep_ms"]
        main.stop()
        main.set_clock(self.release_date_ms() + keep_ms + DAY_MS)
        self.renew_certificates()
        main.start(*METAS, *NODES)
        main.wait_until_readable()
        # An outage does not count until an operator confirms it: see docs/operators/emergencies/wrong-clocks.md.
        self.check_old_shards_are_kept()
        main.retry("protect release-time --yes")

    def renew_certificates(self):
        """The certificates of a development cluster end before the old shards do. Its authority lasts longer."""
        holders = [name.split("-") for name in [*METAS, *NODES, "operator-developer"]]
        shutil.rmtree(self.main.dir / "certs")
        for role, name in holders:
            self.main.run(f"cadoled ca issue --role {role} --id {name} --out certs")

    def release_old_shards(self):
        """Follows docs/operators/routine/change-the-erasure-code.md: the old shards go when each kept backup knows the new ones."""
        main = self.main
        self.wait_until_task_says("the oldest backup")
        (main.dir / "later").mkdir()
        main.ctl("meta backup later --key-file ../records/backup.key")
        eventually("the task is done", lambda: self.task()["state"] == "done")
        main.ctl(f"prove --all --recoding {self.task_id} --report recoded.json")
        self.assertIn('recode bucket "demo/locked" to "rs-3-3"', main.ctl("prove verify recoded.json").stdout)
        eventually("the old shards are gone", lambda: self.drill_old_backups(None)["passed"] is False)
        for row in self.versions:
            main.ctl(f"object get locked/{row['key']} {row['key']}")
            self.assertEqual(sha256(main.dir / row["key"]), row["sha256"], row["key"])
