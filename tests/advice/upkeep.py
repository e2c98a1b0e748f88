"""Backups, drills and clocks."""

import shutil

from harness import WithCluster, setUpModule  # noqa: F401


class Backups(WithCluster):
    def test_backups_and_drills_are_made(self):
        cluster = self.cluster
        cluster.build()
        (cluster.dir / "backups").mkdir()
        with cluster.problem("NO_BACKUP") as advice:
            cluster.ctl(f"{advice.command('meta backup-key')} backup.key")
            advice.start_unit("cadole-backup")
        with cluster.problem("DRILL_OLD") as advice:
            advice.start_unit("cadole-drill")
        cluster.set_clocks(31)
        with cluster.problem("BACKUP_OLD") as advice:
            advice.start_unit("cadole-backup")

        cluster.put("late")
        cluster.kill()
        shutil.rmtree(cluster.dir / "meta-1/data")
        cluster.ctl("meta restore backups --key-file backup.key --server meta-1/meta.toml --yes")
        cluster.restart()
        cluster.retry("prove")
        with cluster.problem("PURGES_HELD") as advice:
            advice.says("before that time")
            advice.type("meta salvage")
            cluster.set_clocks(31 + 8 * 24)
        cluster.ctl("object get files/late late")


class Clocks(WithCluster):
    def test_time_is_released_and_set_back(self):
        cluster = self.cluster
        cluster.build()
        cluster.set_clocks(72)
        with cluster.problem("TIME_HELD_BACK") as advice:
            advice.type("protect release-time")
        cluster.set_clocks(0)
        with cluster.problem("TIME_AHEAD") as advice:
            advice.type("protect set-time-back")
