//! Tests that the imports between the folders of this crate go in one direction.

use std::fs;
use std::path::{Path, PathBuf};

/// The layers, the lowest first.
const LAYERS: [&str; 8] = ["history", "world", "load", "faults", "model", "checkers", "plants", "run"];

/// All files below a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The names that follow `crate::` or `super::` outside comments. A list in braces gives the first name of each entry.
fn imported(source: &str) -> Vec<String> {
    let code: Vec<&str> = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n").replace("super::", "crate::");
    let first_name = |path: &str| {
        path.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>()
    };
    let mut names = Vec::new();
    for path in code.split("crate::").skip(1) {
        match path.strip_prefix('{').and_then(|list| list.split_once(';')) {
            Some((list, _)) => names.extend(list.split(',').map(first_name)),
            None => names.push(first_name(path)),
        }
    }
    names
}

#[test]
fn imports_are_found() {
    let source = "// crate::a\nuse crate::{\n b::C, d};\nuse super::super::e;\nfn f() { crate::g::h() }";
    let names: Vec<String> = imported(source).into_iter().filter(|name| !name.is_empty()).collect();
    assert_eq!(names, ["b", "d", "e", "g"]);
}

#[test]
fn no_layer_imports_a_higher_one() {
    let src = Path::new("src");
    for file in files(src) {
        let top = file.strip_prefix(src).unwrap().iter().next().unwrap().to_str().unwrap();
        if ["lib.rs", "main.rs", "layers.rs"].contains(&top) {
            continue;
        }
        let Some(layer) = LAYERS.iter().position(|layer| *layer == top) else {
            panic!("{} belongs to no layer", file.display());
        };
        for name in imported(&fs::read_to_string(&file).unwrap()) {
            let is_higher = LAYERS[layer + 1..].contains(&name.as_str());
            let is_sibling = file.with_file_name(format!("{name}.rs")).exists();
            assert!(!is_higher || is_sibling, "{} imports the higher layer `{name}`", file.display());
        }
    }
}
