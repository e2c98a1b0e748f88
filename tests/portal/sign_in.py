"""The sign-in: expired, forged and replayed tokens, invitations, cookies, limits, and the settings for other providers."""

import hmac
import json
import time
import unittest

from harness import CLIENT_SECRET, ISSUER, SECOND_FACTOR, claims, site
from signing import SigningKey, jwt
from visitor import SESSION, Visitor, query


class SignIn(unittest.TestCase):
    def setUp(self):
        self.member = Visitor.invited(site().new_tenant(), "administrator")
        self.key = site().keys["RS256"]

    def browser(self):
        """The member in a new browser."""
        return Visitor(self.member.tenant, self.member.account)

    def sign_in_with(self, visitor, sign, **changes):
        """Signs in while the provider returns the token that `sign` makes."""
        request, callback = visitor.authorize()
        (site().dir / "next-token").write_text(sign(claims(visitor.account, **{"nonce": request["nonce"], **changes})))
        return visitor.get(callback)

    def assert_refused(self, visitor, page, status=401):
        page.expect(status)
        self.assertNotIn(SESSION, visitor.cookies)
        visitor.get("keys").expect(401)

    def test_only_a_valid_token_opens_a_session(self):
        now, valid = int(time.time()), self.key.token
        for key in site().keys.values():
            self.sign_in_with(self.browser(), key.token).expect(text="Overview")
        with_secret = lambda data: hmac.digest(CLIENT_SECRET.encode(), data, "sha256")
        for case, sign, changes in [
            ("expired", valid, {"exp": now - 1}),
            ("issued long ago", valid, {"iat": now - 3600}),
            ("for another service", valid, {"aud": "other"}),
            ("of another issuer", valid, {"iss": f"{ISSUER}/other"}),
            ("of another sign-in", valid, {"nonce": self.browser().authorize()[0]["nonce"]}),
            ("without a nonce", valid, {"nonce": None}),
            ("forged with another key", SigningKey("RS256", self.key.id).token, {}),
            ("forged with the client's secret", lambda claims: jwt({"alg": "HS256"}, claims, with_secret), {}),
            ("unsigned", lambda claims: jwt({"alg": "none"}, claims, lambda _: b""), {}),
        ]:
            with self.subTest(case):
                visitor = self.browser()
                self.assert_refused(visitor, self.sign_in_with(visitor, sign, **changes))

    def test_a_code_and_a_token_work_once_even_with_the_cookie(self):
        visitor = self.browser()
        request = visitor.send("GET", "/sign-in").location
        login = visitor.send("POST", visitor.get(request).url, {"account": visitor.account})
        first, second = (visitor.send("GET", url).location for url in [login.location, request])
        thief, token = visitor.copy(), self.key.token(claims(visitor.account, nonce=query(request)["nonce"]))
        (site().dir / "next-token").write_text(token)
        visitor.get(first).expect()
        (site().dir / "next-token").write_text(token)
        self.assert_refused(thief, thief.get(second))
        self.assertIn("a gateway refused a sign-in", site().log("portal").splitlines()[-1])
        self.assert_refused(thief, thief.get(first))

    def test_a_code_works_only_in_the_browser_that_asked_for_it(self):
        (request, callback), other = self.browser().authorize(), Visitor(self.member.tenant)
        self.assert_refused(other, other.get(callback))
        state = other.authorize()[0]["state"]
        for url in [callback, callback.replace(request["state"], state), f"/callback?state={state}&error=access_denied"]:
            self.assert_refused(other, other.get(url))

    def test_an_invitation_admits_one_account_that_has_seen_it(self):
        link = self.member.post("people/invite", name="Dominique", role="member").fields["link"]
        invited, stranger = Visitor(self.member.tenant), Visitor(self.member.tenant)
        self.assert_refused(stranger, stranger.sign_in().expect(403, f"{stranger.account}@example.org"), 403)
        self.assert_refused(stranger, stranger.get(invited.get(link).link("invitation=")), 403)
        self.assert_refused(stranger, stranger.get("/invitation?code=a%3B+Domain%3Dexample.org"), 403)
        invited.accept(link).expect(text="Dominique Member")
        self.assert_refused(stranger, stranger.accept(link), 403)

    def test_a_failed_sign_in_has_a_way_out(self):
        link = self.member.post("people/invite", name="Dominique", role="member").fields["link"]
        visitor = Visitor(self.member.tenant)
        self.assertIn("id_token_hint", visitor.sign_in().expect(403, "Use another account").link(ISSUER))
        request, _ = visitor.authorize(visitor.get(link).link("invitation="))
        cancelled = visitor.get(f"/callback?state={request['state']}&error=access_denied").expect(401)
        visitor.accept(cancelled.link("/invitation?code=")).expect(text="Dominique Member")
        self.member.get("people").expect(text=visitor.account)

    def test_two_tabs_and_the_back_button_lose_nothing(self):
        form = self.member.get("emergency/freeze").fields
        callbacks = [self.member.authorize()[1] for _ in range(2)]
        for callback in [*callbacks, callbacks[0]]:
            self.member.get(callback).expect(text="Overview")
        self.member.post("emergency/freeze", **form).expect(303)

    def test_a_sign_out_always_reaches_the_provider(self):
        second_click, after_restart = self.member.copy(), self.member.copy()
        for visitor in [self.member, second_click]:
            self.assertIn("id_token_hint", query(visitor.post("/sign-out").expect().link(ISSUER)))
        site().start_portal()
        after_restart.post("/sign-out", headers={"Origin": "https://other.example"}).expect(401)
        self.assertIn("client_id", query(after_restart.post("/sign-out").expect().link(ISSUER)))

    def test_cookies_and_pages_are_protected(self):
        visitor = self.browser()
        for page in [visitor.send("GET", url) for url in [visitor.authorize()[1], "/sign-in", "/invitation?code=a", "keys?lang=fr", "/no?lang=en"]]:
            for cookie in page.headers.get_all("Set-Cookie"):
                self.assertRegex(cookie, "^__Host-[^;]+; Path=/; HttpOnly; SameSite=Lax; Secure")
            self.assertRegex(page.headers["Content-Security-Policy"], "default-src 'none'.*form-action 'self'.*frame-ancestors 'none'")
            self.assertEqual(page.headers["Cache-Control"], "no-store")
            self.assertIn("Strict-Transport-Security", page.headers)

    def test_sign_ins_are_limited_for_each_client(self):
        self.addCleanup(site().start_portal)
        statuses = lambda path, clients: {Visitor().send("GET", path, headers={"X-Forwarded-For": client}).status for client in clients}
        several = [f"192.0.2.{number}" for number in range(5)]
        site().start_portal(sign_ins_per_minute=2)
        self.assertEqual(statuses("/sign-in", several), {303, 429})
        self.assertEqual(statuses("/callback", several), {401, 429})
        site().start_portal(sign_ins_per_minute=2, trusted_proxies=["127.0.0.1"])
        self.assertEqual(statuses("/sign-in", several), {303})
        self.assertIn(429, statuses("/sign-in", [f"2001:db8::{number}" for number in range(5)]))

    def test_the_provider_may_change_its_key(self):
        # Gateways pause between two reads of the keys, and new ones have not read any.
        for number in [0, 1]:
            site().start_gateway(number)
        site().keys["RS256"] = SigningKey("RS256")
        site().start_provider()
        self.browser().sign_in().expect()

    def test_the_settings_for_proconnect_work_with_a_provider_that_starts_late(self):
        self.addCleanup(site().start_portal)
        self.addCleanup(site().start_provider)
        site().stop("provider")
        site().start_portal(provider={"pkce": False, "client_authentication": "post", "acr_parameter": "claims", "user_info": "jwt"})
        visitor = self.browser()
        visitor.get("/sign-in").expect(503, "The sign-in service does not answer")
        site().start_provider(pkce=False, token_endpoint_auth_method="client_secret_post", userinfo_signed_response_alg="RS256")
        forged = SigningKey("RS256", self.key.id).token(claims(visitor.account))
        for user_info in [forged, self.key.token(claims("another account")), json.dumps(claims(visitor.account))]:
            (site().dir / "next-userinfo").write_text(user_info)
            # The user info is only shown, so the sign-in goes on without it.
            self.assertNotIn("Account:", visitor.sign_in().expect().text)
        self.test_a_code_works_only_in_the_browser_that_asked_for_it()

        request, callback = visitor.authorize()
        self.assertEqual(set(request), {"response_type", "client_id", "redirect_uri", "scope", "claims", "state", "nonce"})
        self.assertGreaterEqual(min(len(request["state"]), len(request["nonce"])), 32)
        self.assertEqual(json.loads(request["claims"]), {"id_token": {"acr": {"essential": True, "values": [SECOND_FACTOR]}}})
        visitor.get(callback).expect(text=f"{visitor.account}@example.org")
        visitor.get("keys/new").expect()
        self.assertEqual(set(query(visitor.post("/sign-out").link(ISSUER))), {"id_token_hint", "state", "post_logout_redirect_uri"})
