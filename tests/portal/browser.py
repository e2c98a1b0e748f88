"""A tenant's way through an attack, in a browser. The path leads over each page of a tenant, and axe-core examines them all."""

import datetime
import random
import unittest

from selenium.webdriver import Keys

from harness import PORTAL, eventually, moment, s3, site
from keyboard import Keyboard

BUCKET = "sauvegardes-mairie"
FILES = {f"état civil/registre-{number}.pdf": random.Random(number).randbytes(size) for number, size in enumerate([0, 900, 70_000, 1_300_000])}


class Journey:
    """The steps. `self.say(english, french)` chooses the text in the language of the test."""

    def test_an_administrator_undoes_an_attack(self):
        site().new_tenant(self.tenant)
        site().clusterctl("tenant", "quota", self.tenant, "--bytes", "5MB")
        self.browser = Keyboard(site().dir / "downloads")
        self.addCleanup(self.browser.driver.quit)
        self.sign_in()
        self.create_bucket()
        program = self.create_key()
        for name, content in FILES.items():
            program.put_object(Bucket=BUCKET, Key=name, Body=content)
        self.look_around()
        self.bring_back_a_file(program)

        intact = moment()
        for name in [*FILES, "LISEZ-MOI.txt"]:
            program.put_object(Bucket=BUCKET, Key=name, Body=b"encrypted")
        self.go("Emergency", "Urgence", audit="emergency")
        self.go("Freeze the storage", "Geler le stockage", audit="freeze")
        self.go("Freeze now", "Geler maintenant")
        self.assertRaisesRegex(program.exceptions.ClientError, "frozen", program.delete_object, Bucket=BUCKET, Key="LISEZ-MOI.txt")
        self.restore(intact)
        names = [found["Key"] for found in program.list_objects_v2(Bucket=BUCKET)["Contents"]]
        self.assertTrue({name: program.get_object(Bucket=BUCKET, Key=name)["Body"].read() for name in names} == FILES, names)

        self.clean_up_and_sign_out()
        self.assertFalse(self.browser.violations, "\n".join(self.browser.violations))

    def go(self, english, french, audit=None):
        self.browser.follow(self.say(english, french))
        if audit:
            self.browser.audit(audit)

    def assert_shown(self, english, french):
        self.assertIn(self.say(english, french), self.browser.text())

    def sign_in(self):
        browser = self.browser
        browser.driver.get(site().invite(self.tenant, "Camille Martin", "administrator")["link"] + self.say("&lang=fr", "&lang=en"))
        self.go("English", "Français", audit="invitation")
        self.go("Accept", "Accepter")
        browser.fill("account", f"camille.{self.tenant}")
        browser.fill("code", "123456")
        browser.follow("Log in", "Camille Martin")
        browser.audit("first-visit")
        self.go("Confirm my identity", "Confirmer mon identité")

    def create_bucket(self):
        self.go("Buckets", "Compartiments")
        self.go("Create a bucket", "Créer un compartiment")
        self.browser.fill("name", "État civil")
        self.go("Create the bucket", "Créer le compartiment", audit="bucket-mistake")
        self.browser.fill("name", BUCKET)
        self.go("Create the bucket", "Créer le compartiment", audit="buckets")
        self.go("Enable", "Activer", audit="versioning")

    def create_key(self):
        self.go("Access keys", "Clés d’accès")
        self.go("Create a key", "Créer une clé", audit="key-form")
        self.browser.fill("description", "Serveur de la mairie")
        self.browser.fill("bucket", Keys.DOWN)
        self.go("Create the key", "Créer la clé")
        for program in ["restic", "rclone", "Veeam", "Nextcloud"]:
            self.browser.fill(program, Keys.ENTER)
        self.browser.audit("new-key")
        self.assertIn(BUCKET, self.browser.value("restic"))
        return s3(self.browser.value("key-id"), self.browser.value("secret"))

    def look_around(self):
        self.go("Access keys", "Clés d’accès", audit="keys")
        self.go("Replace", "Remplacer", audit="replace-key")
        self.go("Overview", "Vue d’ensemble", audit="overview")
        self.browser.fill("Export", Keys.ENTER)
        eventually("the export is saved", lambda: list(site().dir.glob(f"downloads/{self.tenant}-*.csv")))
        self.go("People", "Personnes")
        self.go("Invite", "Inviter", audit="invite")
        self.browser.fill("name", "Dominique Petit")
        self.go("Create the invitation", "Créer l’invitation", audit="invited")
        self.go("People", "Personnes", audit="people")
        self.go("Remove Dominique", "Retirer Dominique", audit="remove-person")

    def bring_back_a_file(self, program):
        """It takes three clicks from the overview."""
        name = list(FILES)[1]
        program.delete_object(Bucket=BUCKET, Key=name)
        self.go("Overview", "Vue d’ensemble")
        self.browser.fill("q", "etat civil")
        self.go("Search", "Rechercher", audit="files")
        self.go("registre-1.pdf", "registre-1.pdf", audit="versions")
        self.go("Restore", "Restaurer")
        self.assert_shown("The file is restored", "Le fichier est restauré")
        self.assertEqual(program.get_object(Bucket=BUCKET, Key=name)["Body"].read(), FILES[name])

        program.delete_object(Bucket=BUCKET, Key=name)
        self.go("Lost files", "Fichiers perdus")
        self.go("Restore the folder", "Restaurer le dossier", audit="folder")
        self.go("Restore these files", "Restaurer ces fichiers")
        self.go("Buckets", "Compartiments")
        self.go("Settings", "Réglages")
        self.browser.fill("public-nobody", Keys.UP)
        self.browser.audit("settings")
        self.go("Delete this bucket", "Supprimer ce compartiment", audit="delete-bucket")

    def restore(self, intact):
        self.go("Prepare a restore", "Préparer une restauration", audit="restore")
        # These fields have the browser's language, not that of the page.
        local = datetime.datetime.fromisoformat("{date}T{time}".format(**intact))
        self.browser.fill("date", f"{local:%m%d%Y}")
        self.browser.fill("time", f"{local:%I%M%S%p}")
        self.browser.fill("mode-keep", Keys.DOWN)
        self.go("Show the preview", "Afficher l’aperçu", audit="preview")
        self.assert_shown("Files to restore 4 (1.4 MB) Newer files to delete 1", "4 (1,4 Mo) Fichiers plus récents à supprimer 1")
        self.go("Start the restore", "Lancer la restauration")
        eventually("the restore ends", lambda: self.say("Finished", "Terminée") in self.browser.text() or self.go("Refresh", "Actualiser"))
        self.browser.audit("restored")

    def clean_up_and_sign_out(self):
        self.go("Access keys", "Clés d’accès")
        self.go("Remove", "Supprimer", audit="remove-key")
        self.go("Remove the key", "Supprimer la clé")
        self.go("History", "Historique")
        self.browser.fill("Activit", Keys.ENTER)
        self.browser.audit("history")
        self.assert_shown("Freeze Camille Martin", "Gel du stockage Camille Martin")
        self.go("Sign out", "Se déconnecter")
        eventually("the provider asks", lambda: self.browser.driver.title == "Provider")
        self.go("Log out", "Log out", audit="home")
        self.browser.driver.get(f"{PORTAL}/tenants/{self.tenant}/")
        self.assert_shown("Please sign in", "Veuillez vous connecter")
        self.browser.audit("failure")


class French(Journey, unittest.TestCase):
    tenant = "dijon"

    def say(self, english, french):
        return french


class English(Journey, unittest.TestCase):
    tenant = "beaune"

    def say(self, english, french):
        return english
