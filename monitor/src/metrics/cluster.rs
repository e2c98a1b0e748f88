//! The metrics of the whole cluster, which only the leader has.

use std::collections::BTreeSet;

use proto::wire;

use super::{Labels, Metrics, label, seconds};
use crate::energy::Energy;
use crate::health::{CODES, Subject, alarms, before, notices, problems, theft_code, thefts};
use crate::load::Rates;
use crate::maintenance;
use crate::sites::{copies, following, lag_ms, vault_name};
use crate::space::{Space, deleted_bytes, disk_space, growth_bytes_per_day, tenant_bytes};
use crate::summary::{
    counted_nodes, is_gateway_up, is_up, made_bytes_per_s, repair_bytes, repair_seconds, served_disks,
};
use crate::text::node_place;

impl Metrics {
    /// Adds the metrics of the cluster.
    pub fn add_cluster(&mut self, status: &wire::GetStatusReply, tenants: &[wire::Tenant]) {
        self.add_problems(status, tenants);
        self.add_redundancy(status);
        self.add_space(status, tenants);
        self.add_losses(tenants);
        self.add_load(status);
        self.add_disks(status);
        self.add_nodes(status);
        self.add_vaults(status);
        let upkeep = status.upkeep.clone().unwrap_or_default();
        self.gauge(
            "backup_age_seconds",
            "The age of the newest backup of the metadata.",
            age(status, upkeep.backup_ms),
        );
        self.gauge(
            "drill_age_seconds",
            "The time since the last successful restore drill.",
            age(status, upkeep.drill_ms),
        );
    }

    fn add_problems(&mut self, status: &wire::GetStatusReply, tenants: &[wire::Tenant]) {
        let problems = [problems(status), notices(status, tenants)].concat();
        let count = |name| problems.iter().filter(|problem| problem.code == name).count() as f64;
        let counts = CODES.iter().map(|code| (vec![label("code", code.name)], count(code.name)));
        self.gauges("problems", "The number of problems with this health code.", counts);
        let distinct = BTreeSet::from_iter(problems.iter().map(|problem| (problem.code, &problem.subject)));
        let mut placed = Vec::new();
        for (code, subject) in distinct {
            let (id, place) = place_of(status, subject);
            let labels = vec![label("code", code), label("id", &id), label("place", place)];
            for suspect in suspect_labels(status, code, &id) {
                placed.push(([labels.clone(), suspect].concat(), 1.0));
            }
        }
        self.gauges("problem", "1 for each problem, with the id and the place of its subject.", placed);
    }

    fn add_vaults(&mut self, status: &wire::GetStatusReply) {
        let lags = |has_point: bool| {
            copies(status).flat_map(move |copy| {
                copy.points.iter().filter(move |point| (point.point_ms > 0) == has_point).map(move |point| {
                    let labels = vec![
                        label("vault", &copy.vault),
                        label("tenant", &point.tenant),
                        label("bucket", &point.bucket),
                    ];
                    (labels, seconds(lag_ms(point, status.cluster_time_ms)))
                })
            })
        };
        self.gauges("vault_point_age_seconds", "The age of the bucket's recovery point.", lags(true));
        self.gauges(
            "vault_first_point_wait_seconds",
            "The time for which the bucket has waited for its first recovery point.",
            lags(false),
        );
        let reports = copies(status)
            .filter_map(|copy| Some((vec![label("vault", &copy.vault)], age(status, copy.reported_ms)?)));
        self.gauges("vault_report_age_seconds", "The time since the puller's last report.", reports);
        let drill = following(status).and_then(|row| age(status, row.drill_ms));
        self.gauge("vault_drill_age_seconds", "The time since a drill of this vault last passed.", drill);
    }

    fn add_redundancy(&mut self, status: &wire::GetStatusReply) {
        let by_tolerance = status.bytes_by_disks_tolerated.iter().enumerate();
        let by_tolerance =
            by_tolerance.map(|(disks, bytes)| (vec![label("disks_tolerated", disks)], *bytes as f64));
        self.gauges(
            "redundancy_bytes",
            "Bytes of readable objects, by the further disks that may fail.",
            by_tolerance,
        );
        self.gauge(
            "sites_tolerated",
            "The sites whose loss the data and the metadata servers would survive now.",
            status.site_tolerance.map(|tolerance| tolerance.sites().into()),
        );
        for (name, help, value) in [
            (
                "absences_announced",
                "1 while a maintenance runs, and is the only reason why shards are out of reach.",
                maintenance::explains_all_absences(status).into(),
            ),
            (
                "unreadable_bytes",
                "Bytes of objects in groups that cannot be read completely.",
                status.bytes_unreadable,
            ),
            (
                "groups_below_policy",
                "Groups with slots on disks that their profile does not allow.",
                status.groups_below_policy,
            ),
            ("slots_rebuilding", "Slots that are being copied or reconstructed.", status.slots_rebuilding),
            ("extents_incomplete", "Extents with missing shards.", status.extents_incomplete),
            (
                "repair_remaining_bytes",
                "Bytes of the slots that are being rebuilt, or on disks that are down.",
                repair_bytes(status),
            ),
            (
                "repair_bytes_per_second",
                "The rate at which all disks rebuild shards.",
                made_bytes_per_s(status),
            ),
        ] {
            self.gauge(name, help, Some(value as f64));
        }
        let estimate = repair_seconds(status).map(|seconds| seconds as f64);
        self.gauge("repair_remaining_seconds", "The time that these slots need at this rate.", estimate);
    }

    fn add_space(&mut self, status: &wire::GetStatusReply, tenants: &[wire::Tenant]) {
        let space = Space::of(status);
        let deleted_bytes = status.protection.as_ref().map_or(0, |protection| protection.deleted_bytes);
        for (name, help, value) in [
            ("objects", "Objects, without older versions.", status.objects),
            ("object_bytes", "Bytes of these objects.", status.object_bytes),
            ("deleted_bytes", "Bytes of deleted versions that can be restored.", deleted_bytes),
            ("space_capacity_bytes", "The size of all disks that have not failed.", space.capacity_bytes),
            ("space_used_bytes", "Bytes on all disks, parity included.", space.used_bytes),
            (
                "space_free_bytes",
                "Bytes that can be written, with room left to rebuild the largest rack.",
                space.free_bytes(),
            ),
        ] {
            self.gauge(name, help, Some(value as f64));
        }
        self.gauges(
            "profile_writable_bytes",
            "Bytes of objects that can still be written with all their shards.",
            status
                .profiles
                .iter()
                .map(|profile| (vec![label("profile", &profile.name)], profile.writable_bytes as f64)),
        );
        let growth = growth_bytes_per_day(status).map(|bytes| bytes as f64 / 86_400.0);
        self.gauge(
            "space_growth_bytes_per_second",
            "The growth of the used space over the last month.",
            growth,
        );
        let of_tenants = |value: fn(&wire::Tenant) -> Option<u64>| {
            tenants
                .iter()
                .filter_map(move |tenant| Some((vec![label("tenant", &tenant.name)], value(tenant)? as f64)))
        };
        self.gauges(
            "tenant_bytes",
            "Bytes that count towards the tenant's quota.",
            of_tenants(|tenant| Some(tenant_bytes(tenant))),
        );
        self.gauges("tenant_objects", "Objects of the tenant.", of_tenants(|tenant| Some(tenant.objects)));
        self.gauges(
            "tenant_quota_bytes",
            "The tenant's quota, if it has one.",
            of_tenants(|tenant| tenant.quota?.bytes),
        );
    }

    fn add_losses(&mut self, tenants: &[wire::Tenant]) {
        let mut add = |name, help, value: fn(&wire::Tenant) -> Option<u64>| {
            let sample =
                |tenant: &wire::Tenant| Some((vec![label("tenant", &tenant.name)], value(tenant)? as f64));
            self.gauges(name, help, tenants.iter().filter_map(sample));
        };
        add(
            "tenant_deleted_bytes",
            "Bytes of the tenant's deleted versions that can be restored.",
            deleted_bytes,
        );
        add(
            "tenant_deleted_limit_bytes",
            "With more deleted bytes, the tenant's writes are refused.",
            |tenant| tenant.ledger.as_ref()?.deleted_bytes_max,
        );
        add(
            "tenant_lost_bytes",
            "Bytes that were deleted, replaced or expired in the last 24 hours.",
            |tenant| Some(tenant.ledger.as_ref()?.lost.unwrap_or_default().bytes),
        );
        add(
            "tenant_lost_versions",
            "Versions that were deleted, replaced or expired in the last 24 hours.",
            |tenant| Some(tenant.ledger.as_ref()?.lost.unwrap_or_default().versions),
        );
    }

    fn add_load(&mut self, status: &wire::GetStatusReply) {
        let mut all = Vec::new();
        if let Some(busiest) = &status.busiest {
            for tenant in &busiest.tenants {
                all.extend(Rates::of(tenant, busiest.period_ms).map(|rates| (&tenant.name, rates)));
            }
        }
        let mut add = |name, help, value: fn(&Rates) -> Option<f64>| {
            let samples = all.iter().filter_map(|(tenant, rates)| {
                Some((vec![label("tenant", tenant), label("place", rates.place)], value(rates)?))
            });
            self.gauges(name, help, samples);
        };
        add(
            "tenant_requests_per_second",
            "The requests of one of the busiest tenants in the last minute.",
            |rates| Some(rates.requests_per_s),
        );
        add("tenant_bytes_per_second", "The bytes that these requests have moved.", |rates| {
            Some(rates.bytes_per_s)
        });
        add(
            "tenant_wait_seconds",
            "The mean time for which these requests have waited for their turn.",
            |rates| rates.wait_seconds,
        );
    }

    fn add_disks(&mut self, status: &wire::GetStatusReply) {
        let mut add = |name, help, value: &dyn Fn(&wire::Disk, &wire::DiskStatus) -> Option<f64>| {
            let labels = |disk: &wire::Disk| {
                vec![label("disk", disk.id), label("bay", &disk.name), label("node", disk.node)]
            };
            self.gauges(
                name,
                help,
                served_disks(status).filter_map(|(disk, of)| Some((labels(disk), value(disk, of)?))),
            );
        };
        add("disk_up", "1 if the disk and its node are up.", &|disk, _| Some(f64::from(is_up(status, disk))));
        add("disk_capacity_bytes", "The size of the disk.", &|disk, _| Some(disk.capacity_bytes as f64));
        add("disk_size_bytes", "The size to which the levels of fullness refer.", &|_, of| {
            Some(disk_space(status, of).size_bytes as f64)
        });
        add("disk_used_bytes", "Bytes on the disk.", &|_, of| Some(of.report.as_ref()?.used_bytes as f64));
        add("disk_slots", "Slots on the disk.", &|_, of| Some(f64::from(of.slots)));
        add(
            "disk_wait_seconds",
            "The mean time that clients have waited for the disk in the last minute.",
            &|_, of| Some(of.report.as_ref()?.wait_us as f64 / 1e6),
        );
        add("disk_damaged_blocks", "Blocks with a wrong checksum since the node started.", &|_, of| {
            Some(of.report.as_ref()?.damaged_blocks as f64)
        });
        add("disk_scrub_age_seconds", "All shards of the disk were read within this time.", &|_, of| {
            age(status, of.report.as_ref()?.verified_since_ms)
        });
        add(
            "disk_scrub_period_seconds",
            "All shards of the disk should be read within this time.",
            &|_, of| Some(of.report.as_ref()?.audit_period_s as f64).filter(|period| *period > 0.0),
        );
        add("disk_unverified_groups", "Groups on the disk that no scrub has read yet.", &|_, of| {
            Some(f64::from(of.report.as_ref()?.groups_unverified))
        });
    }

    fn add_nodes(&mut self, status: &wire::GetStatusReply) {
        let labels = |node: &wire::Node| -> Labels {
            vec![label("node", node.id), label("rack", &node.rack), label("site", &node.site)]
        };
        let up = counted_nodes(status)
            .map(|(node, _)| (labels(node), f64::from(node.health() == wire::Health::Up)));
        self.gauges("node_up", "1 if the node is up.", up);
        let gateways = status.gateways.iter();
        let up = gateways
            .map(|gateway| (vec![label("gateway", &gateway.name)], f64::from(is_gateway_up(gateway))));
        self.gauges("gateway_up", "1 if the gateway has called the leader lately.", up);
        let of_nodes = |value: fn(&Energy) -> Option<f64>| {
            Energy::of_nodes(status).filter_map(move |(node, energy)| {
                Some(([labels(node), vec![label("source", energy.source_name())]].concat(), value(&energy)?))
            })
        };
        self.gauges(
            "node_power_watts",
            "The power that the node draws.",
            of_nodes(|energy| Some(energy.watts)),
        );
        self.gauges(
            "node_watt_hours_per_terabyte_month",
            "The energy of a month at this power, for each TB on the node's disks.",
            of_nodes(Energy::watt_hours_per_tb_month),
        );
    }
}

/// The seconds since a cluster time, of which 0 stands for never.
fn age(status: &wire::GetStatusReply, time_ms: u64) -> Option<f64> {
    (time_ms > 0).then(|| seconds(status.cluster_time_ms.saturating_sub(time_ms)))
}

/// The further labels of each series of a problem. Each suspect of an alarm has a series, so a new one fires an alert while that of
/// another is silenced. Any other problem has one series.
fn suspect_labels(status: &wire::GetStatusReply, code: &str, tenant: &str) -> Vec<Labels> {
    let mut all = Vec::new();
    match code {
        "MASS_DELETION" => {
            for (_, alarm) in alarms(status).filter(|(ledger, _)| ledger.tenant == tenant) {
                let mut labels = vec![
                    label("actor", alarm.actor.clone().unwrap_or_default()),
                    label("as_of", before(alarm)),
                ];
                if !alarm.bucket.is_empty() {
                    labels.push(label("bucket", &alarm.bucket));
                }
                all.push(labels);
            }
        }
        "MASS_READ" | "FOREIGN_ADDRESS" => {
            for (ledger, theft) in thefts(status) {
                if ledger.tenant == tenant && theft_code(theft) == code {
                    all.push(vec![label("actor", theft.author().actor())]);
                }
            }
        }
        _ => all.push(Labels::new()),
    }
    all
}

/// The id of a subject, and the words with which an operator finds it.
fn place_of(status: &wire::GetStatusReply, subject: &Subject) -> (String, String) {
    match (subject, subject.locate(status)) {
        (Subject::Meta(id), _) => (id.to_string(), format!("metadata server {id}")),
        (Subject::Client(holder), _) => (holder.clone(), holder.replace('/', " ")),
        (Subject::Site(name), _) => (name.clone(), format!("site {name}")),
        (Subject::Gateway(name), _) => (name.clone(), format!("gateway {name}")),
        (Subject::Vault(name), _) => (name.clone(), vault_name(name)),
        (Subject::Tenant(name), _) => (name.clone(), format!("tenant {name}")),
        (Subject::Key { tenant, id }, _) => (id.clone(), format!("access key {id} of tenant {tenant}")),
        (_, (Some(node), None)) => (node.id.to_string(), node_place(status, node)),
        (_, (Some(node), Some(disk))) => {
            (disk.id.to_string(), format!("disk {}, {} of {}", disk.id, disk.name, node_place(status, node)))
        }
        (_, (None, _)) => (String::new(), "the cluster".to_owned()),
    }
}
