"""Real programs, in the uses that need more than puts and gets. `Usual` needs only the packages of `cargo xtask test`."""

import os
import pathlib
import random
import shutil
import urllib.parse

from gateway import ENDPOINT, KEY, MIB, Case, eventually, exchange, new_key, operator
from servers import Gateway, certificate, directory, run, start


class Client(Case):
    def setUp(self):
        super().setUp()
        self.home = directory(self)

    def command(self, *words, key=KEY, **variables):
        """Runs a program that sees no settings of the machine or its user."""
        keys = {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1], "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}
        return run(*words, cwd=self.home, env={"PATH": os.environ["PATH"], "HOME": str(self.home), "LC_ALL": "C.UTF-8", **keys, **variables})

    def write(self, files):
        (self.home / "tree").mkdir(exist_ok=True)
        for name, data in files.items():
            (self.home / "tree" / name).write_bytes(data)

    def read(self, folder):
        return {file.name: file.read_bytes() for file in (self.home / folder).iterdir()}


class Usual(Client):
    def rclone(self, *words, key=KEY):
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENV_AUTH": "true", "ENDPOINT": ENDPOINT}
        return self.command("rclone", "--retries", "1", *words, key=key, **{f"RCLONE_CONFIG_C_{name}": value for name, value in remote.items()})

    def test_rclone_copies_a_file_with_a_backup_key(self):
        self.write({"k": b"bytes"})
        self.rclone("copy", "tree/k", f"c:{self.bucket}", key=new_key("--preset", "backup", "--bucket", self.bucket))
        self.assertEqual(self.get(), b"bytes")

    def test_rclone_lists_a_key_with_a_control_character(self):
        self.put("a\x03b")
        self.put("plain")
        self.assertEqual(len(self.rclone("lsf", f"c:{self.bucket}").splitlines()), 2)

    def test_aws_gets_objects_of_archive_classes(self):
        aws = lambda *words: self.command("aws", "--endpoint-url", ENDPOINT, "s3", *words)
        files, bucket = {name: name.encode() for name in ["GLACIER", "DEEP_ARCHIVE", "STANDARD_IA"]}, f"s3://{self.bucket}"
        for name, data in files.items():
            self.put(name, data, StorageClass=name)
        aws("cp", "--recursive", "--force-glacier-transfer", bucket, "copied")
        aws("sync", "--force-glacier-transfer", bucket, "synced")
        aws("cp", f"{bucket}/GLACIER", "single/")
        self.assertEqual([self.read(folder) for folder in ["copied", "synced", "single"]], [files, files, {"GLACIER": b"GLACIER"}])

    def test_s3cmd_restores_an_object_with_either_signature(self):
        host = urllib.parse.urlsplit(ENDPOINT).netloc
        self.put(StorageClass="GLACIER")
        for signature in [[], ["--signature-v2"]]:
            said = self.command("s3cmd", *signature, "--no-ssl", f"--host={host}", f"--host-bucket={host}", "restore", f"s3://{self.bucket}/k")
            self.assertIn(f"restore: 's3://{self.bucket}/k'", said)

    def test_s3cmd_signs_with_version_2(self):
        files, host = {"é +.txt": b"bytes", "large": random.randbytes(6 * MIB)}, urllib.parse.urlsplit(ENDPOINT).netloc
        self.write(files)
        s3cmd = ["s3cmd", "--signature-v2", "--no-ssl", f"--host={host}", f"--host-bucket={host}", f"--access_key={KEY[0]}", f"--secret_key={KEY[1]}"]
        self.command(*s3cmd, "--multipart-chunk-size-mb=5", "sync", "tree/", f"s3://{self.bucket}/")
        self.command(*s3cmd, "sync", f"s3://{self.bucket}/", "back/")
        self.assertTrue(self.read("back") == files)
        self.command(*s3cmd, "del", "--recursive", "--force", f"s3://{self.bucket}")
        self.assertEqual(self.keys(), [])

    def test_s3cmd_creates_and_publishes_with_its_default_region(self):
        host, bucket = urllib.parse.urlsplit(ENDPOINT).netloc, f"{self.bucket}-web"
        s3cmd = lambda *words: self.command("s3cmd", "--no-ssl", f"--host={host}", f"--host-bucket={host}", *words)
        self.write({"k": b"bytes"})
        s3cmd("mb", f"s3://{bucket}")
        self.assertIn(bucket, s3cmd("ls"))
        operator("bucket", "public", bucket, "--allow")
        s3cmd("put", "--acl-public", "tree/k", f"s3://{bucket}/")
        self.assertEqual(exchange("GET", f"/{bucket}/k").body, b"bytes")
        s3cmd("setacl", "--acl-private", f"s3://{bucket}/k")
        self.assertEqual(exchange("GET", f"/{bucket}/k").status, 403)


class Nightly(Client):
    def test_mc_publishes_a_folder_and_signs_chunks_for_any_region(self):
        address = ENDPOINT.replace("//", f"//{KEY[0]}:{KEY[1]}@")
        mc, folder = lambda *words: self.command("mc", "--quiet", *words, MC_HOST_c=address, MC_REGION="GRA"), f"c/{self.bucket}/open/"
        data = random.randbytes(MIB)
        self.write({"k": data})
        mc("cp", "tree/k", folder)
        operator("bucket", "public", self.bucket, "--allow")
        mc("anonymous", "set", "download", folder)
        self.assertIn("download", mc("anonymous", "get", folder))
        self.assertTrue(exchange("GET", f"/{self.bucket}/open/k").body == data)
        mc("anonymous", "set", "none", folder)
        self.assertEqual(exchange("GET", f"/{self.bucket}/open/k").status, 403)

    def test_mc_undoes_a_delete(self):
        mc = lambda *words: self.command("mc", "--quiet", *words, MC_HOST_c=ENDPOINT.replace("//", f"//{KEY[0]}:{KEY[1]}@"))
        self.set_versioning()
        folder = f"c/{self.bucket}/tree/"
        for generation in [b"old", b"new"]:
            files = {"a": generation, "b é+": generation * 2, "large": generation * 7 * MIB}
            self.write(files)
            mc("cp", "--recursive", "tree/", folder)
        mc("rm", "--recursive", "--force", folder)
        self.assertEqual(self.keys(), [])
        mc("undo", "--recursive", "--force", folder)
        mc("mirror", folder, "back")
        self.assertTrue(self.read("back") == files)
        versions = self.s3.list_object_versions(Bucket=self.bucket)
        self.assertEqual((len(versions["Versions"]), versions.get("DeleteMarkers")), (6, None))

    def test_s5cmd_moves_keys_with_spaces_and_plus_signs(self):
        s5cmd = lambda *words: self.command("s5cmd", "--endpoint-url", ENDPOINT, *words)
        files, bucket = {"a b": b"space", "a+b": b"plus", "é %2B": b"accent", "large": random.randbytes(11 * MIB)}, f"s3://{self.bucket}"
        self.write(files)
        s5cmd("cp", "--part-size", "5", "tree/", f"{bucket}/first/")
        s5cmd("mv", f"{bucket}/first/*", f"{bucket}/second/")
        s5cmd("sync", f"{bucket}/second/*", "back/")
        self.assertTrue(self.read("back") == files)
        s5cmd("rm", f"{bucket}/second/*")
        self.assertEqual(self.keys(), [])

    def test_the_sdk_for_javascript(self):
        variables = {name: os.environ[name] for name in ["ENDPOINT", "ACCESS_KEY", "SECRET_KEY", "NODE_PATH"]}
        self.command("node", pathlib.Path(__file__).with_name("sdk.js"), self.bucket, **variables)

    def test_pgbackrest_restores_a_database(self):
        home, key = self.home, new_key("--preset", "backup", "--bucket", self.bucket)
        # PostgreSQL refuses to run as root.
        user = {"user": "nobody"} if os.geteuid() == 0 else {}
        if user:
            shutil.chown(home, **user)
        servers = sorted(pathlib.Path("/usr/lib/postgresql").glob("*/bin/postgres"))
        self.assertTrue(servers, "PostgreSQL is missing: `cargo xtask nightly` installs it")
        (home / "empty.conf").touch()
        settings = {
            "config": home / "empty.conf", "stanza": "main", "pg1-path": home / "data", "pg1-socket-path": home, "lock-path": home,
            "spool-path": home, "log-level-file": "off", "start-fast": "y",
            "repo1-type": "s3", "repo1-path": "/repo", "repo1-s3-bucket": self.bucket, "repo1-s3-region": "us-east-1", "repo1-s3-uri-style": "path",
            "repo1-s3-endpoint": f"localhost:{Gateway(self, https=True).port}", "repo1-storage-ca-file": shutil.copy(certificate()[0], home),
            "repo1-s3-key": key[0], "repo1-s3-key-secret": key[1], "repo1-bundle": "y", "repo1-retention-full": 1,
        }
        variables = {f"PGBACKREST_{name.upper().replace('-', '_')}": str(value) for name, value in settings.items()}
        options = {"cwd": home, "env": {"PATH": "/usr/bin:/bin", "PGDATA": str(home / "data"), "PGHOST": str(home), **variables}, **user}
        postgres = lambda name, *words: run(str(servers[-1].with_name(name)), *words, **options)
        sql = lambda text: postgres("psql", "--no-align", "--tuples-only", "--command", text, "postgres").strip()

        def serve():
            archive = ["--archive_mode=on", "--archive_command=pgbackrest archive-push %p", "--hot_standby=off", "--log_min_messages=panic"]
            server = start(self, str(servers[-1]), "--listen_addresses=", "-k", home, *archive, **options)
            state = home / "data/postmaster.pid"
            eventually("PostgreSQL is ready", lambda: state.exists() and "ready" in state.read_text() and not (home / "data/recovery.signal").exists())
            return server

        postgres("initdb", "--no-sync")
        server = serve()
        run("pgbackrest", "stanza-create", **options)
        sql("create table deeds as select generate_series(1, 100000) as number")
        for kind in ["full", "full", "incr"]:
            sql("insert into deeds values (0)")
            run("pgbackrest", "backup", f"--type={kind}", **options)
        server.terminate()
        server.wait()
        shutil.rmtree(home / "data")
        run("pgbackrest", "restore", **options)
        server = serve()
        self.assertEqual(sql("select count(*), sum(number) from deeds"), "100003|5000050000")
        server.terminate()
        server.wait()
