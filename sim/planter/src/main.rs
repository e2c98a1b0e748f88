//! Plants small faults in a copy of Cadole's production code, each behind a switch that a program reads at its start.
//!
//! `cargo xtask mutants` runs the planter, compiles the copy once, and runs the simulator with one fault after another.

// A command-line tool: it reads and writes files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod edits;
mod places;

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use places::Wanted;

/// The crates that get faults.
const CRATES: [&str; 7] = ["client", "env", "meta", "meta/placement", "meta/state", "node", "node/store"];
/// The name of the crate with the switches.
const SWITCH: &str = "mutant";

fn main() -> anyhow::Result<()> {
    let arguments: Vec<PathBuf> = env::args_os().skip(1).map(PathBuf::from).collect();
    let [copy, places, without, measured @ ..] = &arguments[..] else {
        bail!(
            "usage: cadole-planter COPY PLACES WITHOUT [PATH…]\nplants faults in COPY, a copy of a checkout, and writes the list of places to \
             the file PLACES; the places whose numbers stand in the file WITHOUT get no switch; with a PATH, it only marks the \
             branches of these files and directories"
        )
    };
    let without = fs::read_to_string(without).unwrap_or_default();
    let without = without.split_whitespace().map(str::parse).collect::<Result<BTreeSet<u32>, _>>()?;
    let planted = plant_all(copy, &without, measured)?;
    for (kind, count) in places::count(&planted) {
        eprintln!("{count:>6} {kind}");
    }
    fs::write(places, serde_json::to_string(&planted)?)?;
    Ok(())
}

/// Plants faults in all production code of a copy, and adds the crate with the switches. If any paths are `measured`, it only marks
/// their branches, and leaves the other crates as they are, so that they need not be compiled again.
fn plant_all(
    copy: &Path,
    without: &BTreeSet<u32>,
    measured: &[PathBuf],
) -> anyhow::Result<Vec<places::PlantedFault>> {
    let wanted = if measured.is_empty() { Wanted::All } else { Wanted::Branches };
    if let Some(absent) = measured.iter().find(|path| !copy.join(path).exists()) {
        bail!("{} does not exist", absent.display());
    }
    let (mut all, mut next) = (Vec::new(), 1);
    for name in CRATES {
        let mut files = Vec::new();
        list(&copy.join(name).join("src"), &mut files)?;
        files = production(files)?;
        if wanted == Wanted::Branches {
            files.retain(|file| measured.iter().any(|path| file.starts_with(copy.join(path))));
        }
        if files.is_empty() {
            continue;
        }
        for path in files {
            let source = fs::read_to_string(&path)?;
            let file = path.strip_prefix(copy).unwrap_or(&path).display().to_string();
            let planted =
                places::plant(&file, &source, next, wanted, without).with_context(|| file.clone())?;
            next = planted.next;
            all.extend(planted.places);
            fs::write(&path, planted.source)?;
        }
        edit(
            &copy.join(name).join("Cargo.toml"),
            "[dependencies]\n",
            &format!("{SWITCH}.workspace = true\n"),
        )?;
    }
    let switch = copy.join(SWITCH);
    fs::create_dir_all(switch.join("src"))?;
    fs::write(switch.join("src/lib.rs"), include_str!("switch.rs"))?;
    let manifest = format!(
        "[package]\nname = \"{SWITCH}\"\nversion = \"0.0.0\"\nedition.workspace = true\n\n[lints]\n\n[dependencies]\nrustix = {{ workspace = true, features = [\"mm\"] }}\n"
    );
    fs::write(switch.join("Cargo.toml"), manifest)?;
    if wanted == Wanted::All {
        // Planted code is generated, so warnings about its style are useless.
        edit(&copy.join("Cargo.toml"), "[workspace.lints.rust]\n", "warnings = \"allow\"\n")?;
    }
    let dependency = format!("{SWITCH} = {{ path = \"{SWITCH}\" }}\n");
    edit(&copy.join("Cargo.toml"), "[workspace.dependencies]\n", &dependency)?;
    edit(&copy.join("Cargo.toml"), "members = [", &format!("\"{SWITCH}\", "))?;
    Ok(all)
}

/// Inserts text behind the first occurrence of `after`.
fn edit(path: &Path, after: &str, text: &str) -> anyhow::Result<()> {
    let whole = fs::read_to_string(path)?;
    let (before, rest) =
        whole.split_once(after).with_context(|| format!("{} has no {after:?}", path.display()))?;
    Ok(fs::write(path, format!("{before}{after}{text}{rest}"))?)
}

fn list(dir: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let mut entries =
        fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    entries.sort();
    for path in entries {
        if path.is_dir() {
            list(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

/// Leaves out the files of modules that are compiled only for tests.
fn production(files: Vec<PathBuf>) -> anyhow::Result<Vec<PathBuf>> {
    let mut tests = Vec::new();
    for path in &files {
        let is_root = path.file_stem().is_some_and(|stem| stem == "mod" || stem == "lib");
        let dir = if is_root { path.with_file_name("") } else { path.with_extension("") };
        let modules =
            places::test_modules(&fs::read_to_string(path)?).with_context(|| path.display().to_string())?;
        tests.extend(modules.into_iter().map(|module| dir.join(module)));
    }
    let is_test =
        |path: &PathBuf| tests.iter().any(|test| path.starts_with(test) || path.with_extension("") == *test);
    Ok(files.into_iter().filter(|path| !is_test(path)).collect())
}
