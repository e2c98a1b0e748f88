//! The archive of the programs, for distributions that take no Debian packages.
//!
//! It is made from the packages, so both have the same programs, units and manual. Its layout is that of `/usr`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use support::run;
use support::tree::Tree;

use super::VERSION;
use crate::deb;

/// The text of the archive's README, with places for the facts of the build.
const README: &str = "deploy/archive/README.md";

/// Writes the archive into `out`. Returns the directory of its programs, which lies in the empty directory `work`.
pub(super) fn make(packages: &[PathBuf], work: &Path, out: &Path) -> anyhow::Result<PathBuf> {
    let name = format!("cadole-{VERSION}-{}-linux", std::env::consts::ARCH);
    eprintln!("making {name}.tar.gz");
    for package in packages.iter().filter(|package| !deb::has_symbols(package)) {
        run::check(run::words("dpkg-deb --extract").arg(package).arg(work))?;
    }
    let top = work.join(&name);
    fs::rename(work.join("usr"), &top)?;
    // Debian 12 wants units in /lib, and the other distributions in /usr/lib.
    fs::rename(work.join("lib/systemd"), top.join("lib/systemd"))?;
    // These two files speak of the Debian packages.
    run::check(
        run::words("find share/doc ( -name copyright -o -name changelog.Debian.gz ) -delete")
            .current_dir(&top),
    )?;
    fs::copy("LICENSE", top.join("share/doc/cadole/LICENSE"))?;

    let programs = top.join("bin");
    let symbols = required_symbols(&programs)?;
    let readme = fs::read_to_string(README)?
        .replace("@VERSION@", VERSION)
        .replace("@GLIBC@", &newest_version(&symbols, "GLIBC_"))
        .replace("@GLIBCXX@", &newest_version(&symbols, "GLIBCXX_"));
    fs::write(top.join("README.md"), readme)?;

    let mut tar =
        run::words("tar --create --gzip --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX");
    run::check(tar.arg("--file").arg(out.join(format!("{name}.tar.gz"))).arg(&name).current_dir(work))?;
    Ok(programs)
}

/// The text in which `readelf` lists the versions of the symbols that the programs take from the system's libraries.
fn required_symbols(programs: &Path) -> anyhow::Result<String> {
    let files = Tree::of(programs)?.files.into_iter().map(|(file, _)| programs.join(file));
    run::output(Command::new("readelf").args(["--version-info", "--wide"]).args(files))
}

/// The highest version number that follows `prefix` in this text.
fn newest_version(text: &str, prefix: &str) -> String {
    let numbers =
        |version: &&str| Vec::from_iter(version.split('.').map(|number| number.parse::<u32>().ok()));
    let versions = text.split_whitespace().filter_map(|word| word.strip_prefix(prefix));
    versions.max_by_key(numbers).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let text = "Name: GLIBC_2.4  Flags: none\nName: GLIBC_2.34\nName: GLIBCXX_3.4.30 Name: GLIBC_PRIVATE GLIBC_2.3.4";
        assert_eq!(newest_version(text, "GLIBC_"), "2.34");
        assert_eq!(newest_version(text, "GLIBCXX_"), "3.4.30");
    }
}
