//! `clusterctl s3 key`: the access keys of S3 clients.

mod bind;

use std::path::PathBuf;

use ::s3::access_keys::{self, Preset};
use anyhow::{Context, bail, ensure};
use cadole::S3;
use clap::{Args, Subcommand, ValueEnum};
use os::rng::OsRng;
use proto::limits::DAY_MS;
use proto::text::shell_word;
use proto::wire::change_request::Change;
use proto::wire::{AccessKey, Grant, Right};
use proto::{BucketName, ErrorCode, Failure, Timestamp, TypedSize, wire};
use serde::Serialize;

use crate::shared::approval::{self, Request, RequestJson, Submitted};
use crate::shared::arguments::Limit;
use crate::shared::key_file::KeyFile;
use crate::shared::level;
use crate::shared::loss_limits::{self, LossLimitJson, LossLimits};
use crate::shared::output::{note, table, time};
use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Create an access key, and print its secret. The secret cannot be shown again.
    Add(NewKey),
    /// List the access keys with their last use, without their secrets.
    Ls,
    /// Make a new key with the rights of this one, which works only from some networks.
    Bind(bind::Arguments),
    /// Show or set the data that an access key may delete, replace or read in 24 hours.
    Limit {
        /// Id of the access key.
        id: String,
        #[command(flatten)]
        limits: LossLimits,
        /// The effect of exceeding the limit on deleted data.
        #[arg(long, value_enum)]
        then: Option<Consequence>,
        /// The most bytes that may be read in 24 hours: 50GB, or none. Beyond it, the key is suspended, and its downloads end.
        #[arg(long, value_name = "SIZE")]
        read_bytes: Option<Limit<TypedSize>>,
    },
    /// Refuse the requests of an access key until it is resumed.
    Suspend {
        /// Id of the access key.
        id: String,
    },
    /// Accept a suspended access key again. Its deletions and reads count from zero.
    Resume {
        /// Id of the access key.
        id: String,
    },
    /// Remove an access key. Gateways may accept it for another ten seconds.
    Rm {
        /// Id of the access key.
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewKey {
    /// The permissions of the key.
    #[arg(long, value_enum, default_value = "full")]
    preset: PresetName,
    /// Also let the key set retentions and legal holds, as the preset full does.
    #[arg(long)]
    lock: bool,
    /// Also let the key delete versions that have no lock, as Veeam and Grist need to, and as the preset full can.
    #[arg(long)]
    delete_versions: bool,
    /// Also let the key override retentions in GOVERNANCE mode, and lift legal holds.
    #[arg(long)]
    bypass: bool,
    /// Limit the key to this bucket.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Limit the key to objects whose keys begin with this prefix.
    #[arg(long, default_value = "", requires = "bucket")]
    prefix: String,
    /// Accept the key only from this address or network, such as 192.0.2.0/28 or 2001:db8::/48. May be repeated.
    #[arg(long, value_name = "NETWORK")]
    from: Vec<String>,
    /// The purpose of the key, shown to other operators.
    #[arg(long, default_value = "")]
    description: String,
    /// Days until the key expires; 0 for never.
    #[arg(long, default_value_t = 365)]
    days: u64,
    /// Import a key with this id from another object store. Its secret is read from --secret-file.
    #[arg(long, value_name = "ID", requires = "secret_file")]
    import: Option<String>,
    /// The file with the secret of the imported key.
    #[arg(long, requires = "import")]
    secret_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum PresetName {
    /// Everything but the bypass of locks, including the creation and removal of buckets.
    Full,
    /// Read, write, delete and list.
    Backup,
    /// Read and list.
    Read,
}

pub(super) async fn run(session: &Session, command: KeyCommand) -> anyhow::Result<()> {
    if session.tenant.is_some()
        && let KeyCommand::Limit { id, .. }
        | KeyCommand::Bind(bind::Arguments { id, .. })
        | KeyCommand::Suspend { id }
        | KeyCommand::Resume { id }
        | KeyCommand::Rm { id } = &command
        && let Some(key) = session.admin().await?.access_keys(None).await?.iter().find(|key| key.id == *id)
    {
        session.check_owner(&format!("access key {id}"), Some(&key.tenant))?;
    }
    match command {
        KeyCommand::Add(new) => add(session, &new).await,
        KeyCommand::Ls => list(session).await,
        KeyCommand::Bind(arguments) => bind::run(session, &arguments).await,
        KeyCommand::Limit { id, limits, then, read_bytes } => {
            limit_key(session, &id, limits, then, read_bytes).await
        }
        KeyCommand::Suspend { id } => suspend_key(session, &id, true).await,
        KeyCommand::Resume { id } => suspend_key(session, &id, false).await,
        KeyCommand::Rm { id } => remove(session, &id).await,
    }
}

fn find(keys: Vec<AccessKey>, id: &str) -> Result<AccessKey, Failure> {
    keys.into_iter().find(|key| key.id == id).ok_or_else(|| {
        let text = format!("there is no access key {id}: see `clusterctl s3 key ls`");
        Failure::new(ErrorCode::NoSuchAccessKey, text)
    })
}

async fn remove(session: &Session, id: &str) -> anyhow::Result<()> {
    session.admin().await?.delete_access_key(id).await?;
    session
        .format
        .print(&RemovedJson { id: id.to_owned(), removed: true }, || format!("access key {id} is removed"));
    Ok(())
}

/// The reply of `s3 key rm`.
#[derive(Serialize)]
struct RemovedJson {
    id: String,
    removed: bool,
}

async fn add(session: &Session, new: &NewKey) -> anyhow::Result<()> {
    let config = session.s3()?;
    let file = KeyFile::read(&config.sealing_key)?;
    let networks = access_keys::networks(&new.from)?;
    ensure!(new.from.is_empty() || !networks.is_empty(), "--from names no network");
    let rng = OsRng::new();
    let (id, secret) = match (&new.import, &new.secret_file) {
        (Some(id), Some(file)) => {
            let secret =
                os::text::read(file).with_context(|| format!("{}: cannot be read", file.display()))?;
            let secret = secret.trim().to_owned();
            if secret.is_empty() {
                bail!("{}: the file contains no secret", file.display());
            }
            (id.clone(), secret)
        }
        _ => access_keys::random(&rng),
    };
    let preset = match new.preset {
        PresetName::Full => Preset::Full,
        PresetName::Backup => Preset::Backup,
        PresetName::Read => Preset::Read,
    };
    let mut grant = preset.grant(new.bucket.as_ref(), &new.prefix);
    grant.rights.extend(new.lock.then_some(i32::from(Right::Lock)));
    grant.rights.extend(new.bypass.then_some(i32::from(Right::Bypass)));
    grant.rights.dedup();
    if new.delete_versions {
        anyhow::ensure!(
            preset != Preset::Read,
            "--delete-versions needs a preset that may delete: use --preset backup"
        );
        grant.push_rights(Right::DeleteVersions);
    }
    let grants = vec![grant];
    let tenant = session.tenant().await?;
    if let Some(name) = new.bucket.as_ref().filter(|_| preset != Preset::Full)
        && tenant.buckets().await.is_ok_and(|buckets| buckets.iter().all(|it| it.name != name.as_str()))
    {
        note(&format!(
            "there is no bucket {name}, and this key cannot create it: use `clusterctl bucket create`"
        ));
    }
    let tenant = tenant.name().to_string();
    let cluster = session.connect().await?;
    let expires_ms = if new.days == 0 {
        0
    } else {
        let end = new.days.checked_mul(DAY_MS).and_then(|life| life.checked_add(cluster.now().as_millis()));
        end.context("--days is too large: use --days 0 for a key that never expires")?
    };
    if !networks.is_empty() {
        level::require(&cluster, "--from").await?;
    }
    let description = new.description.clone();
    let key =
        AccessKey { id: id.clone(), tenant, grants, description, expires_ms, networks, ..Default::default() };
    let added = Added::submit(session, &file, key, secret.clone()).await?;
    added.print(session, &lines(&config, &id, &secret, new));
    // The key exists by now, so an error must not fail the command.
    if !added.waits() && super::records::could_be_on(&cluster).await.unwrap_or(false) {
        note(&format!(
            "if a key is stolen, nothing will tell what it has read; to record that: {}",
            super::records::SWITCH_ON
        ));
    }
    added.outcome()
}

/// A new key, which exists or waits for an approval.
pub(super) struct Added {
    key: AccessKey,
    secret: String,
    endpoint: Option<String>,
    request: Option<Request>,
}

impl Added {
    /// Seals the secret, and adds the key.
    pub(super) async fn submit(
        session: &Session,
        file: &KeyFile,
        key: AccessKey,
        secret: String,
    ) -> anyhow::Result<Self> {
        let config = session.s3()?;
        let cluster = session.connect().await?;
        let key = access_keys::seal(&cluster, &file.ring, key, &secret).await?;
        anyhow::ensure!(
            !session.is_operator() || !keys::rotation::is_foreign(&cluster, &file.ring).await?,
            "no running gateway has a sealing key of {}, so none would accept the access key: use the gateways' file",
            config.sealing_key.display()
        );
        let request = match approval::submit(session, Change::AddAccessKey(key.clone()), false).await? {
            Submitted::Made(_) => None,
            Submitted::Signed(request) => Some(*request),
        };
        Ok(Self { key, secret, endpoint: config.endpoint, request })
    }

    pub(super) fn waits(&self) -> bool {
        self.request.is_some()
    }

    /// `then` follows the key, unless it waits.
    pub(super) fn print(&self, session: &Session, then: &str) {
        let Self { key, secret, endpoint, request } = self;
        let told = AddedJson {
            request: request.as_ref().map(Request::to_json),
            secret: secret.clone(),
            endpoint: endpoint.clone(),
            key: key_json(key),
        };
        session.format.print(&told, || {
            let expires = if key.expires_ms == 0 { "never".to_owned() } else { time(key.expires_ms) };
            format!(
                "access key  {}\nsecret      {secret}   (shown this once)\ntenant      {}\nmay         {}\nexpires     {expires}\n{}",
                key.id,
                key.tenant,
                rights_text(key),
                request.as_ref().map_or_else(|| then.to_owned(), Request::to_text)
            )
        });
    }

    pub(super) fn outcome(self) -> anyhow::Result<()> {
        self.request.map_or(Ok(()), |request| request.outcome())
    }
}

/// The reply of `s3 key add`.
#[derive(Serialize)]
struct AddedJson {
    request: Option<RequestJson>,
    secret: String,
    endpoint: Option<String>,
    #[serde(flatten)]
    key: AccessKeyJson,
}

/// Example commands that use the key.
fn lines(config: &S3, id: &str, secret: &str, new: &NewKey) -> String {
    let endpoint = config.endpoint.as_deref().unwrap_or("https://S3-GATEWAY");
    let bucket = new.bucket.as_ref().map_or("BUCKET", BucketName::as_str);
    let place = format!("{bucket}/{}", new.prefix);
    let place = place.trim_end_matches('/');
    format!(
        "\nexport AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={} AWS_DEFAULT_REGION=us-east-1\n\
         restic -r {} init\n\
         rclone --s3-provider Other --s3-env-auth --s3-endpoint {endpoint} ls {}\n\
         aws --endpoint-url {endpoint} s3 ls {}",
        shell_word(secret),
        shell_word(&format!("s3:{endpoint}/{place}")),
        shell_word(&format!(":s3:{place}")),
        shell_word(&format!("s3://{place}/")),
    )
}

async fn list(session: &Session) -> anyhow::Result<()> {
    let keys = session.admin().await?.access_keys(session.tenant.as_ref()).await?;
    session.format.print(&keys.iter().map(key_json).collect::<Vec<_>>(), || key_table(&keys));
    Ok(())
}

pub(crate) fn key_table(keys: &[AccessKey]) -> String {
    let row = |key: &AccessKey| {
        let expires = if key.expires_ms == 0 { "never".to_owned() } else { time(key.expires_ms) };
        let last_use =
            key.last_use.as_ref().map(|last| format!("{} from {}", time(last.time_ms), last.address));
        let suspended =
            (key.suspended_ms != 0).then(|| format!("suspended since {}", time(key.suspended_ms)));
        vec![
            key.id.clone(),
            key.tenant.clone(),
            rights_text(key),
            time(key.created_ms),
            expires,
            key.description.clone(),
            last_use.unwrap_or_else(|| "not seen".to_owned()),
            suspended.unwrap_or_else(|| limits_text(key)),
        ]
    };
    let header = ["access key", "tenant", "may", "created", "expires", "description", "last use", "limit"];
    table(&header, &[], keys.iter().map(row).collect())
}

/// The grants of a key, and its networks.
fn rights_text(key: &AccessKey) -> String {
    let mut parts = Vec::from_iter(key.grants.iter().map(grant_text));
    if !key.networks.is_empty() {
        parts.push(format!("only from {}", key.networks.join(", ")));
    }
    parts.join("; ")
}

pub(super) fn limits_text(key: &AccessKey) -> String {
    let reads = (key.read_bytes_max != 0).then(|| format!("reads {}", read_limit_text(key.read_bytes_max)));
    Vec::from_iter(key.limit.map(loss_limits::text).into_iter().chain(reads)).join("; ")
}

fn read_limit_text(bytes: u64) -> String {
    format!("{} in 24 hours, then suspend", TypedSize::of_limit(bytes))
}

fn right_name(right: i32) -> &'static str {
    match Right::try_from(right) {
        Ok(Right::Read) => "read",
        Ok(Right::Write) => "write",
        Ok(Right::Delete) => "delete",
        Ok(Right::List) => "list",
        Ok(Right::Configure) => "configure",
        Ok(Right::Lock) => "lock",
        Ok(Right::Bypass) => "bypass",
        Ok(Right::DeleteVersions) => "delete-versions",
        Ok(Right::Unspecified) | Err(_) => "unknown",
    }
}

fn grant_text(grant: &Grant) -> String {
    let rights: Vec<&str> = grant.rights.iter().map(|right| right_name(*right)).collect();
    let bucket = if grant.bucket.is_empty() { "all buckets" } else { &grant.bucket };
    let prefix = String::from_utf8_lossy(&grant.prefix);
    let below = if prefix.is_empty() { String::new() } else { format!("/{prefix}") };
    format!("{} in {bucket}{below}", rights.join(", "))
}

pub(crate) fn key_json(key: &AccessKey) -> AccessKeyJson {
    let grant = |grant: &Grant| GrantJson {
        bucket: grant.bucket.clone(),
        prefix: String::from_utf8_lossy(&grant.prefix).into_owned(),
        rights: grant.rights.iter().map(|right| right_name(*right)).collect(),
    };
    AccessKeyJson {
        id: key.id.clone(),
        tenant: key.tenant.clone(),
        description: key.description.clone(),
        grants: key.grants.iter().map(grant).collect(),
        created_ms: key.created_ms,
        expires_ms: key.expires_ms,
        expires: (key.expires_ms != 0).then(|| Timestamp::from_millis(key.expires_ms).to_string()),
        last_use_ms: key.last_use.as_ref().map(|last| last.time_ms),
        last_use_address: key.last_use.as_ref().map(|last| last.address.clone()),
        suspended_ms: (key.suspended_ms != 0).then_some(key.suspended_ms),
        deleted_limit: key.limit.map(loss_limits::to_json),
        read_bytes_max: (key.read_bytes_max != 0).then_some(key.read_bytes_max),
        networks: key.networks.clone(),
    }
}

/// An access key, without its secret.
#[derive(Serialize)]
pub(crate) struct AccessKeyJson {
    id: String,
    tenant: String,
    description: String,
    grants: Vec<GrantJson>,
    created_ms: u64,
    expires_ms: u64,
    expires: Option<String>,
    last_use_ms: Option<u64>,
    last_use_address: Option<String>,
    suspended_ms: Option<u64>,
    deleted_limit: Option<LossLimitJson>,
    read_bytes_max: Option<u64>,
    /// Empty if the key works from anywhere.
    networks: Vec<String>,
}

/// The rights of a key in a bucket. An empty name means all buckets.
#[derive(Serialize)]
struct GrantJson {
    bucket: String,
    prefix: String,
    rights: Vec<&'static str>,
}

/// The effect of an access key's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Consequence {
    /// Refuse all requests of the key. This is the default.
    Suspend,
    /// Freeze the key's tenant.
    Freeze,
}

/// Changes the given limits of an access key, and prints its limit.
async fn limit_key(
    session: &Session,
    id: &str,
    limits: LossLimits,
    then: Option<Consequence>,
    read_bytes: Option<Limit<TypedSize>>,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let key = find(admin.access_keys(None).await?, id)?;
    let present = key.limit;
    let suspends =
        then.map_or(present.is_none_or(|limit| limit.suspends), |then| then == Consequence::Suspend);
    let wanted = wire::LossLimit { suspends, ..limits.applied_to(present.unwrap_or_default()) };
    let limit = wanted.bytes.or(wanted.versions).map(|_| wanted);
    ensure!(
        then.is_none() || limit.is_some(),
        "--then needs a limit: add --deleted-bytes or --deleted-versions"
    );
    let mut set = wire::SetAccessKey { id: id.to_owned(), ..Default::default() };
    if limits.is_given() || then.is_some() {
        set.limit = Some(limit.unwrap_or_default());
    }
    if let Some(Limit(typed)) = read_bytes {
        let bytes = typed.map(|typed| typed.size().0);
        ensure!(
            bytes != Some(0),
            "a key that may read nothing needs no limit: suspend it, or give --read-bytes a larger size"
        );
        level::require(&session.connect().await?, "--read-bytes").await?;
        set.read_bytes_max = Some(bytes.unwrap_or(0));
    }
    let read_bytes_max = Some(set.read_bytes_max.unwrap_or(key.read_bytes_max)).filter(|max| *max != 0);
    if set.limit.is_some() || set.read_bytes_max.is_some() {
        admin.set_access_key(set).await?;
    }

    let json =
        LimitJson { id: id.to_owned(), deleted_limit: limit.map(loss_limits::to_json), read_bytes_max };
    session.format.print(&json, || {
        let deletions = match limit {
            Some(limit) => format!("access key {id} may delete {}", loss_limits::text(limit)),
            None => format!("access key {id} has no limit on deleted data"),
        };
        match read_bytes_max {
            Some(bytes) => format!("{deletions}\nit may read {}", read_limit_text(bytes)),
            None if read_bytes.is_some() => format!("{deletions}\nit has no limit on reads"),
            None => deletions,
        }
    });
    Ok(())
}

/// The reply of `s3 key limit`.
#[derive(Serialize)]
struct LimitJson {
    id: String,
    deleted_limit: Option<LossLimitJson>,
    read_bytes_max: Option<u64>,
}

/// Suspends or resumes an access key.
async fn suspend_key(session: &Session, id: &str, is_suspended: bool) -> anyhow::Result<()> {
    let set =
        wire::SetAccessKey { id: id.to_owned(), is_suspended: Some(is_suspended), ..Default::default() };
    session.admin().await?.set_access_key(set).await?;
    session.format.print(&SuspensionJson { id: id.to_owned(), suspended: is_suspended }, || {
        if is_suspended {
            format!(
                "access key {id} is suspended: it can change nothing, and its reads end within ten seconds\n\
                 to undo this: clusterctl s3 key resume {id}"
            )
        } else {
            format!("access key {id} is not suspended any more; gateways accept it within ten seconds")
        }
    });
    Ok(())
}

/// The reply of `s3 key suspend` and `s3 key resume`.
#[derive(Serialize)]
struct SuspensionJson {
    id: String,
    suspended: bool,
}
