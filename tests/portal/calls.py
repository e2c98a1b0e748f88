"""Each call of the portal's API, with each role and with another tenant's identity."""

import datetime
import json
import unittest
import urllib.error
import urllib.request

from botocore.exceptions import ClientError

from harness import GATEWAYS, eventually, s3, site
from wire import MEDIA_TYPE, Person, every_call, fate, sign_in, token

OF_MEMBERS = {"overview", "usage", "bucket", "buckets", "keys", "people", "history", "authors", "losses", "traffic", "restores", "freeze"}
OF_RESTORERS = {"find_files", "search_files", "versions", "preview_undelete", "undelete", "copy_version", "check"}


def audit(tenant):
    records = map(json.loads, site().clusterctl("audit", "export").splitlines())
    return [record for record in records if record["act"] == "portal" and f'"{tenant}": ' in record["detail"]]


def holdings(chief):
    people = chief.does(people={})
    buckets, keys, restores = (chief.does(**{name: {}}) for name in ["buckets", "keys", "restores"])
    for key in keys.keys:
        # Gateways report the use of a key some time later.
        key.last_use = None
    return buckets, keys, restores, [it.id for it in people.members + people.invitations]


def wait_for_restores(chief):
    eventually("the restores have ended", lambda: all(task.state != "RUNNING" for task in chief.does(restores={}).tasks))


def restore(chief, **arguments):
    chief.does(start_restore=arguments)
    wait_for_restores(chief)
    assert chief.does(restores={}).tasks[0].state == "DONE"


def moment(chief):
    """A time after all earlier changes, and before all later ones."""
    time_ms = chief.now_ms() + 1
    eventually("time has passed", lambda: chief.now_ms() > time_ms)
    return time_ms


class Calls(unittest.TestCase):
    def test_each_role_has_its_calls_and_each_act_is_recorded(self):
        chief, stranger = Person(), Person()
        calls, clerk = every_call(chief), chief.invites("MEMBER")
        before = holdings(chief)
        for name, arguments in calls.items():
            for tenant in [chief.tenant, "no-such-town", "", f"{stranger.tenant}\0"]:
                self.assertEqual(stranger.tries(tenant=tenant, **{name: arguments}), "NOT_A_MEMBER", name)
        self.assertIsNone(chief.does(overview={}).tenant.ledger.ledger.frozen)
        weak = [(chief.again(acr=acr), "SECOND_FACTOR_MISSING") for acr in ["password", None]]
        for person, problem in [(clerk, "FORBIDDEN"), *weak]:
            for name, arguments in calls.items():
                self.assertEqual(person.tries(**{name: arguments}), "OK" if name in OF_MEMBERS else problem, name)
        self.assertEqual(holdings(chief), before)
        self.assertIn("Dominique Petit", chief.does(overview={}).tenant.ledger.ledger.frozen.reason)

        site().clusterctl("thaw", chief.tenant)
        for name, arguments in calls.items():
            wait_for_restores(chief)
            chief.does(**{name: arguments})
        acts = "copy-version set-routine undelete set-bucket create-bucket delete-bucket enable-versioning create-key replace-key bind-key remove-key invite remove-person export-usage freeze restore undo".split()
        records = audit(chief.tenant)
        for act, record in zip(acts, records[-len(acts) :]):
            self.assertRegex(record["detail"], f'^"Camille Lefèvre" \\(subject "{chief.subject}" .*: {act}')
            self.assertEqual(record["refusal"], "")
        self.assertEqual(sum(it["refusal"] == "forbidden" and clerk.subject in it["detail"] for it in records), len(acts) - 1)
        events = [it for it in clerk.does(history={}).events if it.person or it.act == "thaw"]
        self.assertEqual([it.act for it in events[: len(acts) + 1]], [*reversed(acts), "thaw"])
        site().clusterctl("audit", "verify")

    def test_a_restorer_has_the_calls_for_files_without_a_second_factor(self):
        chief = Person()
        calls, secretary = every_call(chief), chief.invites("RESTORER").again(acr=None)
        for name, arguments in calls.items():
            self.assertEqual(secretary.tries(**{name: arguments}), "OK" if name in OF_MEMBERS | OF_RESTORERS else "FORBIDDEN", name)
        self.assertIn("restorer", [it["role"] for it in site().json("portal", "members", chief.tenant)["members"]])

    def test_the_ids_of_another_tenant_are_unknown(self):
        chief, stranger = Person(), Person()
        calls = every_call(chief)
        before = holdings(chief)
        self.assertEqual(stranger.tries(create_key=dict(bucket="files", access="READ", days=1)), "NOT_FOUND")
        stranger.does(freeze={})
        self.assertEqual(stranger.tries(start_restore=calls["start_restore"]), "NOT_FOUND")
        site().clusterctl("thaw", stranger.tenant)
        for name in ["bucket", "versions", "undelete", "set_bucket", "enable_versioning", "replace_key", "bind_key", "remove_key", "remove_person", "preview_restore"]:
            self.assertEqual(stranger.tries(**{name: calls[name]}), "NOT_FOUND", name)
        for name in ["search_files", "copy_version", "check", "set_routine", "preview_undo", "start_undo"]:
            self.assertEqual(stranger.tries(**{name: calls[name]}), "NOT_FOUND", name)
        self.assertEqual((stranger.does(authors=calls["authors"]).authors, stranger.does(changes=calls["changes"]).versions), ([], []))
        self.assertEqual(holdings(chief), before)
        restore(chief, into="copy", **calls["start_restore"])
        for name in OF_MEMBERS - {"bucket"}:
            self.assertNotRegex(str(stranger.does(**{name: {}})), f"{chief.tenant}|{chief.subject}|'copy'", name)

    def test_a_person_has_a_role_in_each_tenant(self):
        chief, other = Person(), Person()
        both = other.invites("MEMBER", subject=chief.subject)
        self.assertEqual({it.tenant: it.role for it in both.session.memberships}, {chief.tenant: "ADMINISTRATOR", other.tenant: "MEMBER"})
        self.assertEqual([both.tries(tenant=it.tenant, export_usage={}) for it in [chief, other]], ["OK", "FORBIDDEN"])
        promoted = other.invites("ADMINISTRATOR", subject=chief.subject)
        self.assertEqual(both.tries(export_usage={}), "TICKET_ENDED")
        code = promoted.does(invite=dict(name="Friend", role="MEMBER")).code
        self.assertEqual(sign_in(token(other.subject), code), "ALREADY_EXISTS")
        other.does(remove_person=promoted.id)
        self.assertEqual([promoted.tries(tenant=it.tenant, overview={}) for it in [chief, other]], ["OK", "NOT_A_MEMBER"])
        self.assertEqual(sign_in(token("friend"), code), "BAD_INVITATION")
        self.assertEqual(other.tries(remove_person=other.id), "LAST_ADMINISTRATOR")

    def test_a_replacement_keeps_rights_and_limit_but_never_bypasses(self):
        chief = Person()
        add = lambda *flags: site().json("--tenant", chief.tenant, "s3", "key", "add", *flags)["id"]
        old, strong = add("--preset=read", "--description=archive"), add("--bypass")
        site().clusterctl("s3", "key", "limit", old, "--deleted-versions=7")
        new = chief.does(replace_key=dict(id=old, days=10))
        s3(new.key.id, new.secret).list_buckets()
        keys = {key.id: (key.grants, key.description, key.limit, key.sealed_secret) for key in chief.does(keys={}).keys}
        self.assertEqual(keys[new.key.id], keys[old])
        self.assertEqual((keys[old][2].versions, keys[old][3]), (7, b""))
        site().clusterctl("s3", "key", "suspend", old)
        self.assertEqual({it.id for it in chief.does(overview={}).key_notices}, {old, new.key.id})
        for key in [old, strong]:
            self.assertEqual(chief.tries(replace_key=dict(id=key, days=10)), "FORBIDDEN")
        self.assertNotIn(new.secret, str(audit(chief.tenant)) + site().log("gateway-0") + site().log("gateway-1"))

    def test_neither_a_key_nor_a_restore_weakens_a_lock(self):
        chief = Person()
        earlier_ms = moment(chief)
        for name in ["locked", "empty"]:
            chief.does(create_bucket=dict(name=name, with_lock=True))
        new = chief.new_key("LOCK")
        client, place = s3(new.key.id, new.secret), dict(Bucket="locked", Key="Veeam/Backup/block")
        client.get_object_lock_configuration(Bucket="locked")
        client.delete_object(**place, VersionId=client.put_object(**place, Body=b"old")["VersionId"])
        place["VersionId"] = client.put_object(**place, Body=b"kept")["VersionId"]
        unlocked_ms = moment(chief)
        until = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(days=1)
        retention = dict(Mode="GOVERNANCE", RetainUntilDate=until)
        client.put_object_retention(**place, Retention=retention)
        client.put_object_legal_hold(**place, LegalHold=dict(Status="ON"))
        for attempt in [
            lambda: client.delete_object(**place, BypassGovernanceRetention=True),
            lambda: client.put_object_retention(**place, Retention={}, BypassGovernanceRetention=True),
            lambda: client.put_object_legal_hold(**place, LegalHold=dict(Status="OFF")),
            lambda: client.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=dict(ObjectLockEnabled="Enabled")),
            lambda: client.delete_bucket(Bucket="empty"),
        ]:
            self.assertRaisesRegex(ClientError, "AccessDenied", attempt)
        chief.does(freeze={})
        for as_of_ms in [unlocked_ms, earlier_ms]:
            restore(chief, as_of_ms=as_of_ms, removes_newer=True)
            self.assertEqual(client.get_object_retention(**place)["Retention"], retention)
            self.assertEqual(client.get_object_legal_hold(**place)["LegalHold"]["Status"], "ON")
        self.assertEqual([(it.bucket.name, it.bucket.lock.holds) for it in chief.does(buckets={}).buckets], [("empty", 0), ("locked", 1)])

    def test_an_attack_is_stopped_and_undone(self):
        chief = Person()
        chief.does(create_bucket=dict(name="files"))
        new = chief.new_key()
        client = s3(new.key.id, new.secret)
        client.put_object(Bucket="files", Key="budget", Body=b"good")
        then = dict(bucket="files", as_of_ms=moment(chief))
        for key in ["budget", "ransom"]:
            client.put_object(Bucket="files", Key=key, Body=b"spoilt")
        counts = chief.does(preview_restore=then).progress.counts
        self.assertEqual((counts.objects, counts.newer_keys), (1, 1))
        self.assertEqual(chief.tries(start_restore=then), "NOT_FROZEN")
        restore(chief, into="copy", **then)
        site().clusterctl("tenant", "quota", chief.tenant, "--objects=3")
        self.assertEqual(chief.tries(start_restore=dict(into="another", **then)), "LIMIT_REACHED")

        chief.does(freeze={})
        self.assertRaisesRegex(ClientError, "frozen", client.delete_object, Bucket="files", Key="budget")
        for call in [dict(create_bucket=dict(name="new")), dict(enable_versioning="files"), dict(replace_key=dict(id=new.key.id, days=1))]:
            self.assertEqual(chief.tries(**call), "FROZEN")
        restore(chief, removes_newer=True, **then)
        for bucket in ["files", "copy"]:
            self.assertEqual(client.get_object(Bucket=bucket, Key="budget")["Body"].read(), b"good")
        today = chief.does(usage={}).days[-1]
        self.assertEqual((today.objects, today.bytes, today.quota.objects), (2, 8, 3))
        self.assertIn(new.key.id, [it.actor.access_key for it in chief.does(history={}).activity])
        chief.does(remove_key=new.key.id)
        self.assertIsNotNone(chief.does(overview={}).tenant.ledger.ledger.frozen)

    def test_operators_revoke_and_remove(self):
        chief, other = Person(), Person()
        kept = chief.new_key().key.id
        since = datetime.datetime.fromtimestamp(moment(chief) / 1000, datetime.timezone.utc).isoformat(timespec="milliseconds")
        thief = chief.invites("ADMINISTRATOR", "Thief")
        key, code = thief.new_key().key.id, thief.does(invite=dict(name="Friend", role="MEMBER")).code
        unused, revoke = token(chief.subject), ["portal", "revoke", "--since", since]
        self.assertRegex(site().clusterctl(*revoke, "--dry-run"), f"(?s)Thief.*Friend.*{key}")
        self.assertIn("--yes", site().clusterctl(*revoke, status=1))
        self.assertIn("not in the past", site().clusterctl("portal", "revoke", "--since=2999-01-01T00:00:00Z", "--yes", status=1))
        self.assertEqual(site().json(*revoke, chief.tenant, "--yes")["removed"], dict(members=1, invitations=1, keys=1))
        self.assertEqual([it.tries(overview={}) for it in [chief, thief, other]], ["TICKET_ENDED", "TICKET_ENDED", "OK"])
        self.assertEqual([sign_in(unused), sign_in(token(thief.subject)), sign_in(token("x"), code)], ["BAD_TOKEN", "NOT_A_MEMBER", "BAD_INVITATION"])
        site().clusterctl(*revoke, "--yes")
        self.assertEqual(other.tries(overview={}), "TICKET_ENDED")

        eventually("a token is newer than the revocation", lambda: fate(sign_in(token(chief.subject))) == "OK")
        chief = chief.again()
        self.assertEqual([it.id for it in chief.does(keys={}).keys], [kept])
        self.assertEqual([it["subject"] for it in site().json("portal", "members", chief.tenant)["members"]], [chief.subject])
        self.assertIn("no member", site().clusterctl("portal", "remove", other.tenant, chief.id, status=1))
        site().clusterctl("portal", "remove", chief.tenant, chief.id)
        self.assertEqual(chief.tries(freeze={}), "NOT_A_MEMBER")

    def test_bad_requests_are_refused(self):
        chief = Person()
        for call in [
            {},
            *[dict(create_bucket=dict(name=name)) for name in ["", "A_B", "../x", "x" * 9000]],
            *[dict(create_key=dict(access="READ", days=days)) for days in [0, 366, 2**32 - 1]],
            *[dict(create_key=dict(access=access, days=1)) for access in [0, 9]],
            dict(create_key=dict(access="READ", days=1, description="a\nb")),
            *[dict(invite=dict(name=name, role="MEMBER")) for name in [" ", "a\nb", "\u202eb", "é" * 101]],
            dict(invite=dict(name="Guest", role=9)),
            dict(preview_restore=dict(as_of_ms=2**64 - 1)),
        ]:
            self.assertEqual(chief.tries(**call), "INVALID", call)
        create = dict(name="files", is_versioned=True)
        self.assertEqual([chief.tries(form_id=form, create_bucket=create) for form in [1, 1, 2]], ["OK", "REPEATED", "ALREADY_EXISTS"])
        self.assertEqual([it.bucket.versioning for it in chief.does(buckets={}).buckets], ["ENABLED"])
        for path, body, kind, status in [
            ("/files/budget", None, MEDIA_TYPE, 404),
            ("/portal/v1", None, MEDIA_TYPE, 405),
            ("/portal/v1", b"", "text/plain", 415),
            ("/portal/v1", b"\xff", MEDIA_TYPE, 400),
            ("/portal/v1", bytes(32 * 1024 + 1), MEDIA_TYPE, 413),
        ]:
            request = urllib.request.Request(GATEWAYS[0] + path, body, {"Content-Type": kind})
            self.assertRaisesRegex(urllib.error.HTTPError, str(status), urllib.request.urlopen, request)

    def test_a_flood_stops_only_its_sender(self):
        chief = Person()
        owner = chief.again()
        eventually("the flood is refused", lambda: chief.tries(gateway=0, preview_restore={}) == "RATE_LIMITED")
        owner.does(gateway=0, freeze={})
