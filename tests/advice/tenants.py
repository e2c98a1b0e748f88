"""Problems of tenants, their keys and their gateways."""

import shutil

from harness import TENANT, WithCluster, agree, eventually, run, setUpModule  # noqa: F401


class WithGateway(WithCluster):
    def setUp(self):
        super().setUp()
        self.cluster.build()
        run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -out https.crt -keyout https.key", cwd=self.home)
        run("clusterctl s3 sealing-key create s3.key", cwd=self.home)
        self.cluster.start_gateway(self.home / "s3.key")


class Tenants(WithGateway):
    def test_an_attack_is_undone(self):
        cluster = self.cluster
        cluster.put_many("work", 150, 100)
        cluster.set_clocks(30)
        cluster.grant("tenant", TENANT, "thief")
        cluster.run(f"sed -i s/7101/7201/ {cluster.dir}/thief.toml")
        cluster.ctl("object rm --recursive files/work/ --yes", user="thief")
        with cluster.problem("MASS_DELETION") as advice:
            for command in ["tenant freeze", "tenant incident", "cert revoke", "tenant restore"]:
                advice.type(command)
            with cluster.problem("TENANT_FROZEN") as frozen:
                frozen.type("tenant thaw")
        cluster.ctl("object get files/work/149 back")

    def test_an_operator_has_deleted_on_purpose(self):
        cluster = self.cluster
        cluster.put_many("work", 150, 100)
        cluster.set_clocks(30)
        cluster.ctl("object rm --recursive files/work/ --yes")
        with cluster.problem("MASS_DELETION") as advice:
            advice.says("if operator/alice has deleted them on purpose")
            self.assertIn(advice.command(""), cluster.ctl("recover --dry-run"))
            self.assertNotIn("routine", advice.type(""))

    def test_a_quota_is_raised(self):
        cluster = self.cluster
        cluster.put("large")
        cluster.ctl(f"tenant quota {TENANT} --bytes 310kB")
        with cluster.problem("QUOTA_NEAR_FULL") as advice:
            self.assertIn("--bytes", advice.type("tenant quota"))
            cluster.ctl(f"tenant quota {TENANT} --bytes 1MB")

    def test_keys_are_resumed_and_replaced(self):
        cluster = self.cluster
        key, _ = cluster.new_key("--days 10")
        agree(cluster, f"s3 key suspend {key}")
        with cluster.problem("KEY_SUSPENDED") as advice:
            advice.type("s3 key resume")
        with cluster.problem("KEY_ENDS") as advice:
            advice.type("--tenant")
            advice.type("s3 key rm")


class Gateways(WithGateway):
    def test_a_gateway_is_started_again(self):
        cluster = self.cluster
        eventually("the gateway is known", lambda: "1 of 1 gateways" in cluster.ctl("status", None))
        cluster.kill("s3-1")
        with cluster.problem("GATEWAY_SILENT") as advice:
            advice.says("start it again")
            cluster.start_daemons("s3-1")

    def test_a_gateway_gets_the_new_key(self):
        cluster = self.cluster
        cluster.new_key()
        cluster.kill("s3-1")
        cluster.launch("set s3-1 sealing_key='own.key'")
        shutil.copy(cluster.dir / "s3.key", cluster.dir / "s3-1/own.key")
        cluster.set_clocks(2)
        cluster.kill("s3-1", "meta-1")
        cluster.start_daemons("meta-1")
        cluster.retry("s3 sealing-key rotate --yes")
        cluster.start_daemons("s3-1")
        with cluster.problem("SEALING_KEY_MISSING") as advice:
            advice.says("copy the newest sealing key file to the gateway")
            shutil.copy(cluster.dir / "s3.key", cluster.dir / "s3-1/own.key")

    def test_rotations_and_erasures_are_finished(self):
        cluster = self.cluster
        cluster.new_key()
        cluster.ctl(f"s3 tenant-key renew {TENANT}")
        cluster.ctl("protect two-persons --yes")
        cluster.ctl("s3 sealing-key rotate --yes", None)
        with cluster.problem("ROTATION_UNFINISHED") as advice:
            self.follow_status(advice)
        agree(cluster, f"tenant erase {TENANT}")
        with cluster.problem("ERASURE_UNFINISHED") as advice:
            self.follow_status(advice)

    def follow_status(self, advice):
        """Takes the steps that `s3 sealing-key status` names, until it names none."""
        for _ in range(4):
            said = advice.type("s3 sealing-key status")
            if "clusterctl approve" in said:
                self.cluster.approve()
            elif "sealing-key rotate" in said:
                agree(self.cluster, "s3 sealing-key rotate")
