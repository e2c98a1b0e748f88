"""Labels, profiles and tasks that do not fit the hardware."""

from harness import RACKS, WithCluster, agree, eventually, setUpModule  # noqa: F401


class Labels(WithCluster):
    def relabel(self, node, rack):
        self.cluster.kill(node)
        self.cluster.launch(f"set {node} node.rack='{rack}'")
        self.cluster.start_daemons(node)

    def test_labels_are_confirmed_and_corrected(self):
        cluster = self.cluster
        cluster.build()
        cluster.add_nodes("rack-north")
        with cluster.problem("LABEL_UNCONFIRMED") as advice:
            advice.type("node confirm")
        with cluster.problem("RACK_SPLIT") as advice:
            advice.says("give the nodes of one rack the same `site` and `rack`")
            self.assertIn("rack-north", advice.type("node ls"))
            self.relabel("node-5", "north")

    def test_groups_return_to_their_policy(self):
        cluster = self.cluster
        cluster.build(racks=["north", "north", "east", "east"])
        cluster.put("before")
        self.relabel("node-3", "north")
        with cluster.problem("BELOW_POLICY") as advice:
            advice.says("add disks to rack site-1/east")
            cluster.add_nodes("east")


class Sites(WithCluster):
    def test_no_report_promises_more_than_the_metadata_servers_survive(self):
        cluster = self.cluster
        cluster.build(metas=3, racks=[f"{site}/hall" for site in ["north", "north", "east", "south", "west"]], domain="site")
        cluster.put("before")
        self.assertIn("fewer further disks", cluster.ctl("profile set rs-2-2 --failure-domain site --further-disks 2", 1))
        cluster.ctl("profile set rs-2-2 --failure-domain site --further-disks 1 --yes")
        self.assertIn("can only become more", cluster.ctl("profile set rs-2-2 --failure-domain site --further-disks 0", 1))
        self.assertIn("site and 1 further disk", cluster.ctl("profile ls"))
        cluster.ctl("status --wait 120")

        with cluster.problem("META_AT_ONE_SITE") as advice:
            self.assertIn("may leave no majority", cluster.ctl("status"))
            self.assertNotIn("any site", cluster.ctl("prove"))
            advice.says("set `site` and `rack` in their section [meta]")
            for name, site in [("meta-1", "north"), ("meta-2", "east"), ("meta-3", "office")]:
                cluster.kill(name)
                cluster.launch(f"set {name} meta.site='{site}' meta.rack='hall'")
                cluster.start_daemons(name)
                cluster.retry("tenant ls")
        promise = "survives the loss of any site and of 1 further disk"
        eventually("the status has the promise", lambda: promise in cluster.ctl("status", None))
        self.assertIn(promise, cluster.ctl("prove --report proof.json"))
        cluster.ctl("prove verify proof.json")
        self.assertEqual(cluster.json("whatif --fail site=east", None)["site_tolerance"]["sites"], 0)
        self.assertEqual(cluster.json("can-stop site east")["metas"], [2])
        cluster.ctl("maintenance start site east --for 1h")
        self.assertIn("no majority", cluster.ctl("can-stop site north", 5))
        cluster.ctl("maintenance end site east")


class Growth(WithCluster):
    def test_new_racks_are_used(self):
        cluster = self.cluster
        cluster.build(racks=["north"] * 4, domain="node")
        cluster.put("before")
        cluster.add_nodes("east", "east")
        with cluster.problem("SAFER_DOMAIN") as advice:
            advice.type("profile set")
        cluster.ctl("status --wait 120")
        cluster.add_nodes("south", "south")
        with cluster.problem("NO_SLOTS") as unused, cluster.problem("GROUPS_CROWDED") as crowded:
            crowded.says("clusterctl rebalance")
            unused.type("rebalance")

    def test_a_small_rack_grows(self):
        cluster = self.cluster
        cluster.capacity = "32MiB"
        cluster.build("near_full_percent=30", racks=["north", "east"] * 4)
        cluster.put_many("before", 28, 1_000_000)
        cluster.add_nodes("south", "south")
        agree(cluster, "rebalance")
        with cluster.problem("RACK_RESERVE_SHORT") as advice:
            advice.says("add nodes to the smallest rack")
            cluster.add_nodes("south", "south")
            advice.type("rebalance")

    def test_a_profile_gets_smaller_shards(self):
        cluster = self.cluster
        cluster.capacity = "32MiB"
        cluster.build()
        cluster.ctl("profile create large --k 2 --m 2 --shard 1MiB")
        with cluster.problem("DISK_TOO_SMALL") as advice:
            advice.says("a profile with a smaller --shard-size")
            agree(cluster, "profile rm large")
            cluster.ctl("profile create large --k 2 --m 2 --shard 64KiB")


class Tasks(WithCluster):
    def setUp(self):
        super().setUp()
        self.cluster.build()
        self.cluster.put_many("before", 40, 1_000_000)

    def test_limits_and_pauses_are_lifted(self):
        cluster = self.cluster
        cluster.ctl("node limit --moves 1MB/s")
        with cluster.problem("NODES_LIMITED") as advice:
            advice.type("node limit")
        cluster.add_nodes(*RACKS)
        cluster.ctl("rebalance --yes --no-wait --limit 20kB/s")
        with cluster.problem("REBUILDING") as moving:
            cluster.ctl("rebalance pause")
            with cluster.problem("TASK_PAUSED") as paused:
                paused.type("task resume")
            moving.type("task limit")

    def test_a_blocked_task_gets_its_disk(self):
        cluster = self.cluster
        cluster.ctl(f"disk fail {cluster.disk_of(1)} --yes --no-wait")
        with cluster.problem("TASK_BLOCKED") as advice:
            self.assertIn("add", advice.what)
            advice.says("remove that cause")
            cluster.add_nodes("north")
        eventually("the task is done", lambda: cluster.json("task show 1")["state"] == "done")
