//! `clusterctl profile`.

mod set;
mod shard_size;

use std::str::FromStr;

use anyhow::Context;
use proto::{ByteSize, InvalidInput, ProfileName, wire};
use serde::Serialize;

use crate::shared::level;
use crate::shared::output::{count, domain, note, size, table};
use crate::shared::question::ask;
use crate::shared::session::Session;

/// The commands for profiles.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create a profile and its placement groups.
    Create(NewProfile),
    /// Give a profile a larger failure domain, or more further disks. Stored data then moves by itself. This cannot be undone.
    Set(set::Arguments),
    /// Remove a profile that has no bucket and no data.
    Rm {
        /// Name of the profile.
        name: ProfileName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// List the profiles.
    Ls,
}

/// Runs a command.
///
/// # Errors
///
/// When the cluster refuses it, or the operator does not confirm it.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Create(new) => create_profile(session, &new).await,
        Command::Set(arguments) => set::run(session, &arguments).await,
        Command::Rm { name, yes } => remove_profile(session, &name, yes).await,
        Command::Ls => list_profiles(session).await,
    }
}

async fn remove_profile(session: &Session, name: &ProfileName, yes: bool) -> anyhow::Result<()> {
    ask(
        session,
        yes,
        &format!("remove profile {name}, so that gateways that name it can create no bucket?"),
        "add --yes",
    )?;
    session.admin().await?.delete_profile(name).await?;
    session.format.print(&RemovedJson { name: name.as_str().to_owned(), removed: true }, || {
        format!("profile {name} is removed")
    });
    Ok(())
}

/// The reply of `profile rm`.
#[derive(Serialize)]
struct RemovedJson {
    name: String,
    removed: bool,
}

/// The arguments of `profile create`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewProfile {
    /// Its name, for example rs-8-4.
    name: ProfileName,
    /// Data shards of a stripe.
    #[arg(long)]
    k: u32,
    /// Parity shards of a stripe: the number of shards that can be lost.
    #[arg(long)]
    m: u32,
    /// Number of local groups: groups of data shards that have their own parity shard. They repair a single lost shard with
    /// fewer reads, but the profile tolerates one arbitrary loss less. Only 2, with m = 4: lrc-12-2-2 is --k 12 --m 4
    /// --local-groups 2.
    #[arg(long, default_value_t = 0)]
    local_groups: u32,
    /// Bytes of a shard: a multiple of 64KiB. With `auto`, large hard disks get up to 4MiB, which saves seeks.
    #[arg(long = "shard-size", alias = "shard", value_name = "SIZE", default_value = "1MiB")]
    shard: ShardSize,
    /// The failure domain. At most m slots of a group are placed in one failure domain.
    #[arg(long, value_name = "DOMAIN", default_value = "rack")]
    failure_domain: DomainName,
    /// With the failure domain site: the disks that may fail in addition to a whole site. A site then gets that many slots fewer.
    #[arg(long, value_name = "DISKS", default_value_t = 0)]
    further_disks: u32,
    /// Refuse puts, instead of storing objects below policy, while a failure domain is down.
    #[arg(long)]
    refuse_below_policy: bool,
}

impl NewProfile {
    fn request(&self, shard_bytes: u32) -> wire::CreateProfile {
        wire::CreateProfile {
            name: self.name.to_string(),
            k: self.k,
            m: self.m,
            local_groups: self.local_groups,
            shard_bytes,
            failure_domain: wire::Domain::from(self.failure_domain).into(),
            further_disks: self.further_disks,
            refuse_below_policy: self.refuse_below_policy,
            ..Default::default()
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum ShardSize {
    /// The size that suits the cluster's disks.
    Auto,
    Given(ByteSize),
}

impl FromStr for ShardSize {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        if text.eq_ignore_ascii_case("auto") { Ok(Self::Auto) } else { text.parse().map(Self::Given) }
    }
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum DomainName {
    Disk,
    Node,
    Rack,
    Site,
}

impl From<DomainName> for wire::Domain {
    fn from(name: DomainName) -> Self {
        match name {
            DomainName::Disk => Self::Disk,
            DomainName::Node => Self::Node,
            DomainName::Rack => Self::Rack,
            DomainName::Site => Self::Site,
        }
    }
}

/// Creates a profile with its groups. An existing profile with the same settings is not changed.
///
/// # Errors
///
/// When the topology cannot satisfy the profile. The error names what is missing.
async fn create_profile(session: &Session, new: &NewProfile) -> anyhow::Result<()> {
    require_level(session, new.further_disks).await?;
    let admin = session.admin().await?;
    let mut notes = Vec::new();
    let shard_bytes = match new.shard {
        ShardSize::Given(size) => u32::try_from(size.0)
            .with_context(|| format!("--shard-size {size} is too large: the most is 4MiB"))?,
        ShardSize::Auto => {
            let choice = shard_size::suitable(&admin, &new.name, new.k).await?;
            notes = choice.notes(&new.request(choice.bytes()));
            choice.bytes()
        }
    };
    let made = admin.create_profile(new.request(shard_bytes)).await?;
    notes.iter().for_each(|line| note(line));
    if let Some(problem) = admin.status().await.ok().as_ref().and_then(monitor::health::small_disks) {
        note(&format!("warning: {}; {}", problem.text, problem.next));
    }
    let profile = made.profile.unwrap_or_default();
    session.format.print(&profile_json(&profile), || {
        format!("profile {} is ready, with {}", profile.name, count(made.groups.into(), "group"))
    });
    Ok(())
}

async fn require_level(session: &Session, further_disks: u32) -> anyhow::Result<()> {
    if further_disks > 0 {
        level::require(&session.connect().await?, "--further-disks").await?;
    }
    Ok(())
}

/// `rack`, or `site and 1 further disk`.
fn policy_text(failure_domain: i32, further_disks: u32) -> String {
    match further_disks {
        0 => domain(failure_domain).to_owned(),
        disks => format!("{} and {}", domain(failure_domain), count(disks.into(), "further disk")),
    }
}

/// Prints the profiles.
///
/// # Errors
///
/// When no metadata server answers.
async fn list_profiles(session: &Session) -> anyhow::Result<()> {
    let map = session.admin().await?.map().await?;
    session.format.print(&map.profiles.iter().map(profile_json).collect::<Vec<_>>(), || {
        let groups = |id: u32| map.groups.iter().filter(|group| group.profile == id).count();
        let row = |p: &wire::Profile| {
            vec![
                p.name.clone(),
                p.k.to_string(),
                p.m.to_string(),
                p.local_groups.to_string(),
                size(p.shard_bytes.into()),
                policy_text(p.failure_domain, p.further_disks),
                p.min_durable.to_string(),
                groups(p.id).to_string(),
            ]
        };
        let header =
            ["profile", "k", "m", "local groups", "shard", "failure domain", "durable shards, min", "groups"];
        table(&header, &[1, 2, 3, 4, 6, 7], map.profiles.iter().map(row).collect())
    });
    Ok(())
}

fn profile_json(p: &wire::Profile) -> ProfileJson {
    ProfileJson {
        id: p.id,
        name: p.name.clone(),
        k: p.k,
        m: p.m,
        local_groups: p.local_groups,
        shard_bytes: p.shard_bytes,
        failure_domain: domain(p.failure_domain),
        further_disks: p.further_disks,
        min_durable: p.min_durable,
        small_bytes_max: p.small_bytes_max,
        refuse_below_policy: p.refuse_below_policy,
    }
}

/// A profile, for `profile create` and `profile ls`.
#[derive(Serialize)]
struct ProfileJson {
    id: u32,
    name: String,
    k: u32,
    m: u32,
    local_groups: u32,
    shard_bytes: u32,
    failure_domain: &'static str,
    further_disks: u32,
    min_durable: u32,
    small_bytes_max: u32,
    refuse_below_policy: bool,
}
