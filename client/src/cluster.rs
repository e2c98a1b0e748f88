//! The entry point of the library.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::Env;
use proto::{ClusterId, ErrorCode, InvalidInput, TenantName, Timestamp, wire};

use crate::admin::Admin;
use crate::error::Error;
use crate::options::Options;
use crate::session::Session;
use crate::tenant::Tenant;

/// A cluster that has answered. All clones share the connections and the knowledge about slow and failed
/// places.
pub struct Cluster<E: Env> {
    pub(crate) session: Arc<Session<E>>,
}

impl<E: Env> Clone for Cluster<E> {
    fn clone(&self) -> Self {
        Self { session: self.session.clone() }
    }
}

impl<E: Env> fmt::Debug for Cluster<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("id", &self.id()).finish_non_exhaustive()
    }
}

impl<E: Env> Cluster<E> {
    /// Asks the metadata servers for the id of their cluster. From then on, the client accepts only servers of
    /// this cluster. The cluster need not be founded yet: [`Admin::bootstrap`] founds it.
    ///
    /// # Errors
    ///
    /// When no address is given, no server answers within `options.timeout`, or all servers refuse this client.
    pub async fn connect(env: E, options: Options) -> Result<Self, Error> {
        if options.metas.is_empty() {
            return Err(InvalidInput::new("no metadata server is given").into());
        }
        let session = Session::new(env, options);
        match session.cluster_info().await {
            Ok(_) => {}
            Err(error) if error.code() == Some(ErrorCode::NotBootstrapped) => {}
            Err(error) => return Err(error),
        }
        Ok(Self { session: Arc::new(session) })
    }

    /// The id of the cluster; none when the cluster was not founded at the time of `connect`.
    pub fn id(&self) -> Option<ClusterId> {
        self.session.local.cluster()
    }

    /// The cluster time, as far as this client knows it.
    pub fn now(&self) -> Timestamp {
        self.session.leader.cluster_now()
    }

    /// Names the site at which this program runs. Gets then read the shards of that site first. Only the first call has an effect.
    pub fn set_site(&self, site: proto::Label) {
        self.session.local.site().set_own(site);
    }

    /// The revocations that this client knows. Gateways count their requests there, too.
    #[doc(hidden)]
    pub fn local(&self) -> &env::rpc::Local {
        &self.session.local
    }

    /// Limits the extents of later puts to `stripes` stripes. Simulated objects are far smaller than a full
    /// extent of 1 GiB.
    #[doc(hidden)]
    pub fn set_extent_stripes_max(&self, stripes: u64) {
        self.session.extent_stripes_max.store(stripes.max(1), Ordering::Relaxed);
    }

    /// Ends the parts of later puts after this time. Simulated puts are far shorter than a real part.
    #[doc(hidden)]
    pub fn set_part_time(&self, time: std::time::Duration) {
        self.session.part_ms.store(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Waits until the slow puts that have failed or were dropped have removed their parts, and unanswered changes are withdrawn.
    /// That takes about ten seconds at most. A program calls this before it ends. Otherwise the parts stay for six hours.
    pub async fn settle(&self) {
        self.session.aborts.closed().await;
    }

    /// A handle for one program, whose changes may be repeated after an error. A repeat takes effect once, and gets the result of
    /// the first attempt. A change that has failed or was dropped never arrives after a later change of its key through this handle.
    #[doc(hidden)]
    #[must_use]
    pub fn remembering_changes(&self) -> Self {
        Self { session: Arc::new(self.session.remembering()) }
    }

    /// The time limit of operations that set none.
    #[doc(hidden)]
    pub fn timeout(&self) -> std::time::Duration {
        self.session.limit(None)
    }

    /// Sends any request to the metadata service, with this time limit.
    #[doc(hidden)]
    pub async fn ask_within<R: proto::Request>(
        &self,
        request: R,
        timeout: std::time::Duration,
    ) -> Result<R::Reply, Error> {
        self.session.ask_within(request, self.session.limit(Some(timeout))).await
    }

    /// A handle for one tenant. This method sends no request.
    pub fn tenant(&self, name: TenantName) -> Tenant<E> {
        Tenant::new(self.session.clone(), name)
    }

    /// A handle for a gateway that serves a request signed with this access key. Each call to the metadata service through the
    /// handle names the key. The service refuses such calls from any other holder than a gateway. This method sends no request.
    #[must_use]
    pub fn acting_for(&self, access_key: &str) -> Self {
        Self { session: Arc::new(self.session.acting_for(access_key)) }
    }

    /// Like [`acting_for`](Self::acting_for), for a gateway with many tenants. The calls and transfers through the handle take turns
    /// with those of other parties.
    #[doc(hidden)]
    #[must_use]
    pub fn serving(&self, party: env::fair::Party, access_key: Option<&str>) -> Self {
        Self { session: Arc::new(self.session.serving(party, access_key)) }
    }

    /// Tells the leader the load that a gateway has counted since its last report.
    #[doc(hidden)]
    pub async fn report_load(&self) {
        self.session.local.load().report(|report| self.session.ask(report)).await;
    }

    /// Returns an access key with its sealed secret, for gateways.
    ///
    /// # Errors
    ///
    /// `NoSuchAccessKey`; `Locked` for a suspended key; or when no server answers.
    pub async fn access_key(&self, id: &str) -> Result<wire::AccessKey, Error> {
        let reply = self.session.ask(wire::GetAccessKey { id: id.to_owned() }).await?;
        reply.key.ok_or_else(|| Error::odd_reply("get-access-key"))
    }

    /// Reports the last use of at most `KEY_USES_MAX` access keys, for gateways. A report may be repeated.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded` below level 3, or when no server answers.
    pub async fn note_key_use(&self, uses: Vec<wire::KeyUse>) -> Result<(), Error> {
        self.session.ask(wire::NoteKeyUse { uses }).await.map(drop)
    }

    /// Returns the CORS rules of all buckets with this name, for gateways.
    ///
    /// # Errors
    ///
    /// When no server answers.
    pub async fn cors_rules(&self, bucket: &str) -> Result<Vec<wire::CorsRule>, Error> {
        let reply = self.session.ask(wire::GetCorsRules { bucket: bucket.to_owned() }).await?;
        Ok(reply.rules)
    }

    /// A handle for the calls of operators. This method sends no request.
    pub fn admin(&self) -> Admin<E> {
        Admin::new(self.session.clone())
    }
}
