//! `cadoled init` and `cadoled setup` on machines, which are directories with addresses of their own on loopback.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bytes::Bytes;
use env::{Connection, Env, Expect, Net, RecvStream, SendStream};
use os::{CredentialPaths, Host, HostOptions};
use proto::Role;
use tests::eventually;
use tests::program::{self, Running};
use tests::scratch::Scratch;

struct Machine {
    host: String,
    root: PathBuf,
}

impl Machine {
    /// Three machines, each with two empty directories.
    fn three(directory: &Scratch) -> [Self; 3] {
        let [.., high, low] = std::process::id().to_be_bytes();
        [11, 12, 13].map(|last| {
            let root = directory.path().join(format!("machine {last}"));
            for bay in ["bay-1", "bay-2"] {
                fs::create_dir_all(root.join(bay)).expect("made");
            }
            Self { host: format!("127.{high}.{low}.{last}"), root }
        })
    }

    fn setup(&self, line: &str) -> Command {
        let mut command = Command::new(program::path("cadoled"));
        command.current_dir(&self.root).arg("setup").args(line.split(' ')).args(["--root", "."]);
        command
    }

    fn file(&self, name: &str) -> PathBuf {
        self.root.join("etc/cadole").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    fn init(&self, options: &[&str]) -> Command {
        let mut command = Command::new(program::path("cadoled"));
        command.current_dir(&self.root).args(["init", "--root", "."]).args(options);
        command
    }

    fn with_disks(&self, options: &[&str]) -> Command {
        let rack = format!("rack-{}", self.host);
        self.init(&[options, &["--rack", &rack, "--disk", "bay-1", "bay-2", "--any-directory"]].concat())
    }

    fn start(&self) -> [Running; 2] {
        ["meta", "node"].map(|role| {
            let config = self.root.join(format!("etc/cadole/{role}.toml"));
            Running::start(
                Command::new(program::path("cadoled"))
                    .args([role, "--config"])
                    .arg(config)
                    .stderr(Stdio::null()),
            )
        })
    }

    fn clusterctl(&self, config: &str, line: &str) -> program::Said {
        let mut command = Command::new(program::path("clusterctl"));
        program::run(
            command
                .current_dir(self.root.join("etc/cadole"))
                .args(["--config", config])
                .args(line.split(' ')),
        )
    }
}

/// One command on each machine makes a cluster that stores objects. A mistake or an interruption costs no token.
#[tokio::test(flavor = "multi_thread")]
async fn one_command_on_each_machine() {
    let directory = Scratch::create();
    let machines = Machine::three(&directory);
    let [first, others @ ..] = &machines;
    let hosts = machines.each_ref().map(|machine| machine.host.as_str()).join(",");
    program::run(&mut first.init(&["--metas", &hosts])).failed_with(&["--rack"]);

    let screen = directory.path().join("screen");
    let begin = || {
        Running::start(first.with_disks(&["--metas", &hosts]).stdout(File::create(&screen).expect("a file")))
    };
    let tokens = async |count| {
        let printed = || {
            let text = fs::read_to_string(&screen).ok().filter(|text| text.contains("waiting for"))?;
            Some(Vec::from_iter(text.lines().filter_map(|line| Some(line.split('\'').nth(1)?.to_owned()))))
        };
        let tokens = eventually("the tokens are printed", async || printed()).await;
        assert_eq!(tokens.len(), count);
        tokens
    };
    let interrupted = begin();
    let token = tokens(2).await.remove(0);
    program::run(&mut others[0].with_disks(&["--token", &token[..token.len() - 1]]))
        .failed_with(&["the token is incomplete"]);
    program::run(&mut others[0].init(&["--token", &token, "--rack", "b", "--disk", "bay-1"]))
        .failed_with(&["is not a mount point"]);
    for _ in 0..2 {
        program::run(&mut others[0].with_disks(&["--token", &token])).ok();
    }
    program::run(&mut others[1].with_disks(&["--token", &token])).failed_with(&["token"]);
    drop(interrupted);
    let mut waiting = begin();
    program::run(&mut others[1].with_disks(&["--token", &tokens(1).await[0]])).ok();

    let [_first, _second, third] = machines.each_ref().map(Machine::start);
    assert!(eventually("the cluster is founded", async || waiting.ended()).await.success());
    let said = fs::read_to_string(&screen).expect("a text");
    assert!(said.contains("3 metadata servers, 3 nodes and 6 disks"), "{said}");
    let proposed = said.lines().find_map(|line| line.strip_prefix("  clusterctl ")).expect("a command");
    assert_eq!(proposed, "profile create rs-2-2 --k 2 --m 2 --shard-size auto");
    for line in [
        proposed,
        "tenant create dijon",
        "--tenant dijon bucket create archives --profile rs-2-2",
        "--tenant dijon object put node.toml archives/node.toml",
    ] {
        first.clusterctl("clusterctl.toml", line).ok();
    }
    for line in ["meta backup-key key", "meta backup . --key-file key"] {
        others[0].clusterctl("backup.toml", line).ok();
    }
    // The command is repeated to add nodes, when a metadata server may have been replaced long ago.
    drop(third);
    let mut repeated = begin();
    assert!(eventually("the repeated command ends", async || repeated.ended()).await.success());
    assert!(fs::read_to_string(&screen).expect("a text").contains("Next:\n  clusterctl rebalance"));
    let mut promtool = Command::new(program::path("promtool"));
    program::run(
        promtool
            .args(["check", "config", "--syntax-only"])
            .arg(first.root.join("etc/cadole/prometheus/prometheus.yml")),
    )
    .ok();
}

/// Forms a cluster on one machine, and returns its daemons with the proposed command for a profile.
async fn form_alone(machine: &Machine) -> ([Running; 2], String) {
    let screen = machine.root.join("screen");
    let read = || fs::read_to_string(&screen).expect("a text");
    let mut init = machine.with_disks(&["--metas", &machine.host]);
    let mut init = Running::start(init.stdout(File::create(&screen).expect("a file")));
    eventually("the daemons are configured", async || read().find("start node/1")).await;
    let daemons = machine.start();
    assert!(eventually("the cluster is founded", async || init.ended()).await.success());
    let proposed = read().lines().find_map(|line| Some(line.strip_prefix("  clusterctl ")?.to_owned()));
    (daemons, proposed.expect("a command"))
}

/// Asks for the sealing key as a gateway does. `None` if no byte arrives.
async fn ask_for_sealing_key(paths: &CredentialPaths, address: &str) -> Option<Bytes> {
    let host = Host::start(HostOptions::new(paths.credentials().expect("credentials"))).expect("a host");
    host.net().use_tcp(false);
    let connection = host.net().connect(address, &Expect::Role(Role::Operator)).await.ok()?;
    let (mut send, mut receive) = connection.open().await.ok()?;
    send.write(Bytes::from_static(b"welcome 1")).await.ok()?;
    receive.read(1024).await.ok()?
}

/// The sealing key reaches only the machine that has used the token. Even another certificate of that name gets nothing.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_invited_gateway_gets_the_sealing_key() {
    let directory = Scratch::create();
    let [first, invited, thief] = Machine::three(&directory);
    let (_daemons, proposed) = form_alone(&first).await;
    let invite = format!("gateway --invite {}", invited.host);
    program::run(&mut first.setup(&invite)).failed_with(&[&proposed]);
    first.clusterctl("clusterctl.toml", &proposed).ok();

    let name = format!("s3-{}", invited.host.replace('.', "-"));
    let mut issue = Command::new(program::path("cadoled"));
    issue.args(["ca", "issue", "--role", "gateway", "--id", &name, "--dir"]).arg(first.file("ca"));
    program::run(issue.arg("--out").arg(&thief.root)).ok();
    let warnings = File::create(first.file("warnings")).expect("a file");
    let mut waiting = Running::start(first.setup(&invite).stderr(warnings));
    let token_file = first.file(&format!("ca/invitations/{name}"));
    let token = eventually("the token is stored", async || fs::read_to_string(&token_file).ok()).await;
    let join = format!("gateway --token {} --listen {}:9000", token.trim(), invited.host);

    let uninvited =
        CredentialPaths::of(&thief.root, &format!("gateway/{name}").parse().expect("an identity"));
    assert_eq!(ask_for_sealing_key(&uninvited, &format!("{}:7001", first.host)).await, None);
    eventually("the operator is warned", async || first.read("warnings").find("is not the invited gateway"))
        .await;

    // This attempt uses the token, and fails afterwards.
    fs::create_dir_all(invited.file("")).expect("made");
    fs::write(invited.file("s3.key"), "another key").expect("written");
    program::run(&mut invited.setup(&join)).failed_with(&["is never overwritten"]);
    program::run(&mut thief.setup(&join)).failed_with(&["token"]);
    assert!(!thief.file("s3.key").exists());
    fs::remove_file(invited.file("s3.key")).expect("removed");
    program::run(&mut invited.setup(&join)).ok();
    assert!(eventually("the invitation ends", async || waiting.ended()).await.success());
    assert!(!invited.read("s3.key").is_empty());
    assert_eq!(invited.read("s3.key"), first.read("operator/s3.key"));
}

/// No mistake replaces a configuration that works, or gives a cluster a second sealing key.
#[tokio::test(flavor = "multi_thread")]
async fn mistakes_of_a_set_up_change_nothing() {
    let directory = Scratch::create();
    let [first, other, _] = Machine::three(&directory);
    let (_daemons, proposed) = form_alone(&first).await;
    first.clusterctl("clusterctl.toml", &proposed).ok();
    let setup = |line: &str| program::run(&mut first.setup(line));
    setup("gateway").failed_with(&["--host"]);
    setup(&format!("gateway --host {} --profile other", first.host)).failed_with(&["--profile: rs-1-1"]);
    setup(&format!("gateway --host {0} --listen {0}:9000", first.host)).ok();
    let commented = format!("# by the door\n{}", first.read("s3.toml"));
    fs::write(first.file("s3.toml"), &commented).expect("written");

    setup("gateway --listen 192.0.2.1:9000").failed_with(&["is not saved"]);
    setup("gateway --certificate etc/cadole/s3/self-signed.crt --key etc/cadole/node/node-1.key")
        .failed_with(&["--key"]);
    fs::write(first.root.join("secret"), "secret\r\n").expect("written");
    let portal = format!(
        "portal --issuer https://id.example.org --client-id portal --administrator-acr mfa --client-secret-file secret \
         --s3-url https://{}:9000 --url https://portal.example.org",
        first.host
    );
    setup(&format!("{portal}:9000")).failed_with(&["has the portal's port"]);
    assert_eq!(first.read("s3.toml"), commented);
    setup(&format!("{portal}:9443")).ok();
    assert!(first.read("s3.toml").starts_with(&commented));
    assert!(setup(&format!("{portal}:9443")).ok().out.trim_end().ends_with("nothing has changed"));

    for line in ["tenant create dijon", "--tenant dijon s3 key add"] {
        first.clusterctl("clusterctl.toml", line).ok();
    }
    fs::remove_file(first.file("operator/s3.key")).expect("removed");
    setup(&format!("gateway --invite {}", other.host)).failed_with(&["the cluster has a sealing key"]);
}
