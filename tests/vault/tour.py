"""Operators type each command of a released `clusterctl` with `--json`. The outputs go to the file that STEPS names.

released_commands.py takes the tour with the released and with the current programs. Each step states its exit status.
"""

import datetime
import json
import os
import pathlib
import shutil

from release import VERSION
from sites import FAILED, META, NEEDS_APPROVAL, PROBLEM, SECOND_NODE, TENANT, TwoSites, create_network, eventually
from tenant import Tenant

NOT_FOUND = 3
CANNOT_STOP = 5
BACKUP = "backups --key-file backup.key"
DISKS = "node-1/disk-0 node-1/disk-1 node-1/disk-2"
# These commands have the given noun in front from 0.4.0 on.
NOUNS = {**dict.fromkeys(["freeze", "thaw", "incident", "restore", "purge"], "tenant"), "undelete": "object", "salvage": "meta"}


def setUpModule():
    create_network()


def now():
    return datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")


def as_released(line):
    """The line with the name that the help of the release has for its command."""
    noun = NOUNS.get(line.split()[0])
    return f"{noun} {line}" if noun and VERSION >= (0, 4, 0) else line


def documents(text):
    """Some commands print several JSON documents."""
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        text = text[end:]
        yield document


class Tour(TwoSites):
    def step(self, line, status=0, site=None, user="alice"):
        """Records the output of a command, and returns its last document."""
        line = as_released(line)
        done = (site or self.main).run(f"clusterctl --config {user}.toml --json {line}", status)
        output = list(documents(done.stdout))
        self.recorded.append({"line": line, "output": output, "has_result": bool(output) and done.returncode not in [FAILED, NOT_FOUND]})
        return output[-1] if output else None

    def steps(self, *lines, **options):
        for line in lines:
            self.step(line, **options)

    def wait_for_disks(self, site, count):
        eventually("the disks are up", lambda: [disk["health"] for disk in site.json("disk ls")] == ["up"] * count)

    def test_all_commands(self):
        self.recorded = []
        self.began = now()
        self.main.install()
        self.second.install()
        self.names()
        self.objects()
        self.gateway()
        if VERSION >= (0, 4, 0):
            self.public_access()
            self.profiles()
        self.locks()
        self.incident()
        self.keys()
        self.vault()
        self.reports()
        self.tasks()
        self.protection()
        self.recovery()
        self.add_node()
        if VERSION >= (0, 4, 0):
            self.devices()
            self.maintenance()
            self.recoding()
        self.hardware()
        self.metadata_servers()
        pathlib.Path(os.environ["STEPS"]).write_text(json.dumps(self.recorded))

    def names(self):
        self.steps("profile create copies --k 1 --m 1 --failure-domain disk", site=self.second)
        self.steps(f"tenant create {TENANT}", "tenant create beaune", "tenant create empty", "tenant rm empty")
        self.step(f"tenant quota {TENANT} --bytes 1TB --objects 100000")
        self.step(f"tenant limit {TENANT} --requests 5000 --bytes 1GB --deleted-bytes 1TB --deleted-versions 100000")
        self.steps(f"tenant alarm {TENANT} 50", f"tenant alarm {TENANT}", f"tenant limit {TENANT}")
        for bucket in ["files", "locked", "empty"]:
            self.step(f"bucket create {bucket} --profile {self.main.profile}")
        # This limit is null until the leader has looked at the reports of the disks.
        eventually("the leader knows the free space", lambda: all(row["deleted_bytes_max"] for row in self.main.json("tenant ls")))
        self.steps("bucket quota files --bytes 1GB --objects 1000", "bucket rm empty", "profile ls", "tenant ls", "bucket ls")

    def objects(self):
        (self.main.dir / "folder").mkdir()
        (self.main.dir / "folder/plan").write_bytes(os.urandom(200_000))
        self.steps("object put folder/plan files/plan --content-type text/plain --meta a=b", "object put -r folder files/folder/")
        self.steps("object get files/plan plan", "object get -r files/folder/ copies", "object ls files/", "object ls -r files/")
        self.steps("object stat files/plan", "object explain files/plan", "object rm files/plan", "object rm -r files/folder/ --yes")
        self.step("object stat files/plan", NOT_FOUND)
        self.steps("undelete files/plan --dry-run", "undelete files/plan --yes")

    def gateway(self):
        self.main.start_gateway(self.sealing_key)
        key = self.step("s3 key add")
        self.tenant = Tenant(self.main, (key["id"], key["secret"]))
        self.tenant.store_share()
        self.tenant.put("files", "secret", os.urandom(100_000), ServerSideEncryption="AES256")
        self.tenant.put_in_parts("files", "private/scan", numbers=[1])
        self.steps("bucket expiry share", "bucket expiry share --remove tmp", "s3 verify")
        source = f'endpoint = "{self.main.endpoint}"\nca = "../https.crt"\naccess_key = "{key["id"]}"\nsecret_key = "{key["secret"]}"\n'
        (self.main.dir / "import.toml").write_text(source)
        self.steps("import s3 import.toml share --into imported --dry-run", "import s3 import.toml share --into imported --yes")

        other = self.step("s3 key add --preset backup --bucket files --prefix a --description nightly --days 90")["id"]
        self.steps(f"s3 key limit {other} --deleted-bytes 1GB --deleted-versions 9 --then freeze", f"s3 key suspend {other}", "s3 key ls")
        self.steps(f"s3 key resume {other}", f"s3 key rm {other}")
        member = self.step(f"portal invite {TENANT} Camille --role administrator --url https://portal.test")["id"]
        self.steps("portal members", f"portal revoke --since {self.began} --dry-run", f"portal remove {TENANT} {member}")
        self.step(f"portal revoke --since {self.began} --yes")

    def public_access(self):
        """The bucket `share` stays public, so that later listings and plans have its public part."""
        self.steps("bucket public files --allow", "bucket public files --withdraw", "bucket public share --allow")
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::share/open/*"}
        self.tenant.s3.put_bucket_policy(Bucket="share", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        self.steps("bucket public share", "bucket ls")

    def profiles(self):
        """A larger failure domain needs another node. The main site has to keep a single one until its recovery."""
        second = self.second
        second.add_node(2, SECOND_NODE, 1)
        self.wait_for_disks(second, 5)
        self.step("profile create spare --k 1 --m 1 --failure-domain disk", site=second)
        change = "profile set spare --failure-domain node"
        self.steps(f"{change} --dry-run", f"{change} --yes", site=second)
        # The change moves slots, and the profile can be removed only afterwards. So the tour records the removal of another one.
        second.retry("profile rm spare --yes")
        self.steps("profile create unused --k 1 --m 1 --failure-domain disk", "profile rm unused --yes", site=second)

    def locks(self):
        self.steps("lock bucket locked --mode governance --for 1d --longest 30d --yes", "lock show locked", "object put plan locked/plan")
        self.steps("lock retain locked/plan --mode governance --for 2d --yes", "lock hold locked/plan --yes", "lock show locked/plan")
        self.steps("lock lift locked/plan --yes", "lock clear locked/plan --yes")

    def incident(self):
        before = now()
        self.tenant.s3.delete_object(Bucket="share", Key="plan")
        self.tenant.s3.delete_bucket_cors(Bucket="share")
        self.steps(f"freeze {TENANT}", f"incident {TENANT} --since {self.began}", "protect")
        self.steps("status", "health", status=PROBLEM)
        self.steps(f"restore {TENANT} --as-of {before} --dry-run", f"restore {TENANT} --as-of {before} --yes", f"thaw {TENANT}")
        self.steps(f"incident {TENANT} --close", f"purge {TENANT} --dry-run", f"purge {TENANT} --yes")

    def keys(self):
        self.steps("s3 sealing-key legacy.key", "s3 sealing-key create other.key", "s3 encryption require beaune --yes")
        self.steps(f"s3 tenant-key renew {TENANT}", "s3 encryption status --count")
        self.step("s3 sealing-key rotate --yes", NEEDS_APPROVAL)
        self.main.approve()
        self.steps("s3 sealing-key rotate --yes", "s3 sealing-key ls")
        retired = [key["id"] for key in self.step("s3 sealing-key status")["keys"] if key["state"] == "retired"]
        self.steps(f"s3 sealing-key rm {retired[-1]} --early --yes", f"s3 sealing-key merge {self.sealing_key}")
        self.steps("s3 tenant-key export tenant.keys", "s3 tenant-key import --tenant-keys tenant.keys")

    def vault(self):
        second = self.second
        second.prepare_to_follow(self.main)
        second.open_firewall()
        second.grant("reader", "restore", "vault", to=self.main)
        self.step(f"vault follow source.toml --profile {second.profile} --daily-budget 1TB --daily-versions 9999 --yes", site=second)
        second.wait_until("following")
        self.step("vault pull --from source.toml --once", site=second, user="importer")
        self.steps("vault verify --all", f"vault drill --sealing-key {self.main.dir}/s3.key", "vault status --all", site=second)
        self.steps("vault points files", "vault audit", f"vault accept {TENANT} --alarm-percent 50 --yes", site=second)
        self.steps("status", "health", status=None, site=second)
        restore = "vault restore share --from vault.toml --into restored"
        self.steps("vault status", f"{restore} --dry-run", f"{restore} --yes", "vault forget vault-second")
        self.steps("vault take-over --dry-run", "vault take-over --yes", site=second)
        second.kill()

    def reports(self):
        self.steps("node ls", "disk ls", "group ls", "energy", "usage", "usage --buckets", "upgrade status", "upgrade finalize --yes")
        self.steps("can-stop meta 1", "can-stop node 1", "can-stop rack a", status=CANNOT_STOP)
        self.steps("whatif --fail disk=1", "whatif --fail node=1", "whatif --add node", "prove --report proof.json", "prove verify proof.json")
        self.step(f"bench mixed --size 8KiB -n 40 --objects 4 --verify --bucket files --server-pid {self.main.pid('node-1')}")

    def tasks(self):
        self.steps("bucket rm imported --with-objects --dry-run", "bucket rm imported --with-objects --yes")
        self.steps("tenant rm beaune --with-objects --dry-run", "scrub start --dry-run")
        task = self.step("scrub start --deep --limit 1KB/s --no-wait --yes")["task"]["id"]
        self.steps(f"task pause {task}", f"task show {task}", f"task limit {task} 2KB/s", "task ls", "scrub status")
        self.steps(f"task resume {task}", f"task cancel {task}")

    def protection(self):
        for setting in ["grace 8d", "full-disks refuse-writes", "longest-retention 400d", "grants"]:
            self.step(f"protect {setting} --yes")
        self.steps("protect release-time --yes", "protect set-time-back --yes", status=FAILED)
        self.main.grant("tenant", "beaune", "beaune")
        self.steps("cert revoke beaune/tenant-beaune.crt --yes", "cert revoke-all tenant/beaune --yes", "cert revoked", "cert revoked --holders")
        self.main.new_key("--tenant beaune")
        self.steps("protect two-persons --yes", "tenant erase beaune --dry-run")
        for line, answer in [("protect grace 1d", "--reject"), ("tenant erase beaune", ""), ("protect two-persons --off", "")]:
            self.step(f"{line} --yes", NEEDS_APPROVAL)
            [pending] = self.step("approve")
            self.step(f"approve {pending['request']} {answer} --yes", user="bob")
        self.steps("tenant erase beaune --dry-run", "audit ls", "audit ls --calls", "audit export", "audit verify")

    def recovery(self):
        main = self.main
        (main.dir / "backups").mkdir()
        self.steps("meta backup-key backup.key", f"meta backup {BACKUP}", f"meta drill {BACKUP} --scratch .", "object put plan files/late")
        main.kill()
        self.steps(f"offline list {DISKS}", f"offline check {DISKS}", "offline extract node-1/disk-0 --all --to shards")
        self.steps(f"offline salvage {DISKS} --prefix late --dry-run", f"offline salvage {DISKS} --prefix late --to saved")
        main.start_daemons("node-1")
        self.steps("meta recover --server meta-1/meta.toml --dry-run", "meta recover --server meta-1/meta.toml --yes")
        shutil.rmtree(main.dir / "meta-1/data")
        self.steps(f"meta restore {BACKUP} --server meta-1/meta.toml --dry-run", f"meta restore {BACKUP} --server meta-1/meta.toml --yes")
        main.restart()
        main.retry("prove")
        self.steps("salvage --prefix late --dry-run", "salvage --prefix late --yes")

    def add_node(self):
        self.main.add_node(2, SECOND_NODE, 3)
        self.wait_for_disks(self.main, 6)

    def devices(self):
        """A copy of sysfs describes the file system of the site as a disk in the bay of an enclosure."""
        sysfs = self.main.dir / "sys"
        device = sysfs / "block/sdb/device"
        bay = sysfs / "class/enclosure/0:0:9:0/Slot 03"
        for directory in [device, bay, sysfs / "dev/block"]:
            directory.mkdir(parents=True)
        (device / "model").write_text("ST12000NM002G\n")
        (device / "vpd_pg80").write_bytes(b"\0\0\0\x06ZL2ABC")
        (device / "enclosure_device:Slot 03").symlink_to(bay)
        (bay / "locate").write_text("0\n")
        number = sysfs.stat().st_dev
        (sysfs / f"dev/block/{os.major(number)}:{os.minor(number)}").symlink_to(device.parent)
        self.main.kill("node-2")
        self.main.launch(f"set node-2 node.sysfs='{sysfs}'")
        self.main.start_daemons("node-2")
        self.main.retry("disk locate 4 --off")
        self.wait_for_disks(self.main, 6)
        self.steps("disk locate 4", "disk show 4", "disk ls")

    def maintenance(self):
        self.steps("maintenance start node 2 --for 1h --reason fans --force", "maintenance ls", "node ls", "maintenance end node 2")
        self.steps("node confirm 2", "node limit --repairs 200MB/s --moves 100MB/s", "node limit", "node limit --reset")

    def recoding(self):
        prices = "--disk-price 300 --node-price 5000 --kwh-price 0.2 --carbon-per-tb 20 --carbon-per-kwh 50"
        self.step(f"plan --data 1.8PB --objects 1e8 --racks 6 --disk-size 20TB --growth 15 --vault-days 30 {prices}")
        # This profile fits on the first node, so the second one can be removed later.
        self.steps("profile create copies --k 1 --m 2 --failure-domain disk", "bucket set share --profile copies")
        self.step("recode --bucket files --to copies --dry-run")
        task = self.step("recode --bucket files --to copies --no-wait --yes")["task"]["id"]
        self.steps(f"task show {task}", f"task cancel {task}")

    def hardware(self):
        slowly = "--limit 1KB/s --no-wait --yes"
        self.steps("rebalance --dry-run", f"rebalance {slowly}", "rebalance pause", "rebalance status", "rebalance resume", "rebalance cancel")
        for part in ["node", "disk"]:
            self.steps(f"{part} drain 1 --dry-run", f"{part} drain 1 {slowly}", f"{part} undrain 1")
        self.steps("disk replace 1 --new 4 --dry-run", "disk fail 6 --dry-run", "disk fail 6 --reason noisy --yes", "node drain 2 --yes")
        self.main.launch("set meta-1 meta.suspect_after_ms=2000 meta.down_after_ms=3000")
        self.main.restart("node-1")
        eventually("the drained node is down", lambda: self.main.json("node ls")[1]["health"] == "down")
        self.step("node rm 2 --yes")

    def metadata_servers(self):
        self.steps(f"meta add 2={self.main.add_meta(2, META + 10)}", "meta ls", "meta lead 1", "meta rm 2")
        self.main.kill()
        shutil.rmtree(self.main.dir / "meta-1/data")
        self.main.start_daemons("meta-1")
        self.step(f"meta bootstrap 1={self.main.host}:{META}")
