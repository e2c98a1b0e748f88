"""A secretary gets her file back, and an administrator undoes an intruder without undoing anyone else."""

import re
import unittest

from botocore.exceptions import ClientError
from forms import HOSTILE, client
from harness import eventually, moment, site
from visitor import Visitor

FILE = "Conseil/Délibération 12.odt"


class Town(unittest.TestCase):
    def setUp(self):
        self.tenant = site().new_tenant()
        self.chief = Visitor.invited(self.tenant, "administrator")
        self.chief.new_bucket()
        self.honest, self.thief = (self.program(description) for description in ["Server of the town hall", HOSTILE])

    def program(self, description):
        return client(self.chief.new_key(bucket="", description=description))

    def contents(self, bucket="files"):
        names = [found["Key"] for found in self.honest.list_objects_v2(Bucket=bucket).get("Contents", [])]
        return {name: self.honest.get_object(Bucket=bucket, Key=name)["Body"].read().decode() for name in names}

    def put(self, program, names, content, bucket="files"):
        for name in names:
            program.put_object(Bucket=bucket, Key=str(name), Body=content)

    def assert_text_only(self, page):
        self.assertIn(HOSTILE, page.expect().text)
        self.assertNotIn("script", page.tags)
        return page


class Theft(Town):
    def test_an_administrator_binds_a_key_and_sees_its_misuse(self):
        old = self.chief.new_key(description=HOSTILE)
        self.put(client(old), [FILE], "x" * 2_000_000)
        traffic = lambda: (page := self.chief.get("keys/traffic")) and "127.0.0.1" in page.text and page
        self.assert_text_only(eventually("the traffic is shown", traffic)).expect(text="2 MB uploaded")
        form = self.chief.get(f"keys/bind?id={old['key-id']}").expect().fields
        self.assertEqual(form["networks"], "127.0.0.1")
        at_home = client(self.chief.post("keys/bind", id=old["key-id"], days=1, networks=form["networks"]).expect().fields)
        at_home.head_object(Bucket="files", Key=FILE)

        self.chief.post("keys/bind", id=old["key-id"], days=1, networks="192.0.2.7/28").expect(400, "first address")
        bound = self.chief.post("keys/bind", id=old["key-id"], days=1, networks="192.0.2.0/28, 2001:db8::/48").expect().fields
        replaced = self.chief.post("keys/replace", id=bound["key-id"], days=1).expect().fields
        with self.assertRaisesRegex(ClientError, "came from 127.0.0.1"):
            client(replaced).list_objects_v2(Bucket="files")
        alarm = lambda: (page := self.chief.get("")) and "may be stolen" in page.text and page
        self.assert_text_only(eventually("the alarm is shown", alarm)).expect(text="127.0.0.1")


class Secretary(Town):
    def setUp(self):
        super().setUp()
        invitation = self.chief.post("people/invite", name="Hélène d’Arc", role="restorer").expect(text="Restorer")
        self.secretary = Visitor(self.tenant)
        self.secretary.accept(invitation.fields["link"]).expect()

    def oldest(self, bucket="files"):
        """The page of the file, and the fields of the form for its oldest version."""
        page = self.secretary.get(f"files/versions?bucket={bucket}&key={FILE.encode().hex()}").expect()
        return page, {**page.fields, "version": re.findall(r'name="version" value="(\d+)', page.body)[-1]}

    def test_she_finds_her_file_looks_at_a_copy_and_restores_it(self):
        self.chief.post("buckets/new", name="sealed", protection="versions", encrypts="yes").expect(303)
        good = "good" * 50_000
        for bucket in ["files", "sealed"]:
            self.put(self.honest, [FILE], good, bucket)
            self.put(self.thief, [FILE], "bad", bucket)
            self.thief.delete_object(Bucket=bucket, Key=FILE)
            found = self.secretary.get(f"files?q=d%C3%A9lib%C3%A9rations&in={bucket}").expect(text="Restore the file")
            self.assertEqual(sum("files/versions" in link for link in found.links), 1)
            history, form = self.oldest(bucket)
            rows = re.findall(r"(Saved|Deletion) .*?(Server of the town hall|</script>)", self.assert_text_only(history).text)
            self.assertEqual(rows, [("Deletion", "</script>"), ("Saved", "</script>"), ("Saved", "Server of the town hall")])

            # A double click makes one copy.
            places = {self.secretary.post("files/copy", **form).expect(303).location for _ in range(2)}
            ((name, content),) = self.contents(bucket).items()
            self.assertRegex(name, r"^Conseil/Délibération 12 \(version of \d{4}-\d\d-\d\d \d\dh\d\d\)\.odt$")
            self.assertTrue(content == good and len(places) == 1)
            copy = self.secretary.get(places.pop()).expect(text="Current version").expect(text=name)
            self.secretary.get(copy.expect(text="The original has not changed").link("files/versions?bucket")).expect(text=FILE)
            self.secretary.post("files/versions", **self.oldest(bucket)[1]).expect(303)
            self.assertTrue(self.contents(bucket) == {name: good, FILE: good})
            self.assertRegex(self.oldest(bucket)[0].text, "Saved +200 kB +Hélène d’Arc +Current version")
        self.assertEqual(self.honest.head_object(Bucket="sealed", Key=name)["ServerSideEncryption"], "AES256")
        self.chief.get("history").expect(text="Restore of a copy")

    def test_she_learns_where_else_to_look(self):
        empty = self.secretary.get("files?q=budget").expect(text="their own trash")
        self.assertNotIn("off-site copy", empty.text)
        self.put(self.honest, ["urn:oid:1003"] * 2, "x")
        self.secretary.get("files").expect(text="belong to Nextcloud")
        self.secretary.get("files?in=no-such-bucket").expect(404)

    def test_she_publishes_nothing_and_stops_at_the_quota(self):
        self.put(self.honest, [FILE], "withdrawn")
        self.honest.delete_object(Bucket="files", Key=FILE)
        form = self.oldest()[1]
        site().clusterctl("tenant", "quota", self.tenant, "--bytes", "5")
        self.secretary.post("files/copy", **form).expect(409, "limit is reached")
        site().clusterctl("tenant", "quota", self.tenant, "--bytes", "5MB")
        self.chief.post("buckets/public", name="files", public="everyone", confirms="yes", folder="Conseil").expect(303)
        for path in ["files/copy", "files/versions"]:
            self.secretary.post(path, **form).expect(403, "would make a file public")
        self.secretary.post("files/folder", bucket="files").expect(403, "would make a file public")
        self.assertEqual(self.contents(), {})


class Attack(Town):
    def undo(self, plan):
        """Sends the form of a preview. The page has a second form, whose hidden fields have the same values."""
        self.chief.post("emergency/undo", **plan.fields).expect(303)
        return eventually("the restore ends", lambda: "Running" not in (page := self.chief.get("emergency")).text and page)

    def test_the_advice_undoes_the_intruder_and_keeps_honest_work(self):
        self.chief.new_bucket("other")
        self.put(self.honest, range(110), "good")
        self.put(self.thief, [*range(110), "ransom"], "bad")
        self.put(self.honest, [0, 1], "edited")
        self.put(self.honest, ["new"], "honest", "other")
        alarm = self.assert_text_only(self.chief.get("emergency"))
        self.assertRegex(alarm.text, r"110 files .* in +files +, probably since")
        self.assertRegex(
            self.assert_text_only(self.chief.get(alarm.link("emergency/losses"))).text, "Usual level for a whole day: 0.* In all: 110 files"
        )

        changes = self.assert_text_only(self.chief.get(alarm.link("history/author")))
        rest = self.chief.get(changes.link("&at=")).expect()
        further = [rest, self.chief.get(rest.link("&at=")).expect(text="ransom")]
        self.assertEqual(len({link for page in [changes, *further] for link in page.links if "files/versions" in link}), 111)
        self.assertNotIn("ransom", self.chief.get(alarm.link("history/author") + "&bucket=other").expect().text)

        plan = self.assert_text_only(self.chief.get(alarm.link("emergency/undo"))).expect(text="We estimate that")
        self.assertRegex(
            plan.text, "Files to restore 108 .* Added files to delete 1 .* Suspicious losses left in place 0 .*edited since: 2"
        )
        self.chief.post("emergency/undo", **plan.fields).expect(409, "Freeze the storage first")
        self.chief.post("emergency/freeze").expect(303)
        self.assert_text_only(self.undo(plan)).expect(text="Edited files left as they are: 2")
        expected = {**{str(name): "good" for name in range(110)}, "0": "edited", "1": "edited"}
        self.assertEqual((self.contents(), self.contents("other")), (expected, {"new": "honest"}))

        self.undo(self.chief.get(plan.link("edits=undo&bucket=files&key=31")).expect(text="Later edits by others are replaced"))
        self.assertEqual(self.contents(), {**expected, "1": "good"})

    def test_the_steps_lead_to_the_end_of_an_attack_with_a_working_key(self):
        self.put(self.honest, range(110), "good")
        self.put(self.thief, ["backup"], "good")
        # Both people restore a file before the attack.
        clerk = Visitor.invited(self.tenant, "administrator", "Dominique")
        for person, name in [(self.chief, "a"), (clerk, "b")]:
            self.put(self.honest, [name], "good")
            self.put(self.honest, [name], "mistake")
            history = person.get(f"files/versions?bucket=files&key={name.encode().hex()}")
            person.post("files/versions", **history.fields, version=re.search(r'name="version" value="(\d+)', history.body)[1]).expect(303)
        moment()
        self.put(self.thief, [*range(110), "ransom"], "bad")
        self.chief.post("emergency/freeze").expect(303)
        done = lambda: re.findall(r'<h2>([^<]*)<span class="badge good">', self.chief.get("emergency").body)
        self.assertEqual(done(), ["Stop the damage"])

        keys = self.chief.get("keys").expect(text="Remove the key that the alarm names").expect(text="every five minutes")
        (marked,) = re.findall(r'<code><bdi>(\w+)</bdi></code></small><span class="badge bad">Named by the alarm', keys.body)
        self.assert_text_only(self.chief.get(f"keys/remove?id={marked}"))
        self.chief.post("keys/remove", id=marked).expect(303)
        self.assertEqual(done(), ["Stop the damage", "Remove the stolen keys"])

        plan = self.chief.get("emergency/undo").expect(text="Added files that stay 1")
        self.assertIn('"notice neutral"><strong>Versions that your own restores have replaced: 1', plan.body)
        self.assertIn('"notice warning"><strong>Versions that other people’s restores have replaced: 1', plan.body)
        self.assertRegex(plan.text, "includes those by +Dominique")
        self.assertNotRegex(plan.text, "includes those by +Camille")
        result = self.undo(self.chief.get(plan.link("added=remove")).expect(text="Added files to delete 1"))
        self.assertRegex(result.text, "Added files deleted: +1")
        self.assertNotIn("ransom", self.contents())
        self.assertEqual(done(), ["Stop the damage", "Remove the stolen keys", "Restore the files"])
        self.assertNotIn("Undo the suspicious changes", result.text)
        self.chief.get(result.link("files/check")).expect(text="Back to the emergency steps")

        # The cluster counts the versions that this restore has removed as losses, and names only the first of them.
        again = self.chief.get("emergency/undo").expect(text="A restore has already finished")
        self.assertNotIn("Suspicious losses that stay", again.expect(text="Losses whose author is not listed").text)

    def test_a_plan_names_the_losses_that_a_late_time_leaves(self):
        self.put(self.honest, range(130), "good")
        moment()
        self.put(self.thief, range(60), "bad")
        late = moment()
        self.put(self.thief, range(60, 130), "bad")
        self.chief.post("emergency/freeze").expect(303)
        by_time = self.chief.post("emergency/preview", **late, mode="keep").expect(text="Suspicious losses left in place 60")
        self.assertIn("And 10 more", by_time.text)

        advice = self.chief.get("emergency/undo").fields
        choose = lambda **changes: self.chief.get(
            "emergency/undo?" + "&".join(f"{name}={value}" for name, value in {**advice, **changes}.items())
        )
        self.assertEqual(choose().expect(text="We estimate that").fields["since"], advice["since"])
        choose(date="2026-02-30").expect(400, "valid date")
        self.chief.get("emergency/undo?chosen=yes&typed=yes").expect(400, "at least one author")
        plan = choose(**late).expect(text="Suspicious losses that stay: 60")
        self.assertNotIn("We estimate that", plan.text)
        self.undo(self.chief.get(plan.link("emergency/undo?chosen")).expect(text="Suspicious losses left in place 0"))
        self.assertEqual(set(self.contents().values()), {"good"})

    def test_one_key_is_undone_without_an_alarm(self):
        self.put(self.honest, ["a", "b"], "good")
        before = moment()
        self.put(self.thief, ["a"], "bad")
        self.put(self.honest, ["b"], "newer")
        author = self.chief.get("files/versions?bucket=files&key=61").link("history/author")
        form = self.chief.get(self.chief.get(author).expect(text="Overwritten").link("emergency/undo")).expect()
        self.assertNotIn("Files to restore", form.text)
        self.chief.post("emergency/freeze").expect(303)
        self.undo(self.chief.get("emergency/undo?" + "&".join(f"{name}={value}" for name, value in {**form.fields, **before}.items())))
        self.assertEqual(self.contents(), {"a": "good", "b": "newer"})

    def test_a_routine_is_declared_and_removed(self):
        routine = lambda: site().json("--tenant", self.tenant, "bucket", "routine", "files")
        form = {"name": "files", "pruned": "2 semaines", "alarm": "own", "percent": "50 %", "checked": "yes"}
        self.chief.post("buckets/routine", **{**form, "percent": "0"}).expect(400, "whole number")
        self.chief.post("buckets/routine", **{**form, "pruned": "0"}).expect(400, "such as 90 days")
        self.chief.post("buckets/routine", **form).expect(303)
        self.assertEqual(routine(), {"bucket": "files", "pruned_after_ms": 14 * 86_400_000, "alarm_percent": 50, "checked": True})
        settings = self.chief.get("buckets/settings?name=files").expect(text="files older than 14 days are deleted, alarm at 50%")
        self.assertIn("/guide/sauvegarde", settings.links)
        self.chief.post("buckets/routine", name="files", alarm="usual").expect(303)
        self.assertEqual(routine(), {"bucket": "files", "pruned_after_ms": None, "alarm_percent": None, "checked": False})
        self.assertTrue(site().json("--tenant", self.tenant, "bucket", "routine", "files", "--checked")["checked"])
        self.assertTrue(routine()["checked"])
