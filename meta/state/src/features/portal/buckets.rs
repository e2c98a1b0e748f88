//! The buckets that members create, and the settings that they change.

use proto::TenantId;
use proto::limits::DAY_MS;
use proto::portal::{DAYS_MAX, FIELD_BYTES_MAX, ORIGINS_MAX, RULE_ID};
use proto::prost::Message;
use proto::text::quoted;
use proto::wire::command::Action;
use proto::wire::{self, PortalAct, PortalProblem, PortalRefusal, PortalSetBucket};

use super::PortalResult;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::portal::acts::run_command;
use crate::sites::SiteLayer;

/// The portal adds no bucket to a tenant that has this many.
const BUCKETS_MAX: usize = 1_000;

pub(super) fn create_own_bucket(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    create: &wire::PortalCreateBucket,
    profile: &str,
) -> PortalResult<()> {
    check_bucket_count(state, tenant)?;
    let action = Action::CreateBucket(wire::CreateBucket {
        tenant: tenant.to_owned(),
        bucket: create.name.clone(),
        profile: profile.to_owned(),
        must_be_new: true,
        with_lock: create.with_lock,
        ..Default::default()
    });
    run_command(state, tx, action)?;
    // The bucket exists now, so the rest of the act must not be refused.
    tx.lacks_room = false;
    if create.is_versioned {
        run_command(state, tx, versioning(tenant, &create.name))?;
    }
    Ok(())
}

pub(super) fn check_bucket_count(state: &SiteLayer, tenant: &str) -> Result<(), PortalRefusal> {
    if state.buckets_of(TenantId(state.tenant(tenant)?.id)).count() < BUCKETS_MAX {
        return Ok(());
    }
    Err(PortalProblem::LimitReached.because(format!("the tenant has {BUCKETS_MAX} buckets: ask an operator")))
}

pub(super) fn set_own_bucket(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    set: &PortalSetBucket,
    act: &PortalAct,
) -> PortalResult<()> {
    check(set)?;
    if let Some(new) = set.new {
        return create_with_settings(state, tx, tenant, set, new, &act.profile);
    }
    let key = t::number_key(state.bucket(tenant, &set.name)?.id);
    let mut present: wire::BucketSettings = tx.row(t::BUCKET_SETTINGS, &key)?.unwrap_or_default();
    let website = present.website.take();
    let mut change = rules(tenant, set, present);
    if let Some(wire::PortalPublishing { is_allowed, publication }) = &set.publishing {
        change.allows_public = Some(*is_allowed);
        if let Some(publication) = publication {
            change.policy = Some(act.policy.clone().unwrap_or_default());
            // An error document that a program has set stays.
            let kept = website.filter(|_| !publication.index.is_empty()).unwrap_or_default();
            change.website = Some(wire::Website { index: publication.index.clone(), ..kept });
        }
    }
    Ok(run_command(state, tx, Action::SetBucket(change))?)
}

/// Everything is checked before the bucket is created, since a refusal must change nothing.
fn create_with_settings(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    set: &PortalSetBucket,
    new: wire::PortalNewBucket,
    profile: &str,
) -> PortalResult<()> {
    let period_ms = u64::from(new.lock_days) * DAY_MS;
    let days_max = state.safeguards().longest_retention_ms / DAY_MS;
    if u64::from(new.lock_days) > days_max {
        let sentence =
            format!("files can be locked for at most {days_max} days: choose fewer, or ask an operator");
        return Err(PortalProblem::Invalid.because(sentence).into());
    }
    let change =
        wire::SetBucket { encrypts: new.encrypts.then_some(true), ..rules(tenant, set, Default::default()) };
    let row = wire::BucketRow { tenant: state.tenant(tenant)?.id, ..Default::default() };
    // The command is larger than the settings that it makes.
    state.check_settings_bytes(&row, 0, change.encoded_len())?;
    let wire::PortalNewBucket { is_versioned, with_lock, .. } = new;
    let create = wire::PortalCreateBucket { name: set.name.clone(), is_versioned, with_lock };
    create_own_bucket(state, tx, tenant, &create, profile)?;
    run_command(state, tx, Action::SetBucket(change))?;
    if period_ms > 0 {
        let mode = wire::LockMode::Governance.into();
        let lock = wire::SetBucketLock {
            tenant: tenant.to_owned(),
            bucket: set.name.clone(),
            default_retention: Some(wire::DefaultRetention { mode, period_ms, is_in_years: false }),
            ..Default::default()
        };
        run_command(state, tx, Action::SetBucketLock(lock))?;
    }
    Ok(())
}

fn check(set: &PortalSetBucket) -> Result<(), PortalRefusal> {
    let origins = set.cors.as_ref().map_or(&[][..], |cors| &cors.origins);
    let is_origin = |origin: &String| {
        (1..=FIELD_BYTES_MAX).contains(&origin.len())
            && origin.bytes().all(|byte| byte.is_ascii_graphic())
            && origin.matches('*').count() <= 1
    };
    let problem = if set.keep_days.is_some_and(|days| days > DAYS_MAX) {
        "older versions cannot be kept for so many days"
    } else if origins.len() > ORIGINS_MAX || !origins.iter().all(is_origin) {
        "the list of origins is too long, or has an invalid one"
    } else if set.new.is_some_and(|new| new.lock_days > 0 && !new.with_lock) {
        "only a bucket with object lock can lock new files"
    } else if set.new.is_some() && set.publishing.is_some() {
        "a new bucket is private"
    } else {
        return Ok(());
    };
    Err(PortalProblem::Invalid.because(problem))
}

/// The command that replaces the portal's own rules, and keeps those of programs.
fn rules(tenant: &str, set: &PortalSetBucket, present: wire::BucketSettings) -> wire::SetBucket {
    let wire::BucketSettings { mut expiry, mut cors, .. } = present;
    let expiry = set.keep_days.map(|days| {
        expiry.retain(|rule| rule.id != RULE_ID);
        expiry.extend((days > 0).then(|| wire::ExpiryRule {
            id: RULE_ID.to_owned(),
            older_after_ms: u64::from(days) * DAY_MS,
            markers: true,
            ..Default::default()
        }));
        wire::ExpiryRules { rules: expiry }
    });
    let cors = set.cors.as_ref().map(|own| {
        cors.retain(|rule| rule.id != RULE_ID);
        cors.extend((!own.origins.is_empty()).then(|| cors_rule(own)));
        wire::CorsRules { rules: cors }
    });
    wire::SetBucket {
        tenant: tenant.to_owned(),
        bucket: set.name.clone(),
        expiry,
        cors,
        ..Default::default()
    }
}

fn cors_rule(cors: &wire::PortalCors) -> wire::CorsRule {
    let texts = |list: &str| list.split(' ').map(str::to_owned).collect();
    wire::CorsRule {
        id: RULE_ID.to_owned(),
        origins: cors.origins.clone(),
        methods: texts(if cors.writes { "GET HEAD PUT POST DELETE" } else { "GET HEAD" }),
        headers: texts("*"),
        exposed: texts("ETag Content-Range Accept-Ranges"),
        max_age_s: Some(3_600),
    }
}

pub(super) fn versioning(tenant: &str, bucket: &str) -> Action {
    Action::SetBucket(wire::SetBucket {
        tenant: tenant.to_owned(),
        bucket: bucket.to_owned(),
        versioning: Some(wire::Versioning::Enabled.into()),
        ..Default::default()
    })
}

/// The text of the act for the audit log. It names the policy that is stored.
pub(super) fn describe(set: &PortalSetBucket, act: &PortalAct) -> String {
    let new = set.new.unwrap_or_default();
    let publication = set.publishing.as_ref().and_then(|it| it.publication.as_ref());
    let parts = [
        new.is_versioned.then(|| "with versioning".to_owned()),
        new.with_lock.then(|| "with object lock".to_owned()),
        (new.lock_days > 0).then(|| format!("locks for {} days", new.lock_days)),
        new.encrypts.then(|| "encrypts".to_owned()),
        set.keep_days.map(|days| match days {
            0 => "keeps older versions".to_owned(),
            days => format!("keeps older versions for {days} days"),
        }),
        set.cors.as_ref().map(|cors| {
            let verb = if cors.writes { "write" } else { "read" };
            format!("origins that may {verb}: {}", quoted(cors.origins.join(" ")))
        }),
        set.publishing
            .as_ref()
            .map(|it| format!("publishing {}", if it.is_allowed { "allowed" } else { "withdrawn" })),
        publication.map(|_| format!("public by policy {}", act.policy.clone().unwrap_or_default())),
        publication
            .filter(|it| !it.index.is_empty())
            .map(|it| format!("index document {}", quoted(&it.index))),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}
