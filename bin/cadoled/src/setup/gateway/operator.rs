//! The operator's side of a new gateway: the authority, the profile, and the sealing key.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use client::Cluster;
use keys::SealingKeyRing;
use keys::rotation::{self, SealedValues};
use os::ca::Authority;
use os::file::NewFile;
use os::rng::OsRng;
use os::{Host, HostOptions};
use proto::{GatewayName, Identity};

use super::{Arguments, HTTPS_PORT, Welcome};
use crate::init::files::Files;
use crate::init::invitation::HostName;
use crate::init::{profile, say};
use crate::setup::document::Document;

pub(super) struct Operator {
    pub(super) authority: Authority,
    pub(super) authority_directory: PathBuf,
    pub(super) config: cadole::Config,
    /// The file of `config`.
    document: Document,
    cluster: Cluster<Host>,
}

impl Operator {
    pub(super) async fn connect(arguments: &Arguments, files: &Files) -> anyhow::Result<Self> {
        let authority_directory = arguments.ca.clone().unwrap_or_else(|| files.etc.join("ca"));
        ensure!(
            authority_directory.join("ca.key").exists(),
            "{} has no certificate authority: name its directory with --ca, or type `cadoled setup gateway --invite HOST` on \
             the machine that has it",
            authority_directory.display()
        );
        let authority = Authority::open(&authority_directory)?;
        let file = arguments.config.clone().unwrap_or_else(|| files.etc.join("clusterctl.toml"));
        let file = std::path::absolute(file)?;
        let advice = "name an operator's configuration with --config";
        let config = cadole::Config::open(&file).context(advice)?;
        let credentials = config.tls.credentials().context(advice)?;
        let holder = credentials.identity();
        ensure!(
            matches!(holder, Identity::Operator(_)),
            "{} has the certificate of {holder}: {advice}",
            file.display()
        );
        let host = Host::start(HostOptions::new(credentials))?;
        let cluster = Cluster::connect(host, client::Options::new(config.metas.clone())).await?;
        Ok(Self { authority, authority_directory, config, document: Document::open(&file)?, cluster })
    }

    pub(super) async fn is_running(&self, gateway: &GatewayName) -> anyhow::Result<bool> {
        let sealed = SealedValues::read(&self.cluster).await?;
        Ok(sealed.running_gateways().any(|running| running.name == gateway.as_str()))
    }

    pub(super) async fn welcome(&mut self, arguments: &Arguments) -> anyhow::Result<Welcome> {
        Ok(Welcome {
            metas: self.config.metas.clone(),
            profile: self.profile(arguments).await?,
            domain: arguments.domain.as_ref().map(HostName::to_string),
            sealing_key: self.sealing_key().await?.text(),
        })
    }

    async fn profile(&self, arguments: &Arguments) -> anyhow::Result<String> {
        let profiles = self.cluster.admin().map().await?.profiles;
        let is_for_small_objects =
            |id: u32| profiles.iter().any(|other| other.small_profile == id && other.small_bytes_max > 0);
        let names: Vec<&str> = profiles
            .iter()
            .filter(|profile| !is_for_small_objects(profile.id))
            .map(|profile| &*profile.name)
            .collect();
        match (&arguments.profile, &names[..]) {
            (_, []) => {
                let proposal = profile::proposal(&self.cluster.admin().status().await?);
                let proposal = proposal.unwrap_or_else(|| "--help".to_owned());
                bail!("the cluster has no profile yet: first type `clusterctl profile create {proposal}`")
            }
            (Some(chosen), _) if names.contains(&chosen.as_str()) => Ok(chosen.to_string()),
            (None, [only]) => Ok((*only).to_owned()),
            _ => bail!("choose one of the cluster's profiles with --profile: {}", names.join(", ")),
        }
    }

    /// The cluster's sealing key. The first gateway makes it.
    async fn sealing_key(&mut self) -> anyhow::Result<SealingKeyRing> {
        let file = match &self.config.s3 {
            Some(s3) => s3.sealing_key.clone(),
            // It leaves the machine together with the operator's certificate.
            None => self.config.tls.key.with_file_name("s3.key"),
        };
        let sealed = SealedValues::read(&self.cluster).await?;
        if !file.exists() {
            // A second key would open nothing that the first one has sealed.
            ensure!(
                sealed.is_empty(),
                "the cluster has a sealing key, and {} does not exist: name the file as sealing_key in the section [s3] of {}",
                file.display(),
                self.document.file().display()
            );
            create_key(&file)?;
        }

        let text = os::text::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let ring = SealingKeyRing::parse(&text).with_context(|| file.display().to_string())?;
        sealed.check_is_known(&ring, &file.display().to_string())?;
        ensure!(
            !rotation::is_foreign(&self.cluster, &ring).await?,
            "no running gateway has a sealing key of {}: use the gateways' file",
            file.display()
        );
        if self.config.s3.is_none() {
            self.document.set_path("s3.sealing_key", &file)?;
            self.document.save()?;
        }
        Ok(ring)
    }

    /// Makes `clusterctl s3 key add` print this address, unless the configuration has one.
    pub(super) fn propose_endpoint(&mut self, host: &HostName, port: u16) -> anyhow::Result<()> {
        let address = host.at(port);
        let address = address.strip_suffix(&format!(":{HTTPS_PORT}")).unwrap_or(&address);
        self.document.propose("s3.endpoint", &format!("https://{address}"))?;
        self.document.save()
    }
}

fn create_key(file: &Path) -> anyhow::Result<()> {
    let text = SealingKeyRing::generate(&OsRng::new()).text();
    let created = NewFile::beside(file, text.as_bytes(), 0o600).and_then(|new| new.place(file));
    created.with_context(|| format!("cannot create {}", file.display()))?;
    say(&format!(
        "created the sealing key {}: keep a copy in a safe, since encrypted objects are lost with it",
        file.display()
    ));
    Ok(())
}
