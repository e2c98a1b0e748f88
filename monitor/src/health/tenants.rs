//! Problems of single tenants and their access keys.

use proto::{Identity, Timestamp, wire};

use super::certificates::expiry;
use super::{Problem, Subject};
use crate::metadata::RowKind;
use crate::text::{count, size};

/// The ledgers of the tenants that have a problem.
pub(crate) fn ledgers(
    status: &wire::GetStatusReply,
) -> impl Iterator<Item = (&wire::Ledger, &wire::LedgerStatus)> {
    let all = status.protection.iter().flat_map(|protection| &protection.ledgers);
    all.filter_map(|status| Some((status.ledger.as_ref()?, status)))
}

/// The open alarms of mass deletion: one for each suspect.
pub(crate) fn alarms(
    status: &wire::GetStatusReply,
) -> impl Iterator<Item = (&wire::Ledger, &wire::MassDeletion)> {
    ledgers(status).flat_map(|(ledger, _)| ledger.alarms().iter().map(move |alarm| (ledger, alarm)))
}

/// The open alarms for thefts: one for each suspect.
pub(crate) fn thefts(status: &wire::GetStatusReply) -> impl Iterator<Item = (&wire::Ledger, &wire::Theft)> {
    ledgers(status).flat_map(|(ledger, _)| ledger.thefts.iter().map(move |theft| (ledger, theft)))
}

/// The health code of such an alarm.
pub(crate) fn theft_code(theft: &wire::Theft) -> &'static str {
    if theft.has_reads() { "MASS_READ" } else { "FOREIGN_ADDRESS" }
}

/// The access keys that are suspended or expire soon.
pub(crate) fn keys(status: &wire::GetStatusReply) -> impl Iterator<Item = &wire::KeyNotice> {
    status.protection.iter().flat_map(|protection| &protection.keys)
}

/// The last millisecond before the attack, in RFC 3339. A whole second would undo too much or too little.
pub(crate) fn before(alarm: &wire::MassDeletion) -> String {
    Timestamp::from_millis(alarm.as_of_ms()).to_exact_string()
}

/// The commands that freeze the tenant, examine the deletion, stop its actor, restore and thaw. A needless step is `None`.
///
/// The restore is that for all suspects of the tenant, since they may have changed the same files.
pub(crate) fn recovery_commands(ledger: &wire::Ledger, alarm: &wire::MassDeletion) -> [Option<String>; 5] {
    let tenant = &ledger.tenant;
    let since =
        if ledger.suspects.is_empty() { format!(" --since {}", before(alarm)) } else { String::new() };
    [
        ledger.frozen.is_none().then(|| format!("clusterctl tenant freeze {tenant}")),
        Some(format!("clusterctl tenant incident {tenant}{since}")),
        alarm.actor.as_ref().and_then(wire::Actor::stop_command),
        ledger.advised_command(),
        Some(format!("clusterctl tenant thaw {tenant}")),
    ]
}

/// The command that ends a false alarm, and leaves those of other suspects open.
pub(crate) fn close_command(ledger: &wire::Ledger, alarm: &wire::MassDeletion) -> String {
    let command = format!("clusterctl tenant incident {} --close", ledger.tenant);
    match &alarm.actor {
        Some(actor) if !ledger.suspects.is_empty() => format!("{command} --by {}", actor.word()),
        _ => command,
    }
}

/// The operator whose certificate this actor has used.
///
/// Operators delete in bulk on purpose, as the advice for a full cluster tells them to. So the advice for their alarm first asks
/// whether they have meant it. The alarm itself stays, since the certificate may be stolen.
pub fn operator(actor: &wire::Actor) -> Option<&str> {
    let is_operator =
        actor.access_key.is_empty() && matches!(actor.identity.parse(), Ok(Identity::Operator(_)));
    is_operator.then_some(actor.identity.as_str())
}

/// The commands in one line. A label precedes the thaw, so that pasting the line into a shell leaves the tenant frozen.
fn recovery_line(ledger: &wire::Ledger, alarm: &wire::MassDeletion) -> String {
    let [steps @ .., thaw] = recovery_commands(ledger, alarm);
    let steps = Vec::from_iter(steps.into_iter().flatten()).join("; ");
    let thaw = thaw.unwrap_or_default();
    let close = close_command(ledger, alarm);
    match alarm.actor.as_ref().and_then(operator) {
        Some(operator) => format!(
            "if {operator} has deleted them on purpose: {close}; otherwise that certificate is stolen, and another operator \
             types: {steps}; afterwards: {thaw}"
        ),
        None => format!("{steps}; afterwards: {thaw}; after a false alarm: {close}"),
    }
}

pub(super) fn mass_deletions(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    alarms(status).map(|(ledger, alarm)| {
        let bucket =
            if alarm.bucket.is_empty() { String::new() } else { format!("bucket {} of ", alarm.bucket) };
        Problem {
            code: "MASS_DELETION",
            subject: Subject::Tenant(ledger.tenant.clone()),
            text: format!(
                "{} of {bucket}tenant {}, with {}, were deleted or replaced since {}, {} {}",
                count(alarm.versions, "version"),
                ledger.tenant,
                size(alarm.bytes),
                Timestamp::from_millis(alarm.began_ms),
                if ledger.suspects.is_empty() { "mostly by" } else { "by" },
                alarm.author()
            ),
            next: recovery_line(ledger, alarm),
        }
    })
}

/// The suspect of an alarm, what it has done, and from where. `place` follows the names of the buckets.
pub fn theft_text(theft: &wire::Theft, place: &str) -> String {
    let author = theft.author();
    let since = Timestamp::from_millis(theft.began_ms);
    let from = if theft.addresses.is_empty() {
        String::new()
    } else {
        format!(", from {}", theft.addresses.join(", "))
    };
    let refused = count(theft.refusals, "request");
    let Some(read) = theft.read else {
        return format!(
            "{author}{place} was used outside its networks since {since}{from}, and was refused {refused}"
        );
    };
    let buckets = match &theft.buckets[..] {
        [] => String::new(),
        [only] => format!(" in bucket {only}"),
        all => format!(" in the buckets {}", all.join(", ")),
    };
    let mut text = format!("{author} has read {}{buckets}{place} since {since}{from}", size(read.bytes));
    if theft.refusals > 0 {
        text += &format!("; it was refused {refused} from outside its networks");
    }
    text
}

pub(super) fn stolen_data(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    thefts(status).map(|(ledger, theft)| {
        let tenant = &ledger.tenant;
        let steps = [
            Some(format!("clusterctl tenant incident {tenant}")),
            theft.actor.as_ref().and_then(wire::Actor::stop_command),
            theft.list_command(tenant),
        ];
        let steps = Vec::from_iter(steps.into_iter().flatten()).join("; ");
        Problem {
            code: theft_code(theft),
            subject: Subject::Tenant(tenant.clone()),
            text: theft_text(theft, &format!(" of tenant {tenant}")),
            next: format!(
                "{steps}; afterwards, or at once after a false alarm: {}",
                theft.close_command(tenant)
            ),
        }
    })
}

/// The reasons for which the requests of tenants are refused, or will soon be.
pub(super) fn restrictions(status: &wire::GetStatusReply) -> Vec<Problem> {
    let of_tenants = ledgers(status).flat_map(|(ledger, of)| [frozen(ledger), deleted(ledger, of)]);
    let of_keys = keys(status).flat_map(|key| [suspended(key), ending(key, status.cluster_time_ms)]);
    of_tenants
        .chain(of_keys)
        .chain([unlisted_keys(status), status.metadata_shortage.as_ref().map(metadata)])
        .flatten()
        .collect()
}

fn metadata(shortage: &wire::MetadataShortage) -> Problem {
    let (code, effect) = match shortage.tenants_refused {
        0 => ("METADATA_NEAR_FULL", "the largest tenant will be refused first".to_owned()),
        refused => ("METADATA_FULL", format!("the writes of {} are refused", count(refused, "tenant"))),
    };
    let mut largest = String::new();
    let mut next = "enlarge the volumes, or delete other files there".to_owned();
    let tenant = &shortage.largest_tenant;
    if !tenant.is_empty() {
        let (kind, bytes) = RowKind::largest(shortage.largest_tenant_bytes, shortage.largest_tenant_charges);
        largest = format!(", of which tenant {tenant} has {}", size(shortage.largest_tenant_bytes));
        if kind != RowKind::Objects {
            largest += &format!(", with {} in {}", size(bytes), kind.in_words());
        }
        next += &format!("; otherwise: {}", kind.advice(tenant));
    }
    Problem {
        code,
        subject: Subject::Cluster,
        text: format!(
            "the volumes of the metadata servers have {} free, and need a reserve of {}; the metadata takes {}{largest}: {effect}",
            size(shortage.available_bytes),
            size(shortage.reserve_bytes),
            size(shortage.row_bytes)
        ),
        next,
    }
}

fn frozen(ledger: &wire::Ledger) -> Option<Problem> {
    let (tenant, frozen) = (&ledger.tenant, ledger.frozen.as_ref()?);
    let since = Timestamp::from_millis(frozen.since_ms);
    Some(Problem {
        code: "TENANT_FROZEN",
        subject: Subject::Tenant(tenant.clone()),
        text: format!(
            "tenant {tenant} has been frozen since {since} ({}): its writes are refused",
            frozen.reason
        ),
        next: format!("when its data and credentials are safe: clusterctl tenant thaw {tenant}"),
    })
}

fn deleted(ledger: &wire::Ledger, status: &wire::LedgerStatus) -> Option<Problem> {
    let (code, effect) = match (status.is_refused(), status.is_half_used()) {
        (true, _) => ("DELETED_OVER_LIMIT", "its writes are refused"),
        (false, true) => ("DELETED_NEAR_LIMIT", "at the limit, its writes will be refused"),
        (false, false) => return None,
    };
    let places = [
        (ledger.deleted_bytes, status.deleted_bytes_max, "of data", "add disks and rebalance"),
        (
            ledger.row_bytes,
            status.row_bytes_max,
            "of metadata",
            "enlarge the file systems of the metadata servers",
        ),
    ];
    let limited =
        places.into_iter().filter_map(|(used, max, place, remedy)| Some((used, max?, place, remedy)));
    let (used, max, place, remedy) = limited
        .max_by_key(|(used, max, ..)| (used > max, u128::from(*used) * 100 / u128::from(*max).max(1)))?;
    let tenant = &ledger.tenant;
    Some(Problem {
        code,
        subject: Subject::Tenant(tenant.clone()),
        text: format!(
            "the deleted versions of tenant {tenant} take {} {place}, and the limit is {}: {effect}",
            size(used),
            size(max)
        ),
        next: format!(
            "{remedy}; or, if no deleted version has to be restored: clusterctl tenant purge {tenant}"
        ),
    })
}

fn subject(key: &wire::KeyNotice) -> Subject {
    Subject::Key { tenant: key.tenant.clone(), id: key.id.clone() }
}

fn named(key: &wire::KeyNotice) -> String {
    let purpose = if key.description.is_empty() { String::new() } else { format!(" ({})", key.description) };
    format!("access key {}{purpose} of tenant {}", key.id, key.tenant)
}

fn suspended(key: &wire::KeyNotice) -> Option<Problem> {
    let id = &key.id;
    (key.suspended_ms > 0).then(|| Problem {
        code: "KEY_SUSPENDED",
        subject: subject(key),
        text: format!("{} has been suspended since {}", named(key), Timestamp::from_millis(key.suspended_ms)),
        next: format!(
            "if it was stolen: clusterctl s3 key rm {id}; otherwise: clusterctl s3 key resume {id}"
        ),
    })
}

fn ending(key: &wire::KeyNotice, now_ms: u64) -> Option<Problem> {
    let wire::KeyNotice { id, tenant, .. } = key;
    let when = expiry(key.expires_ms, now_ms, "gateways refuse it").filter(|_| key.expires_ms > 0)?;
    Some(Problem {
        code: "KEY_ENDS",
        subject: subject(key),
        text: format!("{} {when}", named(key)),
        next: format!(
            "give its program a new key from clusterctl --tenant {tenant} s3 key add; then clusterctl s3 key rm {id}"
        ),
    })
}

/// The status names a limited number of keys.
fn unlisted_keys(status: &wire::GetStatusReply) -> Option<Problem> {
    let protection = status.protection.as_ref()?;
    let more = u64::from(protection.keys_total).saturating_sub(protection.keys.len() as u64);
    (more > 0).then(|| Problem {
        code: "KEY_ENDS",
        subject: Subject::Cluster,
        text: format!("suspended or expiring soon, and not listed here: {}", count(more, "more access key")),
        next: "clusterctl s3 key ls".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use proto::limits::DAY_MS;

    use super::*;
    use crate::health::{Kind, problems};
    use crate::tests::{attacked, troubled};

    /// The alarm names the tenant, the key and the time, and restores to the millisecond before the first loss.
    #[test]
    fn the_alarm_says_what_to_type() {
        let found = problems(&attacked());
        assert_eq!((found.len(), found[0].code), (1, "MASS_DELETION"));
        assert_eq!(
            found[0].text,
            "15000 versions of tenant dijon, with 1 TiB, were deleted or replaced since 2026-12-25T23:40:00Z, \
             mostly by access key CKSTOLEN4QX7M2PLW9AB"
        );
        assert_eq!(
            found[0].next,
            "clusterctl tenant freeze dijon; clusterctl tenant incident dijon --since 2026-12-25T23:39:59.999Z; \
             clusterctl s3 key suspend CKSTOLEN4QX7M2PLW9AB; \
             clusterctl tenant restore dijon --as-of 2026-12-25T23:39:59.999Z; afterwards: clusterctl tenant thaw dijon; \
             after a false alarm: clusterctl tenant incident dijon --close"
        );
        assert_eq!(
            before(&wire::MassDeletion { began_ms: 1008, ..Default::default() }),
            "1970-01-01T00:00:01.007Z"
        );
    }

    /// The pruning of one program hides no other suspect. Each has its problem, and one restore undoes the changes of both.
    #[test]
    fn each_suspect_has_its_problem() {
        let found = problems(&crate::tests::with_two_suspects());
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].text.contains("of bucket backups of tenant dijon"), "{found:?}");
        assert!(found[1].text.ends_with("by access key THIEF (\"PC of the reception\")"), "{found:?}");
        assert_eq!(
            found[1].next,
            "clusterctl tenant freeze dijon; clusterctl tenant incident dijon; clusterctl s3 key suspend THIEF; \
             clusterctl tenant restore dijon --by PRUNER --by THIEF --since 1970-01-01T00:00:01.999Z \
             --prepared-since 1970-01-01T00:00:00.999Z; afterwards: clusterctl tenant thaw dijon; \
             after a false alarm: clusterctl tenant incident dijon --close --by THIEF"
        );
    }

    /// An operator who has freed space is first told to close the alarm. A thief with that certificate still gets stopped.
    #[test]
    fn an_operator_may_have_meant_it() {
        let next = problems(&crate::tests::emptied_by_operator()).remove(0).next;
        let (meant, stolen) = next.split_once("; otherwise").expect(&next);
        assert_eq!(
            meant,
            "if operator/alice has deleted them on purpose: clusterctl tenant incident dijon --close"
        );
        assert!(stolen.contains("another operator types: clusterctl tenant freeze dijon"), "{next}");
        assert!(stolen.contains("clusterctl cert revoke"), "{next}");
    }

    /// Each restriction is named, and none counts as a problem of the storage.
    #[test]
    fn restrictions_are_named() {
        let found = restrictions(&troubled());
        let expected = [
            ("TENANT_FROZEN", "tenant dijon has been frozen"),
            ("DELETED_OVER_LIMIT", "of metadata, and the limit is 1 GiB: its writes are refused"),
            ("DELETED_NEAR_LIMIT", "of data, and the limit is 1 TiB"),
            ("KEY_SUSPENDED", "of tenant dijon has been suspended"),
            ("KEY_ENDS", ", in 12 days"),
            ("KEY_ENDS", "3 more access keys"),
        ];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (problem, (code, part)) in found.iter().zip(expected) {
            assert_eq!((problem.code, problem.kind()), (code, Kind::Tenant));
            assert!(problem.text.contains(part), "{problem:?}");
        }
    }

    /// The advice for short volumes fits the largest kind of the largest tenant's rows. Only objects are purged.
    #[test]
    fn the_advice_fits_the_metadata() {
        let none = wire::Charges::default();
        for (charges, cause, command) in [
            (None, "has 10 KiB:", "tenant purge dijon"),
            (Some(wire::Charges { extent_bytes: 8192, ..none }), "has 10 KiB:", "tenant purge dijon"),
            (Some(wire::Charges { reply_bytes: 4096, ..none }), "has 10 KiB:", "tenant purge dijon"),
            (
                Some(wire::Charges { reply_bytes: 8192, ..none }),
                "8 KiB in stored replies",
                "tenant limit dijon",
            ),
            (
                Some(wire::Charges { upload_bytes: 8192, ..none }),
                "8 KiB in uploads",
                "--tenant dijon upload ls",
            ),
            (Some(wire::Charges { audit_bytes: 8192, ..none }), "8 KiB in audit", "tenant freeze dijon"),
            (Some(wire::Charges { feed_bytes: 8192, ..none }), "8 KiB in the feed", "tenant limit dijon"),
        ] {
            let problem = metadata(&wire::MetadataShortage {
                largest_tenant: "dijon".into(),
                largest_tenant_bytes: 10_240,
                largest_tenant_charges: charges,
                ..Default::default()
            });
            assert!(problem.text.contains(cause) && problem.next.contains(command), "{problem:?}");
            assert_eq!(problem.next.contains("tenant purge"), command.contains("purge"), "{problem:?}");
        }
    }

    /// A suspended key is listed whenever it expires, so its expiry is checked again.
    #[test]
    fn only_keys_that_end_soon_end() {
        for (days, ends) in [(0, false), (99, true), (129, true), (130, false)] {
            let key = wire::KeyNotice { expires_ms: days * DAY_MS, ..Default::default() };
            assert_eq!(ending(&key, 100 * DAY_MS).is_some(), ends, "{days}");
        }
    }
}
