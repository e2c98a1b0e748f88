//! The ways in which a tenant can be greedy.

/// The load of the greedy tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Case {
    /// 48 gets of 5 MiB at a time, over a link of 100 Mbit/s.
    SlowReaders,
    /// 48 puts of 5 MiB at a time, over a link of 100 Mbit/s.
    SlowWriters,
    /// 16 listings of 3000 keys at a time, in pages of 1000.
    Listings,
    /// 8 batches of 1000 deletes at a time.
    Deletes,
    /// 256 puts at a time. Half of them have 100 bytes and stay in the metadata. The others have 5000 bytes and reach the disks.
    TinyPuts,
    /// 64 requests at a time repeat the completion of one upload, which has long tags.
    Repeats,
}

impl Case {
    /// The cases of a run: those in `only`, or all if it is empty.
    pub fn chosen(only: &[Self]) -> Vec<Self> {
        let all = <Self as clap::ValueEnum>::value_variants().iter().copied();
        all.filter(|case| only.is_empty() || only.contains(case)).collect()
    }

    /// Whether the greedy tenant has a slow link.
    pub fn has_slow_link(self) -> bool {
        matches!(self, Self::SlowReaders | Self::SlowWriters)
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::SlowReaders => "slow readers",
            Self::SlowWriters => "slow writers",
            Self::Listings => "huge listings",
            Self::Deletes => "batches of 1000 deletes",
            Self::TinyPuts => "tiny puts",
            Self::Repeats => "repeated requests",
        }
    }
}
