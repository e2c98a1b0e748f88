"""Operators follow docs/operators/protection/encryption.md. tests/tests/clusters/encryption.rs runs each class."""

import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import threading

from sites import DEADLINE_S, FAILED, NEEDS_APPROVAL, PROBLEM, TENANT, TwoSites, create_network, eventually, run
from tenant import Tenant, customer_key, error_of

ROTATE, STATUS, ERASE = "s3 sealing-key rotate --yes", "s3 sealing-key status", f"tenant erase {TENANT}"
BACKUP = "backups --key-file backup.key"
DRILL = f"meta drill {BACKUP} --scratch ."
OFFLINE = "offline salvage node-1/disk-0 node-1/disk-1 node-1/disk-2 --to saved"
NOT_FOUND = 3
# The exit status of grep.
NO_MATCH = 1


def setUpModule():
    create_network()


def read(tenant, key, bucket="files"):
    return tenant.s3.get_object(Bucket=bucket, Key=key, **customer_key(key))["Body"].read()


def contents(tenant):
    return {key: read(tenant, key) for key in tenant.keys("files")}


class WithKeys(TwoSites):
    def new_tenant(self, name=TENANT):
        """A tenant with an access key and the bucket `files`."""
        self.main.ctl(f"tenant create {name}")
        key = self.main.new_key(f"--tenant {name}")
        tenant = Tenant(self.main, key)
        tenant.s3.create_bucket(Bucket="files")
        return tenant, key

    def back_up(self):
        (self.main.dir / "backups").mkdir()
        self.main.ctl("meta backup-key backup.key")
        self.main.ctl(f"meta backup {BACKUP}")

    def census(self):
        [tenant] = self.main.json(f"--tenant {TENANT} s3 encryption status --count")["tenants"]
        return {name: quantity["versions"] for name, quantity in tenant["versions"].items() if quantity["versions"]}

    def assert_saved(self, path, body):
        self.assertTrue((self.main.dir / "saved" / TENANT / path).read_bytes() == body, path)


class Rotation(WithKeys):
    def test_a_released_cluster_gets_tenant_keys(self):
        """The variable RELEASED names the directory with the programs of 0.2."""
        main, today = self.main, self.main.path
        main.path = f"{os.environ['RELEASED']}:{today}"
        main.install()
        # Without `create`, the current program writes a file that 0.2 reads.
        run(f"clusterctl s3 sealing-key {main.dir}/own.key")
        main.start_gateway(shutil.copy(main.dir / "own.key", main.dir / "old.key"))
        main.give_sealing_key("own.key")
        tenant, _ = self.new_tenant()
        tenant.store_archive()
        before, scan = tenant.state()["archive"], read(tenant, "scan", "archive")

        main.path = today
        main.restart()
        main.start_gateway(None)
        self.assertIn("upgrade finalize", main.ctl(ROTATE, FAILED))
        main.retry("upgrade finalize --yes")
        self.assertIn("first rotation", main.ctl(STATUS, PROBLEM))
        main.give_sealing_key(self.sealing_key)
        self.assertIn("lacks", main.ctl(ROTATE, FAILED))
        main.give_sealing_key("own.key")
        with self.working(tenant):
            self.rotate_with_interruptions()
            self.rotate_with_approval()
        self.assertEqual(tenant.state()["archive"], before)
        self.assertEqual(main.json("s3 verify")["intact"], 1)

        legacy, retired, current = main.json(STATUS)["keys"]
        uses = [(key["state"], key["tenant_keys"], key["access_keys"]) for key in [legacy, retired, current]]
        self.assertEqual(uses, [("retired", 0, 0), ("retired", 0, 0), ("current", 1, 1)])
        for key, refusal in [(legacy, "only a legacy key opens"), (retired, "--early"), (current, "not retired")]:
            self.assertIn(refusal, main.ctl(f"s3 sealing-key rm {key['id']} --yes", FAILED))
        self.assertIn("only for a new cluster", main.ctl("s3 sealing-key rotation"))
        self.assertRegex(main.ctl(f"{ERASE} --yes", FAILED), "cannot be erased now.*archive")
        counted = self.census()["under_tenant_keys"]
        tenant.aws("s3 cp s3://archive/manual s3://archive/manual --sse AES256")
        self.assertEqual(self.census()["under_tenant_keys"], counted + 1)
        self.back_up()
        main.ctl(DRILL)
        self.abandon_a_rotation(current["id"])
        self.assertTrue(read(Tenant(main, main.new_key()), "scan", "archive") == scan)
        main.kill()
        main.ctl(f"{OFFLINE} --prefix scan")
        self.assert_saved("archive/scan", scan)

    @contextlib.contextmanager
    def working(self, tenant):
        """Meanwhile a client puts and reads encrypted objects. All of them must be readable at the end."""
        stop, stored = threading.Event(), {}

        def work():
            while not stop.wait(0.2):
                key, body = str(len(stored)), os.urandom(70_000)
                tenant.put("files", key, body, ServerSideEncryption="AES256")
                stored[key] = body
                self.assertTrue(read(tenant, key) == body, key)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            client = pool.submit(work)
            try:
                yield
            finally:
                stop.set()
        client.result()
        self.assertTrue(stored and contents(tenant) == stored)

    def copy_to_gateway(self):
        self.main.run("cp -p own.key s3.key.new")
        self.main.run("mv s3.key.new s3.key")

    def start_rotation(self):
        """Lets the command run until the gateway needs the file for the second time."""
        log = self.main.dir / "rotate.log"
        log.unlink(missing_ok=True)
        self.main.start("rotate", f"clusterctl --config alice.toml {ROTATE}")
        eventually("the last step has begun", lambda: "4/4" in log.read_text() or self.main.processes["rotate"].poll() is not None)

    def rotate_with_interruptions(self):
        main = self.main
        for _ in range(2):
            self.assertRegex(main.ctl(f"{ROTATE} --wait 0", FAILED), "copy .*own.key to .*s3")
        status = main.json(STATUS, PROBLEM)
        self.assertEqual((status["current"], len(status["keys"])), (None, 2))
        self.copy_to_gateway()
        self.start_rotation()
        main.kill("rotate")
        self.assertIn("continuing", main.ctl(f"{ROTATE} --wait 0", FAILED))
        self.copy_to_gateway()
        main.retry(STATUS)

    def rotate_with_approval(self):
        """The tenant has locks, so a second operator has to open its new wrap."""
        main = self.main
        main.ctl(f"{ROTATE} --wait 0", FAILED)
        self.copy_to_gateway()
        [request] = {main.json(ROTATE, NEEDS_APPROVAL)["request"]["request"] for _ in range(2)}
        main.give_sealing_key("old.key")
        self.assertIn("do not approve", main.ctl(f"approve {request} --yes", FAILED, user="bob"))
        self.assertIn("latest rotation", main.ctl(ROTATE, FAILED, user="bob"))
        main.give_sealing_key("own.key")
        main.approve()
        self.start_rotation()
        self.copy_to_gateway()
        self.assertEqual(main.processes["rotate"].wait(DEADLINE_S), 0)

    def abandon_a_rotation(self, current):
        """The only file with the new key is lost before the approval. That costs the access keys, but no object."""
        main = self.main
        main.give_sealing_key("s3.key")
        main.ctl(ROTATE, NEEDS_APPROVAL)
        main.ctl(f"approve {main.json('approve')[0]['request']} --reject")
        self.copy_to_gateway()
        eventually("the gateway lacks the key", lambda: main.json(STATUS, PROBLEM)["gateways"][0]["keys"] == [current])
        abandon = f"{ROTATE} --abandon {main.json(STATUS, PROBLEM)['current']}"
        self.assertIn("does not open 1 key", main.ctl(abandon, FAILED))
        main.ctl(f"{abandon} --skip-unreadable", NEEDS_APPROVAL)
        main.approve()
        main.ctl(f"s3 key rm {main.json('s3 key ls')[0]['id']}")
        self.assertEqual(main.json(STATUS)["current"], current)


class Erasure(WithKeys):
    def test_an_erasure_is_undone_and_then_made_final(self):
        main, second = self.main, self.second
        self.set_up_vault()
        main.start_gateway(self.sealing_key)
        (leaving, _), (staying, key) = self.new_tenant(), self.new_tenant("beaune")
        leaving.put("files", "plain", b"readable")
        self.require_encryption()
        for tenant in [leaving, staying]:
            tenant.put("files", "letter", os.urandom(100_000))
            tenant.put("files", "private/letter", b"secret")
        before, others = contents(leaving), contents(staying)
        self.back_up()
        second.pull()
        second.open_firewall()
        second.grant("reader", "restore", "vault", to=main)

        main.ctl("tenant erase nobody", NOT_FOUND)
        self.assertRegex(main.ctl(f"{ERASE} --dry-run"), "(?s)content of 2 versions.*READABLE: 1 version, 8 B, without encryption")
        self.erase(leaving)
        self.assertEqual(self.census(), {"without_key": 2, "unencrypted": 1})
        self.assertEqual(main.json("s3 tenant-key import --vault vault.toml"), {"added": 0, "present": 1, "erased": 1, "failures": []})
        self.assertIn("--undo", main.ctl("vault restore files --from vault.toml --into copy --dry-run"))
        main.with_approval(f"{ERASE} --undo --vault vault.toml")
        eventually("the key is back", lambda: not error_of(leaving.s3.get_object, Bucket="files", Key="letter"))
        self.assertEqual(contents(leaving), before)

        self.erase(leaving)
        self.make_final()
        self.assertEqual(contents(staying), others)
        second.with_approval("vault take-over")
        second.wait_until("serving")
        second.start_gateway(main.dir / "s3.key")
        self.assertEqual(contents(Tenant(second, key)), others)
        self.assertEqual(second.json(ERASE)["stage"], "sealing_keys_removed")
        second.with_approval(f"{ERASE} --undo --without-keys")
        second.ctl(f"s3 tenant-key renew {TENANT}")
        plan = second.json(f"{ERASE} --dry-run")
        self.assertEqual((plan["stage"], plan["earlier"]["stage"]), ("planned", "sealing_keys_removed"))
        run(f"clusterctl s3 sealing-key create {second.dir}/foreign.key")
        second.give_sealing_key("foreign.key")
        self.assertRegex(second.ctl(f"{ERASE} --dry-run"), "state is not known: .*lacks the cluster's sealing key")
        self.assertEqual(second.json(f"{ERASE} --dry-run")["earlier"]["stage"], "keys_removed")

    def require_encryption(self):
        main, put = self.main, "object put node-1/node.toml files/library"
        main.ctl(f"s3 encryption require {TENANT} --yes")
        self.assertIn("encrypt", main.ctl(put, FAILED))
        main.ctl(f"--tenant beaune {put}")
        main.ctl("s3 encryption require --all --yes")
        self.assertIn("still requires", main.ctl(f"s3 encryption require {TENANT} --off"))
        main.ctl(f"--tenant beaune {put}", FAILED)

    def erase(self, tenant):
        main = self.main
        request = main.json(f"{ERASE} --yes", NEEDS_APPROVAL)["request"]["request"]
        main.ctl(f"approve {request} --yes", FAILED)
        read(tenant, "letter")
        self.assertIn("content of 2 versions", main.ctl(f"approve {request} --yes", user="bob"))
        self.assertEqual(main.json(f"{ERASE} --dry-run")["stage"], "keys_removed")
        self.assertRegex(main.ctl(f"{ERASE} --yes"), "from .*: clusterctl s3 sealing-key rm")
        for key in ["letter", "private/letter"]:
            eventually("the gateway refuses", lambda: error_of(read, tenant=tenant, key=key) == "AccessDenied")
        self.assertEqual(read(tenant, "plain"), b"readable")

    def make_final(self):
        main, second, drill = self.main, self.second, f"vault drill --sealing-key {self.main.dir}/s3.key"
        main.ctl(DRILL)
        second.ctl(drill)
        first, later = sorted(main.json(ERASE)["sealing_keys"], key=lambda key: key not in self.sealing_key.read_text())
        for key in [first, later]:
            main.ctl(f"s3 sealing-key rm {key} --early --yes")
        self.assertIn("if no other copy", main.ctl(ERASE))
        for copy in ["--vault vault.toml", f"--backup {BACKUP} --scratch ."]:
            self.assertIn(first, main.ctl(f"{ERASE} --undo {copy}", FAILED))

        # The backup and the points from before the rotations need the removed key. New ones do not.
        self.assertIn(first, main.ctl(DRILL, FAILED))
        self.assertIn(first, second.ctl(drill, FAILED))
        main.ctl(f"meta backup {BACKUP}")
        second.pull()
        evidence = main.json(DRILL)
        self.assertEqual((evidence["erased_versions"], evidence["objects_decrypted"], second.json(drill)["erased"]), (2, 1, 2))
        self.assertIn("last rotation", second.ctl(f"vault drill --sealing-key {self.sealing_key}", FAILED))


class Recovery(WithKeys):
    def test_objects_come_back_with_their_keys(self):
        main = self.main
        main.install()
        main.start_gateway(self.sealing_key)
        main.ctl("s3 encryption require --all --yes")
        tenant, _ = self.new_tenant()
        main.ctl("tenant create beaune")
        main.new_key("--tenant beaune")
        self.back_up()
        # The second object fills exactly one stripe with its tags.
        for key, size in [("plan", 1_200_000), ("plan-full", 8 * 65_520)]:
            tenant.put("files", key, os.urandom(size))
        for key in ["plan-parts", "private/parts"]:
            tenant.put_in_parts("files", key, numbers=(1, 2))
        # An upload that has only a first part of a round size may have been interrupted.
        upload = tenant.s3.create_multipart_upload(Bucket="files", Key="cut")["UploadId"]
        tenant.s3.upload_part(Bucket="files", Key="cut", UploadId=upload, PartNumber=1, Body=bytes(5 << 20))
        self.assertEqual(main.json("s3 verify")["intact"], 1)
        renewed = main.json(f"s3 tenant-key renew {TENANT}")["id"]
        main.with_approval("tenant erase beaune")
        main.ctl(ROTATE)
        tenant.put("files", "renewed", os.urandom(50_000))
        main.ctl("s3 tenant-key export tenant.keys")
        before = contents(tenant)

        main.kill()
        shutil.rmtree(main.dir / "meta-1/data")
        self.salvage_offline(before, renewed)
        main.start_daemons("node-1")
        main.ctl(f"meta restore {BACKUP} --server meta-1/meta.toml --yes")
        main.restart()
        main.start_gateway(None)
        self.assertIn("--after-restore", main.ctl(STATUS, PROBLEM))
        self.assertIn("--after-restore", main.ctl(ROTATE, FAILED))
        self.assertIn("erase beaune", main.ctl(f"{ROTATE} --after-restore", FAILED))
        main.with_approval("tenant erase beaune")
        main.ctl(f"{ROTATE} --after-restore")
        main.ctl(STATUS)
        main.retry("salvage --prefix p --yes")
        self.assertRegex(main.ctl("salvage --yes", FAILED), f"(?s)files/cut[^\n]*end is unknown.*{renewed}.*tenant-key import")
        self.assertEqual(main.json("s3 tenant-key import --tenant-keys tenant.keys")["added"], 1)
        main.ctl("salvage --prefix renewed --yes")
        self.assertTrue(contents(tenant) == before)

    def salvage_offline(self, before, renewed):
        main, from_backup = self.main, f"{OFFLINE} --backup {BACKUP} --scratch ."
        self.assertIn("--tenant-keys", main.ctl(f"{OFFLINE} --prefix plan", FAILED))
        # The second run compares the files of the first.
        for _ in range(2):
            self.assertIn(" 1200000 ", main.ctl(f"{from_backup} --prefix plan"))
        self.assertIn(renewed, main.ctl(f"{from_backup} --prefix renewed", FAILED))
        main.ctl(f"{OFFLINE} --tenant-keys tenant.keys --prefix renewed")
        for key in ["plan", "plan-full", "plan-parts", "renewed"]:
            self.assert_saved(f"files/{key}", before[key])


class Services(WithKeys):
    def test_objects_of_the_library_come_back(self):
        main, second = self.main, self.second
        self.set_up_vault()
        main.start_gateway(self.sealing_key)
        main.ctl(f"s3 encryption require {TENANT} --yes")
        tenant, _ = self.new_tenant()
        tenant.s3.create_bucket(Bucket="examples")
        self.back_up()
        # The first example makes a put under the key `large`, and the second an upload under the name of its file.
        body = b"the salary of the mayor " * 50_000
        for name in ["letter", "other"]:
            (main.dir / name).write_bytes(body)
        main.grant("tenant", TENANT, "service", limits="--bucket examples --prefix l --preset backup")
        service = f"env CADOLE_CONFIG=service.toml {pathlib.Path(shutil.which('clusterctl')).parent}/examples"
        main.run(f"{service}/large_file letter")
        main.run(f"{service}/backup letter")
        self.assertIn("limited to", main.run(f"{service}/backup other", FAILED).stderr)
        tenant.aws(f"s3 cp --recursive s3://examples {self.home}/read")
        for key in ["large", "letter"]:
            self.assertTrue((self.home / "read" / key).read_bytes() == body, key)
        main.run("grep --recursive --files-with-matches salary meta-1 node-1", NO_MATCH)

        second.pull()
        self.assertEqual(second.json(f"vault drill --sealing-key {self.sealing_key}")["decrypted"], 2)
        main.kill()
        shutil.rmtree(main.dir / "meta-1/data")
        main.ctl(f"{OFFLINE} --backup {BACKUP} --scratch .")
        main.start_daemons("node-1")
        main.ctl(f"meta restore {BACKUP} --server meta-1/meta.toml --yes")
        main.restart()
        main.start_gateway(None)
        main.retry("salvage --yes")
        for key in ["large", "letter"]:
            self.assert_saved(f"examples/{key}", body)
            self.assertTrue(read(tenant, key, "examples") == body, key)
