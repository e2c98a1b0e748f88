"""An administrator finds lost files, limits older versions, and publishes, without an operator."""

import re
import time
import unittest

from botocore.exceptions import ClientError

from harness import S3, eventually, moment, s3, site
from visitor import Visitor


class OrdinaryDay(unittest.TestCase):
    def setUp(self):
        self.tenant = site().new_tenant()
        self.person = Visitor.invited(self.tenant, "administrator")

    def program(self, **changes):
        key = self.person.new_key(**{"bucket": "", **changes})
        return s3(key["key-id"], key["secret"])

    def contents(self, program, bucket="files"):
        names = [found["Key"] for found in program.list_objects_v2(Bucket=bucket).get("Contents", [])]
        return {name: program.get_object(Bucket=bucket, Key=name)["Body"].read().decode() for name in names}

    def operator(self, *words):
        return site().json("--tenant", self.tenant, *words)

    def test_one_file_and_one_folder_come_back(self):
        program = self.program()
        for bucket, protection in [("plain", "plain"), ("versioned", "versions")]:
            self.person.new_bucket(bucket, protection)
            files = {"Conseil/Délibération 1.odt ": "first", "Conseil/2026/b": "b", "Conseil/c": "c", "other": "old"}
            for name, content in files.items():
                program.put_object(Bucket=bucket, Key=name, Body=content)
            intact = moment()
            for name in ["Conseil/Délibération 1.odt ", "Conseil/c", "other"]:
                program.put_object(Bucket=bucket, Key=name, Body="later")
            program.delete_object(Bucket=bucket, Key="Conseil/2026/b")
            found = self.person.get(f"files?q={bucket}+DELIBERATION").expect(text="Overwritten")
            versions = self.person.get(found.link("files/versions")).expect(text="Current version")
            self.person.post("files/versions", **versions.fields, version=re.search(r'name="version" value="(\d+)', versions.body)[1]).expect(303)
            expected = {**files, "Conseil/c": "later", "other": "later"}
            folder = self.person.get(found.link("files/folder")).expect(text="2026/b")
            self.assertNotIn("Replaces", folder.text)
            self.person.post("files/folder", **folder.fields).expect(303)
            self.assertEqual(self.contents(program, bucket), expected)
            self.person.get("files").expect(text="A synchronisation can undo the restore")
            folder = self.person.get(f"{found.link('files/folder')}&date={intact['date']}&time={intact['time']}").expect(text="Replaces the present file")
            self.person.post("files/folder", **folder.fields).expect(303)
            self.assertEqual(self.contents(program, bucket), {**files, "other": "later"})
        self.person.get(f"{found.link('files/folder')}&date=yesterday").expect(400, "valid date")
        self.person.get("").expect(text="No alarm")
        self.person.get("history").expect(text="Restore of files")

    def test_a_folder_does_not_come_back_under_a_later_setting(self):
        self.person.new_bucket()
        program = self.program()
        program.put_object(Bucket="files", Key="a", Body="private")
        intact = moment()
        program.put_object(Bucket="files", Key="a", Body="encrypted")
        self.person.post("buckets/public", name="files", public="everyone", confirms="yes").expect(303)
        self.person.post("files/folder", **intact, bucket="files").expect(409, "Restore into a new bucket")
        self.assertEqual(self.contents(program), {"a": "encrypted"})
        preview = self.person.post("emergency/preview", **intact, bucket="files", mode="copy", into="copy").expect()
        self.person.post("emergency/restore", **preview.fields).expect(303)
        eventually("the restore ends", lambda: "Finished" in self.person.get("emergency").text)
        self.assertEqual(self.contents(program, "copy"), {"a": "private"})
        self.person.get(self.person.get("emergency").link("files/check")).expect(text="The files are back")
        Visitor().send("GET", f"{S3}/{self.tenant}_copy/a").expect(403)

    def test_a_restore_without_its_files_says_so(self):
        self.person.new_bucket()
        program = self.program()
        for name in ["kept", "purged"]:
            program.put_object(Bucket="files", Key=name, Body=bytes(9000))
        intact = moment()
        mistyped = self.person.post("emergency/preview", **intact, bucket="files", path="kpet", mode="keep")
        self.assertNotIn("Start the restore", mistyped.expect(text="There is nothing to restore").text)
        result = self.person.post("files/folder", bucket="files", key=b"mistyped/".hex()).expect(303)
        self.person.get(result.headers["Location"]).expect(text="No file is back")
        program.delete_object(Bucket="files", Key="purged")
        site().clusterctl("tenant", "purge", self.tenant, "--yes")
        eventually("the version is purged", lambda: "Restore the file" not in self.person.get("files").text)
        result = self.person.post("files/folder", **intact, bucket="files").expect(303)
        self.person.get(result.headers["Location"]).expect(text="Files may be missing")

    def test_a_restore_stops_at_a_freeze_and_at_the_quota(self):
        self.person.new_bucket()
        program = self.program()
        program.put_object(Bucket="files", Key="a", Body=bytes(600))
        before = moment()
        program.delete_object(Bucket="files", Key="a")
        self.operator("tenant", "quota", self.tenant, "--bytes", "500")
        self.person.post("files/folder", bucket="files").expect(409, "limit is reached")
        self.person.post("emergency/preview", **before, bucket="files", mode="copy", into="copy").expect(text="does not fit into your quota")
        self.person.post("emergency/freeze").expect(303)
        self.person.post("files/folder", bucket="files").expect(409, "during a freeze")
        self.assertEqual(self.contents(program), {})
        self.assertLessEqual({**before, "into": "copy"}.items(), self.person.get("emergency/restore").fields.items())

    def test_a_bucket_gets_the_durations_that_are_typed(self):
        form = dict(name="files", protection="retention", keep="6 mois", lock="2 semaines", encrypts="yes")
        self.person.post("buckets/new", **{**form, "keep": "six mois"}).expect(400, "such as 90 days")
        self.person.post("buckets/new", **{**form, "lock": "50 ans"}).expect(400, "at most")
        self.person.post("buckets/new", **form).expect(303)
        program = self.program(days="1 an")
        self.assertGreater(self.operator("s3", "key", "ls")[0]["expires_ms"] / 1000, time.time() + 364 * 86_400)
        kept = lambda: program.get_bucket_lifecycle_configuration(Bucket="files")["Rules"][0]["NoncurrentVersionExpiration"]["NoncurrentDays"]
        lock = program.get_object_lock_configuration(Bucket="files")["ObjectLockConfiguration"]["Rule"]["DefaultRetention"]
        self.assertEqual((kept(), lock["Days"], program.put_object(Bucket="files", Key="a")["ServerSideEncryption"]), (183, 14, "AES256"))
        self.person.post("buckets/keep", name="files", keep="1 year").expect(303)
        self.assertEqual(kept(), 365)
        self.person.post("buckets/delete", name="files").expect(400, "Only an empty bucket")
        self.person.new_bucket("empty")
        self.person.post("buckets/delete", name="empty").expect(303)
        self.assertEqual([bucket["name"] for bucket in self.operator("bucket", "ls")], ["files"])

    def test_keys_delete_versions_only_if_that_is_chosen(self):
        self.person.new_bucket(protection="lock")
        for access, prunes in [("write", False), ("lock-only", False), ("versions", True), ("lock", True)]:
            program = self.program(access=access)
            place = dict(Bucket="files", Key="Veeam/a")
            place["VersionId"] = program.put_object(**place)["VersionId"]
            if prunes:
                program.delete_object(**place)
            else:
                self.assertRaisesRegex(ClientError, "AccessDenied", program.delete_object, **place)
            self.assertRaisesRegex(ClientError, "AccessDenied", program.delete_bucket_lifecycle, Bucket="files")

    def test_a_folder_is_published_and_withdrawn_even_in_a_freeze(self):
        self.person.new_bucket("media")
        program, reader = self.program(), Visitor()
        for name in ["open data/index.html", "secret"]:
            program.put_object(Bucket="media", Key=name, Body="page")
        self.person.post("buckets/public", name="media", public="everyone").expect(400, "Confirm that")
        self.person.post("buckets/public", name="media", public="everyone", confirms="yes", folder="/open data", lists="yes", index="yes").expect(303)
        self.person.post("buckets/cors", name="media", origins="Carte.example.org/").expect(303)
        mistake = self.person.post("buckets/cors", name="media", origins="https://example.org/page").expect(400, "without a path")
        self.assertRegex(mistake.body, 'name="lists" value="yes" checked')
        address = self.person.get("buckets/settings?name=media").expect(text="Public now").fields["address"]
        self.assertEqual(address, f"{S3}/{self.tenant}_media/")
        self.person.get("buckets").expect(text="Public")
        self.person.get("files/folder?bucket=media").expect(text="may become public")
        page = reader.send("GET", f"{address}open%20data/", headers={"Origin": "https://carte.example.org"}).expect(text="page")
        self.assertEqual(page.headers["Access-Control-Allow-Origin"], "https://carte.example.org")
        reader.send("GET", f"{address}secret").expect(403)
        self.person.post("emergency/freeze").expect(303)
        self.person.post("buckets/public", name="media", public="everyone", confirms="yes").expect(409, "during a freeze")
        self.person.post("buckets/public", name="media", public="nobody").expect(303)
        reader.send("GET", f"{address}open%20data/").expect(403)

    def test_only_a_key_that_reads_for_one_day_ends_without_a_warning(self):
        self.program(access="read", days=1)
        self.person.get("").expect(text="No alarm")
        self.program(access="write", days=1)
        self.assertEqual(self.person.get("").text.count("An access key ends on"), 1)

    def test_the_overview_tells_of_refused_writes(self):
        self.person.new_bucket()
        self.program().put_object(Bucket="files", Key="a", Body=bytes(100))
        self.operator("bucket", "quota", "files", "--bytes", "100")
        self.person.get("").expect(text="The bucket files is full")
        self.operator("bucket", "quota", "files", "--bytes", "none")
        self.person.get("").expect(text="No alarm")
        site().run(*"cadoled dev --dir cluster kill rack-1".split())
        try:
            eventually("the overview has an alarm", lambda: "New files are refused" in self.person.get("").text)
        finally:
            site().run(*"cadoled dev --dir cluster start rack-1".split())
        eventually("the alarm ends", lambda: "No alarm" in self.person.get("").text)

    def test_a_removal_names_the_invitations_that_end(self):
        clerk = Visitor.invited(self.tenant, "administrator", "Dominique")
        clerk.post("people/invite", name="operator/alice", role="member").expect(400)
        clerk.post("people/invite", name="Successor", role="administrator").expect()
        self.person.get(f"people/remove?id={clerk.id}").expect(text="Successor")
        clerk.post("people/remove", id=self.person.id).expect(303)
        plan = site().json("portal", "revoke", self.tenant, "--since", time.strftime("%FT%TZ", time.gmtime(time.time() - 600)), "--dry-run")
        self.assertEqual([(it["name"], it["removed_by"]) for it in plan["people_removed_since"]], [("Camille Martin", "Dominique")])
