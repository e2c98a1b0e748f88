//! The configurations. All features together have too many states, so each configuration combines a few of them.

/// The size of a cluster, and what may happen in it.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The parity shards of both codes: 1 or 2.
    pub m: u8,
    /// The number of disks: at most 6, and enough to replace the lost ones.
    pub disks: u8,
    /// Whether the first state has `A`, with all shards and after the end of its lease.
    pub begins_with_a: bool,
    /// The puts after the first state.
    pub puts: u8,
    /// The attempts to recode `A`: at most 2.
    pub recodings: u8,
    /// The moves of slots, not counting those off lost disks.
    pub moves: u8,
    /// Whether only slot 0 moves. Healing after the loss of a disk may need another move, so this goes with no faults.
    pub moves_one_slot: bool,
    /// The lost disks and damaged shards, together.
    pub faults: u8,
    /// Whether versions are deleted, undeleted and purged.
    pub deletes: bool,
    /// Whether a client reads `A`. A get may rightly fail after a fault or a delete, so this goes with neither.
    pub gets: bool,
    /// Whether one backup is made and restored.
    pub restores: bool,
    /// Whether a lying leader invents reports of rebuilds, and tells nodes wrong places of slots.
    pub false_places: bool,
    /// Whether a lying leader gives its followers different logs.
    pub forks: bool,
}

impl Bounds {
    /// A code of 2+1 on four disks, on which nothing happens.
    pub const EMPTY: Self = Self {
        m: 1,
        disks: 4,
        begins_with_a: false,
        puts: 0,
        recodings: 0,
        moves: 0,
        moves_one_slot: false,
        faults: 0,
        deletes: false,
        gets: false,
        restores: false,
        false_places: false,
        forks: false,
    };

    pub(crate) fn has_liar(&self) -> bool {
        self.false_places || self.forks
    }
}

const EMPTY: Bounds = Bounds::EMPTY;
const STORED: Bounds = Bounds { begins_with_a: true, ..EMPTY };
const FORKED: Bounds = Bounds { forks: true, ..STORED };

/// The configurations of the ordinary tests, with their names.
pub const SMALL: &[(&str, Bounds)] = &[
    ("put", Bounds { puts: 1, deletes: true, faults: 1, ..EMPTY }),
    ("put-move", Bounds { puts: 1, moves: 2, ..EMPTY }),
    ("second-put-move", Bounds { puts: 1, moves: 2, moves_one_slot: true, ..STORED }),
    ("put-restore", Bounds { puts: 1, deletes: true, restores: true, ..EMPTY }),
    ("put-fork", Bounds { puts: 1, deletes: true, forks: true, ..EMPTY }),
    ("move-lie", Bounds { moves: 1, faults: 1, false_places: true, ..STORED }),
    ("move-restore", Bounds { moves: 2, restores: true, ..STORED }),
    ("recode-twice", Bounds { recodings: 2, ..STORED }),
    ("recode-delete", Bounds { recodings: 1, deletes: true, ..STORED }),
    ("recode-get", Bounds { recodings: 1, gets: true, ..STORED }),
    ("recode-move", Bounds { recodings: 1, moves: 1, ..STORED }),
    ("recode-fault", Bounds { recodings: 1, faults: 1, ..STORED }),
    ("recode-restore", Bounds { recodings: 1, restores: true, ..STORED }),
    ("recode-fork", Bounds { recodings: 1, ..FORKED }),
];

/// The configurations that only the nightly job checks.
pub const LARGE: &[(&str, Bounds)] = &[
    ("second-put-move-fault", Bounds { puts: 1, moves: 1, faults: 1, ..STORED }),
    ("put-restore-fork", Bounds { puts: 1, restores: true, forks: true, ..EMPTY }),
    ("put-move-fault", Bounds { puts: 1, moves: 1, faults: 1, ..EMPTY }),
    ("put-move-delete", Bounds { puts: 1, moves: 1, deletes: true, ..EMPTY }),
    ("put-move-restore", Bounds { puts: 1, moves: 1, restores: true, ..EMPTY }),
    ("put-fault-restore", Bounds { puts: 1, faults: 1, restores: true, ..EMPTY }),
    ("put-recode-restore", Bounds { puts: 1, recodings: 1, restores: true, ..EMPTY }),
    ("put-lie", Bounds { puts: 1, false_places: true, ..EMPTY }),
    ("wide-code", Bounds { m: 2, disks: 6, moves: 1, faults: 2, ..STORED }),
    ("move-fault-restore", Bounds { moves: 1, faults: 1, restores: true, ..STORED }),
    ("move-fault-fork", Bounds { moves: 1, faults: 1, forks: true, ..STORED }),
    ("move-delete-lie", Bounds { moves: 1, deletes: true, false_places: true, ..STORED }),
    ("move-lie-fork", Bounds { moves: 1, false_places: true, forks: true, ..STORED }),
    ("move-restore-lie", Bounds { moves: 1, restores: true, false_places: true, ..STORED }),
    ("recode-move-fault", Bounds { recodings: 1, moves: 1, faults: 1, ..STORED }),
    ("recode-move-restore", Bounds { recodings: 1, moves: 1, restores: true, ..STORED }),
    ("recode-fault-restore", Bounds { recodings: 1, faults: 1, restores: true, ..STORED }),
    ("recode-lie", Bounds { recodings: 1, false_places: true, ..STORED }),
    ("recode-twice-fork", Bounds { recodings: 2, ..FORKED }),
    ("recode-restore-fork", Bounds { recodings: 1, restores: true, ..FORKED }),
];

/// The configuration with this name.
pub fn named(name: &str) -> Option<Bounds> {
    SMALL.iter().chain(LARGE).find(|(known, _)| *known == name).map(|(_, bounds)| *bounds)
}
