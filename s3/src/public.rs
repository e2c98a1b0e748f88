//! Readers without a signature: the bucket that a name stands for, and the objects and names that they get.
//!
//! A bucket's settings are read before an object or a listing, and again after it. Both must allow the read. So an object that is
//! put after the end of a publication is never served. Concurrent requests for one bucket share these queries.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use env::{Env, Lock};
use proto::public::{Exposure, SEPARATOR};
use proto::wire::{Bucket, GetPublicBucket};
use proto::{BucketName, ErrorCode, TenantName};
use tokio::sync::{Mutex, Semaphore};

use crate::access::{Caller, Gateway, RequestContext, bucket_name};
use crate::error::{Code, Error};
use crate::get::{GetRequest, Head};

/// Concurrent queries for public buckets. They have their own limit, so that they delay no query for an access key.
const LOOKUPS_MAX: usize = 16;
/// Concurrent listings of all anonymous readers. Listings keep the leader busy.
const LISTINGS_MAX: usize = 4;
/// Finished queries are dropped when the table has a multiple of this many names.
const NAMES_STEP: usize = 256;

/// The name of a bucket in a request: `BUCKET`, or `TENANT_BUCKET`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicName {
    /// The tenant, if the name has one.
    pub tenant: Option<TenantName>,
    /// The name that the bucket has in its tenant.
    pub bucket: BucketName,
}

impl PublicName {
    /// Parses both forms.
    ///
    /// # Errors
    ///
    /// `InvalidBucketName`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let parts = text.split_once(SEPARATOR);
        match parts.and_then(|(tenant, bucket)| tenant.parse().ok().zip(bucket.parse().ok())) {
            Some((tenant, bucket)) => Ok(Self { tenant: Some(tenant), bucket }),
            None => Ok(Self { tenant: None, bucket: bucket_name(text)? }),
        }
    }

    /// Whether the name means a bucket of the signer's own tenant. For another tenant's bucket, a signer is an anonymous reader.
    pub fn is_of(&self, signer: &Caller) -> bool {
        self.tenant.iter().all(|tenant| *tenant == signer.tenant)
    }
}

/// A bucket of which something is public.
#[derive(Clone, Debug, PartialEq)]
pub struct PublicBucket {
    pub(crate) tenant: TenantName,
    /// Its name and its settings.
    pub settings: Bucket,
    /// Its public part.
    pub exposure: Exposure,
}

impl PublicBucket {
    fn new(tenant: TenantName, settings: Bucket) -> Result<Self, Error> {
        let exposure = settings.exposure();
        if !exposure.is_none() {
            return Ok(Self { tenant, settings, exposure });
        }
        if settings.is_open_at_gateway {
            let text = "the bucket's public access block forbids requests without a signature";
            return Err(Error::new(Code::AccessDenied, text));
        }
        Err(unsigned())
    }
}

/// The refusal of everything that is not public. It does not tell whether the bucket or the object exists.
pub fn unsigned() -> Error {
    Error::new(
        Code::AccessDenied,
        "this is not public, and the request is not signed with an access key of the bucket's tenant",
    )
}

/// The latest query for a name, with the number that it drew when it began.
type Query = Mutex<Option<(u64, Result<(TenantName, Bucket), Error>)>>;

/// The queries of a gateway for anonymous readers.
pub(crate) struct PublicLookups {
    numbers: AtomicU64,
    queries: Lock<BTreeMap<PublicName, Weak<Query>>>,
    lookups: Semaphore,
    listings: Semaphore,
}

impl Default for PublicLookups {
    fn default() -> Self {
        Self {
            numbers: AtomicU64::new(0),
            queries: Lock::default(),
            lookups: Semaphore::new(LOOKUPS_MAX),
            listings: Semaphore::new(LISTINGS_MAX),
        }
    }
}

impl PublicLookups {
    fn draw(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::SeqCst)
    }

    fn query(&self, name: &PublicName) -> Arc<Query> {
        let mut queries = self.queries.lock();
        if let Some(query) = queries.get(name).and_then(Weak::upgrade) {
            return query;
        }
        if queries.len().is_multiple_of(NAMES_STEP) {
            queries.retain(|_, query| query.strong_count() > 0);
        }
        let query = Arc::default();
        queries.insert(name.clone(), Arc::downgrade(&query));
        query
    }
}

impl<E: Env> Gateway<E> {
    /// The anonymous reader of the bucket with this public name. The gateway's setting `public` comes before a short name.
    ///
    /// # Errors
    ///
    /// `AccessDenied` unless something in the bucket is public; `SlowDown`.
    pub async fn anonymous_caller(&self, name: &str) -> Result<Caller, Error> {
        let name = PublicName::parse(name).map_err(|_| unsigned())?;
        let open = self.settings().public.get(&name.bucket);
        let Some(tenant) = open.filter(|open| name.tenant.iter().all(|tenant| tenant == *open)) else {
            let (tenant, settings) = self.public_settings(&name).await?;
            return PublicBucket::new(tenant, settings).map(Caller::anonymous);
        };
        let cached = self.bucket_settings(tenant, &name.bucket).await?;
        let settings = if cached.allows_public {
            let name = PublicName { tenant: Some(tenant.clone()), ..name };
            // The cache may have missed a withdrawal, which leaves the gateway's setting in force.
            match self.public_settings(&name).await {
                Err(error) if error.code == Code::AccessDenied => {
                    Bucket { allows_public: false, ..(*cached).clone() }
                }
                found => found?.1,
            }
        } else {
            (*cached).clone()
        };
        PublicBucket::new(tenant.clone(), Bucket { is_open_at_gateway: true, ..settings })
            .map(Caller::anonymous)
    }

    /// The answer to a query that has begun after this call.
    async fn public_settings(&self, name: &PublicName) -> Result<(TenantName, Bucket), Error> {
        let shared = self.public_lookups();
        let arrival = shared.draw();
        let query = shared.query(name);
        let answer = self.in_time(async {
            let mut latest = query.lock().await;
            if let Some((_, answer)) = latest.as_ref().filter(|(begun, _)| *begun > arrival) {
                return answer.clone();
            }
            let _permit = shared.lookups.acquire().await;
            let begun = shared.draw();
            let answer = self.ask_for_public(name).await;
            *latest = Some((begun, answer.clone()));
            answer
        });
        Box::pin(answer).await
    }

    async fn ask_for_public(&self, name: &PublicName) -> Result<(TenantName, Bucket), Error> {
        let tenant = name.tenant.as_ref().map(ToString::to_string).unwrap_or_default();
        let reply =
            match self.cluster().ask(GetPublicBucket { tenant, bucket: name.bucket.to_string() }).await {
                // A server of an earlier release has no public buckets.
                Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => return Err(unsigned()),
                reply => reply?,
            };
        let bucket = reply.bucket.ok_or_else(unsigned)?;
        Ok((reply.tenant.parse()?, bucket))
    }
}

impl<E: Env> RequestContext<E> {
    /// The public part of the reader's bucket now.
    async fn exposure_now(&self, before: &PublicBucket) -> Result<Exposure, Error> {
        if !before.settings.allows_public {
            return Ok(before.exposure.clone());
        }
        let name = format!("{}{SEPARATOR}{}", before.tenant, before.settings.name);
        let now = Box::pin(self.gateway().anonymous_caller(&name)).await?.public;
        Ok(now.filter(|now| now.settings.id == before.settings.id).ok_or_else(unsigned)?.exposure.clone())
    }

    /// Hides an object that is not public from an anonymous reader, before any condition or range is looked at.
    pub(crate) async fn screen(
        &self,
        request: &GetRequest,
        found: Result<Head, Error>,
    ) -> Result<Head, Error> {
        let Some(public) = &self.caller.public else { return found };
        let key = request.key.as_bytes();
        if found.as_ref().is_err_and(|error| error.code.status() >= 500) {
            return found;
        }
        let has_acl = found.as_ref().is_ok_and(|head| head.object.facts.is_public);
        let shows = |exposure: &Exposure| exposure.covers(key) || exposure.by_acl && has_acl;
        // A page may have been replaced for a reason, and ids of versions are easy to guess.
        if request.version != 0 || !shows(&public.exposure) || !shows(&self.exposure_now(public).await?) {
            return Err(unsigned());
        }
        found.map_err(|error| match error.code {
            // A delete marker would tell that the key once existed.
            Code::NoSuchKey if !public.settings.is_open_at_gateway => {
                Error::new(error.code, "no object has this key")
            }
            _ => error,
        })
    }

    /// Runs a listing. An anonymous reader needs a prefix that is public.
    pub(crate) async fn screen_listing<T: Send>(
        &self,
        prefix: &[u8],
        listing: impl Future<Output = Result<T, Error>> + Send,
    ) -> Result<T, Error> {
        let Some(public) = &self.caller.public else { return listing.await };
        let shows = |exposure: &Exposure| exposure.list_prefixes.iter().any(|open| prefix.starts_with(open));
        if !shows(&public.exposure) {
            return Err(unsigned());
        }
        let page = self.gateway().in_time(async {
            let _permit = self.gateway().public_lookups().listings.acquire().await;
            listing.await
        });
        let page = Box::pin(page).await?;
        if shows(&self.exposure_now(public).await?) { Ok(page) } else { Err(unsigned()) }
    }

    /// Refuses an anonymous reader.
    pub(crate) fn check_signed(&self) -> Result<(), Error> {
        if self.caller.public.is_some() { Err(unsigned()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name has one meaning, and a wrong one is explained as the name of a bucket.
    #[test]
    fn names_parse() {
        let parts = |text| {
            let name = PublicName::parse(text).map_err(|error| error.code)?;
            Ok((name.tenant.map(|tenant| tenant.to_string()), name.bucket.to_string()))
        };
        assert_eq!(parts("media"), Ok((None, "media".into())));
        assert_eq!(parts("saint-jean_media"), Ok((Some("saint-jean".into()), "media".into())));
        for wrong in ["_media", "dijon_", "a_b_c", ""] {
            assert_eq!(parts(wrong), Err(Code::InvalidBucketName), "{wrong}");
        }
    }
}
