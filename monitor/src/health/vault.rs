//! Problems of the copy at a second site.
//!
//! A hostile source may have written the reasons. They are quoted, and never become a part of the next command.

use std::cmp::Reverse;

use proto::limits::VAULT_BEHIND_MS;
use proto::wire::{BucketPoint, Collection, CopyStatus, PullState, TenantCopy};
use proto::{Timestamp, wire};

use super::{Problem, Subject};
use crate::sites::{copies, following, is_behind, lag_ms, vault_name};
use crate::text::{count, duration};

/// The most buckets or tenants that one line names.
const NAMED_MAX: usize = 3;

/// The signs of an attack on the source. They outlast a take-over, because they still keep points from expiring.
pub(super) fn alarms(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    status.sites.iter().flat_map(|sites| &sites.alarms).flat_map(|alarm| {
        let TenantCopy { tenant, conflict, .. } = alarm;
        let problem = |code, time_ms: u64, event: String| {
            (time_ms > 0).then(|| Problem {
                code,
                subject: Subject::Tenant(tenant.clone()),
                text: format!("at {}, the vault noticed that {event}", Timestamp::from_millis(time_ms)),
                next: format!(
                    "at the source: clusterctl tenant incident {tenant}; once the old points may expire, at the vault: \
                     clusterctl vault accept {tenant}"
                ),
            })
        };
        let mut lost = format!("tenant {tenant} has lost a large share of its data at the source");
        if alarm.mass_change_began_ms != 0 {
            lost += &format!(", probably since {}", Timestamp::from_millis(alarm.mass_change_began_ms));
        }
        let forged = format!("the source contradicts the history of tenant {tenant}{}", reason(conflict));
        let unread = format!("the source cannot read versions of tenant {tenant}, which its points lack{}", reason(&alarm.gap));
        let gap = problem("VAULT_GAP", alarm.gap_ms, unread).map(|gap| Problem {
            next: format!("at the source: clusterctl health; to accept the gap, at the vault: clusterctl vault accept {tenant}"),
            ..gap
        });
        let conflict = problem("VAULT_CONFLICT", alarm.conflict_ms, forged).map(|conflict| Problem {
            next: format!("save lost locked versions with `vault restore --lost-locks`; {}", conflict.next),
            ..conflict
        });
        [problem("VAULT_MASS_CHANGE", alarm.mass_change_ms, lost), conflict, gap].into_iter().flatten()
    })
}

/// Keys that no drill has opened. Before the first drill, they are only a notice.
pub(super) fn undrilled(status: &wire::GetStatusReply, had_drill: bool) -> Option<Problem> {
    let tenants = status.sites.as_ref()?.undrilled_tenants;
    (tenants > 0 && (following(status)?.drill_ms != 0) == had_drill).then(|| Problem {
        code: if had_drill { "VAULT_KEYS_CHANGED" } else { "VAULT_NO_DRILL" },
        subject: Subject::Vault(String::new()),
        text: format!("no drill has opened the present keys of {}", count(tenants, "tenant")),
        next: "put the source's newest sealing key into this site's safe, and check it: clusterctl vault drill --sealing-key FILE".to_owned(),
    })
}

/// The reasons for which changes do not reach a vault. A link that is down is one problem, whatever the number of buckets.
pub(super) fn delays(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    let pull = following(status).and_then(|row| row.pull.as_ref());
    let of_copies = copies(status).map(move |copy| behind(copy, pull, status.cluster_time_ms));
    [pull.and_then(paused), pull.and_then(overflowing)].into_iter().chain(of_copies).flatten()
}

fn paused(pull: &PullState) -> Option<Problem> {
    Some(Problem {
        code: "VAULT_PAUSED",
        subject: Subject::Vault(String::new()),
        text: format!(
            "this vault copies nothing, because its source was restored or replaced: {} answers now",
            pull.other_source.as_ref()?
        ),
        next: "clusterctl vault status; if this is intended, and the lost puts are restored: clusterctl vault accept --source"
            .to_owned(),
    })
}

fn overflowing(pull: &PullState) -> Option<Problem> {
    (!pull.overflowing.is_empty()).then(|| Problem {
        code: "VAULT_BEHIND",
        subject: Subject::Vault(String::new()),
        text: format!(
            "this vault has too many buckets to take further ones of {}",
            first_of(pull.overflowing.iter().cloned())
        ),
        next: "have these tenants use fewer buckets; to list the copied ones: clusterctl vault status --all"
            .to_owned(),
    })
}

fn behind(copy: &CopyStatus, pull: Option<&PullState>, now_ms: u64) -> Option<Problem> {
    let (name, is_here) = (vault_name(&copy.vault), copy.vault.is_empty());
    let silent_ms = now_ms.saturating_sub(copy.reported_ms);
    let mut late = Vec::from_iter(copy.points.iter().filter(|point| is_behind(point, now_ms)));
    late.sort_by_key(|point| (point.trouble.is_empty(), Reverse(lag_ms(point, now_ms))));
    let (mut text, command) = if copy.reported_ms == 0 {
        (format!("the puller of {name} has never reported"), "systemctl enable --now cadole-vault")
    } else if silent_ms > VAULT_BEHIND_MS {
        let time = duration(silent_ms / 1000);
        (format!("the puller of {name} has not reported for {time}"), "systemctl status cadole-vault")
    } else if !late.is_empty() {
        let buckets = first_of(late.iter().map(|point| describe(point, now_ms)));
        (format!("{name} is behind with {buckets}"), "clusterctl vault status")
    } else if is_here && pull.is_some_and(PullState::lacks_level) {
        (format!("{name} copies nothing"), "clusterctl upgrade status")
    } else if is_here && copy.points.is_empty() {
        (format!("{name} knows no tenant of its source"), "clusterctl vault status")
    } else {
        return None;
    };
    if let Some(pull) = pull.filter(|pull| is_here && !pull.trouble.is_empty()) {
        text += &format!("; the puller's last attempt failed{}", reason(&pull.trouble));
    }
    let next = match copy.vault.as_str() {
        "" => command.to_owned(),
        vault => {
            format!("at the vault: {command}; if it was given up, here: clusterctl vault forget {vault}")
        }
    };
    Some(Problem { code: "VAULT_BEHIND", subject: Subject::Vault(copy.vault.clone()), text, next })
}

fn describe(point: &BucketPoint, now_ms: u64) -> String {
    format!(
        "{} ({} {}{})",
        Collection::new(&point.tenant, &point.bucket),
        if point.point_ms == 0 { "no first point after" } else { "no new point for" },
        duration(lag_ms(point, now_ms) / 1000),
        reason(&point.trouble)
    )
}

fn reason(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text:?}") }
}

/// `a, b, c and others`.
fn first_of(mut names: impl Iterator<Item = String>) -> String {
    let named = Vec::from_iter(names.by_ref().take(NAMED_MAX)).join(", ");
    named + names.next().map_or("", |_| " and others")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Kind, problems};
    use crate::tests::{NOW_MS, alarmed_vault, point, with_copy};

    const LIMIT_MS: u64 = NOW_MS - VAULT_BEHIND_MS;

    fn texts(status: &wire::GetStatusReply) -> Vec<String> {
        problems(status).into_iter().map(|problem| problem.text).collect()
    }

    /// At both sites, the passing of time alone makes a bucket late, with or without a point.
    #[test]
    fn buckets_fall_behind() {
        let waiting = BucketPoint { since_ms: LIMIT_MS, ..point("share", 0) };
        for (late, text) in [
            (point("share", LIMIT_MS), "dijon/share (no new point for 1 d 6 h)"),
            (waiting, "dijon/share (no first point after 1 d 6 h)"),
            (point("", LIMIT_MS), "the keys and settings of dijon (no new point for 1 d 6 h)"),
        ] {
            for vault in ["", "vault-1"] {
                let mut status = with_copy(vault, vec![late.clone(), point("mail", NOW_MS)]);
                assert_eq!(problems(&status), []);
                status.cluster_time_ms += 1;
                assert_eq!(texts(&status), [format!("{} is behind with {text}", vault_name(vault))]);
            }
        }
    }

    /// An empty list is no proof of a copy. Only the source knows that it has nothing to copy.
    #[test]
    fn silence_is_a_problem() {
        for (vault, reported_ms, expected) in [
            ("", 0, Some("the puller of this vault has never reported")),
            ("", NOW_MS, Some("this vault knows no tenant of its source")),
            ("v", LIMIT_MS - 1, Some("the puller of vault v has not reported for 1 d 6 h")),
            ("v", NOW_MS, None),
        ] {
            let mut status = with_copy(vault, Vec::new());
            status.sites.as_mut().unwrap().copies[0].reported_ms = reported_ms;
            assert_eq!(texts(&status), Vec::from_iter(expected));
        }
    }

    /// Many late buckets are one line, which begins with those that have a reason.
    #[test]
    fn reasons_come_first() {
        let mut points = vec![point("old", 1); 2000];
        points.push(BucketPoint { trouble: "no budget".into(), ..point("share", LIMIT_MS - 1) });
        let [text] = &texts(&with_copy("", points))[..] else { panic!("one line is expected") };
        assert!(
            text.contains("with dijon/share (no new point for 1 d 6 h: \"no budget\"), dijon/old"),
            "{text}"
        );
        assert!(text.ends_with(" and others") && text.len() < 250, "{text}");
    }

    /// No problem of a vault delays maintenance, or passes on raw text of the source. A take-over leaves only the alarms.
    #[test]
    fn alarms_outlast_a_take_over() {
        let codes = |status: &_| Vec::from_iter(problems(status).iter().map(|problem| problem.code));
        let mut status = alarmed_vault();
        let all = [
            "VAULT_MASS_CHANGE",
            "VAULT_CONFLICT",
            "VAULT_GAP",
            "VAULT_PAUSED",
            "VAULT_BEHIND",
            "VAULT_BEHIND",
        ];
        assert_eq!(codes(&status), all);
        assert_eq!(texts(&status).concat().matches(r#"<script>\"x\"\n"#).count(), 4);
        for problem in problems(&status) {
            assert_eq!(problem.kind(), Kind::Tenant);
            assert!(!problem.next.contains("script"), "{problem:?}");
        }
        let sites = status.sites.as_mut().unwrap();
        sites.vault.as_mut().unwrap().set_phase(wire::SitePhase::Serving);
        sites.copies.clear();
        assert_eq!(codes(&status), all[..3]);
    }

    #[test]
    fn undrilled_keys_are_a_notice_only_before_the_first_drill() {
        let mut status = with_copy("", vec![point("share", NOW_MS)]);
        status.sites.as_mut().unwrap().undrilled_tenants = 2;
        status.sites.as_mut().unwrap().vault.as_mut().unwrap().drill_ms = 0;
        assert_eq!(problems(&status), []);
        assert!(crate::health::notices(&status, &[]).iter().any(|notice| notice.code == "VAULT_NO_DRILL"));
        status.sites.as_mut().unwrap().vault.as_mut().unwrap().drill_ms = 1;
        assert_eq!(texts(&status), ["no drill has opened the present keys of 2 tenants"]);
    }
}
