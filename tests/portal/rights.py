"""Each page and each form, with each role, with another tenant's identity, and with each kind of bad session."""

import datetime
import pathlib
import re
import time
import unittest

from harness import eventually, moment, s3, site
from visitor import SESSION, Visitor, query

MEMBERS_PAGES = ["", "export", "files", "buckets", "keys", "keys/traffic", "people", "history", "emergency", "emergency/freeze", "emergency/losses"]
FREEZE = "emergency/freeze"
RESTORERS_FORMS = ["files/copy", "files/versions", "files/folder"]


class Town:
    """A tenant with a bucket, a key and an invitation, and valid requests for all pages and forms."""

    def __init__(self):
        self.name = site().new_tenant()
        self.administrator = Visitor.invited(self.name, "administrator")
        self.administrator.new_bucket()
        made = self.administrator.new_key()
        self.key = key = made["key-id"]
        program = s3(key, made["secret"])
        for name in ["a", "b"]:
            program.put_object(Bucket="files", Key=name)
            program.delete_object(Bucket="files", Key=name)
        lost = "files/versions?bucket=files&key=61"
        history = self.administrator.get(lost)
        version = re.search(r'name="version" value="(\d+)', history.body)[1]
        author = query(history.link("history/author"))["id"]
        person = site().invite(self.name, "Invited", "member")["id"]
        restore = {**moment(), "bucket": "files", "mode": "keep"}
        self.administrators_pages = [
            *["buckets/new", "buckets/versioning?name=files", "keys/new", f"keys/replace?id={key}", f"keys/bind?id={key}", f"keys/remove?id={key}"],
            *["people/invite", f"people/remove?id={person}", "emergency/preview", "emergency/restore"],
            *[f"buckets/{page}?name=files" for page in ["settings", "keep", "cors", "public", "routine", "delete"]],
            *[lost, lost.replace("versions", "copy"), "files/folder?bucket=files", "files/check?bucket=files"],
            *[f"history/author?id={author}", "emergency/undo"],
        ]
        self.pages = MEMBERS_PAGES + self.administrators_pages
        self.forms = {
            "export": {"by": "bucket"},
            "buckets/new": {"name": "second", "protection": "lock"},
            "buckets/delete": {"name": "second"},
            "files/copy": {"bucket": "files", "key": "61", "version": version},
            "files/versions": {"bucket": "files", "key": "61", "version": version},
            "files/folder": {"bucket": "files"},
            "buckets/versioning": {"name": "files"},
            "buckets/keep": {"name": "files", "keep": "90"},
            "buckets/cors": {"name": "files", "origins": "*"},
            "buckets/public": {"name": "files", "public": "programs"},
            "buckets/routine": {"name": "files", "pruned": "14", "alarm": "usual"},
            "keys/new": {"description": "second", "access": "read", "days": 1},
            "keys/replace": {"id": key, "days": 365},
            "keys/bind": {"id": key, "days": 365, "networks": "192.0.2.0/28"},
            "keys/remove": {"id": key},
            "people/invite": {"name": "Second", "role": "administrator"},
            "people/remove": {"id": person},
            FREEZE: {},
            "emergency/preview": restore,
            "emergency/restore": restore,
            "emergency/undo": {"chosen": "yes", f"by-{author}": "yes", "since": int(time.time() * 1000)},
        }

    def state(self):
        # A fast machine can reach the gateway's limit for the calls of one person.
        read = lambda path: eventually("the limit allows it", lambda: (page := self.administrator.get(path)).status != 429 and page)
        return [read(path).expect().text for path in ["buckets", "keys", "people", "emergency"]]


class Allowed(unittest.TestCase):
    def test_an_administrator_may_do_everything_and_is_recorded(self):
        town = Town()
        for path in town.pages:
            town.administrator.get(path).expect()
        records = lambda: sum("Camille Martin" in line for line in site().clusterctl("audit", "export").splitlines())
        recorded = records()
        for path, fields in town.forms.items():
            eventually("no restore runs", lambda: "Running" not in town.administrator.get("emergency").expect().text)
            page = town.administrator.post(path, **fields)
            self.assertIn(page.status, [200, 303], page.text)
            before, recorded = recorded, records()
            self.assertTrue(recorded > before or path == "emergency/preview", f"{path} is not in the audit log")

    def test_everybody_of_the_tenant_may_freeze_it(self):
        for role in ["member", "administrator"]:
            person = Visitor.invited(site().new_tenant(), role, second_factor=False)
            person.post(FREEZE).expect(303)
            person.get("").expect(text="The storage is frozen")

    def test_a_restorer_may_only_restore_files(self):
        town = Town()
        secretary = Visitor.invited(town.name, "restorer", second_factor=False)
        forbidden = {path for path in town.administrators_pages if not path.startswith("files/")}
        for path in town.pages:
            page = secretary.get(path).expect(403 if path in forbidden else 200)
            self.assertFalse({link.removeprefix(f"/tenants/{town.name}/") for link in page.links} & forbidden, path)
        for path, fields in town.forms.items():
            secretary.post(path, **fields).expect(303 if path in [*RESTORERS_FORMS, FREEZE] else 403)

    def test_a_person_has_a_role_in_each_tenant(self):
        first, second = site().new_tenant(), site().new_tenant()
        person = Visitor.invited(first, "administrator")
        person.accept(site().invite(second, "Camille Martin", "member")["link"]).expect()
        choice = person.sign_in().expect(text="Choose an organisation")
        person.get(choice.link(first) + "keys/new").expect()
        person.get(choice.link(second) + "keys/new").expect(403)


class Refused(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.town = Town()

    def assert_forms_refused(self, visitor, status, but=None, **changes):
        before = self.town.state()
        for path, fields in self.town.forms.items():
            if path != but:
                visitor.copy().post(path, **fields, **changes).expect(status)
        self.assertEqual(self.town.state(), before)

    def assert_shut_out(self, visitor, status):
        self.assert_forms_refused(visitor, status)
        for path in self.town.pages:
            self.assertNotIn("nav", visitor.get(path).expect(status).tags)

    def test_no_route_is_left_out(self):
        source = (pathlib.Path(__file__).parents[2] / "bin/cadole-portal/src/pages/mod.rs").read_text()
        shown, submitted = (set(re.findall(r'"(.*?)"', part)) for part in re.split("async fn (?:show|submit)", source)[1:])
        self.assertEqual(shown, {path.partition("?")[0] for path in self.town.pages})
        self.assertEqual(submitted, set(self.town.forms))

    def test_a_member_or_an_administrator_without_a_second_factor_only_reads(self):
        for role, second_factor, reason in [("member", True, "You may not"), ("administrator", False, "A second factor is needed")]:
            person = Visitor.invited(self.town.name, role, second_factor=second_factor)
            for path in MEMBERS_PAGES:
                offered = {link.removeprefix(f"/tenants/{self.town.name}/") for link in person.get(path).expect().links}
                self.assertFalse(offered & set(self.town.administrators_pages))
            for path in self.town.administrators_pages:
                person.get(path).expect(403, reason)
            self.assert_forms_refused(person, 403, but=FREEZE)

    def test_the_administrator_of_another_tenant_gets_nothing(self):
        neighbour, before = Visitor.invited(site().new_tenant(), "administrator"), self.town.state()
        for path in self.town.pages:
            self.assertNotIn(self.town.key, neighbour.get(path).text)
        for path in ["buckets/versioning", "keys/replace", "keys/bind", "keys/remove", "people/remove"]:
            neighbour.post(path, **self.town.forms[path]).expect(404)
        self.assertEqual(self.town.state(), before)
        for neighbour.tenant in [self.town.name, "no-such-town"]:
            self.assert_shut_out(neighbour, 403)

    def test_an_absent_or_forged_session_gets_nothing(self):
        self.assert_shut_out(Visitor(self.town.name), 401)
        forger = self.town.administrator.copy()
        forger.cookies[SESSION] = forger.cookies[SESSION][::-1]
        self.assert_shut_out(forger, 401)

    def test_a_session_cannot_be_replayed_after_a_sign_out_or_a_new_sign_in(self):
        person = Visitor.invited(self.town.name, "administrator")
        for end in [person.sign_in, lambda: person.post("/sign-out")]:
            thief = person.copy()
            thief.get("keys").expect()
            end().expect()
            self.assert_shut_out(thief, 401)

    def test_a_removed_person_gets_nothing(self):
        person = Visitor.invited(self.town.name, "administrator")
        self.town.administrator.post("people/remove", id=person.id).expect(303)
        self.town.administrator.get("people").expect(text="The access is removed")
        self.assert_shut_out(person, 403)

    def test_a_session_ends_with_its_ticket(self):
        person = Visitor.invited(self.town.name, "administrator")
        moment()
        now = datetime.datetime.now(datetime.timezone.utc).isoformat(timespec="seconds")
        site().clusterctl("portal", "revoke", "--since", now, self.town.name, "--yes")
        moment()
        self.town.administrator.sign_in().expect()
        self.assert_shut_out(person, 401)

    def test_forms_of_other_sites_and_sessions_are_refused(self):
        other = Visitor.invited(self.town.name, "member")
        headers = [{"Origin": "https://127.0.0.1:9000"}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-site"}]
        for changes in [{"csrf": ""}, {"csrf": other.csrf}, *({"headers": header} for header in headers)]:
            self.town.administrator.post("/sign-out", **changes).expect(403)
            self.assert_forms_refused(self.town.administrator, 403, **changes)
