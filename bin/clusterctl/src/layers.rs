//! Tests that the modules follow the floor plan that the main file describes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use clap::CommandFactory;

use crate::cli::Arguments;

/// The top modules that are not commands.
const NOT_COMMANDS: [&str; 3] = ["cli", "layers", "shared"];

/// Each module, with the modules that it imports.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// All files below a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The path of a file's module, without `crate`.
fn module_of(file: &Path) -> Vec<String> {
    let path = file.strip_prefix("src").unwrap().with_extension("");
    let names = path.iter().map(|name| name.to_str().unwrap().to_owned());
    names.filter(|name| name != "mod" && name != "main").collect()
}

/// Reads the path at the start of `text`, and returns the text behind it. A list in braces adds one path for each entry.
fn read_paths<'a>(mut text: &'a str, mut path: Vec<String>, found: &mut Vec<Vec<String>>) -> &'a str {
    loop {
        if let Some(mut list) = text.strip_prefix('{') {
            while !list.trim_start().starts_with('}') {
                let rest = read_paths(list.trim_start(), path.clone(), found);
                // This skips a `*` or an `as name`.
                let rest = &rest[rest.find([',', '}']).unwrap()..];
                list = rest.strip_prefix(',').unwrap_or(rest);
            }
            return &list.trim_start()[1..];
        }
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        match &text[..end] {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" | "" => {}
            name => path.push(name.to_owned()),
        }
        let Some(rest) = text[end..].strip_prefix("::") else {
            found.push(path);
            return &text[end..];
        };
        text = rest;
    }
}

/// The full paths of all that the source of `module` names with `crate::` or `super::`, outside comments.
fn imported(source: &str, module: &[String]) -> Vec<Vec<String>> {
    let code: Vec<&str> = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n");
    // The tests at the end of a file are one level deeper.
    let (product, tests) = code.split_once("mod tests {").unwrap_or((&code, ""));
    let tests_module = [module, &["tests".to_owned()]].concat();
    let mut found = Vec::new();
    for (mut text, module) in [(product, module), (tests, &tests_module[..])] {
        while let Some(start) = ["crate::", "super::"].iter().filter_map(|word| text.find(word)).min() {
            text = read_paths(&text[start..], module.to_vec(), &mut found);
        }
    }
    found
}

/// The imports between the modules directly below `parent`. A module includes its submodules and its tests.
fn graph(parent: &[String]) -> Graph {
    let child = |path: &[String]| path.strip_prefix(parent)?.first().cloned();
    let mut graph = Graph::new();
    for file in files(Path::new("src")) {
        let module = module_of(&file);
        let Some(name) = child(&module) else { continue };
        let paths = imported(&fs::read_to_string(&file).unwrap(), &module);
        let others = paths.iter().filter_map(|path| child(path)).filter(|other| *other != name);
        graph.entry(name.clone()).or_default().extend(others);
    }
    graph
}

/// The modules of one cycle, in the order of their imports. Empty if there is no cycle.
fn cycle(mut graph: Graph) -> Vec<String> {
    // A module is in no cycle if it imports none of the remaining modules.
    while let Some((leaf, _)) =
        graph.iter().find(|(_, imports)| imports.iter().all(|it| !graph.contains_key(it)))
    {
        let leaf = leaf.clone();
        graph.remove(&leaf);
    }
    // Each remaining module imports another one, so a walk along the imports comes back to a module that it has seen.
    let mut walk = Vec::new();
    let mut next = graph.keys().next();
    while let Some(module) = next {
        if let Some(start) = walk.iter().position(|seen| seen == module) {
            return walk.split_off(start);
        }
        walk.push(module.clone());
        next = graph[module].iter().find(|import| graph.contains_key(*import));
    }
    Vec::new()
}

/// Lists, paths in expressions and relative paths count. Comments do not.
#[test]
fn imports_are_found() {
    let source = "// crate::a\nuse crate::{\n b::{self, C as X}, d::*,\n};\nuse super::super::e;\n\
                  fn f() { crate::g::h() }\nmod tests { use super::super::i; }";
    let paths = imported(source, &["top".to_owned(), "file".to_owned()]);
    let paths: Vec<String> = paths.iter().map(|path| path.join("/")).collect();
    assert_eq!(paths, ["b", "b/C", "d", "e", "g/h", "top/i"]);
}

/// A cycle is named without the modules that only lead to it.
#[test]
fn cycles_are_found() {
    let of = |imports: &[(&str, &str)]| {
        cycle(imports.iter().map(|(from, to)| ((*from).to_owned(), [(*to).to_owned()].into())).collect())
    };
    assert_eq!(of(&[("a", "b"), ("b", "c"), ("c", "d"), ("d", "b")]), ["b", "c", "d"]);
    assert!(of(&[("a", "b"), ("b", "c"), ("c", "d")]).is_empty());
}

/// In no folder do the modules import each other in a cycle.
#[test]
fn imports_form_no_cycle() {
    assert!(graph(&[]).values().any(|imports| !imports.is_empty()), "the search for imports is broken");
    let folders = files(Path::new("src"))
        .into_iter()
        .filter(|file| file.ends_with("mod.rs") || file.ends_with("main.rs"));
    for parent in folders.map(|file| module_of(&file)) {
        let graph = graph(&parent);
        let cycle = cycle(graph);
        assert!(
            cycle.is_empty(),
            "each of these modules imports the next, and the last the first: {cycle:?} in {parent:?}"
        );
    }
}

/// `shared` imports no command, and no module imports an item of the main file, which could hide a cycle.
#[test]
fn imports_lead_downwards() {
    let graph = graph(&[]);
    assert!(graph["shared"].is_empty(), "`shared` imports {:?}", graph["shared"]);
    // This file has paths in its strings.
    for (module, imports) in graph.iter().filter(|(module, _)| *module != "layers") {
        for import in imports {
            assert!(graph.contains_key(import), "`{module}` imports `{import}` from the main file");
        }
    }
}

/// Each top-level word of the help has a module of its name, and each other top module is listed.
#[test]
fn commands_are_named_like_the_words_of_the_help() {
    let grammar = Arguments::command();
    let visible = grammar.get_subcommands().filter(|command| !command.is_hide_set());
    let words: BTreeSet<String> = visible.map(|command| command.get_name().replace('-', "_")).collect();
    let mut modules: BTreeSet<String> = graph(&[]).into_keys().collect();
    modules.retain(|module| !NOT_COMMANDS.contains(&module.as_str()));
    assert_eq!(modules, words);
}
