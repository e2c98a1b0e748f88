//! The lines of a library's listing.
//!
//! `public-api` gives a line for each item, so a removed or changed item is noticed. Some additions break programs, too: a variant
//! of an enum that they match, a field of a struct that they build, or a required item of a trait that they implement. Such a type
//! gets a further line that names all its parts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Context;
use public_api::PublicItem;
use serde_json::Value;

use crate::paths;

/// The messages get further fields and variants in each version. The manual tells programs to expect that.
const MESSAGES: &str = " proto::wire::";
/// The compiler implements these traits by itself. Programs either cannot name them, or have no use for them with Cadole's types.
const IGNORED_TRAITS: [&str; 5] =
    ["Freeze", "RefUnwindSafe", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe"];

/// The sorted lines for the library that this file of rustdoc describes.
pub(crate) fn of(file: &Path) -> anyhow::Result<BTreeSet<String>> {
    let api = public_api::Builder::from_rustdoc_json(file).omit_blanket_impls(true).build()?;
    let items = Items(serde_json::from_slice(&fs::read(file)?)?);
    let library = items.get(&items.0["root"])["name"].as_str().context("the crate has no name")?;
    let mut lines = BTreeSet::new();
    for item in api.items().filter(|item| items.is_promise(item)) {
        // The removal of this attribute breaks nothing, and its addition removes the line with all parts.
        let line = paths::render(item.tokens(), library).replace("#[non_exhaustive] ", "");
        // The order of these bounds has no meaning, and depends on the version of rustdoc.
        let line =
            line.replace("std::marker::Sync + std::marker::Send", "std::marker::Send + std::marker::Sync");
        if !line.contains(MESSAGES)
            && let Some(parts) = items.all_parts(items.get(&item.id().0.into()))
        {
            lines.insert(format!("{line} {parts}"));
        }
        lines.insert(line);
    }
    Ok(lines)
}

/// The JSON of rustdoc.
struct Items(Value);

impl Items {
    fn get(&self, id: &Value) -> &Value {
        &self.0["index"][id.to_string()]
    }

    /// Whether a program can rely on this item, and no other line says the same.
    fn is_promise(&self, item: &PublicItem) -> bool {
        let inner = &self.get(&item.id().0.into())["inner"];
        if let Some(implementation) = inner.get("impl") {
            let path = implementation["trait"]["path"].as_str().unwrap_or_default();
            let name = path.rsplit("::").next().unwrap_or_default();
            return implementation["is_negative"] == false && !IGNORED_TRAITS.contains(&name);
        }
        let Some(parent) = item.parent_id() else { return true };
        let implements_trait = self.get(&parent.0.into())["inner"]["impl"]["trait"].is_object();
        // The trait decides the signatures of its methods.
        !(implements_trait && inner.get("function").is_some())
    }

    /// Names the parts of an item to which no part may be added. `None` for all other items.
    fn all_parts(&self, item: &Value) -> Option<String> {
        if item["attrs"].as_array()?.contains(&"non_exhaustive".into()) {
            return None;
        }
        let (kind, inner) = item["inner"].as_object()?.iter().next()?;
        match kind.as_str() {
            "enum" => Some(format!("has only the variants: {}", self.names(inner["variants"].as_array()?))),
            "struct" => self.all_fields(&inner["kind"]["plain"]),
            "variant" => self.all_fields(&inner["kind"]["struct"]),
            "trait" => {
                let ids = inner["items"].as_array()?.iter();
                Some(format!("requires only: {}", self.names(ids.filter(|id| is_required(self.get(id))))))
            }
            _ => None,
        }
    }

    fn all_fields(&self, body: &Value) -> Option<String> {
        // A program cannot build a struct that has a private field.
        if body["has_stripped_fields"].as_bool()? {
            return None;
        }
        Some(format!("has only the fields: {}", self.names(body["fields"].as_array()?)))
    }

    fn names<'a>(&self, ids: impl IntoIterator<Item = &'a Value>) -> String {
        let names: BTreeSet<&str> = ids.into_iter().filter_map(|id| self.get(id)["name"].as_str()).collect();
        format!("{{{}}}", Vec::from_iter(names).join(", "))
    }
}

/// Whether each implementation of a trait has to define this item.
fn is_required(item: &Value) -> bool {
    let inner = &item["inner"];
    let has_default = inner["function"]["has_body"] == true
        || !inner["assoc_const"]["value"].is_null()
        || !inner["assoc_type"]["type"].is_null();
    !has_default
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use prerequisites::Prerequisite;

    use super::*;

    const RELEASED: &str = "
        mod private { pub struct Moved; }
        pub use private::Moved;
        #[derive(Clone)] pub struct Options { pub size: u32 }
        pub struct Handle { pub id: u32, count: u8 }
        pub enum Closed { A { x: u8 } }
        #[non_exhaustive] pub enum Open { B }
        pub trait Disk { fn read(&self); }
        pub fn put(key: &str, moved: Moved) -> std::io::Result<u64> { Ok(0) }";

    /// `None` if the format of this rustdoc is unknown.
    fn listing(code: &str) -> Option<BTreeSet<String>> {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("sample.rs"), code).unwrap();
        let mut rustdoc = Command::new("rustdoc");
        rustdoc.args(["--edition=2024", "-Zunstable-options", "--output-format=json", "--out-dir"]);
        rustdoc.arg(dir.path()).arg(dir.path().join("sample.rs")).env("RUSTC_BOOTSTRAP", "1");
        assert!(rustdoc.status().unwrap().success(), "{code}");
        of(&dir.path().join("sample.json"))
            .inspect_err(|error| Prerequisite::RustdocJson.skip(&error.to_string()))
            .ok()
    }

    /// A change removes a line of the listing exactly if it can break a program.
    #[test]
    fn only_breaking_changes_remove_lines() {
        let Some(released) = listing(RELEASED) else { return };
        for (old, new, breaks) in [
            ("pub fn put", "fn put", true),
            ("Result<u64>", "Result<u32>", true),
            ("std::io::Result<u64>", "Result<u64, std::fmt::Error>", true),
            ("size: u32", "size: u64", true),
            ("size: u32", "size: u32, pub added: u8", true),
            ("size: u32", "size: u32, added: u8", true),
            ("#[derive(Clone)]", "", true),
            ("#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]", true),
            ("count: u8", "count: std::rc::Rc<u8>", true),
            ("{ x: u8 }", "{ x: u8 }, Added", true),
            ("{ x: u8 }", "{ x: u8, added: u8 }", true),
            ("fn read(&self);", "fn read(&self); fn added(&self);", true),
            ("fn read(&self);", "fn read(&self); fn added(&self) {}", false),
            ("{ B }", "{ B, Added }", false),
            ("count: u8", "count: u64, pub added: u8", false),
            ("#[derive(Clone)]", "#[derive(Clone, Debug)]", false),
            ("key: &str", "name: &str", false),
            ("private", "elsewhere", false),
        ] {
            assert!(RELEASED.contains(old), "{old}");
            let changed = listing(&RELEASED.replace(old, new)).unwrap();
            let lost = &released - &changed;
            assert_eq!(
                !lost.is_empty(),
                breaks,
                "`{old}` became `{new}`, and these lines were lost: {lost:?}"
            );
        }
    }
}
