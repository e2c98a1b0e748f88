//! Ready settings for the programs that tenants use. Names are quoted by the rules of the shell and of PHP.

use maud::{Markup, html};
use proto::wire::AccessKey;

use crate::language::{Language, tr};
use crate::view::elements::{copyable, facts, name};
use crate::web::origin::Origin;

/// Gateways accept any region, and programs need one.
const REGION: &str = "us-east-1";
/// Stands for the bucket of a key for all buckets. No bucket can have this name.
const ANY_BUCKET: &str = "BUCKET";

/// The values that a program needs to use a key.
pub(super) struct Settings<'a> {
    endpoint: &'a Origin,
    id: &'a str,
    secret: &'a str,
    bucket: &'a str,
    prefix: String,
}

impl<'a> Settings<'a> {
    pub(super) fn new(endpoint: &'a Origin, key: &'a AccessKey, secret: &'a str) -> Self {
        let grant = key.grants.first();
        let bucket =
            grant.map(|grant| &*grant.bucket).filter(|bucket| !bucket.is_empty()).unwrap_or(ANY_BUCKET);
        let prefix =
            grant.map(|grant| String::from_utf8_lossy(&grant.prefix).into_owned()).unwrap_or_default();
        Self { endpoint, id: &key.id, secret, bucket, prefix }
    }

    pub(super) fn show(&self, l: Language) -> Markup {
        let restic = l.pick(
            "Set these variables, then run “restic init” once",
            "Définissez ces variables, puis lancez une fois « restic init »",
        );
        let remote = shell(&format!("cadole:{}/{}", self.bucket, self.prefix));
        html! {
            h2 { (l.pick("Ready settings", "Réglages prêts à l’emploi")) }
            @if self.bucket == ANY_BUCKET {
                p { (tr!(l, "Replace {ANY_BUCKET} with the name of a bucket.", "Remplacez {ANY_BUCKET} par le nom d’un compartiment.")) }
            }
            details.card {
                summary { "restic" }
                (copyable("restic", restic, &self.restic()))
                p { (l.pick("During a freeze, or with a key that only reads, add ", "Pendant un gel, ou avec une clé en lecture seule, ajoutez ")) code { "--no-lock" } "." }
            }
            details.card {
                summary { "rclone" }
                (copyable("rclone", l.pick("Add this to rclone.conf (“rclone config file” shows where it is)", "Ajoutez ceci à rclone.conf (« rclone config file » indique où il se trouve)"), &self.rclone()))
                (copyable("rclone-check", l.pick("Check the access", "Vérifiez l’accès"), &format!("rclone lsf {remote}")))
            }
            details.card { summary { "Veeam" } (self.veeam(l)) }
            details.card {
                summary { "Nextcloud" }
                p { (l.pick(
                    "Use this only for a new installation with its own bucket. An existing installation would no longer find its files.",
                    "À réserver à une nouvelle installation disposant de son propre compartiment. Une installation existante ne retrouverait plus ses fichiers.",
                )) }
                (copyable("nextcloud", l.pick("Save this as config/storage.config.php", "Enregistrez ceci sous config/storage.config.php"), &self.nextcloud()))
            }
        }
    }

    fn restic(&self) -> String {
        let repository = format!("s3:{}/{}/{}restic", self.endpoint, self.bucket, self.prefix);
        let variables = [
            ("RESTIC_REPOSITORY", &*repository),
            ("AWS_DEFAULT_REGION", REGION),
            ("AWS_ACCESS_KEY_ID", self.id),
            ("AWS_SECRET_ACCESS_KEY", self.secret),
        ];
        variables.map(|(name, value)| format!("export {name}={}", shell(value))).join("\n")
    }

    /// This format has no quoting, so it has no value that a user has chosen.
    fn rclone(&self) -> String {
        let Self { endpoint, id, secret, .. } = self;
        format!(
            "[cadole]\ntype = s3\nprovider = Other\nendpoint = {endpoint}\nregion = {REGION}\n\
             access_key_id = {id}\nsecret_access_key = {secret}\nno_check_bucket = true"
        )
    }

    fn veeam(&self, l: Language) -> Markup {
        let endpoint = self.endpoint.to_string();
        let entries = [
            ("Service point", &*endpoint),
            ("Region", REGION),
            ("Access key", self.id),
            ("Secret key", self.secret),
            ("Bucket", self.bucket),
            ("Folder", "backups"),
        ];
        html! {
            p { (l.pick(
                "Add an object storage repository of the type “S3 Compatible”, and switch off the automatic creation of buckets.",
                "Ajoutez un dépôt de stockage objet de type « S3 Compatible » et désactivez la création automatique de compartiments.",
            )) }
            div id="veeam" lang="en" translate="no" { (facts(entries.map(|(label, value)| (label, html! { code { (name(value)) } })))) }
            p { (l.pick(
                "Immutable backups need a bucket with object lock, and a key that may lock and delete versions. The bucket must have no duration for locks or for older versions.",
                "Les sauvegardes immuables exigent un compartiment avec verrouillage et une clé autorisée à verrouiller et à supprimer des versions. Le compartiment ne doit avoir aucune durée de verrouillage ni de conservation.",
            )) }
        }
    }

    fn nextcloud(&self) -> String {
        let arguments = [
            ("hostname", php(self.endpoint.host())),
            ("port", self.endpoint.port().to_string()),
            ("use_ssl", self.endpoint.is_https().to_string()),
            ("use_path_style", true.to_string()),
            ("region", php(REGION)),
            ("bucket", php(self.bucket)),
            ("objectPrefix", php(&format!("{}urn:oid:", self.prefix))),
            ("autocreate", false.to_string()),
            ("key", php(self.id)),
            ("secret", php(self.secret)),
        ];
        let arguments = arguments.map(|(name, value)| format!("    '{name}' => {value},\n")).concat();
        let class = php(r"\OC\Files\ObjectStore\S3");
        format!(
            "<?php\n$CONFIG = ['objectstore' => [\n  'class' => {class},\n  'arguments' => [\n{arguments}  ],\n]];"
        )
    }
}

fn shell(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn php(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}
