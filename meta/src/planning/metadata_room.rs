//! The room for rows on the volumes of the metadata servers. Refusals, `health`, `usage`, ledgers and vaults all ask here.
//!
//! A part of each volume is a reserve that new rows never get. A tenant may hold as many bytes as are free beyond the reserve, as in
//! [`room`](super::room). So the largest tenant is refused first, and leaves the room that deleting or compacting its rows needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Space;
use proto::{ByteSize, ErrorCode, Failure, wire};
use state::features::shares::{Share, Shares};

use super::demand::Demand;
use crate::raft::peers::volumes::{reserve_bytes, space_of_stores};

/// Deletes leave up to this much of the reserve to the commands of operators and nodes.
const LAST_BYTES_MAX: u64 = 16 << 20;
/// A member that has not answered for this long does not count.
const SILENT_MS: u64 = 5_000;

/// The fullest volume that the cluster needs. One full volume stops no tenant, if a majority answers without its server, and has
/// space beyond the reserve.
pub fn deciding_volume(members: &[wire::MemberStatus]) -> Option<Space> {
    let voters = members.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter));
    let majority = voters.clone().count() / 2 + 1;
    let answering = voters.filter(|status| status.answered_ms_ago.is_some_and(|ms| ms < SILENT_MS));
    let mut volumes: Vec<Space> = answering.filter_map(|status| space_of_stores(&status.volumes)).collect();
    volumes.sort_by_key(|volume| spare_bytes(*volume));
    let second = volumes.get(1).filter(|second| volumes.len() > majority && spare_bytes(**second) > 0);
    second.or(volumes.first()).copied()
}

/// The free space beyond the reserve. It is negative while the reserve is in use.
fn spare_bytes(volume: Space) -> i128 {
    i128::from(volume.available_bytes) - i128::from(reserve_bytes(volume))
}

/// The latest look at a volume and at the rows. The default limits nothing.
#[derive(Clone, Debug, Default)]
pub struct MetadataRoom {
    volume: Option<Space>,
    shares: Arc<Shares>,
    /// The bytes of the commands since the look at the volume, by tenant and together.
    admitted: BTreeMap<String, u64>,
    admitted_total: u64,
}

impl MetadataRoom {
    /// The room for the same rows after a new look at a volume.
    #[must_use]
    pub fn on(&self, volume: Option<Space>) -> Self {
        // A command that was larger than its tenant's budget also counts after this look.
        let budget = volume.map_or(u64::MAX, |volume| volume.available_bytes / 16);
        let excess = self.admitted.iter().filter(|(_, bytes)| **bytes > budget);
        let admitted: BTreeMap<_, _> =
            excess.map(|(tenant, bytes)| (tenant.clone(), bytes - budget)).collect();
        Self { volume, shares: self.shares.clone(), admitted_total: admitted.values().sum(), admitted }
    }

    /// Takes over a new estimate of the rows.
    pub fn set_shares(&mut self, shares: Shares) {
        self.shares = Arc::new(shares);
    }

    /// The bytes of a tenant's rows, and their limit.
    pub fn share(&self, tenant: &str) -> wire::MetadataShare {
        let Share { bytes, charges } = self.shares.tenants.get(tenant).copied().unwrap_or_default();
        let limit = |volume| u64::try_from((i128::from(bytes) + spare_bytes(volume)) / 2).unwrap_or(0);
        wire::MetadataShare { bytes, bytes_max: self.volume.map(limit), charges: Some(charges) }
    }

    /// Whether operators are warned. That happens before any tenant is refused, and while a snapshot from the leader still fits.
    pub fn is_short(&self) -> bool {
        self.volume.is_some_and(|volume| {
            spare_bytes(volume) < (self.shares.total / 2 * 3 + reserve_bytes(volume) / 2).into()
        })
    }

    /// The warning for operators.
    pub fn shortage(&self) -> Option<wire::MetadataShortage> {
        let volume = self.volume.filter(|_| self.is_short())?;
        let tenants = &self.shares.tenants;
        let largest = tenants.iter().max_by_key(|(_, share)| share.bytes);
        Some(wire::MetadataShortage {
            available_bytes: volume.available_bytes,
            reserve_bytes: reserve_bytes(volume),
            row_bytes: self.shares.total,
            largest_tenant: largest.map(|(name, _)| name.clone()).unwrap_or_default(),
            largest_tenant_bytes: largest.map_or(0, |(_, share)| share.bytes),
            largest_tenant_charges: largest.map(|(_, share)| share.charges),
            tenants_refused: tenants.keys().filter(|tenant| self.check_rows(tenant).is_err()).count() as u64,
        })
    }

    /// Checks that a tenant may add rows.
    ///
    /// # Errors
    ///
    /// `QuotaExceeded` if the tenant has its share; `ClusterFull` if only the reserve is left.
    pub fn check_rows(&self, tenant: &str) -> Result<(), Failure> {
        let share = self.share(tenant);
        let Some(volume) = self.volume.filter(|_| share.bytes_max <= Some(share.bytes)) else {
            return Ok(());
        };
        if spare_bytes(volume) <= 0 {
            let sentence = "the volumes of the metadata servers are nearly full, so nothing can be added; reads and deletes \
                            of versions still work: an operator has to free or add space there";
            return Err(Failure::new(ErrorCode::ClusterFull, sentence));
        }
        let advice = if share.charges.is_some_and(|charges| charges.reply_bytes > share.bytes / 2) {
            "most of that is the stored replies of its requests, which go after an hour, so send fewer requests that change \
             something"
        } else {
            "delete versions and have an operator purge them"
        };
        let sentence = format!(
            "the volumes of the metadata servers have no room for more metadata of tenant {tenant}, which takes {} there: \
             {advice}, or ask for larger volumes",
            ByteSize(share.bytes)
        );
        Err(Failure::new(ErrorCode::QuotaExceeded, sentence))
    }

    /// Checks that a command fits.
    ///
    /// # Errors
    ///
    /// As [`check_rows`](Self::check_rows); `ClusterFull` if the command would use up the reserve.
    pub fn check(&self, demand: Demand<'_>) -> Result<(), Failure> {
        if demand.adds_rows {
            self.check_rows(demand.tenant)?;
        }
        // Rows are in the write-ahead log, in an SST file and in a snapshot for a moment.
        let needed = |volume| 3 * demand.bytes + LAST_BYTES_MAX.min(reserve_bytes(volume) / 16);
        if self.volume.is_some_and(|volume| volume.available_bytes < needed(volume)) {
            let sentence = "the volumes of the metadata servers are too full for this change: name fewer objects at a time, \
                            or ask an operator to free or add space there";
            return Err(Failure::new(ErrorCode::ClusterFull, sentence));
        }
        Ok(())
    }

    /// Counts a command, unless it has to wait for the next look. Between two looks, all commands may write an eighth of the free
    /// space, and those of one tenant half of that. So no burst fills a volume unseen.
    ///
    /// # Errors
    ///
    /// `Overloaded`.
    pub fn pace(&mut self, demand: Demand<'_>) -> Result<(), Failure> {
        let Some(volume) = self.volume else { return Ok(()) };
        let own = self.admitted.get_mut(demand.tenant);
        if self.admitted_total + own.as_deref().unwrap_or(&0) > volume.available_bytes / 8 {
            let sentence =
                "changes arrive too fast for the free space of the metadata servers: ask again later";
            return Err(Failure::new(ErrorCode::Overloaded, sentence));
        }
        match own {
            Some(own) => *own += demand.bytes,
            None => drop(self.admitted.insert(demand.tenant.to_owned(), demand.bytes)),
        }
        self.admitted_total += demand.bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(available_bytes: u64) -> MetadataRoom {
        let mut room = MetadataRoom::default().on(Some(Space { capacity_bytes: 16_000, available_bytes }));
        room.set_shares(Shares {
            total: 3_200,
            tenants: [("large", 3_000), ("small", 100)]
                .map(|(name, bytes)| (name.into(), Share { bytes, ..Share::default() }))
                .into(),
        });
        room
    }

    /// The warning comes first. Then the large tenant is refused, then all tenants, and deletes only at the very end.
    #[test]
    fn the_steps_of_a_filling_volume() {
        let (share, full) = (Some(ErrorCode::QuotaExceeded), Some(ErrorCode::ClusterFull));
        for (available, refused, codes) in [
            (10_800, None, [None; 3]),
            (7_002, Some(0), [None; 3]),
            (7_000, Some(1), [share, None, None]),
            (4_100, Some(2), [share, share, None]),
            (4_000, Some(2), [full, full, None]),
            (269, Some(2), [full; 3]),
        ] {
            let room = room(available);
            let code = |(tenant, adds_rows)| {
                room.check(Demand { tenant, adds_rows, bytes: 10 }).err().map(|it| it.code)
            };
            assert_eq!([("large", true), ("small", true), ("large", false)].map(code), codes, "{available}");
            assert_eq!(room.shortage().map(|it| it.tenants_refused), refused, "{available}");
        }
    }

    #[test]
    fn a_burst_leaves_room_for_other_tenants() {
        let mut room = room(8_000);
        let burst = |tenant| {
            (0..999).filter(|_| room.pace(Demand { tenant, adds_rows: true, bytes: 10 }).is_ok()).count()
        };
        assert_eq!(["large", "small"].map(burst), [51, 25]);
    }

    #[test]
    fn large_commands_keep_the_same_pace() {
        let mut room = room(8_000);
        let admitted = (0..40).filter(|_| {
            room = room.on(room.volume);
            room.pace(Demand { tenant: "large", adds_rows: false, bytes: 2_000 }).is_ok()
        });
        assert_eq!(admitted.count(), 11);
    }

    #[test]
    fn one_full_volume_counts_only_if_the_majority_needs_it() {
        let member = |(available_bytes, silent_ms)| wire::MemberStatus {
            member: Some(wire::Member { voter: true, ..Default::default() }),
            answered_ms_ago: Some(silent_ms),
            volumes: vec![wire::Volume { capacity_bytes: 1000, available_bytes, ..Default::default() }],
            ..Default::default()
        };
        let decide = |silent_ms| {
            deciding_volume(&[(500, 0), (1, 0), (900, silent_ms)].map(member)).unwrap().available_bytes
        };
        assert_eq!([0, SILENT_MS].map(decide), [500, 1]);
        assert_eq!(deciding_volume(&[(250, 0), (1, 0), (900, 0)].map(member)).unwrap().available_bytes, 1);
    }
}
