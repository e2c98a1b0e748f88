"""Disks and volumes that fill up."""

import contextlib
import itertools

from harness import RACKS, TENANT, WithCluster, agree, eventually, finding, setUpModule  # noqa: F401

LOW_LEVELS = ["near_full_percent=30", "backfill_full_percent=40", "full_percent=50"]


class FullDisks(WithCluster):
    def setUp(self):
        super().setUp()
        self.cluster.capacity = "32MiB"

    def fill(self, code):
        keys = itertools.count()
        self.cluster.repeat_until(code, lambda: self.cluster.put(f"many/{next(keys)}", 1_000_000, None))

    def overwrite(self, code):
        self.cluster.repeat_until(code, lambda: self.cluster.put("backup", 2_000_000, None))

    def test_disks_are_added(self):
        cluster = self.cluster
        cluster.disks = 2
        cluster.build(*LOW_LEVELS)
        self.fill("DISK_NEAR_FULL")
        with cluster.problem("SPACE_SHORT") as short, cluster.problem("DISK_NEAR_FULL") as advice:
            short.says("add disks, then clusterctl rebalance")
            advice.says("add disks")
            cluster.add_nodes(*RACKS)
            advice.type("rebalance")

    def test_a_dead_node_does_not_fit_into_its_rack(self):
        cluster = self.cluster
        cluster.disks = 2
        # Each rack has as many slots of a group as it may, so a slot cannot leave its rack.
        cluster.build(*LOW_LEVELS, "out_after_ms=6000", "out_share_max_percent=50", racks=["north", "north", "east", "east"])
        self.fill("DISK_NEAR_FULL")
        cluster.kill("node-1")
        eventually("the repair stands still", lambda: "stands still" in (finding(cluster, "NODE_SILENT") or {}).get("what", ""))
        with cluster.problem("NODE_SILENT") as advice:
            self.assertIn("finds no space", cluster.ctl(advice.command("node drain"), None))
            advice.says("add disks to its rack")
            cluster.add_nodes("north")
            cluster.retry(advice.command("node rm") + " --yes")

    def test_objects_are_deleted_and_purged(self):
        cluster = self.cluster
        cluster.build(*LOW_LEVELS)

        def make_room(advice):
            advice.says("delete objects")
            agree(cluster, "object rm --recursive files/many/")
            advice.type("tenant purge", TENANT=TENANT)

        self.fill("DISK_BACKFILL_FULL")
        with cluster.problem("DISK_BACKFILL_FULL") as advice:
            make_room(advice)
        self.fill("DISK_FULL")
        with cluster.problem("DISK_FULL") as advice:
            make_room(advice)

    def test_deleted_versions_are_purged(self):
        cluster = self.cluster
        cluster.build()
        self.overwrite("DELETED_NEAR_LIMIT")
        with cluster.problem("DELETED_NEAR_LIMIT") as advice:
            advice.type("tenant purge")

    def test_deleted_versions_get_more_disks(self):
        cluster = self.cluster
        cluster.build()
        self.overwrite("DELETED_OVER_LIMIT")
        with cluster.problem("DELETED_OVER_LIMIT") as advice:
            advice.says("add disks and rebalance")
            cluster.add_nodes(*RACKS)
            agree(cluster, "rebalance")

    def test_an_early_purge_is_remembered_for_a_day(self):
        cluster = self.cluster
        cluster.build()
        agree(cluster, "protect full-disks purge-early")
        self.overwrite("PURGED_EARLY")
        with cluster.problem("PURGED_EARLY") as advice:
            self.assertIn(TENANT, advice.type("usage"))
            advice.says("add disks")
            cluster.add_nodes(*RACKS)
            agree(cluster, "rebalance")
            cluster.set_clocks(25)


class FullVolumes(WithCluster):
    def test_other_files_are_deleted(self):
        cluster = self.cluster
        cluster.build()
        cluster.kill("meta-1")
        volume = cluster.dir / "meta-1/volume"
        self.mount("-t tmpfs -o size=96m,mode=700 meta", volume)
        # The server makes a ballast that suits its new volume.
        (cluster.dir / "meta-1/data/ballast").unlink()
        cluster.run(f"cp --archive meta-1/data/. {volume}")
        cluster.launch("set meta-1 meta.data='volume'")
        cluster.start_daemons("meta-1")

        def take(megabytes):
            with contextlib.suppress(OSError), (volume / "other").open("ab") as other:
                other.write(bytes(megabytes << 20))

        cluster.repeat_until("METADATA_NEAR_FULL", lambda: take(1))
        with cluster.problem("METADATA_NEAR_FULL") as advice:
            advice.says("delete other files there")
            (volume / "other").unlink()
        cluster.repeat_until("DATA_NEAR_FULL", lambda: take(1))
        with cluster.problem("DATA_NEAR_FULL") as of_volume, cluster.problem("METADATA_FULL") as of_rows:
            of_volume.says("delete other files there")
            of_rows.says("delete other files there")
            (volume / "other").unlink()
