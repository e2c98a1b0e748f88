"""One cluster at several sites, with 10 ms on each link. The operators follow docs/operators/set-up/sites.md."""

import os
import pathlib
import tempfile
import unittest

from cluster import GATEWAY_PORT, SIZES, Cluster, Load
from network import HOSTS, Network
from sites import eventually, launch

SITE_AND_DISK = "--failure-domain site --further-disks 1"
RACKS = ["cellar", "hall"]


class WithCluster(unittest.TestCase):
    """A process has one network, so it runs one of these classes."""

    def setUp(self):
        self.network = Network()
        self.cluster = Cluster(pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(self.cluster.destroy)

    def build_three_sites(self):
        self.cluster.bootstrap(*HOSTS)
        for site in HOSTS:
            self.cluster.add_nodes(site, RACKS)
        self.cluster.create_bucket("sites", f"--k 3 --m 3 {SITE_AND_DISK}")

    def start_load(self, site, profile="sites"):
        self.cluster.add_gateway(site, profile)
        load = Load(self.cluster, site)
        self.addCleanup(load.ends.set)
        load.wait_for(6)
        return load

    def receipt(self, at):
        (self.cluster.dir / "probe").write_bytes(bytes(SIZES[-1]))
        return self.cluster.ctl("object put probe files/probe", at=at)


class Fire(WithCluster):
    def test_the_site_of_the_leader_goes_dark(self):
        cluster = self.cluster
        cluster.meta_settings = ["meta.down_after_ms=10000", "meta.out_after_ms=15000"]
        self.build_three_sites()
        load = self.start_load("east")
        cluster.retry("meta lead 1")
        cluster.wait_for_promise()
        eventually("a receipt names the site", lambda: "or 1 site and 1 further disk" in self.receipt("south"))
        self.assertEqual(cluster.json("object stat files/probe")["site_tolerance"], {"sites": 1, "further_disks": 1})
        self.assertIn("or 1 site and 1 further disk", cluster.ctl("object explain files/probe"))
        (cluster.dir / "tree").mkdir()
        (cluster.dir / "probe").rename(cluster.dir / "tree/probe")
        self.assertIn("or 1 site and 1 further disk", cluster.ctl("object put --recursive tree files/tree/"))

        # The links go first, so that no daemon can say goodbye.
        self.network.isolate("north")
        cluster.kill("north")
        load.wait_for(12)
        self.assertNotIn("site", self.receipt("south"))
        self.assertEqual(cluster.tolerated(), (0, 0))
        # A proof cannot pass without a third of the shards, but it finds all data readable.
        proof = cluster.json("prove --all", None)["report"]
        self.assertEqual((proof["verdict"], proof["counts"]["extents_unreadable"]), ("degraded", 0))

        self.network.cut = []
        cluster.start("north")
        load.wait_for(6)
        load.end()
        cluster.wait_for_promise()
        cluster.ctl("status --wait 120")
        self.assertIn("survives the loss of any site and of 1 further disk", cluster.ctl("prove --all"))

        # The promise holds for the objects of the outage, too.
        self.network.isolate("east")
        cluster.kill("east")
        load.read_all("north")
        self.replace_east()

        self.network.isolate("south")
        cluster.kill("south")
        load.read_all("north")

    def replace_east(self):
        """Follows "A site never returns". The new machines stand in the network of the old ones."""
        cluster = self.cluster
        cluster.home = "north"
        eventually("health names the site", lambda: "SITE_SILENT" in cluster.ctl("health", None))
        health = cluster.ctl("health", None)
        self.assertIn("all 2 nodes of site east are down", health)
        self.assertIn("A site never returns", health)
        self.assertNotIn("META_AT_ONE_SITE", health)

        self.network.cut = []
        cluster.ctl(f"meta add {cluster.add_meta('east')}")
        cluster.retry("meta rm 2")
        cluster.add_nodes("east", RACKS)
        for node in [3, 4]:
            # The drain proves only the groups that it has moved.
            self.assertNotIn("the cluster survives", cluster.ctl(f"node drain {node} --yes"))
            cluster.retry(f"node rm {node} --yes")
        cluster.wait_for_promise()
        self.assertNotIn("SITE_SILENT", cluster.ctl("health", None))


class Cut(WithCluster):
    def test_two_sites_lose_each_other(self):
        cluster = self.cluster
        cluster.bootstrap("east", "north", "south")
        for site in ["east", "north"]:
            cluster.add_nodes(site, RACKS)
        cluster.create_bucket("sites", f"--k 2 --m 4 {SITE_AND_DISK}")
        cluster.add_gateway("north", "sites")
        load = self.start_load("east")
        cluster.retry("meta lead 3")
        cluster.wait_for_promise()
        cluster.ctl("node limit --between-sites 20MB/s")
        self.assertIn("into each site", cluster.ctl("node limit --reset"))

        self.network.cut = [{"east", "north"}]
        eventually("health names the cut", lambda: load.check() or "SITE_CUT" in cluster.ctl("health", None))
        self.assertIn("repair the link between the two sites", cluster.ctl("health", None))
        self.assertEqual(cluster.tolerated(), (0, 0))
        eventually("health explains the nodes", lambda: "its site is cut off" in cluster.ctl("health", None))
        self.assertNotIn("firewall", cluster.ctl("health", None))
        load.wait_for(6)
        # A load balancer learns which gateways work.
        health = f"http://127.0.0.1:{GATEWAY_PORT}/-/health"
        cluster.curl("east", health)
        eventually("the other gateway gives up", lambda: "503" in cluster.curl("north", health, None).stderr)

        self.network.cut = []
        load.wait_for(3)
        load.end()
        cluster.wait_for_promise()
        self.assertNotIn("SITE_CUT", cluster.ctl("health", None))
        load.read_all("north")


class OldClients(WithCluster):
    def test_each_release_reads_what_the_others_have_written(self):
        cluster = self.cluster
        self.build_three_sites()
        releases = sorted(pathlib.Path(os.environ["RELEASES"]).iterdir())
        self.assertEqual(len(releases), 4)
        programs = [*(release / "clusterctl" for release in releases), "clusterctl"]
        stored = []

        def write_and_read(at):
            for program in programs:
                for _ in SIZES:
                    number = len(stored)
                    stored.append(number)
                    (cluster.dir / "put").write_bytes(Load.content(number))
                    cluster.run(at, f"{program} --config old.toml object put put files/{number}")
            # Each program reads an object of each size and of each writer.
            for turn, program in enumerate(programs):
                for number in stored[turn % 2 :: 2]:
                    (cluster.dir / "got").unlink(missing_ok=True)
                    cluster.run(at, f"{program} --config old.toml object get files/{number} got")
                    self.assertEqual((cluster.dir / "got").read_bytes(), Load.content(number))

        write_and_read("south")
        cluster.wait_for_promise()


class Growth(WithCluster):
    def test_one_room_becomes_three_sites(self):
        cluster = self.cluster
        cluster.bootstrap("east", "east", "east")
        cluster.add_nodes("east", [*RACKS, "attic"])
        cluster.create_bucket("room", "--k 2 --m 1")
        load = self.start_load("east", "room")

        for site in ["north", "south"]:
            for node in cluster.add_nodes(site, RACKS):
                cluster.retry(f"node confirm {node}")
            cluster.ctl(f"meta add {cluster.add_meta(site)}")
        for old in [2, 3]:
            cluster.retry(f"meta rm {old}")
            launch(cluster.dir, "stop", f"meta-{old}")
        cluster.retry(f"profile create sites --k 3 --m 3 --shard 64KiB {SITE_AND_DISK}")
        self.assertIn("or 1 site and 1 further disk afterwards", cluster.ctl("recode --from room --to sites --yes --no-wait"))
        load.wait_for(6)
        cluster.wait_for_promise()
        load.end()

        self.network.isolate("east")
        cluster.kill("east")
        load.read_all("south")
