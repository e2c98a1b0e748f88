//! Bucket policies: the subset that lets everyone read and list. Everything else is refused by its name.

use bytes::Bytes;
use env::Env;
use proto::ObjectKey;
use proto::public::POLICY_BYTES_MAX;
use proto::text::quoted;
use proto::wire::{Bucket, BucketPolicy, Right, SetBucket, Website};
use serde_json::{Map, Value, json};

use crate::access::{RequestContext, bucket_name};
use crate::error::{Code, Error};

const ARN: &str = "arn:aws:s3:::";
const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];

type Result<T> = std::result::Result<T, Error>;

fn malformed(text: impl Into<String>) -> Error {
    Error::new(Code::MalformedPolicy, text)
}

fn unsupported(part: &str, name: &str, remedy: &str) -> Error {
    let name: String = name.chars().take(200).collect();
    malformed(format!("the {part} {} is not supported: {remedy}", quoted(name)))
}

/// Parses the policy of a bucket.
///
/// # Errors
///
/// `MalformedPolicy`, with the part that is wrong or not supported.
pub fn parse(bucket: &str, text: &str) -> Result<BucketPolicy> {
    if text.len() > POLICY_BYTES_MAX {
        return Err(malformed(format!("a policy has at most {POLICY_BYTES_MAX} bytes")));
    }
    let text = text.trim_start_matches('\u{feff}');
    let document: Value = serde_json::from_str(text)
        .map_err(|error| malformed(format!("the policy is not JSON in UTF-8: {error}")))?;
    if members_in_text(text) != members(&document) {
        return Err(malformed("an object of the policy has one name twice: remove one of them"));
    }
    let document = object("policy", &document, &["Version", "Id", "Statement"])?;
    if document.get("Version").is_some_and(|version| !VERSIONS.iter().any(|known| version == known)) {
        return Err(malformed(format!("the Version of a policy must be {}", VERSIONS[0])));
    }
    let mut policy = BucketPolicy { text: text.to_owned(), ..Default::default() };
    for statement in one_or_more(document, "Statement")? {
        add_statement(bucket, statement, &mut policy)?;
    }
    for prefixes in [&mut policy.read_prefixes, &mut policy.list_prefixes] {
        prefixes.sort();
        prefixes.dedup_by(|later, kept| later.starts_with(kept));
    }
    policy.read_keys.sort();
    policy.read_keys.dedup();
    policy.read_keys.retain(|key| !policy.read_prefixes.iter().any(|prefix| key.starts_with(prefix)));
    Ok(policy)
}

/// The members of all objects in valid JSON: each has a colon outside the strings. A parser keeps only the last of one name.
fn members_in_text(text: &str) -> usize {
    let plain = text.replace(r"\\", "").replace(r#"\""#, "");
    plain.split('"').step_by(2).map(|outside| outside.matches(':').count()).sum()
}

fn members(value: &Value) -> usize {
    match value {
        Value::Object(object) => object.len() + object.values().map(members).sum::<usize>(),
        Value::Array(values) => values.iter().map(members).sum(),
        _ => 0,
    }
}

/// The policy that lets everyone read the objects with a prefix, and perhaps list them.
///
/// # Errors
///
/// `MalformedPolicy` for a prefix with a wildcard.
pub fn of_prefix(bucket: &str, prefix: &str, lists: bool) -> Result<BucketPolicy> {
    let allow = |actions: &[&str], resource: String| json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": actions, "Resource": [resource] });
    let mut statements = vec![allow(&["s3:GetObject"], format!("{ARN}{bucket}/{prefix}*"))];
    if lists {
        let mut listing = allow(&["s3:ListBucket"], format!("{ARN}{bucket}"));
        if !prefix.is_empty() {
            listing["Condition"] = json!({ "StringLike": { "s3:prefix": [format!("{prefix}*")] } });
        }
        statements.extend([listing, allow(&["s3:GetBucketLocation"], format!("{ARN}{bucket}"))]);
    }
    parse(bucket, &json!({ "Version": VERSIONS[0], "Statement": statements }).to_string())
}

fn add_statement(bucket: &str, statement: &Value, policy: &mut BucketPolicy) -> Result<()> {
    let known = ["Sid", "Effect", "Principal", "Action", "Resource", "Condition"];
    let statement = object("statement", statement, &known)?;
    if let Some(effect) = texts(statement, "Effect")?.into_iter().find(|effect| *effect != "Allow") {
        return Err(unsupported("effect", effect, "use Allow; everything else is private already"));
    }
    check_principal(statement)?;
    let resources = texts(statement, "Resource")?.into_iter().map(|text| Resource::parse(bucket, text));
    let resources = resources.collect::<Result<Vec<_>>>()?;
    let listed =
        statement.get("Condition").filter(|it| **it != json!({})).map(listed_prefixes).transpose()?;
    for action in texts(statement, "Action")? {
        let is = |name: &str| action.eq_ignore_ascii_case(name);
        if !["s3:GetObject", "s3:ListBucket", "s3:GetBucketLocation"].into_iter().any(is) {
            let remedy = "use s3:GetObject, s3:ListBucket or s3:GetBucketLocation";
            return Err(unsupported("action", action, remedy));
        }
        if listed.is_some() && !is("s3:ListBucket") {
            return Err(malformed(format!(
                "the condition s3:prefix does not apply to {action}: use two statements"
            )));
        }
        if !resources.iter().any(|resource| resource.names_objects() == is("s3:GetObject")) {
            let objects = if is("s3:GetObject") { "/*" } else { "" };
            return Err(malformed(format!("the action {action} needs the resource {ARN}{bucket}{objects}")));
        }
        if is("s3:GetObject") {
            for resource in &resources {
                match resource {
                    Resource::Bucket => {}
                    Resource::Prefix(prefix) => policy.read_prefixes.push(prefix.clone()),
                    Resource::Key(key) => policy.read_keys.push(key.clone()),
                }
            }
        } else if is("s3:ListBucket") {
            policy.list_prefixes.extend(listed.clone().unwrap_or_else(|| vec![Bytes::new()]));
        }
    }
    Ok(())
}

fn check_principal(statement: &Map<String, Value>) -> Result<()> {
    let names = match statement.get("Principal") {
        Some(principal @ Value::Object(_)) => texts(object("principal", principal, &["AWS"])?, "AWS")?,
        _ => texts(statement, "Principal")?,
    };
    match names.into_iter().find(|name| *name != "*") {
        Some(name) => {
            Err(unsupported("principal", name, "use \"*\" for everyone, or give the account an access key"))
        }
        None => Ok(()),
    }
}

/// The subject of a statement.
enum Resource {
    Bucket,
    /// All objects with this prefix.
    Prefix(Bytes),
    /// The object with exactly this key.
    Key(Bytes),
}

impl Resource {
    fn parse(bucket: &str, text: &str) -> Result<Self> {
        let wrong = || {
            let remedy =
                format!("use {ARN}{bucket}, {ARN}{bucket}/*, {ARN}{bucket}/PREFIX* or {ARN}{bucket}/KEY");
            unsupported("resource", text, &remedy)
        };
        let path = text.strip_prefix(ARN).and_then(|path| path.strip_prefix(bucket)).ok_or_else(wrong)?;
        if path.is_empty() {
            return Ok(Self::Bucket);
        }
        let pattern = path.strip_prefix('/').ok_or_else(wrong)?;
        if let Some(prefix) = pattern.strip_suffix('*') {
            return literal(prefix).map(Self::Prefix).ok_or_else(wrong);
        }
        let key = literal(pattern).ok_or_else(wrong)?;
        ObjectKey::parse(key.clone()).map_err(|_| wrong())?;
        Ok(Self::Key(key))
    }

    fn names_objects(&self) -> bool {
        !matches!(self, Self::Bucket)
    }
}

/// A text without wildcards and variables.
fn literal(text: &str) -> Option<Bytes> {
    (!text.contains(['*', '?']) && !text.contains("${")).then(|| text.to_owned().into())
}

/// A listing of exactly one prefix shows all keys below it. So both operators open the same names.
fn listed_prefixes(condition: &Value) -> Result<Vec<Bytes>> {
    let operators = Vec::from_iter(object("condition", condition, &["StringEquals", "StringLike"])?);
    let [(operator, keys)] = operators[..] else {
        return Err(malformed("a condition must have only one of StringEquals and StringLike"));
    };
    let prefix = |text: &str| {
        if text.is_empty() {
            return Err(unsupported(
                "prefix",
                text,
                "it would list all keys; remove it, or the whole condition",
            ));
        }
        let start = text.strip_suffix('*').filter(|_| operator == "StringLike").unwrap_or(text);
        literal(start).ok_or_else(|| unsupported("prefix", text, "use one * at the end, with StringLike"))
    };
    texts(object("condition", keys, &["s3:prefix"])?, "s3:prefix")?.into_iter().map(prefix).collect()
}

fn object<'a>(part: &str, value: &'a Value, known: &[&str]) -> Result<&'a Map<String, Value>> {
    let object = value.as_object().ok_or_else(|| malformed(format!("a {part} must be a JSON object")))?;
    match object.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(unsupported("element", name, &format!("a {part} can have {}", known.join(", ")))),
        None => Ok(object),
    }
}

fn one_or_more<'a>(object: &'a Map<String, Value>, name: &str) -> Result<&'a [Value]> {
    let values =
        object.get(name).map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    values.filter(|values| !values.is_empty()).ok_or_else(|| malformed(format!("{name} is missing or empty")))
}

fn texts<'a>(object: &'a Map<String, Value>, name: &str) -> Result<Vec<&'a str>> {
    let texts: Option<_> = one_or_more(object, name)?.iter().map(Value::as_str).collect();
    texts.ok_or_else(|| malformed(format!("{name} must be a string or a list of strings")))
}

/// The refusal of a request that would restrict a bucket, and would have no effect.
pub(crate) fn opened_by_operator(code: Code) -> Error {
    Error::new(
        code,
        "the gateway's setting `public` opens all objects of this bucket: ask an operator to remove it",
    )
}

impl<E: Env> RequestContext<E> {
    /// The document of the bucket's policy. A bucket that an operator has opened has one, too.
    ///
    /// # Errors
    ///
    /// `NoSuchBucketPolicy`, `NoSuchBucket`, `AccessDenied`.
    pub async fn get_policy(&self, name: &str) -> Result<String> {
        let bucket = self.head_bucket(name).await?;
        match &bucket.policy {
            Some(policy) => Ok(policy.text.clone()),
            None if bucket.is_opened_by_operator() => Ok(of_prefix(name, "", false)?.text),
            None => Err(Error::new(Code::NoSuchBucketPolicy, "the bucket has no policy")),
        }
    }

    /// Replaces the policy, or removes it.
    ///
    /// # Errors
    ///
    /// `MalformedPolicy`; `AccessDenied` unless the bucket allows public access.
    pub async fn set_policy(&self, name: &str, text: Option<&str>) -> Result<()> {
        let bucket = self.publishable(name).await?;
        let policy = match text {
            Some(text) => {
                let policy = parse(name, text)?;
                bucket.check_policy().map_err(|refusal| Error::new(Code::AccessDenied, refusal.message))?;
                policy
            }
            None if bucket.policy.is_some() => BucketPolicy::default(),
            None if bucket.is_opened_by_operator() => return Err(opened_by_operator(Code::AccessDenied)),
            None => return Ok(()),
        };
        self.change_bucket(bucket_name(name)?, SetBucket { policy: Some(policy), ..Default::default() }).await
    }

    /// Replaces the index and error documents, or removes them.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`; `AccessDenied` unless the bucket allows public access.
    pub async fn set_website(&self, name: &str, website: Option<Website>) -> Result<()> {
        let bucket = self.publishable(name).await?;
        if website.is_some() {
            bucket
                .check_allows_public()
                .map_err(|refusal| Error::new(Code::AccessDenied, refusal.message))?;
        } else if bucket.website.is_none() {
            return Ok(());
        }
        let set = SetBucket { website: Some(website.unwrap_or_default()), ..Default::default() };
        self.change_bucket(bucket_name(name)?, set).await
    }

    /// A key that reads, writes and lists a whole bucket could publish each object by its ACL. So it may set a policy, too.
    async fn publishable(&self, name: &str) -> Result<Bucket> {
        let bucket = bucket_name(name)?;
        let may = |right| self.caller.may(right, &bucket, b"");
        may(Right::Configure)
            .or_else(|_| [Right::Read, Right::Write, Right::List].into_iter().try_for_each(may))?;
        self.head_bucket(name).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exposure(changes: &Value) -> Result<String> {
        let mut statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::web/*" });
        changes.as_object().unwrap().iter().for_each(|(name, value)| statement[name] = value.clone());
        parse("web", &format!("\u{feff}{}\r\n", json!({ "Statement": statement })))
            .map(|it| it.exposure().to_string())
    }

    /// The forms that the guides of applications use have their meaning.
    #[test]
    fn the_subset_parses() {
        let both = json!(["arn:aws:s3:::web", "arn:aws:s3:::web/a/*", "arn:aws:s3:::web/a/b*"]);
        let folder = json!({ "StringLike": { "s3:prefix": "a/*" } });
        for (changes, expected) in [
            (json!({}), "all objects"),
            (json!({ "Principal": { "AWS": ["*"] }, "Sid": "", "Condition": {} }), "all objects"),
            (
                json!({ "Action": ["S3:GETOBJECT", "s3:ListBucket"], "Resource": both }),
                "objects under \"a/\", listing of all keys",
            ),
            (
                json!({ "Action": "s3:ListBucket", "Resource": both, "Condition": folder }),
                "listing under \"a/\"",
            ),
            (
                json!({ "Resource": ["arn:aws:s3:::web/c", "arn:aws:s3:::web/a/k", "arn:aws:s3:::web/a/*"] }),
                "objects under \"a/\", single objects such as \"c\"",
            ),
        ] {
            assert_eq!(exposure(&changes).as_deref(), Ok(expected), "{changes}");
        }
        let made = of_prefix("web", "é\"/", true).unwrap();
        assert_eq!([made.read_prefixes, made.list_prefixes], [["é\"/"], ["é\"/"]]);
    }

    /// A resource without a wildcard opens its own key, and no key that only begins with it.
    #[test]
    fn a_single_object_is_no_prefix() {
        let text = of_prefix("web", "logo", false).unwrap().text.replace("logo*", "logo");
        let exposure = parse("web", &text).unwrap().exposure();
        assert!(exposure.covers(b"logo"));
        for key in ["", "log", "logo.png", "logo/secret", "logo\u{ff}"] {
            assert!(!exposure.covers(key.as_bytes()), "{key:?}");
        }
    }

    /// No part of a policy is ignored, and the error names the part.
    #[test]
    fn the_rest_is_refused_by_name() {
        for (changes, name) in [
            (json!({ "Effect": "Deny" }), "Deny"),
            (json!({ "NotAction": "s3:PutObject" }), "NotAction"),
            (json!({ "Principal": { "AWS": ["*", "arn:aws:iam::1:root"] } }), "iam::1"),
            (json!({ "Principal": { "Service": "*" } }), "Service"),
            (json!({ "Principal": null }), "Principal"),
            (json!({ "Action": ["s3:GetObject", "s3:PutObject"] }), "s3:PutObject"),
            (json!({ "Action": "s3:*" }), "s3:*"),
            (json!({ "Action": [] }), "Action"),
            (json!({ "Action": "s3:ListBucket" }), "needs the resource"),
            (json!({ "Resource": "arn:aws:s3:::website/*" }), "website"),
            (json!({ "Resource": "arn:aws:s3:::web/*.jpg" }), "*.jpg"),
            (json!({ "Resource": "arn:aws:s3:::web/page?.html" }), "page?.html"),
            (json!({ "Resource": "arn:aws:s3:::web/" }), "web/KEY"),
            (json!({ "Resource": format!("arn:aws:s3:::web/{}", "k".repeat(1025)) }), "web/KEY"),
            (json!({ "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::web/k" }), "needs the resource"),
            (json!({ "Resource": "arn:aws:s3:::web/${aws:username}/*" }), "aws:username"),
            (json!({ "Condition": { "IpAddress": { "aws:SourceIp": "192.0.2.0/24" } } }), "IpAddress"),
            (json!({ "Condition": { "StringLike": { "aws:Referer": "a" } } }), "aws:Referer"),
            (json!({ "Condition": { "StringLike": { "s3:prefix": "a" } } }), "does not apply"),
            (json!({ "Condition": { "StringEquals": { "s3:prefix": ["", "a/"] } } }), "would list all keys"),
        ] {
            let error = exposure(&changes).unwrap_err();
            assert!(
                error.code == Code::MalformedPolicy && error.message.contains(name),
                "{changes}: {error}"
            );
        }
        let text = of_prefix("web", "a/", true).unwrap().text;
        assert!(parse("web", &text.replace(r#""Effect""#, r#""Effect":"Deny","Effect""#)).is_err());
        assert!(of_prefix("web", r#"a:\":\"#, true).is_ok());
        assert!((0..text.len()).all(|end| parse("web", &text[..end]).is_err()));
        assert!(parse("web", &"[".repeat(POLICY_BYTES_MAX)).is_err());
    }
}
