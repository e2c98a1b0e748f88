"""Operators follow docs/operators/protection/vault.md. tests/tests/clusters/vault.rs runs each class."""

import datetime
import os
import re
import shutil
import signal

from sites import DEADLINE_S, FAILED, META, NEEDS_APPROVAL, NODE, PROBLEM, TENANT, TwoSites, create_network, eventually, run
from tenant import BUCKETS, FILES, Tenant, error_of


def setUpModule():
    create_network()


def now(vault):
    """The time of the vault's clock, for `--as-of`."""
    time = datetime.datetime.fromtimestamp(vault.vault_status()["time_ms"] / 1000, datetime.UTC)
    return time.isoformat(timespec="milliseconds")


def wait_for_points(vault):
    """Waits until the running puller has copied all earlier changes."""
    since_ms = vault.vault_status()["time_ms"]
    points = lambda: [point["point_ms"] or 0 for copy in vault.vault_status()["copies"] for point in copy["points"]]
    eventually("each bucket has a new point", lambda: min(points(), default=0) > since_ms)


class WithTenant(TwoSites):
    def setUp(self):
        super().setUp()
        self.set_up_vault()
        self.main.start_gateway(self.sealing_key)
        self.key = self.main.new_key()
        self.at_main, self.at_second = Tenant(self.main, self.key), Tenant(self.second, self.key)

    def take_over(self, options=""):
        self.second.ctl(f"vault take-over {options} --yes", NEEDS_APPROVAL)
        self.assertEqual(self.second.vault_status()["phase"], "following")
        self.second.approve()
        self.second.wait_until("serving")
        self.second.start_gateway(self.sealing_key)


class Fire(WithTenant):
    def test_the_second_site_takes_over_and_hands_back(self):
        main, second = self.main, self.second
        second.start_puller()
        older = self.at_main.store()
        wait_for_points(second)
        self.at_main.s3.put_object_tagging(Bucket="archive", Key="scan", Tagging={"TagSet": [{"Key": "added", "Value": "later"}]})
        before = self.at_main.state()
        wait_for_points(second)
        self.assertEqual([(copy["vault"], copy["buckets"]) for copy in main.vault_status()["copies"]], [("vault-second", 3)])
        self.drill()

        main.destroy()
        self.take_over()
        second.kill("puller")
        self.assertEqual(self.at_second.state(), before)
        self.at_second.restic("check --read-data")
        self.at_second.aws(f"s3api get-object --bucket archive --key manual --version-id {older} older")
        self.assertEqual((self.home / "older").read_bytes(), (FILES / "operators/protection/vault.md").read_bytes())
        self.assertEqual(error_of(self.at_second.s3.delete_object, Bucket="archive", Key="manual", VersionId=older), "AccessDenied")

        self.at_second.restic("backup ../tests/s3")
        self.at_second.s3.delete_object(Bucket="share", Key="plan")
        self.fail_back()
        self.follow_again()
        self.at_main.restic("check --read-data")

    def drill(self):
        wrong = self.home / "wrong.key"
        wrong.touch(0o600)
        wrong.write_text("0a" * 32)
        self.assertIn("is this the sealing key", self.second.ctl(f"vault drill --sealing-key {wrong}", FAILED))
        self.assertIsNone(self.second.vault_status()["drill_ms"])
        self.second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")
        self.assertIsNotNone(self.second.vault_status()["drill_ms"])

    def add_version(self, tenant):
        """A new version gets a new id, and lies above all copied ones."""
        ids = lambda: [row["VersionId"] for row in tenant.s3.list_object_versions(Bucket="archive", Prefix="manual")["Versions"]]
        earlier = ids()
        new = tenant.put("archive", "manual", os.urandom(50_000))
        self.assertNotIn(new, earlier)
        self.assertEqual(ids(), [new, *earlier])

    def fail_back(self):
        main, second, final = self.main, self.second, "vault take-over --final --from source.toml --yes"
        main.install()
        main.prepare_to_follow(second)
        main.ctl("vault follow source.toml --yes")
        main.pull()
        self.assertIn("freeze", main.ctl(final, FAILED))
        self.add_version(self.at_second)
        second.ctl("freeze --all")
        self.assertIn("archive", main.ctl(final, FAILED))
        main.pull()
        main.ctl(final)
        main.wait_until("serving")
        main.start_gateway(self.sealing_key)
        self.assertEqual(self.at_main.state(), self.at_second.state())

    def follow_again(self):
        second = self.second
        second.kill("s3-1")
        second.with_approval(f"cert revoke {self.main.dir}/source/reader-vault-main.crt")
        second.prepare_to_follow(self.main)
        second.with_approval("vault follow source.toml")
        second.wait_until("following")
        self.assertIn(" 0 B copied", second.pull())
        self.add_version(self.at_main)
        self.assertNotIn(" 0 B copied", second.pull())
        second.ctl(f"vault drill --all --sealing-key {self.sealing_key}")


class Intruder(WithTenant):
    def test_the_vault_brings_back_the_state_before_the_attack(self):
        main, second = self.main, self.second
        self.at_main.store()
        before, latest = self.at_main.state(), self.at_main.latest()
        second.pull()
        second.ctl("vault status")
        yesterday = now(second)

        second.start_puller()
        self.try_certificates()
        own_key = self.destroy_objects()
        main.destroy()
        second.kill("puller")
        self.assertIn("mass change", second.ctl("vault status", PROBLEM))
        second.ctl(f"vault drill --all --as-of {yesterday} --sealing-key {self.sealing_key}")

        main.install()
        main.ctl(f"tenant create {TENANT}")
        # The intruder has the old sealing key, so the rebuilt site uses it only to open the vault's tenant keys.
        main.ctl("s3 sealing-key create new.key")
        main.start_gateway(main.dir / "new.key")
        second.grant("reader", "restore", "vault", to=main)
        refusal = main.ctl(f"vault restore archive --from vault.toml --as-of {yesterday} --prefix manual --yes", FAILED)
        self.assertRegex(refusal, "(?s)manual.* needs tenant key.*sealing-key merge")
        main.ctl(f"s3 sealing-key merge {self.sealing_key}")
        main.ctl("s3 encryption require --all --yes")
        for bucket in BUCKETS:
            main.ctl(f"vault restore {bucket} --from vault.toml --as-of {yesterday} --yes")
        self.assertEqual(Tenant(main, main.new_key()).latest(), latest)

        self.take_over(f"--as-of {yesterday} --without-access-keys")
        for stolen in [self.key, own_key]:
            self.assertEqual(error_of(Tenant(second, stolen).s3.list_buckets), "InvalidAccessKeyId")
        tenant = Tenant(second, second.new_key())
        self.assertEqual(tenant.state(), before)
        tenant.restic(f"restore latest --target {self.home}/restored")
        run(f"diff -r . {self.home}/restored", cwd=FILES)

    def try_certificates(self):
        """The vault refuses each certificate of the main site's authority, even without its firewall."""
        main, second = self.main, self.second
        second.open_firewall()
        holders = {"operator": "alice", "importer": "puller", "reader": "restore", "viewer": "monitor", "gateway": "s3"}
        for role, name in {**holders, "tenant": TENANT, "writer": TENANT, "meta": 1, "node": 1}.items():
            main.grant(role, name, "forged", address=f"{second.host}:{META}")
            # The intruder trusts both authorities, so it is the vault that ends the handshake.
            with open(main.dir / "forged/ca.crt", "a") as trusted:
                trusted.write((second.dir / "ca/ca.crt").read_text())
            self.assertIn("not of the peer's authority", main.ctl("vault status", FAILED, user="forged"))

    def destroy_objects(self):
        """Overwrites, deletes and purges all that the cluster allows, and lets the puller copy each step. Returns the intruder's key."""
        main = self.main
        main.grant("operator", "mallory", "mallory")
        key = main.new_key("--bypass")
        intruder = Tenant(main, key)
        intruder.s3.create_bucket(Bucket="ransom")
        for bucket in [*BUCKETS, "ransom"]:
            for name in [*intruder.keys(bucket), "READ-ME"]:
                intruder.put(bucket, name, os.urandom(5000))
        wait_for_points(self.second)
        for row in intruder.s3.list_object_versions(Bucket="archive")["Versions"]:
            named = {"Bucket": "archive", "Key": row["Key"], "VersionId": row["VersionId"]}
            intruder.s3.put_object_legal_hold(**named, LegalHold={"Status": "OFF"})
            error_of(intruder.s3.delete_object, **named, BypassGovernanceRetention=True)
        main.ctl("object rm --recursive share/ --yes", user="mallory")
        main.ctl("bucket rm backup --with-objects --yes", user="mallory")
        main.ctl(f"purge {TENANT} --yes", user="mallory")
        wait_for_points(self.second)
        # Only a delete marker and the two versions with COMPLIANCE retentions are left.
        self.assertEqual([self.second.json(f"vault points {bucket}")[0]["versions"] for bucket in ["archive", "share"]], [3, 0])
        return key


class Mistakes(TwoSites):
    def test_a_wrong_address_certificate_or_cluster_changes_nothing(self):
        main, second = self.main, self.second
        self.set_up_vault()
        main.ctl(f"bucket create share --profile {main.profile}")
        main.ctl("object put node-1/node.toml share/file")
        second.pull()
        state = lambda: (second.vault_status()["source"], second.json("vault points share"), second.json("approve"))
        before = state()
        main.grant("reader", "wrong", "wrong", to=second, address=f"{main.host}:9")
        # On a busy machine, a short time limit may already end the call to the vault.
        messages = (second.ctl(f"--timeout {seconds} vault follow wrong.toml --yes", FAILED) for seconds in [1, 5, 30])
        self.assertTrue(any(re.search(f"{main.host}:9.* answer", message) for message in messages))
        for issuer, role, address, cause in [
            (main, "reader", f"{main.host}:{NODE}", "a metadata server was expected"),
            (second, "reader", f"{main.host}:{META}", "UnknownIssuer|authority"),
            (main, "operator", None, "operator/wrong.* needs a reader"),
            (second, "reader", None, "this cluster itself"),
        ]:
            issuer.grant(role, "wrong", "wrong", to=second, address=address)
            self.assertRegex(second.ctl("vault follow wrong.toml --yes", FAILED), cause)
        self.assertIn("needs an importer", second.ctl("vault pull --from source.toml --once", FAILED))

        main.destroy()
        main.install()
        second.prepare_to_follow(main)
        self.assertIn(f"the vault follows cluster {before[0]}", second.pull(FAILED))
        self.assertIn("vault accept --source", second.ctl("vault status", PROBLEM))
        self.assertEqual(state(), before)


class Levels(TwoSites):
    def test_a_released_cluster_is_neither_source_nor_vault(self):
        """The variable RELEASED names the directory with the programs of a release before level 3."""
        old, new, follow = self.main, self.second, "vault follow source.toml --yes"
        old.path = f"{os.environ['RELEASED']}:{new.path}"
        old.install()
        old.path = new.path
        new.install()
        old.grant("reader", "vault", "source", to=new)
        new.grant("reader", "vault", "source", to=old)
        self.assertRegex(new.ctl(follow, FAILED), "0.3.0|level 3")
        self.assertIn("upgrade", old.ctl(follow, FAILED))
        old.restart()
        newest = new.json("upgrade status")["level"]
        self.assertRegex(new.ctl(follow, FAILED), "source is at level 2, and needs level 3.*upgrade finalize")
        self.assertRegex(old.ctl(follow, FAILED), f"vault is at level 2, and needs level {newest}.*upgrade finalize")
        old.retry("upgrade finalize --yes")
        for site in [new, old]:
            self.assertIn("no vault", site.ctl("vault status", FAILED))
        new.ctl(follow)


class Outages(WithTenant):
    def setUp(self):
        super().setUp()
        self.at_main.store_share()
        self.at_main.store_archive()
        self.second.pull()

    def read(self, key):
        return self.at_main.s3.get_object(Bucket="share", Key=key)["Body"].read()

    def test_a_restored_source_gets_its_lost_puts_back(self):
        main, second, lost = self.main, self.second, os.urandom(50_000)
        (main.dir / "backups").mkdir()
        main.ctl("meta backup-key backup.key")
        main.ctl("meta backup backups --key-file backup.key")
        for key in ["lost", "plan", "copy"]:
            self.at_main.put("share", key, lost)
        second.pull()
        points = second.json("vault points share")
        main.kill("meta-1")
        shutil.rmtree(main.dir / "meta-1/data")
        main.ctl("meta restore backups --key-file backup.key --server meta-1/meta.toml --yes")
        main.restart()
        main.start_gateway(self.sealing_key)
        self.at_main.put("share", "copy", b"newer")
        self.assertIn("restored", second.pull(FAILED))
        self.assertIn("vault accept --source", second.ctl("vault status", PROBLEM))
        self.assertEqual(second.json("vault points share"), points)

        second.open_firewall()
        second.grant("reader", "restore", "vault", to=main)
        self.assertIn("2 present objects", main.ctl("vault restore share --from vault.toml --dry-run"))
        main.ctl("protect longest-retention 30d --yes")
        self.assertIn("cut to 30 days", main.ctl("vault restore archive --from vault.toml --into other --dry-run"))
        main.ctl("vault restore share --from vault.toml --keep-newer --yes")
        self.assertEqual([self.read(key) for key in ["lost", "plan", "copy"]], [lost, lost, b"newer"])
        second.with_approval("vault accept --source")
        second.pull()
        self.take_over()
        self.assertEqual(self.at_second.state(), self.at_main.state())

    def test_the_locked_versions_of_a_replaced_source_come_back(self):
        main, second, restore = self.main, self.second, "vault restore archive --from vault.toml --lost-locks --yes"
        self.at_main.s3.put_object_tagging(Bucket="archive", Key="manual", Tagging={"TagSet": [{"Key": "added", "Value": "later"}]})
        second.pull()
        main.destroy()
        main.install()
        main.ctl(f"tenant create {TENANT}")
        main.start_gateway(self.sealing_key)
        second.prepare_to_follow(main)
        second.pull(FAILED)
        second.with_approval("vault accept --source")
        second.pull()
        self.assertIn("is gone despite", second.ctl("vault status", PROBLEM))

        second.open_firewall()
        second.grant("reader", "restore", "vault", to=main)
        self.assertEqual([main.json(restore)["objects"] for _ in range(2)], [2, 0])
        tenant = Tenant(main, main.new_key())
        found = [tenant.s3.get_object(Bucket="archive", Key=key)["Body"].read() for key in tenant.keys("archive")]
        self.assertEqual(found, [(FILES / name).read_bytes() for name in ["operators/protection/vault.md", "users/s3.md"]])

    def test_the_old_site_keeps_its_uncopied_puts_after_a_failback(self):
        main, second, uncopied = self.main, self.second, os.urandom(50_000)
        self.at_main.put("share", "uncopied", uncopied)
        self.at_main.put("archive", "manual", uncopied)
        main.kill()
        self.take_over()
        self.at_second.put("share", "meanwhile", os.urandom(10_240))
        self.at_second.put("archive", "manual", os.urandom(10_240))

        main.restart()
        main.prepare_to_follow(second)
        main.ctl("vault follow source.toml --yes")
        main.wait_until("following")
        [own] = main.json("vault points share")
        second.ctl("freeze --all")
        self.assertRegex(main.pull(), r" 20(\.\d)? KiB copied")
        main.ctl("vault take-over --final --from source.toml --yes")
        main.wait_until("serving")
        main.start_gateway(self.sealing_key)
        self.assertEqual(self.at_main.state(), self.at_second.state())
        main.grant("reader", "restore", "own")
        main.ctl(f"vault restore share --from own.toml --point {own['point']} --keep-newer --yes")
        self.assertEqual(self.read("uncopied"), uncopied)


class LargeObjects(TwoSites):
    def set_up_vault(self, **options):
        super().set_up_vault(**options)
        self.main.ctl(f"bucket create share --profile {self.main.profile}")
        self.second.pull()

    def put(self, size):
        (self.main.dir / "large").write_bytes(os.urandom(size))
        self.main.ctl("object put large share/large")

    def point_sizes(self):
        return [point["bytes"] for point in self.second.json("vault points share") if point["proven"]]

    def assert_served(self, file):
        self.second.with_approval("vault take-over")
        self.second.wait_until("serving")
        self.second.ctl("object get share/large large")
        self.second.run(f"cmp large {file}")

    def test_a_puller_that_is_killed_within_an_object_leaves_no_point(self):
        second = self.second
        self.set_up_vault()
        self.put(200_000_000)
        second.start_puller("--limit 2MB/s")
        eventually("the first bytes are stored", lambda: second.json("status", None)["space"]["used_bytes"] > 5_000_000)
        second.kill("puller")
        self.assertEqual(self.point_sizes(), [0])
        second.pull()
        self.assertEqual(self.point_sizes(), [200_000_000, 0])
        self.assert_served(self.main.dir / "large")

    def test_a_restore_keeps_a_put_that_overtakes_it(self):
        main, second = self.main, self.second
        self.set_up_vault()
        main.ctl("object put meta-1/meta.toml share/first")
        self.put(17_000_000)
        second.pull()
        main.ctl("object rm --recursive share/ --yes")
        second.open_firewall()
        second.grant("reader", "restore", "vault", to=main)
        # The small object needs no storage node.
        os.kill(second.pid("node-1"), signal.SIGSTOP)
        main.start("restore", "clusterctl --config alice.toml vault restore share --from vault.toml --keep-newer --yes")
        main.retry("object get share/first first")
        main.ctl("object put node-1/node.toml share/large")
        os.kill(second.pid("node-1"), signal.SIGCONT)
        self.assertEqual(main.processes["restore"].wait(DEADLINE_S), 0)
        main.ctl("object get share/large newer")
        main.run("cmp newer node-1/node.toml")

    def test_an_interrupted_check_passes_despite_a_new_bucket(self):
        second, verify = self.second, "vault verify --all --resume progress"
        self.set_up_vault()
        self.put(100_000)
        second.pull()
        os.kill(second.pid("node-1"), signal.SIGSTOP)
        second.start("verify", f"clusterctl --config alice.toml {verify}")
        eventually("the check has begun", (second.dir / "progress").exists)
        second.kill("verify")
        os.kill(second.pid("node-1"), signal.SIGCONT)
        self.main.ctl(f"bucket create later --profile {self.main.profile}")
        second.pull()
        self.assertEqual(second.json(verify)["bytes_read"], 100_000)

    def test_a_full_vault_keeps_its_points(self):
        self.set_up_vault(capacity="32MiB")
        for size in [10_000_000, 11_000_000]:
            self.put(size)
            self.second.pull()
        copied = shutil.copy(self.main.dir / "large", self.home)
        self.put(100_000_000)
        self.assertRegex(self.second.pull(FAILED), "share.*(full|space)")
        self.assertRegex(self.second.ctl("vault status", PROBLEM), "behind.*share")
        self.assertEqual(self.point_sizes(), [11_000_000, 10_000_000, 0])
        self.assert_served(copied)
