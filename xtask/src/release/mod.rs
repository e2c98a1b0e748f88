//! `cargo xtask release` makes everything that a release consists of. docs/internals/releases.md is the manual.
//!
//! * [`crate::deb`]: the Debian packages. The [`archive`] for other distributions has the same files.
//! * [`libraries`]: the code of others in the programs, for the [`sbom`] and the [`licenses`].
//! * [`folder`]: the programs and the stored data against which later versions are tested. [`rebuild`] makes that folder for an
//!   earlier release.

mod archive;
mod conditions;
pub(crate) mod folder;
pub(crate) mod libraries;
pub(crate) mod licenses;
pub(crate) mod rebuild;
mod sbom;

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use clap::Args;
use prerequisites::Release;
use support::run::{self, Profile};
use support::tree::{self, Tree};

use crate::deb;
use conditions::Purpose;
use libraries::Libraries;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHECKSUMS: &str = "SHA256SUMS";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Make a trial, with the programs as the tests compile them. The changelog need not have the date yet.
    #[arg(long)]
    quick: bool,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let purpose = if arguments.quick { Purpose::Trial } else { Purpose::Publication };
    let commit = conditions::check(Path::new("."), VERSION, purpose)?;
    // A machine that cannot write the folder must not fail after an hour of compiling.
    folder::check_machine()?;
    let (profile, name) = match purpose {
        Purpose::Trial => (Profile::Packaged, format!("{VERSION}-quick")),
        Purpose::Publication => (Profile::Release, VERSION.to_owned()),
    };

    // The directory gets its name only when it is complete.
    let out = run::target_directory()?.join("dist").join(&name);
    let partial = out.with_file_name(format!("{name}.partial"));
    tree::clear(&out)?;
    tree::clear(&partial)?;
    fs::create_dir_all(&partial)?;
    make_files(profile, &commit, &partial)?;
    let commit_now = conditions::check(Path::new("."), VERSION, purpose)
        .context("the checkout has changed during the build")?;
    ensure!(commit_now == commit, "the checkout has moved to another commit during the build: begin again");
    fs::rename(&partial, &out)?;

    println!("\n{}:", out.display());
    for (file, bytes) in Tree::of(&out)?.files {
        println!("{:>9} kB  {}", bytes.div_ceil(1000), file.display());
    }
    if purpose == Purpose::Trial {
        println!(
            "\nThis is a trial, whose programs are slow. Do not publish it. After a run without --quick, set this tag:"
        );
    } else {
        println!("\nSet this tag, and publish the files with it:");
    }
    println!("  git tag --annotate --message 'Cadole {VERSION}' {} {commit}", conditions::tag(VERSION));
    Ok(())
}

fn make_files(profile: Profile, commit: &str, out: &Path) -> anyhow::Result<()> {
    let packages = deb::build(profile)?;
    for package in &packages {
        fs::copy(package, out.join(package.file_name().context("a package has a name")?))?;
    }
    let bill = sbom::document(&Libraries::of_programs(profile)?, commit)?;
    fs::write(out.join(format!("cadole-{VERSION}.cdx.json")), serde_json::to_string_pretty(&bill)?)?;
    let work = tempfile::tempdir_in(out.with_file_name(""))?;
    let programs = archive::make(&packages, work.path(), out)?;
    // The data comes from the very programs that operators get.
    let level = Release::of_version(VERSION).map_or(Release::LAST.level + 1, |release| release.level);
    folder::write(&programs, level, &out.join("released").join(Release::folder_of(commit)))?;

    let files = Tree::of(out)?.files.into_iter().map(|(file, _)| file);
    let sums = run::output(run::words("sha256sum --").args(files).current_dir(out))?;
    Ok(fs::write(out.join(CHECKSUMS), sums)?)
}
