//! The software bill of materials, in CycloneDX 1.5. It tells a buyer, and the buyer's scanner, whose code is in each program.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context;
use serde_json::{Value, json};
use support::run;

use super::VERSION;
use super::libraries::{Bundled, Crate, Key, Libraries};

/// The reference of the whole product.
const PRODUCT: &str = "cadole";
/// The reference of Rust's standard library, which is in each program.
const STANDARD_LIBRARY: &str = "rust-std";

/// The bill for the programs of this commit.
pub(super) fn document(libraries: &Libraries, commit: &str) -> anyhow::Result<Value> {
    let checksums = checksums(&fs::read_to_string(run::root()?.join("Cargo.lock"))?);
    let mut components = vec![standard_library()?];
    let programs: Vec<String> = libraries.programs.iter().map(|(_, package)| reference(package)).collect();
    let mut dependencies = vec![json!({ "ref": PRODUCT, "dependsOn": programs })];
    for (key, (package, used)) in &libraries.crates {
        let mut component = of_crate(key, package, checksums.get(key))?;
        let mut used: Vec<String> = used.iter().map(reference).collect();
        if let Some((program, _)) = libraries.programs.iter().find(|(_, package)| package == key) {
            component["type"] = "application".into();
            component["name"] = (*program).into();
            used.push(STANDARD_LIBRARY.to_owned());
        }
        components.push(component);
        if let Some(bundled) = Bundled::of(package) {
            components.push(of_bundled(bundled, package)?);
            used.push(bundled.name.to_owned());
        }
        dependencies.push(json!({ "ref": reference(key), "dependsOn": used }));
    }
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "serialNumber": format!("urn:uuid:{}", fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim()),
        "version": 1,
        "metadata": {
            "timestamp": run::output(&mut run::words("date --utc +%FT%TZ"))?.trim(),
            "authors": [{ "name": "The Cadole developers" }],
            "component": {
                "bom-ref": PRODUCT,
                "type": "application",
                "name": "Cadole",
                "version": VERSION,
                "licenses": [{ "expression": env!("CARGO_PKG_LICENSE") }],
                "properties": [{ "name": "cadole:commit", "value": commit }],
            },
        },
        "components": components,
        "dependencies": dependencies,
    }))
}

fn reference((name, version): &Key) -> String {
    format!("{name}@{version}")
}

fn of_crate(key: &Key, package: &Crate, checksum: Option<&String>) -> anyhow::Result<Value> {
    let Crate { name, version, .. } = package;
    let license = package.license.as_ref().with_context(|| format!("{name} names no licence"))?;
    let mut component = json!({
        "bom-ref": reference(key),
        "type": "library",
        "name": name,
        "version": version,
        // Older crates write a slash for OR.
        "licenses": [{ "expression": Vec::from_iter(license.split('/').map(str::trim)).join(" OR ") }],
    });
    // A package URL names a crate of the registry, which Cadole's own packages are not.
    if package.source.is_some() {
        let checksum = checksum.with_context(|| format!("Cargo.lock has no checksum of {name}"))?;
        component["purl"] = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")).into();
        component["hashes"] = json!([{ "alg": "SHA-256", "content": checksum }]);
    }
    if !package.authors.is_empty() {
        component["author"] = package.authors.join(", ").into();
    }
    if let Some(url) = &package.repository {
        component["externalReferences"] = json!([{ "type": "vcs", "url": url }]);
    }
    Ok(component)
}

fn of_bundled(bundled: &Bundled, package: &Crate) -> anyhow::Result<Value> {
    let version = bundled.version_in(package)?;
    Ok(json!({
        "bom-ref": bundled.name,
        "type": "library",
        "name": bundled.name,
        "version": version,
        "licenses": [{ "expression": bundled.license }],
        "purl": format!("pkg:github/{}@v{version}", bundled.project),
    }))
}

fn standard_library() -> anyhow::Result<Value> {
    let compiler = run::output(&mut run::words("rustc --version"))?;
    let version = compiler.split(' ').nth(1).context("rustc names no version")?;
    Ok(json!({
        "bom-ref": STANDARD_LIBRARY,
        "type": "library",
        "name": "Rust standard library",
        "version": version,
        "licenses": [{ "expression": "MIT OR Apache-2.0" }],
        "purl": format!("pkg:github/rust-lang/rust@{version}"),
    }))
}

/// The SHA-256 of each downloaded crate. Cargo writes its lock file with one key in each line.
fn checksums(lock: &str) -> BTreeMap<Key, String> {
    let mut checksums = BTreeMap::new();
    for package in lock.split("[[package]]") {
        let value = |key: &str| {
            let text = package.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))?;
            Some(text.trim_matches('"').to_owned())
        };
        if let [Some(name), Some(version), Some(checksum)] = ["name", "version", "checksum"].map(value) {
            checksums.insert((name, version), checksum);
        }
    }
    checksums
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use support::run::Profile;

    /// The bill has the programs and the libraries in them, and none that only tests, builds or other systems use.
    #[test]
    fn the_bill_lists_the_code_in_the_programs() -> anyhow::Result<()> {
        let bill = document(&Libraries::of_programs(Profile::Release)?, "0a1b")?;
        let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
        let components = items(&bill["components"]);
        let find = |name: &str| components.iter().find(|component| component["name"] == name);
        for program in run::PACKAGED.concat() {
            assert_eq!(find(program).context(program)?["type"], "application");
        }
        for name in ["openraft", "s3s", "RocksDB", "AWS-LC", "mimalloc"] {
            assert!(find(name).context(name)?["purl"].is_string(), "{name}");
        }
        for name in ["proptest", "criterion", "bindgen", "syn", "windows-sys", "xtask"] {
            assert_eq!(find(name), None);
        }
        assert_eq!(find("tokio").context("tokio")?["hashes"][0]["content"].as_str().map(str::len), Some(64));

        let known = BTreeSet::from_iter(components.iter().map(|component| component["bom-ref"].to_string()));
        let used = items(&bill["dependencies"]).into_iter().flat_map(|entry| items(&entry["dependsOn"]));
        assert_eq!(BTreeSet::from_iter(used.map(|name| name.to_string())), known);
        assert_eq!(known.len(), components.len(), "each reference names one component");
        Ok(())
    }
}
