"""The effects of the forms, their limits, and the handling of hostile text."""

import concurrent.futures
import csv
import io
import json
import re
import signal
import unittest

from botocore.exceptions import ClientError

from harness import S3, eventually, moment, s3, site, unique
from visitor import Visitor

HOSTILE = "=1+1 \"'></textarea><script>x</script>$(false)`false`\\"


def client(key):
    return s3(key["key-id"], key["secret"])


class Forms(unittest.TestCase):
    def setUp(self):
        self.tenant = site().new_tenant(unique("1e5"))
        self.person = Visitor.invited(self.tenant, "administrator", HOSTILE)
        self.person.new_bucket()

    def operator(self, *words):
        return site().json("--tenant", self.tenant, *words)

    def nextcloud(self, key):
        """The settings as PHP reads them."""
        (site().dir / "storage.config.php").write_text(key["nextcloud"])
        return json.loads(site().run("php", "-r", "require 'storage.config.php'; echo json_encode($CONFIG);"))["objectstore"]["arguments"]

    def test_a_hangup_does_not_end_the_portal(self):
        site().processes["portal"].send_signal(signal.SIGHUP)
        self.person.get("keys").expect()
        self.assertIsNone(site().processes["portal"].poll())

    def test_names_stay_text_in_pages(self):
        key, before = self.person.new_key(description=HOSTILE + "\u202e", days=1), moment()
        client(key).put_object(Bucket="files", Key=HOSTILE, Body=b"x")
        pages = [self.person.get(path) for path in ["", "keys", "people", "history", f"keys/remove?id={key['key-id']}"]]
        pages.append(self.person.post("people/invite", name=HOSTILE, role="member"))
        pages.append(self.person.post("emergency/preview", **before, mode="remove"))
        for page in pages:
            # The header has the person's name once.
            self.assertGreater(page.expect().text.count(HOSTILE), 1, page.url)
            self.assertNotIn("script", page.tags)
            self.assertNotIn("\u202e", page.body)
            self.assertNotIn(key["secret"], page.body)

    def test_names_stay_text_in_settings(self):
        old = self.operator("s3", "key", "add", "--preset", "backup", "--bucket", "files", "--prefix", HOSTILE)
        key = self.person.post("keys/replace", id=old["id"], days=30).expect().fields
        printed = site().run("sh", "-ec", f'{key["restic"]}\nprintenv RESTIC_REPOSITORY\nprintf %s, {key["rclone-check"]}')
        self.assertEqual(printed, f"s3:{S3}/files/{HOSTILE}restic\nrclone,lsf,cadole:files/{HOSTILE},")
        self.assertEqual(self.nextcloud(key)["objectPrefix"], f"{HOSTILE}urn:oid:")

    def test_the_ready_settings_work(self):
        key = self.person.new_key()
        (site().dir / "rclone.conf").write_text(key["rclone"])
        script = f"""export RESTIC_PASSWORD=password RCLONE_CONFIG=./rclone.conf
            rclone copy ca.crt cadole:files
            {key["restic"]}
            restic init >&2
            {key["rclone-check"]}"""
        self.assertEqual(site().run("sh", "-ec", script).split(), ["ca.crt", "restic/"])
        given = self.nextcloud(key)
        endpoint = f"{'https' if given['use_ssl'] else 'http'}://{given['hostname']}:{given['port']}"
        s3(given["key"], given["secret"], endpoint).head_object(Bucket=given["bucket"], Key="ca.crt")

    def test_the_export_has_the_usage_and_keeps_names_as_text(self):
        self.person.new_bucket("007")
        client(self.person.new_key(bucket="007")).put_object(Bucket="007", Key="a", Body=bytes(1234))
        for language, separator, total in [("en", ",", "total bytes"), ("fr", ";", "total en octets")]:
            self.person.get(f"?lang={language}")
            for by, index, bucket in [("day", -1, ""), ("bucket", 1, "'007")]:
                file = self.person.post("export", by=by).expect()
                self.assertIn("attachment", file.headers["Content-Disposition"])
                rows = list(csv.reader(io.StringIO(file.body.removeprefix("\ufeff")), delimiter=separator))
                self.assertEqual(rows[index][1:], [f"'{self.tenant}", bucket, "1", "1234", "0", "0", "0", "1234", "", ""])
                self.assertEqual((len(rows[0]), rows[0][8]), (11, total))

    def test_a_key_and_its_replacement_have_the_chosen_rights(self):
        self.person.new_bucket("other")
        old = self.person.new_key(access="read", days=10)
        self.person.get("").expect(text="An access key ends on")
        new = self.person.post("keys/replace", id=old["key-id"], days=365).expect().fields
        for reader in map(client, [old, new]):
            reader.list_objects_v2(Bucket="files")
            self.assertRaisesRegex(ClientError, "AccessDenied", reader.put_object, Bucket="files", Key="a")
            self.assertRaisesRegex(ClientError, "AccessDenied", reader.list_objects_v2, Bucket="other")
        self.person.post("keys/remove", id=old["key-id"]).expect(303)
        self.person.get("").expect(text="No alarm")

    def test_a_key_opens_all_buckets_only_if_that_is_chosen(self):
        def chosen(page):
            """The value that a browser would send for the list."""
            options = re.findall(r'<option(?: value="(.*?)")?( selected)?>(.*?)<', page.body.replace('value=""', 'value="all"'))
            value, _, text = next((option for option in options if option[1]), options[0])
            return value or text

        form = self.person.get("keys/new")
        fields = {**form.fields, "description": "backup"}
        self.person.post("keys/new", **fields, bucket=chosen(form)).expect(400, "Choose the bucket")
        self.assertEqual(self.operator("s3", "key", "ls"), [])
        for bucket, expected in [("files", "files"), ("", "all")]:
            self.assertEqual(chosen(self.person.post("keys/new", **{**fields, "days": 0}, bucket=bucket).expect(400)), expected)
        self.person.post("keys/new", **fields, bucket="").expect(text="All buckets")

    def test_quotas_and_locks_are_shown(self):
        self.operator("tenant", "quota", self.tenant, "--bytes", "1000")
        self.operator("lock", "bucket", "files", "--mode", "compliance", "--for", "30d", "--yes")
        client(self.person.new_key()).put_object(Bucket="files", Key="a", Body=bytes(950))
        self.person.get("").expect(text="95% of the quota is used")
        self.person.get("buckets").expect(text="30 days Compliance")

    def test_an_alarm_proposes_the_moment_for_a_restore_into_a_new_bucket(self):
        program, names = client(self.person.new_key(bucket="")), [{"Key": str(number)} for number in range(101)]
        for name in names:
            program.put_object(Bucket="files", Body=b"good", **name)
        moment()
        client(self.person.new_key()).delete_objects(Bucket="files", Delete={"Objects": names})
        self.person.get("").expect(text="Many files were deleted or replaced")
        proposed = self.person.get("emergency/restore").expect(text="a guess").fields
        preview = self.person.post("emergency/preview", **{**proposed, "bucket": "files", "mode": "copy", "into": "copy"})
        self.person.post("emergency/restore", **preview.expect(text="Files to restore 101").fields).expect(303)
        eventually("the restore ends", lambda: "Finished" in self.person.get("emergency").text)
        self.assertEqual([program.list_objects_v2(Bucket=bucket)["KeyCount"] for bucket in ["files", "copy"]], [0, 101])

    def test_a_mistake_is_explained_and_keeps_the_entries(self):
        restore, key = {**moment(), "mode": "keep"}, {"description": "a", "access": "read", "days": "7"}
        for path, fields, status, text in [
            ("buckets/new", {"name": HOSTILE, "protection": "lock"}, 400, "Begin and end with a letter"),
            ("buckets/new", {"name": "files", "protection": "plain"}, 409, "exists already"),
            ("keys/new", {**key, "days": "366"}, 400, "from 1 to 365"),
            ("keys/new", {**key, "description": "é" * 128}, 400, "at most 255"),
            ("people/invite", {"name": "", "role": "administrator"}, 400, "Enter a name"),
            ("people/remove", {"id": self.person.id}, 409, "One administrator must stay"),
            ("emergency/preview", {**restore, "date": "2026-02-30"}, 400, "valid date"),
            ("emergency/preview", {**restore, "date": "9999-12-31"}, 400, "recent past"),
            ("emergency/preview", {**restore, "into": "copy"}, 400, "Clear this name"),
            ("emergency/preview", {**restore, "into": "copy", "mode": "copy"}, 400, "one bucket"),
            ("emergency/restore", restore, 409, "Freeze the storage first"),
        ]:
            self.assertLessEqual(fields.items(), self.person.post(path, **fields).expect(status, text).fields.items())
        self.person.post("keys/new", **{**key, "access": "bypass"}).expect(400)
        self.person.post("keys/new", description="a" * 17_000).expect(413)
        self.person.send("DELETE", "keys").expect(405)
        self.person.get("thaw").expect(404)

    def test_a_preview_warns_before_a_bucket_is_emptied(self):
        before = moment()
        self.person.new_bucket("newer")
        for mode in ["keep", "remove"]:
            preview = self.person.post("emergency/preview", **before, mode=mode).expect()
            self.assertEqual("would be emptied" in preview.text, mode == "remove")

    def test_a_preview_names_the_buckets_whose_old_rules_stay(self):
        key = self.operator("s3", "key", "add")
        program = s3(key["id"], key["secret"])
        rule = {"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}
        program.put_bucket_lifecycle_configuration(Bucket="files", LifecycleConfiguration={"Rules": [rule]})
        program.put_object(Bucket="files", Key="a", Body=b"a")
        before = moment()
        self.assertNotIn("expire again", self.person.post("emergency/preview", **before, mode="keep").expect().text)
        program.delete_object(Bucket="files", Key="a")
        self.person.post("emergency/preview", **before, mode="keep").expect(text="by their age: files.")

    def test_a_double_click_makes_one_key_and_shows_its_secret(self):
        form = {**self.person.get("keys/new").fields, "description": "only once"}
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            secrets = set(pool.map(lambda _: self.person.post("keys/new", **form).expect().fields["secret"], range(2)))
        self.assertEqual(len(secrets), 1)
        self.assertEqual(sum("keys/remove" in link for link in self.person.get("keys").links), 1)

    def test_forms_are_limited_but_a_freeze_passes(self):
        self.addCleanup(site().start_portal)
        site().start_portal(forms_per_minute=1)
        self.person.sign_in()
        statuses = [self.person.post("export", by="day").status for _ in range(5)]
        self.assertEqual((statuses[0], max(statuses)), (200, 429))
        self.person.post("emergency/freeze").expect(303)

    def test_a_session_survives_the_loss_of_gateways(self):
        self.addCleanup(site().start_gateway, 1)
        site().stop("gateway-0")
        self.person.new_bucket("second")
        site().stop("gateway-1")
        outage = self.person.get("buckets")
        site().start_gateway(0)
        outage.expect(503, "The service does not answer")
        self.person.get("buckets").expect(text="second")
