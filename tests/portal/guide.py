"""The guide for the towns: the links to it, and its pages on a screen, on paper, and while nothing else answers."""

import base64
import os
import pathlib
import re
import unittest

from harness import GATEWAYS, PORTAL, site
from keyboard import Keyboard
from visitor import Visitor

CHAPTERS = ["", "premiere-cle", "sauvegarde", "fichier-perdu", "attaque", "rgpd"]
LONG_CONTACT = "Centre de services du syndicat : 03 53 01 00 00 (astreinte, jour et nuit : 06 39 98 00 00), assistance@example.org"


class Links(unittest.TestCase):
    def test_each_kind_of_page_links_to_the_guide(self):
        stranger = Visitor("nowhere")
        for path, status in [("/", 200), ("/invitation?code=a", 200), ("/callback", 401), ("keys", 401), ("/none", 404)]:
            self.assertIn("/guide/", stranger.get(path).expect(status).links, path)

        person = Visitor.invited(site().new_tenant(), "administrator")
        for path, chapter in [
            ("keys/new", "premiere-cle"),
            ("buckets", "premiere-cle"),
            ("files", "fichier-perdu"),
            ("emergency", "attaque"),
        ]:
            self.assertLessEqual({"/guide/", f"/guide/{chapter}"}, set(person.get(path).expect().links), path)

        # A click on the guide must not take away a secret that is shown only once.
        secret = person.post("keys/new", description="backup", access="read", days=1).expect(text="Copy the secret")
        self.assertEqual(re.findall(r'href="/guide/[^>]*?( target="_blank")?>', secret.body), [' target="_blank"'] * 2)

    def test_the_emergency_page_says_that_support_has_no_contact(self):
        self.addCleanup(site().start_portal)
        site().start_portal(support=None)
        person = Visitor.invited(site().new_tenant(), "member", second_factor=False)
        person.get("emergency").expect(text="Support has not entered its contact")

    def test_an_unknown_chapter_is_not_found(self):
        for path in ["/guide/none", "/guide/attaque.md", "/guide/attaque/", "/guides"]:
            Visitor().get(path).expect(404, "Not found")
        self.assertEqual(Visitor().get("/guide").expect().url, f"{PORTAL}/guide/")

    def test_the_guide_needs_neither_a_gateway_nor_the_provider(self):
        person = Visitor.invited(site().new_tenant(), "member", second_factor=False)
        self.addCleanup(site().start_provider)
        site().stop("provider")
        for number in range(len(GATEWAYS)):
            self.addCleanup(site().start_gateway, number)
            site().stop(f"gateway-{number}")
        self.assertIn("/guide/", person.get("emergency").expect(503).links)
        for reader in [person, Visitor()]:
            for chapter in CHAPTERS:
                # Both readers prefer English.
                self.assertIn('<html lang="fr">', reader.get(f"/guide/{chapter}").expect(text="Aller au contenu").body)


class Browser(unittest.TestCase):
    def setUp(self):
        self.addCleanup(site().start_portal)
        site().start_portal(support=LONG_CONTACT)
        self.browser = Keyboard(site().dir / "downloads")
        self.addCleanup(self.browser.driver.quit)

    def test_the_keyboard_reaches_each_chapter_and_axe_finds_nothing(self):
        browser = self.browser
        browser.driver.get(PORTAL)
        browser.follow("Guide (in French)", "Guide du stockage pour les communes")
        labels = browser.look("return [...document.querySelectorAll('nav li')].map((item) => item.textContent)")
        for chapter, label in zip(CHAPTERS, labels, strict=True):
            browser.follow(label)
            self.assertEqual(browser.driver.current_url, f"{PORTAL}/guide/{chapter}")
            browser.audit(f"guide-{chapter or 'start'}")
        self.assertFalse(browser.violations, "\n".join(browser.violations))

        browser.follow("Pour commencer")
        browser.follow("remplacez")
        self.assertEqual(browser.look("return document.querySelector(':target').textContent"), "Remplacer la clé avant son expiration")

    def test_the_attack_sheet_prints_on_one_page_with_the_contacts(self):
        driver = self.browser.driver
        driver.get(f"{PORTAL}/guide/attaque")
        document = base64.b64decode(driver.execute_cdp_cmd("Page.printToPDF", {"preferCSSPageSize": True})["data"])
        if directory := os.environ.get("CADOLE_SCREENSHOTS"):
            pathlib.Path(directory, "attaque.pdf").write_bytes(document)
        sizes = re.findall(rb"/MediaBox \[0 0 ([\d.]+) ([\d.]+)\]", document)
        sizes_mm = [[round(float(points) / 72 * 25.4) for points in size] for size in sizes]
        self.assertEqual(sizes_mm, [[210, 297]])

        driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"media": "print"})
        self.assertIn(f"Assistance du stockage : {LONG_CONTACT} Adresse du portail : {PORTAL}", self.browser.text())
        self.assertNotIn("Pour commencer", self.browser.text())
