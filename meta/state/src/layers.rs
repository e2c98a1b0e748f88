//! Tests that no layer reaches into a higher one.
//!
//! The compiler already refuses a call of a higher layer's method. It would allow two ways around that: an import from a higher
//! layer, and a method that a higher layer adds to the type of a lower one.

#![allow(clippy::disallowed_methods, reason = "these tests read the sources")]

use std::fs;
use std::path::{Path, PathBuf};

/// The layers, the lowest first, each with its type.
const LAYERS: [(&str, Option<&str>); 10] = [
    ("db", None),
    ("globals", Some("GlobalLayer")),
    ("map", Some("MapLayer")),
    ("tenants", Some("TenantLayer")),
    ("versions", Some("VersionLayer")),
    ("guards", Some("GuardLayer")),
    ("sites", Some("SiteLayer")),
    ("features", None),
    ("checks", None),
    ("apply", Some("MetaState")),
];

/// The features. Each may use those before it.
const FEATURES: [&str; 17] = [
    "get",
    "list",
    "open_put",
    "silent_puts",
    "status",
    "can_stop",
    "expiry",
    "deletion",
    "later_settings",
    "restore",
    "undelete",
    "trace",
    "recode",
    "profile_changes",
    "keys",
    "portal",
    "shares",
];

/// A file of production code.
struct Source {
    path: PathBuf,
    /// The path of its module, without `crate`.
    module: Vec<String>,
    /// Its text, without comments and tests.
    code: String,
}

fn sources(dir: &Path) -> Vec<Source> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if ["tests", "lib", "layers"].contains(&name) {
            continue;
        }
        if path.is_dir() {
            found.extend(sources(&path));
            continue;
        }
        let names = path.with_extension("");
        let names = names.iter().skip(1).map(|name| name.to_str().unwrap().to_owned());
        let module = names.filter(|name| name != "mod").collect();
        let text = fs::read_to_string(&path).unwrap();
        let production = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let lines = production.lines().filter(|line| !line.trim_start().starts_with("//"));
        found.push(Source { path, module, code: Vec::from_iter(lines).join("\n") });
    }
    found
}

/// The paths into this crate that the code of a module names. A list in braces gives one path for each entry.
fn paths(module: &[String], code: &str) -> Vec<Vec<String>> {
    let is_in_path = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == ':';
    let mut found = Vec::new();
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        if code[..at].ends_with(is_in_path) {
            continue;
        }
        let rest = &code[at..];
        let (start, rest) = rest.split_at(rest.find(|letter| !is_in_path(letter)).unwrap_or(rest.len()));
        let entries = match rest.strip_prefix('{').and_then(|list| list.split_once("};")) {
            Some((list, _)) => list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).collect(),
            None => vec![""],
        };
        for entry in entries {
            let mut path = module.to_vec();
            for name in format!("{start}{entry}").split("::") {
                match name {
                    "crate" => path.clear(),
                    "super" => drop(path.pop()),
                    name => path.push(name.split(' ').next().unwrap().to_owned()),
                }
            }
            found.push(path);
        }
    }
    found
}

#[test]
fn paths_are_found() {
    let module = ["a", "b"].map(str::to_owned);
    let code = "use crate::{\n c::D, e as f,\n};\nuse super::super::g;\nfn h() { super::i::j() }";
    let found = Vec::from_iter(paths(&module, code).iter().map(|path| path.join("::")));
    assert_eq!(found, ["c::D", "e", "g", "a::i::j"]);
}

fn layer_of(source: &Source, name: &str) -> usize {
    let layer = LAYERS.iter().position(|(layer, _)| *layer == name);
    layer.unwrap_or_else(|| {
        panic!("{}: `{name}` is no layer; name each item with its layer", source.path.display())
    })
}

#[test]
fn no_layer_imports_a_higher_one() {
    let sources = sources(Path::new("src"));
    assert!(sources.len() > LAYERS.len());
    for source in &sources {
        let own = layer_of(source, &source.module[0]);
        for path in paths(&source.module, &source.code) {
            assert!(
                layer_of(source, &path[0]) <= own,
                "{} imports `{}` from a higher layer: move the item down, or make the call a step of `apply`",
                source.path.display(),
                path.join("::")
            );
        }
    }
}

#[test]
fn each_type_has_its_methods_in_its_own_layer() {
    for source in sources(Path::new("src")) {
        for (layer, name) in LAYERS {
            let Some(name) = name else { continue };
            let has_methods = source.code.contains(&format!("impl {name} {{"));
            assert!(
                !has_methods || source.module[0] == layer,
                "{} adds methods to {name}",
                source.path.display()
            );
        }
    }
}

#[test]
fn no_feature_imports_a_later_one() {
    for source in sources(Path::new("src/features")) {
        let place = |path: &[String]| {
            let name = path.get(1).filter(|_| path[0] == "features")?;
            let place = FEATURES.iter().position(|feature| feature == name);
            Some(place.unwrap_or_else(|| panic!("add the feature `{name}` to the list in this test")))
        };
        for path in paths(&source.module, &source.code) {
            let file = source.path.display();
            assert!(
                place(&path) <= place(&source.module),
                "{file} imports `{}` from a later feature",
                path.join("::")
            );
        }
    }
}
