"""Operators type the commands of the manual's pages on metadata servers."""

import os
import re
import shutil
import signal
import socket
import sys

from harness import DEADLINE_S, REPOSITORY, TENANT, WithCluster, agree, eventually, setUpModule  # noqa: F401

sys.path.append(str(REPOSITORY / "tests/machines"))
from manual import Section, adapted
from recoveries import moment

COMPROMISED = "operators/emergencies/metadata-server-is-compromised.md"
REPLACEMENT = Section("operators/routine/metadata-servers.md", "Add, replace or remove a metadata server")


class MetadataServers(WithCluster):
    def type(self, section, beginning, replacements=None):
        """Types a command of the page. Both operators agree to each question."""
        command = adapted(section.command(f"clusterctl {beginning}"), replacements or {})
        return agree(self.cluster, command.removeprefix("clusterctl "))

    def add(self, number):
        cluster = self.cluster
        address = f"{cluster.host}:{7200 + number}"
        cluster.launch(f"add meta {number} {address}")
        cluster.start_daemons(f"meta-{number}")
        self.type(REPLACEMENT, "meta add", {"4=10.0.0.4:7101": f"{number}={address}"})

    def replace(self, old, new):
        self.add(new)
        self.type(REPLACEMENT, "meta rm", {"rm 2": f"rm {old}"})

    def servers(self, role):
        return [int(number) for number in re.findall(rf"^ +(\d+) +\S+ +{role} ", self.cluster.ctl("meta ls"), re.MULTILINE)]

    def anchor(self, syslog, number):
        """A reload makes the server send its anchor."""
        os.kill(self.cluster.pid(f"meta-{number}"), signal.SIGHUP)
        while True:
            line = syslog.recv(1024).decode()
            if f"[{self.cluster.pid(f'meta-{number}')}]" in line:
                return line.split("anchor ")[1]

    def test_a_server_without_data_is_replaced(self):
        cluster = self.cluster
        cluster.build(metas=3)
        cluster.kill("meta-2")
        shutil.rmtree(cluster.dir / "meta-2/data")
        with cluster.problem("META_SILENT") as advice:
            advice.says("replace it under a new id if it has lost its data")
            self.replace(2, 4)
        cluster.kill("meta-1")
        cluster.retry("tenant create beaune")

    def test_a_compromised_server_is_shut_out(self):
        """The intruder forges nothing here. The simulator follows the same page with a server that lies."""
        cluster = self.cluster
        syslog = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        syslog.bind(str(self.home / "syslog"))
        syslog.settimeout(DEADLINE_S)
        cluster.build(f"syslog='{self.home}/syslog'", metas=3)
        agree(cluster, "protect two-persons")
        cluster.put("minutes")
        backups, evidence = cluster.dir / "backups", cluster.dir / "evidence"
        backups.mkdir()
        cluster.ctl("meta backup-key backup.key")
        back_up = "meta backup backups --key-file backup.key"
        cluster.ctl(back_up)
        honest = set(backups.iterdir())
        cluster.retry("meta lead 1")
        intrusion = moment()
        cluster.ctl("object rm files/minutes")
        cluster.ctl(back_up)

        cluster.kill("meta-1")
        eventually("another server leads", lambda: "leader" in cluster.ctl("meta ls", None))
        self.assertRegex(self.type(Section(COMPROMISED, "1. Disconnect the machine"), "meta ls"), r"\n +1 +\S+ +voter +0 *\n")
        for number in range(1, cluster.nodes + 1):
            cluster.retry(f"can-stop node {number}")
            cluster.launch(f"stop node-{number}")
            cluster.start_daemons(f"node-{number}")
        self.assertIn("is carried out", self.type(Section(COMPROMISED, "3. Gain time"), "protect grace"))

        anchors = " ".join(f"--anchor {self.anchor(syslog, number)}" for number in [2, 3])
        verify = Section(COMPROMISED, "4. Verify the audit log")
        self.assertIn("those of the anchor", self.type(verify, "audit verify", {"--anchor NUMBER:HASH --anchor NUMBER:HASH": anchors}))

        shut_out = Section(COMPROMISED, "5. Replace the compromised server")
        self.type(shut_out, "cert revoke-all")
        self.type(shut_out, "meta rm")
        self.add(4)
        [leader] = self.servers("leader")
        [follower] = {2, 3} - {leader}
        self.replace(follower, 5)
        cluster.kill(f"meta-{follower}")
        self.assertEqual([self.servers("leader"), self.servers("voter")], [[leader], [4, 5]])

        undo = Section(COMPROMISED, "7. Undo the intruder's changes")
        self.assertIn("delete", self.type(undo, "audit ls", {"2026-12-24T18:00:00+01:00": intrusion}))
        agree(cluster, f"tenant freeze {TENANT}")
        agree(cluster, f"tenant restore {TENANT} --as-of {intrusion}")
        self.type(undo, "scrub start")
        cluster.ctl("object get files/minutes back")
        self.assertEqual((cluster.dir / "back").read_bytes(), (cluster.dir / "content").read_bytes())

        chain = Section(COMPROMISED, "8. Begin a new chain of backups")
        evidence.mkdir()
        for file in set(backups.iterdir()) - honest:
            shutil.move(file, evidence)
        self.assertIn(".full", self.type(chain, "meta backup", {"/var/backups/cadole": "backups --key-file backup.key"}))
        self.assertIn(".incremental", cluster.ctl(back_up))
        cluster.ctl("meta drill backups --key-file backup.key")
        self.type(chain, "protect grace")
        self.assertNotIn("30d", cluster.ctl("protect"))
