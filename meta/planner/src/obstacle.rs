//! The reasons why a wish cannot be met, each with the smallest change that removes it.

use monitor::page::Language;
use serde::Serialize;

use crate::Wish;
use crate::report::PartWords;
use crate::site::DISKS_MAX;

/// A reason against a profile or against the whole wish. Of two obstacles of one kind, the smaller change comes first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Obstacle {
    /// No compared profile fits, and this one would.
    Profile {
        /// The name of the profile.
        name: String,
    },
    /// The cluster would have too many disks.
    SmallDisks {
        /// The capacity that is enough.
        disk_bytes: u64,
    },
    /// A rack or a site would have more slots of a group than may be lost.
    Racks {
        /// The number of racks or sites that is enough.
        needed: u32,
    },
    /// The code has too little parity for a site and the further disks.
    Parity {
        /// The number of parity shards that is enough, given enough sites.
        needed: u32,
    },
    /// Even the safest profile exceeds the accepted risk.
    Risk {
        /// Its yearly risk is at most one in this number.
        one_in: u64,
    },
    /// The metadata outgrows one Raft group.
    Metadata {
        /// The number of clusters that is enough.
        clusters: u64,
    },
}

impl Obstacle {
    /// Rounds the capacity up to two digits.
    pub(crate) fn small_disks(disk_bytes: f64) -> Self {
        let step = 10_f64.powf(disk_bytes.log10().floor() - 1.0);
        Self::SmallDisks { disk_bytes: ((disk_bytes / step).ceil() * step) as u64 }
    }

    /// The change, as the object of a sentence.
    pub fn change(&self, wish: &Wish, language: Language) -> String {
        match self {
            Self::Profile { name } => {
                language.pick(format!("the profile {name}"), format!("le profil {name}"))
            }
            Self::SmallDisks { disk_bytes } => {
                let size = language.size(*disk_bytes);
                language.pick(
                    format!("disks of {size} (a cluster has at most {DISKS_MAX} disks)"),
                    format!("des disques de {size} (un cluster a au plus {DISKS_MAX} disques)"),
                )
            }
            Self::Racks { needed } => PartWords::of(wish, language).count(*needed),
            Self::Parity { needed } => language.pick(
                format!("at least {needed} parity shards"),
                format!("au moins {needed} parts de redondance"),
            ),
            Self::Risk { one_in } => {
                let number = language.number(*one_in);
                language.pick(
                    format!("an accepted risk of 1 in {number} a year"),
                    format!("un risque accepté de 1 sur {number} par an"),
                )
            }
            Self::Metadata { clusters } => language.pick(
                format!("{clusters} clusters (the metadata outgrows one)"),
                format!("{clusters} clusters (les métadonnées dépassent un seul)"),
            ),
        }
    }
}
