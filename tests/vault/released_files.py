"""The current programs use the vault and the records that a release wrote. tests/tests/clusters/released runs each class."""

import http.client
import os
import re
import shutil
import urllib.parse

from archive import CURRENT, DAY_MS, METAS, NODES, RELEASED, WithArchives, s3_versions, sha256, stored_buckets, unpack
from release import VERSION
from sites import FAILED, create_network, eventually, run

BACKUP_KEY = "--key-file ../records/backup.key"
TENANT_KEYS = "--tenant-keys ../records/tenant-keys"
INVITATION_MS = 7 * DAY_MS


def setUpModule():
    create_network()


class Vault(WithArchives):
    def test_the_vault_continues_its_copy_and_takes_over(self):
        unpack(self.home, "cluster", "vault")
        source = self.site("cluster", RELEASED)
        vault = self.site("cluster/vault", CURRENT)
        vault.start(*METAS, *NODES)
        vault.wait_until_readable()
        self.assertEqual(vault.json("vault verify --all")["buckets"], len(stored_buckets()))
        drill = vault.json("vault drill --all --sealing-key s3-1/sealing.key")
        self.assertEqual((drill["tenant_keys"], drill["decrypted"]), (3, 5))
        vault.retry("upgrade finalize --yes")

        source.start(*METAS, *NODES)
        source.wait_until_readable()
        (source.dir / "later").write_bytes(os.urandom(300_000))
        source.ctl("object put later files/later")
        pulled = vault.json("vault pull --from ../reader.toml --once", user="importer")
        self.assertEqual(pulled["bytes_copied"], 300_000, "only the new object is copied")
        source.stop()

        vault.ctl("vault take-over --yes")
        eventually("the vault serves", lambda: vault.json("vault status", None)["phase"] == "serving")
        vault.start("s3-1")
        vault.compare_objects()
        vault.ctl("object get files/later later")
        self.assertEqual(sha256(vault.dir / "later"), sha256(source.dir / "later"))
        if VERSION >= (0, 4, 0):
            vault.check_tombstone()


class Records(WithArchives):
    def test_the_records_of_operators_stay_usable(self):
        unpack(self.home, "cluster", "records")
        site = self.site_at_its_date()
        self.verify_proof(site)
        self.salvage_with_exported_keys(site)
        greeting = site.start_dev()
        site.wait_until_readable()
        self.find_invitation(site)
        self.assertEqual(site.json(f"s3 tenant-key import {TENANT_KEYS}")["present"], 3)
        # The full backup comes first. The times in the names may be equal.
        backups = sorted((self.home / "records/backups").iterdir(), key=lambda path: path.suffix)
        drills = [site.json(f"meta drill {backup} {BACKUP_KEY} --scratch .") for backup in backups]
        self.assertEqual([(drill["keys_opened"], drill["encrypted_versions"]) for drill in drills], [(True, 5), (True, 6)])
        self.mix_portals(site, re.search(r"http://\S+/development\S+", greeting)[0])
        site.stop()
        self.restore(site)
        if VERSION >= (0, 4, 0):
            # The backups have the open upload and the tombstone, but not the recoding. The upgrade is not finalized.
            site.run_s3_tests("Completion")
            site.check_tombstone()
            self.assertNotIn("recode", [task["kind"] for task in site.json("task ls")])

    def verify_proof(self, site):
        self.assertEqual(site.json("prove verify ../records/proof.json --ca ca/ca.crt")["report"]["verdict"], "passed")
        text = (self.home / "records/proof.json").read_text()
        (site.dir / "changed.json").write_text(text.replace('"racks": 1', '"racks": 2'))
        self.assertIn("signature", site.ctl("prove verify changed.json --ca ca/ca.crt", FAILED).stderr)

    def salvage_with_exported_keys(self, site):
        disks = " ".join(f"{node}/disk-0" for node in NODES)
        site.ctl(f"--tenant demo offline salvage {disks} --bucket encrypted --to saved {TENANT_KEYS}")
        # The smallest objects lie in the metadata, and have no shards.
        stored = {row["key"]: row["sha256"] for row in s3_versions() if row["bucket"] == "encrypted" and row["size"] > 4096}
        self.assertEqual({path.name: sha256(path) for path in (site.dir / "saved/demo/encrypted").iterdir()}, stored)

    def find_invitation(self, site):
        """The invitation is listed, and ends a week after its record in the audit log."""
        records = site.json("audit ls --last 100")
        [record] = [record for record in records if '"dijon": invite "Accueil", as administrator' in record["detail"]]
        site.ctl("audit verify")
        [invitation] = site.json("portal members dijon")["invitations"]
        self.assertEqual(invitation["name"], "Accueil")
        # The end comes from the clock of `clusterctl`, a moment before the cluster made the record.
        self.assertAlmostEqual(invitation["expires_ms"], record["time_ms"] + INVITATION_MS, delta=10_000)

    def mix_portals(self, site, link):
        """A portal of each version works with a gateway of the other one."""
        for name in ["portal", "s3-1"]:
            run(f"cadoled dev --dir {site.dir} kill {name}")
        for number, (portal, gateway) in enumerate([(RELEASED, CURRENT), (CURRENT, RELEASED)]):
            site.start("s3-1", programs=gateway)
            site.start("portal", programs=portal)
            administrator = Administrator(link)
            administrator.create_bucket(f"from-portal-{number}")
            self.assertIn(f"from-portal-{number}", site.ctl("bucket ls").stdout)
            administrator.open_all_pages()
            site.stop("portal", "s3-1")

    def restore(self, site):
        """All metadata is lost. The incremental backup builds on the full one."""
        for meta in METAS:
            shutil.rmtree(site.dir / meta / "data")
        site.start(*METAS[1:], *NODES)
        site.ctl(f"meta restore ../records/backups {BACKUP_KEY} --server meta-1/meta.toml --yes")
        site.stop(*NODES)
        site.start(METAS[0], *NODES)
        site.wait_until_readable()
        # This object was put after the last backup.
        site.retry("salvage --prefix while-node-3-was-down --yes")
        site.start("s3-1")
        site.compare_objects()


class Administrator:
    """A person who has signed in at the portal with a link of `cadoled dev`."""

    def __init__(self, link):
        self.host = urllib.parse.urlsplit(link).netloc
        self.cookies = {}
        self.home, _ = self.open(link)

    def open(self, url, form=None):
        """Follows redirects. Returns the path and the text of the last page."""
        path = url.removeprefix(f"http://{self.host}")
        headers = {"Cookie": "; ".join(map("=".join, self.cookies.items())), "Content-Type": "application/x-www-form-urlencoded"}
        connection = http.client.HTTPConnection(self.host)
        connection.request("POST" if form else "GET", path, form and urllib.parse.urlencode(form), headers)
        response = connection.getresponse()
        text = response.read().decode()
        self.cookies.update(line.partition(";")[0].split("=", 1) for line in response.headers.get_all("Set-Cookie", []))
        if response.status == 303:
            return self.open(urllib.parse.urljoin(path, response.headers["Location"]))
        assert response.status == 200, f"{path}: {response.status} {text}"
        return path, text

    def open_all_pages(self):
        """Opens each page of the tenant to which the overview links."""
        paths = set(re.findall(rf'href="({self.home}[^"?#]+)"', self.open(self.home)[1]))
        assert f"{self.home}buckets" in paths, paths
        for path in sorted(paths):
            assert self.open(path)[0] == path, f"{path} leads elsewhere"

    def create_bucket(self, name):
        path, text = self.open(f"{self.home}buckets/new")
        hidden = dict(re.findall(r'name="(csrf|form)" value="([^"]*)"', text))
        self.open(path, {**hidden, "name": name, "protection": "plain"})
