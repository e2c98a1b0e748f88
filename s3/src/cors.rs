//! CORS: the rules that let web pages of other origins use a bucket.
//!
//! The rules of the bucket decide whether a browser may send a cross-origin request, and whether the page may read the response.
//! They only protect users from pages. Signatures still authorize every request.

use env::Env;
use proto::wire::CorsRule;

use crate::access::Gateway;
use crate::public::PublicName;

/// A cross-origin request, or the request that a preflight describes.
#[derive(Clone, Copy, Debug)]
pub struct CorsRequest<'a> {
    /// The origin of the page.
    pub origin: &'a str,
    /// The method of the request.
    pub method: &'a str,
    /// The headers that the preflight lists.
    pub headers: &'a [&'a str],
}

/// The first rule that allows the request. As in S3, later rules are ignored.
pub fn allowing<'a>(rules: &'a [CorsRule], request: CorsRequest<'_>) -> Option<&'a CorsRule> {
    let any = |patterns: &[String], text: &str| patterns.iter().any(|pattern| fits(pattern, text));
    rules.iter().find(|rule| {
        any(&rule.origins, request.origin)
            && rule.methods.iter().any(|method| method == request.method)
            && request.headers.iter().all(|header| any(&rule.headers, header))
    })
}

/// Origins and headers are compared without regard to case.
fn fits(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.to_ascii_lowercase(), text.to_ascii_lowercase());
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
    }
}

impl<E: Env> Gateway<E> {
    /// The CORS rules of a bucket, which belongs to the tenant of the access key or is public. A preflight usually has no
    /// key. Then the rules of every bucket with this name apply.
    pub async fn cors_rules(&self, key: Option<&str>, bucket: &str, is_preflight: bool) -> Vec<CorsRule> {
        let Ok(name) = PublicName::parse(bucket) else { return Vec::new() };
        if is_preflight && key.is_none() {
            let rules = async { Ok(self.cluster().cors_rules(name.bucket.as_str()).await?) };
            return self.look_up(rules).await.unwrap_or_default();
        }
        let caller = match key {
            Some(key) => match self.signer(key).await {
                Ok(signer) if !name.is_of(&signer.caller) => self.anonymous_caller(bucket).await,
                signer => signer.map(|signer| signer.caller.clone()),
            },
            None => self.anonymous_caller(bucket).await,
        };
        let Ok(caller) = caller else { return Vec::new() };
        if let Some(public) = caller.public.as_ref().filter(|public| public.settings.allows_public) {
            return public.settings.cors.clone();
        }
        let context = self.context(caller);
        self.look_up(context.head_bucket(name.bucket.as_str()))
            .await
            .map(|bucket| bucket.cors)
            .unwrap_or_default()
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
            let found = allowing(&rules, CorsRequest { origin, method, headers });
            found.map(|found| found.origins == ["*"])
        };
        assert_eq!(found("https://www.Dijon.example", "PUT", &["X-Amz-Date", "content-type"]), Some(false));
        assert_eq!(found("https://www.dijon.example", "PUT", &["range"]), None);
        assert_eq!(found("https://dijon.example", "PUT", &[]), None);
        assert_eq!(found("https://beaune.example", "GET", &[]), Some(true));
        assert_eq!(found("https://beaune.example", "DELETE", &[]), None);
    }
}
