"""Expired, forged and replayed ID tokens, invitations and tickets."""

import base64
import concurrent.futures
import hmac
import json
import re
import time
import unittest

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from harness import CLIENT_ID, CLIENT_SECRET, ISSUER, claims, eventually, s3, site
from signing import SigningKey, base64url, jwt
from wire import Person, encode, every_call, fate, send, sign_in, token

# The order of the curve P-256.
ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


def resealed(ticket, **changes):
    """The ticket with other fields. This takes the sealing key, so no test has to wait for 30 minutes."""
    header, sealed = bytes.fromhex(ticket[:50]), bytes.fromhex(ticket[50:])
    key = bytes.fromhex(re.search(f"{ticket[2:18]} ([0-9a-f]{{64}})", site().sealing_key.read_text())[1])
    context = b"".join(len(field).to_bytes(8, "big") + field for field in [b"seal", header, b"portal ticket"])
    cipher = AESGCM(hmac.digest(key, context, "sha256"))
    plain = cipher.decrypt(bytes(12), sealed, None) + encode("PortalSession", changes)
    return (header + cipher.encrypt(bytes(12), plain, None)).hex()


class Tokens(unittest.TestCase):
    def test_only_a_fresh_token_of_the_provider_signs_in(self):
        subject, now, rsa = Person().subject, int(time.time()), site().keys["RS256"]
        public = rsa.private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        signed = lambda algorithm, sign: jwt({"alg": algorithm, "kid": rsa.id}, claims(subject), sign)
        own = SigningKey("ES256")
        bad = {
            "empty": "",
            "no JWT": "a.b.c",
            "expired": token(subject, iat=now - 60, exp=now - 1),
            "old": token(subject, iat=now - 601),
            "not valid yet": token(subject, nbf=now + 3600),
            "early": token(subject, iat=now + 3000, exp=now + 3300),
            "another issuer": token(subject, iss=f"{ISSUER}/other"),
            "another audience": token(subject, aud="other"),
            "two audiences": token(subject, aud=[CLIENT_ID, "other"]),
            "another client": token(subject, azp="other"),
            "long subject": token("x" * 256),
            "access token": rsa.token(claims(subject), typ="at+jwt"),
            "unsigned": signed("none", lambda _: b""),
            "the portal's secret": signed("HS256", lambda data: hmac.digest(CLIENT_SECRET.encode(), data, "sha256")),
            "the public key as a secret": signed("HS256", lambda data: hmac.digest(public, data, "sha256")),
            "another algorithm": signed("RS512", lambda data: rsa.private.sign(data, padding.PKCS1v15(), hashes.SHA512())),
            "a key in the header": own.token(claims(subject), jwk=own.jwk()),
            "changed claims": token(subject).rsplit(".", 1)[0] + "." + token("other").rsplit(".", 1)[1],
            **{f"without {claim}": token(subject, **{claim: None}) for claim in ["iss", "aud", "sub", "exp", "iat", "nonce"]},
            **{f"another key for {name}": SigningKey(name, key.id).token(claims(subject)) for name, key in site().keys.items()},
        }
        for name, id_token in bad.items():
            self.assertEqual(sign_in(id_token), "BAD_TOKEN", name)
        self.assertEqual(sign_in(token("other", email=subject, name="Camille Lefèvre")), "NOT_A_MEMBER")
        for key in site().keys.values():
            self.assertEqual(fate(sign_in(key.token(claims(subject)))), "OK")

    def test_the_tokens_of_other_providers_sign_in(self):
        subject, now = Person().subject, int(time.time())
        has_factor = lambda **changes: bool(sign_in(token(subject, **changes), gateway=1).has_second_factor)
        self.assertTrue(has_factor(email=["a@example.org", "b@example.org"], email_verified="true", updated_at="today", phone_number=353))
        self.assertEqual([has_factor(auth_time=now - hours * 3600) for hours in [1, 720]], [True, False])
        self.addCleanup(site().start_gateway, 1)
        site().start_gateway(1, administrator_claim="acrs", administrator_acr=["c1"], trusted_audiences=["other"])
        entra = dict(iat=now - 300, nbf=now - 300, acr=None, aud=[CLIENT_ID, "other"])
        self.assertEqual([has_factor(**entra, acrs=contexts) for contexts in [["c2", "c1"], ["c2"], None]], [True, False, False])
        self.assertFalse(has_factor(acr="c1"))
        self.assertEqual(sign_in(token(subject, aud="other"), gateway=1), "BAD_TOKEN")

    def test_a_token_and_an_invitation_work_once_on_all_gateways(self):
        chief = Person()
        id_token, code = token(chief.subject), chief.does(invite=dict(name="Guest", role="MEMBER")).code
        # Members see the id of an invitation.
        self.assertEqual(sign_in(token("guest"), chief.does(people={}).invitations[0].id), "BAD_INVITATION")
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            tokens = pool.map(lambda number: sign_in(id_token, "", number % 2), range(6))
            codes = pool.map(lambda number: sign_in(token(f"guest-{number}"), code, number % 2), range(6))
        self.assertEqual(sorted(map(fate, tokens)), ["BAD_TOKEN"] * 5 + ["OK"])
        self.assertEqual(sorted(map(fate, codes)), ["BAD_INVITATION"] * 5 + ["OK"])

    def test_another_form_of_the_signature_is_the_same_token(self):
        id_token = token(Person().subject)
        signed, signature = id_token.rsplit(".", 1)
        pair = base64.urlsafe_b64decode(signature + "==")
        mirrored = pair[:32] + (ORDER - int.from_bytes(pair[32:], "big")).to_bytes(32, "big")
        session = sign_in(f"{signed}.{base64url(mirrored)}")
        self.assertEqual(fate(send(ticket=session.ticket, sign_out={})), "OK")
        self.assertEqual(sign_in(id_token), "BAD_TOKEN")

    def test_no_call_takes_a_bad_ticket(self):
        chief = Person()
        calls, gone, ticket = every_call(chief), chief.again(), chief.session.ticket
        gone.does(tenant="", sign_out={})
        flipped = lambda at: ticket[:at] + "10"[ticket[at] == "1"] + ticket[at + 1 :]
        bad = {
            "empty": "",
            "an ID token": token(chief.subject),
            "cut": ticket[:-2],
            "signed out": gone.session.ticket,
            "expired": resealed(ticket, expires_ms=chief.now_ms() - 60_000),
            "without a sign-in": resealed(ticket, token_hash=bytes(32)),
            **{f"changed at {at}": flipped(at) for at in [1, 30, 100, len(ticket) - 1]},
        }
        for case, text in bad.items():
            for name, arguments in {**calls, "sign_out": {}}.items():
                self.assertEqual(chief.tries(ticket=text, **{name: arguments}), "TICKET_ENDED", (case, name))
        chief.does(ticket=resealed(ticket, has_second_factor=True), overview={})

    def test_gateways_follow_the_keys_of_the_provider(self):
        chief, old = Person(), site().keys["ES256"]
        site().stop("provider")
        site().start_gateway(1)
        self.assertEqual(sign_in(token(chief.subject), gateway=1), "UNAVAILABLE")
        chief.does(gateway=1, freeze={})
        site().keys["ES256"] = SigningKey("ES256")
        site().start_provider()
        for gateway in [0, 1]:
            eventually("the new key is known", lambda: fate(sign_in(token(chief.subject), gateway=gateway)) == "OK")
            self.assertEqual(sign_in(old.token(claims(chief.subject)), gateway=gateway), "BAD_TOKEN")

    def test_a_provider_must_prove_its_name(self):
        subject = Person().subject
        self.addCleanup(site().start_gateway, 1)
        for changes, reason in [(dict(provider_ca="certs/ca.crt"), "certificate"), (dict(issuer=f"{ISSUER}/"), "calls itself")]:
            site().start_gateway(1, **changes)
            self.assertEqual(sign_in(token(subject), gateway=1), "UNAVAILABLE")
            eventually("the log has the reason", lambda: re.search(f"portal call failed.*{reason}", site().log("gateway-1")))

    def test_only_a_development_gateway_takes_the_development_link(self):
        secret = re.search(r"secret=(\w+)", site().log("cluster"))[1]
        code = Person().does(invite=dict(name="Guest", role="MEMBER")).code
        self.addCleanup(site().start_gateway, 1)
        site().start_gateway(1, development=True)
        for gateway, headers, fields, expected in [
            (1, {}, dict(development_secret=secret), "OK"),
            (0, {}, dict(development_secret=secret), "BAD_TOKEN"),
            (1, {"X-Forwarded-For": "192.0.2.1"}, dict(development_secret=secret), "BAD_TOKEN"),
            (1, {}, dict(development_secret=code), "NOT_A_MEMBER"),
            (1, {}, dict(development_secret=secret, invitation=code), "INVALID"),
        ]:
            self.assertEqual(fate(send(gateway, headers, sign_in=fields)), expected, (gateway, headers, fields))

    def test_a_rotation_ends_tickets_and_keeps_members(self):
        chief, good = Person(), site().sealing_key.read_text()
        code, new = chief.does(invite=dict(name="Guest", role="MEMBER")).code, chief.new_key()
        site().sealing_key.write_text("not a key")
        eventually("the gateway complains", lambda: "keeps its keys" in site().log("gateway-0"))
        site().sealing_key.write_text(good)
        chief.does(gateway=0, freeze={})

        # One operator cannot retire the sealing key of a tenant that is frozen.
        site().run(*"cadoled ca issue --dir cluster/ca --role operator --id second --out certs".split())
        rotate = ["--json", "s3", "sealing-key", "rotate", "--yes"]
        request = json.JSONDecoder().raw_decode(site().clusterctl(*rotate, status=6))[0]["request"]["request"]
        second = "env CADOLE_CERTIFICATE=certs/operator-second.crt CADOLE_KEY=certs/operator-second.key"
        site().run(*f"{second} clusterctl --config cluster/clusterctl.toml approve {request} --yes".split())
        site().clusterctl(*rotate)
        site().clusterctl("thaw", chief.tenant)
        self.assertEqual([chief.tries(gateway=gateway, overview={}) for gateway in [0, 1]], ["TICKET_ENDED"] * 2)
        Person(chief.tenant, code)
        for key in [new, chief.again().new_key()]:
            s3(key.key.id, key.secret).list_buckets()
