//! Which web pages may use a bucket from a browser.
//!
//! A browser asks before it sends a request for a page of another origin, and afterwards whether the page may read the answer. The rules of
//! the bucket decide. They protect users from pages; who may do something is decided by signatures, here as everywhere.

use env::Env;
use proto::wire::CorsRule;

use crate::access::{Gateway, bucket_name};

/// What a browser asks for.
#[derive(Clone, Copy, Debug)]
pub struct Asked<'a> {
    /// Of the page.
    pub origin: &'a str,
    /// Of the request.
    pub method: &'a str,
    /// Headers of the request that browsers ask about.
    pub headers: &'a [&'a str],
}

/// The first rule that allows it; S3 looks at no further one.
pub fn allowing<'a>(rules: &'a [CorsRule], asked: Asked<'_>) -> Option<&'a CorsRule> {
    let any = |patterns: &[String], text: &str| patterns.iter().any(|pattern| fits(pattern, text));
    rules.iter().find(|rule| {
        any(&rule.origins, asked.origin)
            && rule.methods.iter().any(|method| method == asked.method)
            && asked.headers.iter().all(|header| any(&rule.headers, header))
    })
}

/// Letter case means nothing in origins and headers.
fn fits(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.to_ascii_lowercase(), text.to_ascii_lowercase());
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
    }
}

impl<E: Env> Gateway<E> {
    /// The rules of a bucket: that of the tenant whose access key the request names, or a public one. A browser that asks in advance names no
    /// key: then those of every bucket with this name count.
    pub async fn cors_rules(&self, key: Option<&str>, bucket: &str, is_question: bool) -> Vec<CorsRule> {
        if is_question && key.is_none() {
            let rules = async { Ok(self.cluster().cors_rules(bucket_name(bucket)?.as_str()).await?) };
            return self.look_up(rules).await.unwrap_or_default();
        }
        let caller = match key {
            Some(key) => self.signer(key).await.map(|signer| signer.caller.clone()),
            None => self.visitor(bucket).await,
        };
        let Ok(caller) = caller else { return Vec::new() };
        let work = self.work(caller);
        self.look_up(work.head_bucket(bucket)).await.map(|bucket| bucket.cors).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Origin, method and every header have to be allowed by one rule.
    #[test]
    fn rules_allow() {
        let rule = |origins: &[&str], methods: &[&str], headers: &[&str]| CorsRule {
            origins: origins.iter().map(ToString::to_string).collect(),
            methods: methods.iter().map(ToString::to_string).collect(),
            headers: headers.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        let rules = [
            rule(&["https://*.dijon.example"], &["GET", "PUT"], &["x-amz-*", "Content-Type"]),
            rule(&["*"], &["GET"], &[]),
        ];
        let found = |origin, method, headers: &[&str]| {
            let found = allowing(&rules, Asked { origin, method, headers });
            found.map(|found| found.origins == ["*"])
        };
        assert_eq!(found("https://www.Dijon.example", "PUT", &["X-Amz-Date", "content-type"]), Some(false));
        assert_eq!(found("https://www.dijon.example", "PUT", &["range"]), None);
        assert_eq!(found("https://dijon.example", "PUT", &[]), None);
        assert_eq!(found("https://beaune.example", "GET", &[]), Some(true));
        assert_eq!(found("https://beaune.example", "DELETE", &[]), None);
    }
}
