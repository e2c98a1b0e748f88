//! Checks the Python files with `ruff`, and those that are not tests also with `mypy`. `ruff.toml` has the rules, and
//! names the files that are exempt from both.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use support::{run, tools, tree};

/// The versions are fixed, because a new rule must not fail a change that has nothing to do with it.
const LINTERS: [&str; 2] = ["ruff==0.17.8", "mypy==2.5.0"];
/// The Python files in this directory are tests, which need no type annotations.
const TESTS: &str = "tests";

/// Checks the files of the checkout, which is the working directory.
pub(super) fn check() -> anyhow::Result<()> {
    let files = tree::files_of_checkout()?;
    check_files(&run::root()?, files.iter().filter(|file| is_python(file)))
}

/// `files` are relative to `root`.
fn check_files<'a>(root: &Path, files: impl Iterator<Item = &'a PathBuf>) -> anyhow::Result<()> {
    let linters = tools::of_python(&LINTERS)?;
    let settings = run::root()?;
    let ruff = |verb: &str| {
        let mut ruff = Command::new(linters.join("bin/ruff"));
        ruff.current_dir(root).args([verb, "--no-cache", "--config"]).arg(settings.join("ruff.toml"));
        ruff
    };
    let checked = run::output(ruff("check").arg("--show-files").args(files))?;
    let checked: Vec<&Path> = checked.lines().map(Path::new).collect();
    eprintln!("+ ruff and mypy, for {} files", checked.len());
    // Without a file, ruff would search the directory.
    if checked.is_empty() {
        return Ok(());
    }
    run::check(ruff("check").arg("--quiet").args(&checked))?;
    let advice = format!("{} format", linters.join("bin/ruff").display());
    run::check(ruff("format").args(["--quiet", "--diff"]).args(&checked))
        .with_context(|| format!("a Python file is not formatted: type `{advice} FILE`"))?;

    // Each directory has its own modules, whose names may occur in others, too.
    let mut typed: Vec<&Path> =
        checked.into_iter().filter(|file| !file.starts_with(root.join(TESTS))).collect();
    typed.sort_by_key(|file| file.parent());
    for files in typed.chunk_by(|one, other| one.parent() == other.parent()) {
        let mut mypy = Command::new(tools::PYTHON);
        mypy.args(["-B", "-m", "mypy", "--cache-dir=/dev/null"]);
        mypy.current_dir(root).env("PYTHONPATH", &linters);
        run::check(mypy.arg("--config-file").arg(settings.join("mypy.ini")).args(files))?;
    }
    Ok(())
}

/// A script may have no extension, and name its interpreter in the first line.
fn is_python(file: &Path) -> bool {
    if let Some(extension) = file.extension() {
        return extension == "py";
    }
    let Ok(file) = File::open(file) else { return false };
    let first_line = BufReader::new(file).lines().next().and_then(Result::ok).unwrap_or_default();
    first_line.starts_with("#!") && first_line.contains("python")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const UNTYPED: &str = "def double(number):\n    return 2 * number\n";
    const TYPED: &str = "def double(number: int) -> int:\n    return 2 * number\n";
    const UNUSED_IMPORT: &str = "import os\n";

    /// Each new file has to pass `ruff`, and one outside `tests` needs correct types. An exempt file needs neither.
    #[test]
    fn new_files_are_checked() -> anyhow::Result<()> {
        for (name, code, passes) in [
            ("tools/new.py", TYPED, true),
            ("tools/new.py", UNTYPED, false),
            ("tools/new.py", &TYPED.replace("-> int", "-> str"), false),
            ("tools/new.py", &TYPED.replace("2 * ", "2*"), false),
            ("tools/script", &format!("#!/usr/bin/python3\n{UNTYPED}"), false),
            ("tests/s3/new.py", UNTYPED, true),
            ("tests/s3/new.py", UNUSED_IMPORT, false),
            ("tests/s3/cases.py", UNUSED_IMPORT, true),
        ] {
            let dir = tempfile::tempdir()?;
            let root = dir.path().canonicalize()?;
            let file = root.join(name);
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(&file, code)?;
            assert!(is_python(&file), "{name}");
            let result = check_files(&root, [PathBuf::from(name)].iter());
            assert_eq!(result.is_ok(), passes, "{name}: {code}: {result:?}");
        }
        Ok(())
    }
}
