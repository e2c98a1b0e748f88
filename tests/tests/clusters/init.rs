//! `cadoled init` on three machines, which are directories with addresses of their own on loopback.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tests::eventually;
use tests::program::{self, Running};
use tests::scratch::Scratch;

struct Machine {
    host: String,
    root: PathBuf,
}

impl Machine {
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
    let [.., high, low] = std::process::id().to_be_bytes();
    let machines = [11, 12, 13].map(|last| Machine {
        host: format!("127.{high}.{low}.{last}"),
        root: directory.path().join(format!("machine {last}")),
    });
    for bay in ["bay-1", "bay-2"] {
        machines.iter().for_each(|machine| fs::create_dir_all(machine.root.join(bay)).expect("made"));
    }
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
    assert!(fs::read_to_string(&screen).expect("a text").contains("3 metadata servers, 3 nodes and 6 disks"));
    for line in [
        "profile create rs-4-2 --k 4 --m 2",
        "tenant create dijon",
        "--tenant dijon bucket create archives --profile rs-4-2",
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
