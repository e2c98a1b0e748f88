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

    def test_an_intruder_is_undone_and_a_secretary_gets_her_file(self):
        self.tenant += "-centre"
        site().new_tenant(self.tenant)
        self.browser = Keyboard(site().dir / "downloads")
        self.addCleanup(self.browser.driver.quit)
        server, reception = (self.new_program(description) for description in ["Serveur de la mairie", "Poste de l’accueil"])
        names = [f"Conseil/2026/Délibération {number}.odt" for number in range(120)]
        for bucket in ["documents", BUCKET]:
            server.create_bucket(Bucket=bucket)
        for program, written, content in [(server, names, b"good" * 900), (reception, [*names, "LISEZ-MOI.txt"], b"bad"), (server, names[:2], b"edited")]:
            for name in written:
                program.put_object(Bucket="documents", Key=name, Body=content)

        self.sign_in()
        self.undo_the_intruder()
        self.assertEqual([server.get_object(Bucket="documents", Key=name)["Body"].read(4) for name in names[:3]], [b"edit", b"edit", b"good"])
        site().clusterctl("thaw", self.tenant)
        self.declare_a_routine()
        self.restore_a_copy()
        self.assertEqual(server.list_objects_v2(Bucket="documents", Prefix="Conseil/2026/Délibération 0 (version")["KeyCount"], 1)
        self.assertFalse(self.browser.violations, "\n".join(self.browser.violations))

    def new_program(self, description):
        key = site().json("--tenant", self.tenant, "s3", "key", "add", "--description", description)
        return s3(key["id"], key["secret"])

    def undo_the_intruder(self):
        self.go("Emergency", "Urgence", audit="alarm")
        self.assert_shown("in documents, probably since", "dans documents, probablement depuis")
        self.go("See the losses", "Voir l’évolution", audit="losses")
        self.go("Poste de l’accueil", "Poste de l’accueil", audit="author")
        self.go("Emergency", "Urgence")
        self.go("Freeze the storage", "Geler le stockage")
        self.go("Freeze now", "Geler maintenant")
        self.go("Undo the suspicious changes", "Annuler les modifications suspectes")
        self.browser.fill(self.say("Choose the authors", "Choisir les auteurs"), Keys.ENTER)
        self.browser.audit("undo-choices")
        self.go("Show the preview", "Afficher l’aperçu", audit="undo")
        self.assert_shown("We estimate that the attack began on", "Nous estimons que l’attaque a commencé le")
        self.go("Start the restore", "Lancer la restauration")
        eventually("the restore ends", lambda: self.say("Finished", "Terminée") in self.browser.text() or self.go("Refresh", "Actualiser"))
        self.browser.audit("undone")
        self.assert_warned_of_synchronisation()
        self.go("Check that the files are back", "Vérifier que les fichiers sont rétablis", audit="check")
        self.assert_shown("The files are back", "Les fichiers sont rétablis")
        self.assert_warned_of_synchronisation()

    def declare_a_routine(self):
        self.go("Buckets", "Compartiments")
        self.go(f"Settings {BUCKET}", f"Réglages {BUCKET}")
        self.browser.fill("pruned", "14")
        self.browser.fill("alarm-usual", Keys.DOWN)
        self.browser.fill("percent", "50")
        self.go("Save Routine", "Enregistrer Habitudes", audit="routine")
        self.assert_shown("files older than 14 days", "les fichiers de plus de 14 jours")

    def restore_a_copy(self):
        browser = self.browser
        browser.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        browser.driver.get(site().invite(self.tenant, "Hélène Petit", "restorer")["link"] + self.say("&lang=en", "&lang=fr"))
        self.go("Accept", "Accepter")
        browser.fill("account", f"helene.{self.tenant}")
        browser.follow("Log in", "Hélène Petit")
        browser.fill("q", "budget")
        self.go("Search", "Rechercher", audit="nothing-found")
        browser.fill("q", "délibérations 0.odt")
        browser.fill("in", Keys.DOWN)
        self.go("Search", "Rechercher", audit="found")
        self.go("Restore the file", "Restaurer le fichier", audit="file-history")
        self.go("Restore as a copy", "Restaurer une copie", audit="copy")
        self.assert_warned_of_synchronisation()

    def go(self, english, french, audit=None):
        self.browser.follow(self.say(english, french))
        if audit:
            self.browser.audit(audit)

    def assert_shown(self, english, french):
        self.assertIn(self.say(english, french), self.browser.text())

    def assert_warned_of_synchronisation(self):
        self.assert_shown("A synchronisation can undo the restore", "Une synchronisation peut annuler la restauration")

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
        self.go("Create the key", "Créer la clé", audit="key-mistake")
        self.assert_shown("Choose the bucket that this key opens", "Choisissez le compartiment que cette clé ouvrira")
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
        self.go("Access keys", "Clés d’accès")
        self.go("Bind to networks", "Limiter à des réseaux", audit="bind-key")
        self.go("Access keys", "Clés d’accès")
        self.go("See the traffic", "Voir le trafic", audit="traffic")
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
        self.go("Restore the file", "Restaurer le fichier", audit="versions")
        self.go("Restore", "Restaurer")
        self.assert_shown("The file is restored", "Le fichier est restauré")
        self.assert_warned_of_synchronisation()
        self.assertEqual(program.get_object(Bucket=BUCKET, Key=name)["Body"].read(), FILES[name])

        program.delete_object(Bucket=BUCKET, Key=name)
        self.go("Lost files", "Fichiers perdus")
        self.go("Restore the folder", "Restaurer le dossier", audit="folder")
        self.go("Restore these files", "Restaurer ces fichiers")
        self.assert_warned_of_synchronisation()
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
        self.assert_warned_of_synchronisation()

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
