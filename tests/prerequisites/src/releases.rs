//! The released versions, against which each later version is tested. docs/internals/releases.md is the manual.

/// The variable that names the directory with one folder for each release.
pub const RELEASED_DIRECTORY: &str = "CADOLE_RELEASED";

/// A released version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// Its number, such as `0.1.0`.
    pub version: &'static str,
    /// The newest level that it knows.
    pub level: u32,
    /// The complete hash of its commit.
    pub commit: &'static str,
}

/// All releases, the oldest first.
pub const RELEASES: [Release; 4] = [
    Release { version: "0.1.0", level: 1, commit: "b45fa34cbda775154f465a7b2b72dc5062db3ddc" },
    Release { version: "0.2.0", level: 2, commit: "e8af7bb75d25c26c5c3ab7da5504b1a11ec323aa" },
    Release { version: "0.3.0", level: 3, commit: "149441516836403b91ac72cb2103670488f07fcd" },
    Release { version: "0.4.0", level: 4, commit: "44b9f750a9ae97433738b3903ab4e15a781a1ba1" },
];

impl Release {
    /// The newest release.
    pub const LAST: Self = RELEASES[RELEASES.len() - 1];

    /// The release with this number.
    pub fn of_version(version: &str) -> Option<Self> {
        RELEASES.into_iter().find(|release| release.version == version)
    }

    /// The name of the folder with the programs and the data of the release.
    pub fn folder(&self) -> &'static str {
        Self::folder_of(self.commit)
    }

    /// The name of the folder that a release of this commit has.
    pub fn folder_of(commit: &str) -> &str {
        commit.get(..7).unwrap_or(commit)
    }
}
