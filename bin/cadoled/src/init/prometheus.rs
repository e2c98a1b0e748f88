//! The configuration of Prometheus on the first machine.
//!
//! Each gateway has a file of its own beside `prometheus.yml`, so that a repeated `cadoled init` forgets none.

use std::path::{Path, PathBuf};

use anyhow::Context;
use os::CredentialPaths;
use proto::{GatewayName, Identity};
use serde_json::json;

use super::files::{Files, write};
use super::invitation::{HostName, Machine};
use super::ports;

const GATEWAY_JOB: &str =
    "  - job_name: cadole-s3\n    file_sd_configs:\n      - files: [\"gateway-*.json\"]\n";

/// The holder of the certificate with which Prometheus reads the metrics.
pub(super) fn viewer() -> anyhow::Result<Identity> {
    Ok(Identity::Viewer("prometheus".parse()?))
}

pub(super) fn directory(files: &Files) -> PathBuf {
    files.etc.join("prometheus")
}

/// Writes the configuration for all daemons. It is replaced, since there may be new nodes.
pub(super) fn configure(files: &Files, machines: &[Machine]) -> anyhow::Result<()> {
    let rules = files.root.join("usr/share/cadole/prometheus/alerts.yml");
    let mut text = format!(
        "global:\n  scrape_interval: 15s\n  evaluation_interval: 15s\nrule_files: [{rules:?}]\nscrape_configs:\n"
    );
    let is_loopback = machines.iter().all(|machine| machine.host.is_loopback());
    for role in ["meta", "node"] {
        let mut targets = Vec::new();
        for machine in machines {
            let daemons = machine.daemons.iter().filter(|daemon| files.config(daemon).1 == role);
            targets.extend(daemons.map(|daemon| machine.host.at(ports::of(daemon).1)));
        }
        text += &format!(
            "  - job_name: cadole-{role}\n    static_configs:\n      - targets: {targets:?}\n        labels: {{ job: cadole }}\n"
        );
        text += &https(role, is_loopback)?;
    }
    text += GATEWAY_JOB;
    text += &https("tenant", is_loopback)?;
    write(&directory(files).join("prometheus.yml"), &text)
}

/// The lines of a job whose daemons have certificates of this role. On loopback, the metrics are served without HTTPS.
fn https(role: &str, is_loopback: bool) -> anyhow::Result<String> {
    if is_loopback {
        return Ok(String::new());
    }
    let CredentialPaths { ca, certificate, key } = CredentialPaths::of(Path::new(""), &viewer()?);
    Ok(format!(
        "    scheme: https\n    tls_config:\n      server_name: {role}.cadole.internal\n      ca_file: {ca:?}\n      cert_file: \
         {certificate:?}\n      key_file: {key:?}\n"
    ))
}

/// Adds a gateway to the configuration, if this machine has one. Returns the advice for the operator.
pub(crate) fn add_gateway(files: &Files, name: &GatewayName, host: &HostName) -> anyhow::Result<String> {
    let target = host.at(ports::GATEWAY_METRICS);
    let file = directory(files).join("prometheus.yml");
    if !file.exists() {
        return Ok(format!(
            "have Prometheus read the gateway's metrics at {target}: docs/operators/set-up/monitoring.md says how"
        ));
    }
    let text = os::text::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    // Releases up to 0.4.0 wrote no job for gateways.
    if !text.contains("gateway-*.json") {
        write(&file, &format!("{}\n{GATEWAY_JOB}{}", text.trim_end(), https("tenant", host.is_loopback())?))?;
    }
    let targets = json!([{ "targets": [target], "labels": { "job": "cadole" } }]);
    write(&file.with_file_name(format!("gateway-{name}.json")), &format!("{targets}\n"))?;
    Ok(format!("{} has the gateway now: copy its files to Prometheus", directory(files).display()))
}
