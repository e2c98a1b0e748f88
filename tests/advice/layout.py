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
