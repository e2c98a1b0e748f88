"""Problems of storage nodes and metadata servers."""

import os
import shutil
import signal
import threading
import time

from harness import RACKS, REPOSITORY, WithCluster, eventually, finding, run, setUpModule  # noqa: F401


class Nodes(WithCluster):
    def test_nodes_are_started_again(self):
        cluster = self.cluster
        cluster.build("out_after_ms=6000")
        cluster.put("before")
        cluster.kill("node-1")
        cluster.put("meanwhile")
        with cluster.problem("SHARDS_MISSING") as healing, cluster.problem("NODE_SILENT") as silent:
            healing.says("nothing to do")
            silent.says("start it again")
            cluster.start_daemons("node-1")

        cluster.kill("node-1", "node-2", "node-3")
        with cluster.problem("UNREADABLE") as read, cluster.problem("UNWRITABLE") as write, cluster.problem("OUTAGE") as outage:
            read.says("start the unresponsive nodes")
            write.says("start the unresponsive nodes")
            outage.says("start them again")
            cluster.start_daemons("nodes")

    def test_a_lost_node_is_removed(self):
        cluster = self.cluster
        cluster.disks = 2
        cluster.build("out_after_ms=6000", "out_share_max_percent=20")
        cluster.put("before")
        cluster.kill("node-1")
        with cluster.problem("OUTAGE") as outage, cluster.problem("NODE_SILENT") as silent:
            outage.says("of 1, run clusterctl node drain")
            silent.type("node drain")
            silent.type("node rm")

    def test_a_maintenance_ends(self):
        cluster = self.cluster
        cluster.build()
        cluster.retry("maintenance start node 1 --for 1h")
        cluster.kill("node-1")
        with cluster.problem("NODE_AWAY") as advice:
            advice.type("maintenance start")
            advice.says("start it before then")
            cluster.start_daemons("node-1")
        with cluster.problem("MAINTENANCE") as advice:
            advice.type("maintenance end")

    def test_a_firewall_is_opened(self):
        cluster = self.cluster
        cluster.build()
        self.addCleanup(cluster.open_firewall)
        cluster.kill("node-1")
        cluster.run("nft table inet firewall { chain in { type filter hook input priority 0; th dport 7301 ct state new drop; }; }")
        cluster.start_daemons("node-1")
        with cluster.problem("NODE_UNREACHABLE") as advice:
            advice.says("open that port")
            cluster.open_firewall()

    def test_a_twin_is_stopped(self):
        cluster = self.cluster
        cluster.build()
        cluster.launch(f"add node 9 {cluster.host}:7309 north 1")
        cluster.launch("set node-9 node.id=1 tls.certificate='../certs/node-1.crt' tls.key='../certs/node-1.key'")
        cluster.start("twin", "cadoled node --config node-9/node.toml")
        with cluster.problem("NODE_TWICE") as advice:
            self.assertIn(f"refuses the daemon at {cluster.host}:7309", advice.what)
            advice.says("stop the wrong daemon")
            cluster.kill("twin")

    def test_a_node_stops_flapping(self):
        cluster = self.cluster
        cluster.build("suspect_after_ms=1500")

        def stall():
            os.kill(cluster.pid("node-1"), signal.SIGSTOP)
            time.sleep(3)
            os.kill(cluster.pid("node-1"), signal.SIGCONT)
            time.sleep(1.5)

        cluster.repeat_until("NODE_UNSTEADY", stall)
        with cluster.problem("NODE_UNSTEADY") as advice:
            advice.says("if this continues")

    def test_a_certificate_is_renewed(self):
        cluster = self.cluster
        cluster.build()
        cluster.run("cadoled ca issue --role node --id 1 --days 12 --out certs")
        os.kill(cluster.pid("node-1"), signal.SIGHUP)
        with cluster.problem("CERTIFICATE_ENDS") as advice:
            cluster.run(f"cadoled {advice.command('ca issue')}")
            advice.says("replace both old files with the new ones, and send the daemon SIGHUP")
            for file in cluster.dir.glob("node-1.*"):
                file.replace(cluster.dir / "certs" / file.name)
            os.kill(cluster.pid("node-1"), signal.SIGHUP)


class MetadataServers(WithCluster):
    def test_a_server_is_started_again(self):
        cluster = self.cluster
        cluster.build(metas=3)
        cluster.kill("meta-2")
        with cluster.problem("META_SILENT") as advice:
            advice.says("start it again")
            cluster.start_daemons("meta-2")

    def test_a_server_is_away_with_its_rack(self):
        cluster = self.cluster
        cluster.build(metas=3)
        cluster.kill("meta-2")
        cluster.launch(f"set meta-2 meta.rack='{RACKS[1]}'")
        cluster.start_daemons("meta-2")
        cluster.retry(f"maintenance start rack {RACKS[1]} --for 1h")
        eventually("the leader knows the rack", lambda: RACKS[1] in cluster.ctl("meta ls"))
        cluster.kill("meta-2")
        with cluster.problem("META_AWAY") as advice:
            advice.says("start it before the maintenance ends")
            cluster.start_daemons("meta-2")

    def restart_with_a_bad_drive(self):
        """While the returned file exists, the second server cannot flush the log in its data directory."""
        cluster = self.cluster
        cluster.build(metas=3)
        run(f"cc -shared -fPIC -o hang.so {REPOSITORY}/tests/chaos/src/hang.c", cwd=cluster.dir)
        cluster.retry("meta lead 1")
        cluster.kill("meta-2")
        cluster.variables = "LD_PRELOAD=./hang.so"
        cluster.start_daemons("meta-2")
        cluster.variables = ""
        return cluster.dir / "hang"

    def test_a_stalled_server_is_replaced(self):
        cluster = self.cluster
        self.restart_with_a_bad_drive().write_text("f /meta-2/data/raft/")
        cluster.put("small", 10)
        with cluster.problem("META_STALLED") as advice:
            advice.says("if the disk has failed, replace the server")
            cluster.ctl(f"meta add 4={cluster.add_meta(4, 7204)}")
            cluster.ctl("meta rm 2")

    def test_a_slow_server_gets_another_drive(self):
        cluster, order, done = self.cluster, self.restart_with_a_bad_drive(), threading.Event()

        def slow_down():
            while not done.wait(0.06):
                order.write_text("f /meta-2/data/raft/")
                time.sleep(1)
                order.unlink()

        drive = threading.Thread(target=slow_down)
        drive.start()
        self.addCleanup(drive.join)
        self.addCleanup(done.set)
        cluster.repeat_until("META_SLOW", lambda: cluster.put("small", 10))
        with cluster.problem("META_SLOW") as advice:
            advice.says("put its data directory on an SSD of its own")
            cluster.launch("stop meta-2")
            shutil.move(cluster.dir / "meta-2/data", cluster.dir / "meta-2/ssd")
            cluster.launch("set meta-2 meta.data='ssd'")
            cluster.start_daemons("meta-2")
        eventually("the server is back", lambda: not finding(cluster, "META_SILENT"))

    def test_servers_get_their_racks(self):
        cluster = self.cluster
        cluster.build(metas=3)
        with cluster.problem("META_RACK_UNKNOWN") as advice:
            advice.says("set `rack` in their section [meta], and restart them one by one")
            for name, rack in [("meta-1", "north"), ("meta-2", "north"), ("meta-3", "east")]:
                cluster.kill(name)
                cluster.launch(f"set {name} meta.rack='{rack}'")
                cluster.start_daemons(name)
                cluster.retry("tenant ls")
        with cluster.problem("META_IN_ONE_RACK") as advice:
            advice.says("start a server in another rack, then clusterctl meta add, then clusterctl meta rm")
            cluster.launch(f"add meta 4 {cluster.host}:7204")
            cluster.launch("set meta-4 meta.rack='south'")
            cluster.start_daemons("meta-4")
            cluster.ctl(f"meta add 4={cluster.host}:7204")
            cluster.ctl("meta rm 2")
