//! Changes the files of a stopped development cluster for a measurement.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail};

use crate::run;

/// Sets a number in the configuration of every metadata server.
pub(super) fn set_metas(home: &Path, key: &str, value: u64) -> anyhow::Result<()> {
    edit_all(home, "meta.toml", |line| {
        let is_it = line.split_once(" = ").is_some_and(|(found, _)| found == key);
        if is_it { format!("{key} = {value}") } else { line.to_owned() }
    })
}

/// Sets whether metadata servers and storage nodes use TCP.
pub(super) fn use_tcp(home: &Path, tcp: bool) -> anyhow::Result<()> {
    let section = format!("[network]\ntcp = {tcp}\n\n[log]");
    ["meta.toml", "node.toml"]
        .iter()
        .try_for_each(|file| edit_all(home, file, |line| line.replace("[log]", &section)))
}

/// Limits the capacity of each disk of the storage nodes.
pub(super) fn limit_disks(home: &Path, mebibytes: u64) -> anyhow::Result<()> {
    edit_all(home, "node.toml", |line| {
        if line.starts_with("path = \"disk-") {
            format!("capacity = \"{mebibytes}MiB\"\n{line}")
        } else {
            line.to_owned()
        }
    })
}

/// Adds a storage node with the configuration of node 1, in its own rack. It starts with the other nodes.
pub(super) fn add_node(bin: &Path, home: &Path, id: u32) -> anyhow::Result<()> {
    let (name, rack) = (format!("node-{id}"), format!("rack-{id}"));
    let issued = home.join(format!("issued-{id}"));
    let mut issue = Command::new(bin.join("cadoled"));
    issue.args(["ca", "issue", "--role", "node", "--id", &id.to_string(), "--dir"]).arg(home.join("ca"));
    run::output(issue.arg("--out").arg(&issued))?;
    for entry in fs::read_dir(&issued)? {
        let path = entry?.path();
        let ending =
            path.extension().and_then(|ending| ending.to_str()).context("a certificate has no ending")?;
        fs::rename(&path, home.join("certs").join(format!("{name}.{ending}")))?;
    }
    fs::remove_dir(&issued)?;
    // The port is free again before the node uses it. Only a process that chooses the same random port could take it.
    let address = UdpSocket::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let model = fs::read_to_string(home.join("node-1/node.toml"))?;
    let lines = model.lines().map(|line| match line.split_once(" = ") {
        Some(("id", _)) => format!("id = {id}"),
        Some(("rack", _)) => format!("rack = \"{rack}\""),
        Some(("listen", _)) => format!("listen = \"{address}\""),
        _ => line.replace("node-1.", &format!("{name}.")),
    });
    let text = lines.collect::<Vec<_>>().join("\n");
    for disk in model.lines().filter_map(|line| line.strip_prefix("path = \"")?.strip_suffix('"')) {
        fs::create_dir_all(home.join(&name).join(disk))?;
    }
    fs::write(home.join(&name).join("node.toml"), text)?;
    let layout = home.join("cluster.toml");
    let text = fs::read_to_string(&layout)?;
    let node = format!("\n[[nodes]]\nid = {id}\nrack = \"{rack}\"\naddress = \"{address}\"\n");
    Ok(fs::write(layout, text + &node)?)
}

/// Applies `edit` to each line of these files. At least one line must change.
fn edit_all(home: &Path, file: &str, edit: impl Fn(&str) -> String) -> anyhow::Result<()> {
    let mut changed = false;
    for entry in fs::read_dir(home)? {
        let path = entry?.path().join(file);
        let Ok(text) = fs::read_to_string(&path) else { continue };
        let edited = text.lines().map(&edit).collect::<Vec<_>>().join("\n");
        changed |= edited != text.trim_end();
        fs::write(&path, edited)?;
    }
    if !changed {
        bail!("no {file} under {} has such a line", home.display());
    }
    Ok(())
}
