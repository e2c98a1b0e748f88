//! The state of the portal.

use std::sync::Arc;

use anyhow::Context;
use daemon::proxies::Proxies;
use jiff::tz::TimeZone;

use crate::config::Config;
use crate::gateways::Gateways;
use crate::guide::Guide;
use crate::identity::{Provider, Sessions};
use crate::web::limiter::Limiter;

/// All that requests share.
pub(crate) struct Portal {
    pub(crate) config: Config,
    pub(crate) zone: TimeZone,
    pub(crate) proxies: Proxies,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) guide: Guide,
    pub(crate) provider: Option<Provider>,
    pub(crate) sessions: Sessions,
    pub(crate) sign_ins: Limiter,
    pub(crate) forms: Limiter,
}

impl Portal {
    /// Reads the files that the configuration names. This sends no request.
    pub(crate) fn new(config: Config) -> anyhow::Result<Self> {
        let zone = config.time_zone.as_deref().map(TimeZone::get).transpose();
        let zone = zone.context("time_zone needs a name such as \"Europe/Paris\", and the package tzdata")?;
        Ok(Self {
            zone: zone.or_else(|| TimeZone::try_system().ok()).unwrap_or(TimeZone::UTC),
            proxies: Proxies { networks: config.trusted_proxies.clone(), header: config.proxy_header },
            gateways: Arc::new(Gateways::new(&config)?),
            guide: Guide::new(&config),
            provider: config
                .provider
                .clone()
                .map(|provider| Provider::new(provider, &config.url))
                .transpose()?,
            sessions: Sessions::default(),
            sign_ins: Limiter::new(config.sign_ins_per_minute),
            forms: Limiter::new(config.forms_per_minute),
            config,
        })
    }
}
