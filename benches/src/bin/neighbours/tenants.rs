//! Adds tenants with certificates of their own to a development cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use client::{Bucket, Cluster};
use os::ca::Authority;
use os::{CredentialPaths, Credentials, Host, HostOptions};

/// The profile of a development cluster.
const PROFILE: &str = "rs-4-2";

/// The authority and the operator of a cluster.
pub(crate) struct Tenants {
    dir: PathBuf,
    metas: Vec<String>,
    authority: Authority,
    operator: Cluster<Host>,
}

impl Tenants {
    pub(crate) async fn open(dir: &Path) -> anyhow::Result<Self> {
        let mut config: toml::Table = fs::read_to_string(dir.join("clusterctl.toml"))?.parse()?;
        let metas: Vec<String> =
            config.remove("metas").context("clusterctl.toml names no servers")?.try_into()?;
        let authority = Authority::open(&dir.join("ca"))?;
        let operator = connect(&issue(&authority, "operator/bench", dir)?, &metas).await?;
        Ok(Self { dir: dir.to_owned(), metas, authority, operator })
    }

    /// Creates a tenant, and a bucket of the same name. Returns the bucket, whose connections belong to the present runtime, and a
    /// file that configures `clusterctl` for the tenant.
    pub(crate) async fn add(&self, name: &str) -> anyhow::Result<(Bucket<Host>, PathBuf)> {
        self.operator.admin().create_tenant(&name.parse()?).await?;
        let paths = issue(&self.authority, &format!("tenant/{name}"), &self.dir)?;
        let tenant = connect(&paths, &self.metas).await?.tenant(name.parse()?);
        tenant.create_bucket(&name.parse()?, &PROFILE.parse()?).await?;

        let CredentialPaths { ca, certificate, key } = paths;
        let metas = &self.metas;
        let config = self.dir.join(format!("{name}.toml"));
        fs::write(
            &config,
            format!("metas = {metas:?}\n[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {key:?}\n"),
        )?;
        Ok((tenant.bucket(name.parse()?), config))
    }
}

fn issue(authority: &Authority, identity: &str, dir: &Path) -> anyhow::Result<CredentialPaths> {
    let issued = authority.issue(&identity.parse()?, Duration::from_hours(365 * 24), &[])?;
    Ok(issued.write(&dir.join("neighbours"))?)
}

async fn connect(paths: &CredentialPaths, metas: &[String]) -> anyhow::Result<Cluster<Host>> {
    let host = Host::start(HostOptions::new(Credentials::load(paths)?))?;
    Ok(Cluster::connect(host, client::Options::new(metas.to_vec())).await?)
}
