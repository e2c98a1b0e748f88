"""The links of `cadoled dev`, which sign in without a provider. This module restarts the cluster, so it runs last."""

import re
import shutil
import unittest

from harness import eventually, site
from visitor import Visitor, query


def links():
    return re.findall(r"http://\S+/development\S+", site().log("cluster"))


class Development(unittest.TestCase):
    def test_links_sign_in_only_locally_and_in_development(self):
        for link, status in zip(links(), [303, 403], strict=True):
            person = Visitor()
            home = person.get(link).expect(text="Overview").url
            person.post(f"{home}buckets/new", name="from-the-portal", protection="plain").expect(status)
        self.assertIn(Visitor().get(link[:-2]).status, [401, 403])
        Visitor().get(link.partition("?")[0]).expect(404)
        for header in [{"Host": "portal.example.org"}, {"X-Forwarded-For": "192.0.2.1"}]:
            Visitor().send("GET", link, headers=header).expect(404)

        path = f"/development?secret={query(link)['secret']}"
        Visitor().get(path).expect(404)
        # The gateways of this portal are not set to development.
        self.addCleanup(site().start_portal)
        site().start_portal(development=True)
        self.assertIn(Visitor().get(path).status, [401, 403])

    def test_the_cluster_starts_without_the_program_and_again_with_new_links(self):
        old = links()[0]
        (site().dir / "cadole-s3").symlink_to(shutil.which("cadole-s3"))
        site().start_cluster(shutil.copy(shutil.which("cadoled"), site().dir))
        self.assertRegex(site().log("cluster"), "no portal runs: .*cadole-portal is not installed")
        site().start_cluster()
        Visitor().get(links()[0]).expect(text="Overview")
        self.assertIn(Visitor().get(old).status, [401, 403])


class Vault(unittest.TestCase):
    def test_the_pages_show_the_age_of_the_copy(self):
        site().start_cluster(flags=["--vault"])
        person = Visitor()
        home = person.get(links()[0]).expect(text="Overview").url
        for url in [home, f"{home}buckets"]:
            eventually("the age of the vault's copy is shown", lambda: re.search(r"Off-site copy.* ago", person.get(url).text))
        # The wait has used up the calls of the session.
        eventually("an empty search names the copy", lambda: "The off-site copy may keep" in person.get(f"{home}files?q=nothing").text)
