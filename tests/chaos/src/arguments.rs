//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Parser, ValueEnum, value_parser};
use proto::text::shell_word;

use crate::schedule::Kind;

/// The longest time of faults. The disks are in memory, and the load fills them.
const MINUTES_MAX: f64 = 60.0;
const MINUTES_USUAL: f64 = 3.0;
const RATE_USUAL: u64 = 16;
/// The value of `--from` for a run without an upgrade.
const CURRENT: &str = "current";

/// Run a cluster of the real programs under a seeded schedule of faults, and check its promises.
#[derive(Debug, Parser)]
#[command(
    version,
    after_help = "Exit status: 0 all promises were kept, 1 the test could not run, 2 wrong usage, 3 the cluster did \
    not heal or answer, 4 data was lost or wrong, 5 COMMAND failed, 101 a daemon crashed."
)]
pub(crate) struct Arguments {
    /// The seed of the schedule. Default: a fresh one
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Begin new rounds of faults for this long, at most 60. Default: 3, or until COMMAND ends
    #[arg(long, value_parser = minutes)]
    minutes: Option<f64>,
    /// Run this many rounds of faults instead
    #[arg(long, conflicts_with = "minutes", value_parser = value_parser!(u16).range(1..))]
    pub(crate) rounds: Option<u16>,
    /// The number of runs. Each has its own cluster and the next seed
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=100_000))]
    pub(crate) runs: u64,
    /// The number of runs at a time
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    pub(crate) jobs: u8,
    /// The most operations that the clients begin in a second
    #[arg(long, default_value_t = RATE_USUAL, value_parser = value_parser!(u64).range(1..=200))]
    pub(crate) rate: u64,
    /// Make only these faults, separated by commas
    #[arg(long, value_name = "FAULTS", value_delimiter = ',')]
    pub(crate) only: Vec<Kind>,
    /// Leave these faults out
    #[arg(long, value_name = "FAULTS", value_delimiter = ',', hide_possible_values = true)]
    without: Vec<Kind>,
    /// The version from which the cluster is upgraded: a folder in --released, or "current". Default: the seed decides
    #[arg(long, value_name = "VERSION")]
    from: Option<String>,
    /// Spread the cluster over three sites, with a code that survives a site and a disk. Faults of a rack then strike a whole site
    #[arg(long, conflicts_with = "from")]
    pub(crate) sites: bool,
    /// The directory of the released versions
    #[arg(long, env = "CADOLE_RELEASED", value_name = "DIR")]
    released: Option<PathBuf>,
    /// The directory of cadoled, clusterctl and cadole-s3. Default: that of this program
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// The directory in which each run has a folder, with its page and its logs
    #[arg(long, default_value = ".cadole/chaos")]
    pub(crate) dir: PathBuf,
    /// Run on loopback and without namespaces, as for a user who is not root
    #[arg(long)]
    pub(crate) loopback: bool,
    /// Write the man page into this directory
    #[arg(long, hide = true)]
    pub(crate) manual: Option<PathBuf>,
    /// A program that uses the cluster during the faults. Its environment has the addresses and credentials
    #[arg(last = true)]
    pub(crate) command: Vec<String>,
}

fn minutes(text: &str) -> Result<f64, String> {
    let minutes = text.parse().ok().filter(|minutes| (0.0..=MINUTES_MAX).contains(minutes));
    minutes.ok_or_else(|| format!("give a number from 0 to {MINUTES_MAX}; for a longer test, add --runs"))
}

impl Arguments {
    /// The time after which no further round begins.
    pub(crate) fn duration(&self) -> Duration {
        let is_open = self.rounds.is_some() || !self.command.is_empty();
        let minutes = self.minutes.unwrap_or(if is_open { MINUTES_MAX } else { MINUTES_USUAL });
        Duration::from_secs_f64(minutes * 60.0)
    }

    /// The faults that the user wants. A restore would discard the writes of a command, so the user has to name it then.
    pub(crate) fn kinds(&self) -> Vec<Kind> {
        let is_wanted = |kind: &Kind| match self.only[..] {
            [] => *kind != Kind::Restore || self.command.is_empty(),
            _ => self.only.contains(kind),
        };
        let wanted = Kind::value_variants().iter().copied().filter(is_wanted);
        wanted.filter(|kind| !self.without.contains(kind)).collect()
    }

    /// The directory of the current programs.
    pub(crate) fn programs(&self) -> anyhow::Result<PathBuf> {
        let dir = match &self.programs {
            Some(dir) => std::path::absolute(dir)?,
            None => std::env::current_exe()?.with_file_name(""),
        };
        match ["cadoled", "clusterctl", "cadole-s3"].iter().find(|name| !dir.join(name).is_file()) {
            Some(name) => {
                bail!("{} has no program {name}: name its directory with --programs", dir.display())
            }
            None => Ok(dir),
        }
    }

    /// The folders of all released versions, in the order of their names.
    pub(crate) fn releases(&self) -> anyhow::Result<Vec<PathBuf>> {
        let Some(dir) = &self.released else { return Ok(Vec::new()) };
        let entries = dir.read_dir().with_context(|| format!("cannot read {}", dir.display()))?;
        let mut folders = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
        folders.retain(|folder| folder.join("cadoled.zst").exists());
        folders.sort();
        Ok(folders)
    }

    /// The folder of the released version with which the cluster of this seed begins.
    pub(crate) fn release(&self, seed: u64) -> anyhow::Result<Option<PathBuf>> {
        let folders = self.releases()?;
        match self.from.as_deref() {
            Some(CURRENT) => Ok(None),
            // No released version knows a profile for sites.
            None if self.sites => Ok(None),
            Some(name) => match folders.iter().find(|folder| folder.ends_with(name)) {
                Some(folder) => Ok(Some(folder.clone())),
                None => bail!(
                    "--from {name}: there is no such folder: name the directory of the released versions with --released"
                ),
            },
            None if self.only.is_empty() && self.command.is_empty() => {
                Ok(folders.get(usize::try_from(seed)? % (2 * folders.len()).max(1)).cloned())
            }
            None => Ok(None),
        }
    }

    /// The command that repeats the first `rounds` rounds of a run with these faults.
    pub(crate) fn repeat(&self, seed: u64, rounds: usize, kinds: &[Kind]) -> anyhow::Result<String> {
        let release = self.release(seed)?;
        let from = release.as_ref().and_then(|folder| folder.file_name()?.to_str()).unwrap_or(CURRENT);
        let is_xtask = std::env::var("CARGO_PKG_NAME").is_ok_and(|name| name == "xtask");
        let (program, rounds) = (if is_xtask { "cargo xtask chaos" } else { "cadole-chaos" }, rounds.max(1));
        let start = if self.sites { "--sites".to_owned() } else { format!("--from {}", shell_word(from)) };
        let mut line = format!("{program} --seed {seed} --rounds {rounds} {start}");
        let (made, omitted): (Vec<Kind>, _) =
            Kind::value_variants().iter().partition(|kind| kinds.contains(kind));
        if !self.only.is_empty() {
            line += &format!(" --only {}", Kind::list(&made));
        } else if !omitted.is_empty() {
            line += &format!(" --without {}", Kind::list(&omitted));
        }
        if let Some(dir) = &self.programs {
            line += &format!(" --programs {}", shell_word(&dir.to_string_lossy()));
        }
        if self.rate != RATE_USUAL {
            line += &format!(" --rate {}", self.rate);
        }
        if self.loopback {
            line += " --loopback";
        }
        if !self.command.is_empty() {
            let words: Vec<String> = self.command.iter().map(|word| shell_word(word)).collect();
            line += &format!(" -- {}", words.join(" "));
        }
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The printed command has the faults of the run, and a shell passes its words on unchanged.
    #[test]
    fn the_command_repeats_the_run() {
        let typed = Arguments::parse_from(["chaos", "--without", "kill", "--", "echo", "it's $HOME", ""]);
        assert_eq!(
            typed.repeat(7, 2, &typed.kinds()).unwrap().split_once("chaos ").unwrap().1,
            r"--seed 7 --rounds 2 --from current --without kill,restore -- echo 'it'\''s $HOME' ''"
        );
    }

    #[test]
    fn the_command_keeps_the_sites() {
        let typed = Arguments::parse_from(["chaos", "--sites"]);
        assert!(typed.repeat(7, 2, &typed.kinds()).unwrap().ends_with("--seed 7 --rounds 2 --sites"));
    }

    #[test]
    fn minutes_are_limited() {
        assert_eq!(minutes("1.5"), Ok(1.5));
        assert!(["-1", "61", "NaN", "inf", ""].iter().all(|text| minutes(text).is_err()));
    }
}
