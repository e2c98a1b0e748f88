//! The measurements with several servers.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use os::CredentialPaths;
use proto::wire;
use tokio::time::sleep;

use crate::parts::{Bench, COMMITS_AT_ONCE};
use crate::server::{Server, address};

/// The load beside each step.
const COMMITS_PER_S: u32 = 200;
const POLL: Duration = Duration::from_secs(1);

/// Returns the first server, which runs on the restored state then.
pub(crate) async fn run(bench: &Bench<'_>, first: Server) -> anyhow::Result<Server> {
    let second = catch_up(bench, 2, COMMITS_PER_S).await?;
    let third = catch_up(bench, 3, COMMITS_PER_S).await?;
    let length = bench.arguments.length() / 4;
    let commits = bench.client.saturate(COMMITS_AT_ONCE, length).await;
    println!("three servers, {COMMITS_AT_ONCE} commits at a time: {}; {commits}", commits.pace());

    let CredentialPaths { ca, certificate, key } = bench.certificates.issue("operator/backup")?;
    let metas = [1, 2, 3].map(address);
    let config =
        format!("metas = {metas:?}\n[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {key:?}\n");
    fs::write(bench.dir.join("clusterctl.toml"), config)?;
    fs::create_dir(bench.dir.join("backups"))?;
    clusterctl(bench, "meta backup-key backup.key").await?;
    under_load(bench, "a full backup", clusterctl(bench, "meta backup backups --key-file backup.key"))
        .await?;

    let transfer = async {
        sleep(POLL).await;
        ensure!(
            bench.operator.ask(wire::GetStatus::default()).await?.leader_id != 2,
            "the leader has changed by itself"
        );
        bench.operator.ask(wire::TransferLeader { to: 2 }).await?;
        sleep(length).await;
        Ok(())
    };
    under_load(bench, "the time around a handover", transfer).await?;
    let kill = async {
        sleep(POLL).await;
        ensure!(
            bench.operator.ask(wire::GetStatus::default()).await?.leader_id == 2,
            "the leader has changed by itself"
        );
        drop(second);
        sleep(length).await;
        Ok(())
    };
    under_load(bench, "the time around the death of the leader", kill).await?;
    drop((first, third));
    restore(bench).await
}

/// Adds an empty server under load.
pub(crate) async fn catch_up(bench: &Bench<'_>, id: u64, commits_per_s: u32) -> anyhow::Result<Server> {
    let server = start(bench, id)?;
    sleep(POLL).await;
    let began = Instant::now();
    let adding = async {
        loop {
            match bench.operator.ask(wire::AddMember { id, address: address(id) }).await {
                Err(_) if began.elapsed() < bench.arguments.length() * 10 => sleep(POLL).await,
                result => return result.map(|_| began.elapsed().as_secs_f64()),
            }
        }
    };
    let (measured, added) = bench.client.beside(commits_per_s, adding).await;
    let seconds = added
        .with_context(|| format!("server {id} has not caught up: raise --seconds; beside it:\n{measured}"))?;
    println!(
        "server {id} is a voter after {seconds:.1} s, with at most {} MiB; beside it:\n{measured}",
        server.memory()[1]
    );
    Ok(server)
}

/// Follows docs/operators/emergencies/restore-the-metadata.md.
async fn restore(bench: &Bench<'_>) -> anyhow::Result<Server> {
    (1..=3).try_for_each(|id| fs::remove_dir_all(bench.dir.join(format!("meta-{id}"))))?;
    let _followers = [start(bench, 2)?, start(bench, 3)?];
    let began = Instant::now();
    clusterctl(bench, "meta restore backups --key-file backup.key --server meta-1.toml --yes").await?;
    println!("the backup is restored after {:.1} s", began.elapsed().as_secs_f64());
    let first = start(bench, 1)?;
    let create = wire::CreateTenant { tenant: "restored".to_owned(), command_id: bench.client.command_id() };
    while let Err(error) = bench.operator.ask(create.clone()).await {
        ensure!(
            began.elapsed() < bench.arguments.length() * 20,
            "the restored cluster does not serve: {error}"
        );
        sleep(POLL).await;
    }
    println!("a majority commits again after {:.1} s", began.elapsed().as_secs_f64());
    let objects = bench.operator.ask(wire::GetStatus::default()).await?.objects;
    let lasting = bench.client.objects.lasting();
    ensure!(objects >= lasting.end - lasting.start, "only {objects} objects are restored");
    bench.client.look_up().await?;
    println!("the restored cluster has {objects} objects");
    Ok(first)
}

fn start(bench: &Bench<'_>, id: u64) -> anyhow::Result<Server> {
    let tls = bench.certificates.issue(&format!("meta/{id}"))?;
    Server::start(bench.arguments, id, &bench.dir.join(format!("meta-{id}")), &tls)
}

async fn under_load(
    bench: &Bench<'_>,
    name: &str,
    step: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let (measured, result) = bench.client.beside(COMMITS_PER_S, step).await;
    println!("{name}: {:.1} s; beside it:\n{measured}", began.elapsed().as_secs_f64());
    result
}

/// Runs the `clusterctl` beside the measured server.
async fn clusterctl(bench: &Bench<'_>, line: &str) -> anyhow::Result<()> {
    let mut command =
        Command::new(std::path::absolute(&bench.arguments.server)?.with_file_name("clusterctl"));
    command.current_dir(&bench.dir).args(["--config", "clusterctl.toml"]).args(line.split(' '));
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "`{line}` has failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
