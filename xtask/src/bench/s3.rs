//! `cargo xtask bench s3` measures the gateways of Cadole and of Ceph over HTTPS, with `curl` as the client.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::Context;

use super::ceph::Ceph;
use super::cluster::SHAPE;
use super::load::{Figures, Workload, cases, compare, watched};
use super::{machine, random_file, wait_until};
use crate::cluster::Cluster;
use crate::run;

const SIZES: [u32; 2] = [64 << 10, 4 << 20];
const CONNECTIONS: &str = "8";
/// A measurement moves this many bytes, in at most `OBJECTS_MAX` objects.
const BYTES: u32 = 2 << 30;
const OBJECTS_MAX: u32 = 5000;
/// The file with the certificate of both gateways and its key.
const PEM: &str = "https.pem";

pub(super) fn run(bin: &Path, dir: &Path) -> anyhow::Result<()> {
    println!("{}; HTTPS, {CONNECTIONS} connections", machine());
    let mut openssl =
        run::words("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench");
    openssl.args(["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", PEM, "-out", PEM]);
    run::check(openssl.current_dir(dir).stderr(Stdio::null()))?;

    let home = dir.join("cluster");
    drop(Cluster::start_as(bin, &home, &SHAPE)?);
    let config = home.join("s3-1/s3.toml");
    let https = format!("\n[https]\ncertificate = \"../../{PEM}\"\nkey = \"../../{PEM}\"\n");
    fs::write(&config, fs::read_to_string(&config)? + &https)?;
    let variables = fs::read_to_string(home.join("s3-1/env"))?;
    let variable = |name| {
        variables
            .split_whitespace()
            .find_map(|word| word.strip_prefix(name))
            .context("the gateway has no access key")
    };
    let user = (variable("AWS_ACCESS_KEY_ID=")?, variable("AWS_SECRET_ACCESS_KEY=")?);

    let cluster = Cluster::start(bin, &home)?;
    let ours = measure(dir, variable("AWS_ENDPOINT_URL=http://")?, user, &cluster.pids())?;
    drop(cluster);
    fs::remove_dir_all(home)?;
    let theirs = match Ceph::start(&dir.join("ceph"))? {
        Some(mut ceph) => measure(dir, &ceph.start_gateway(&dir.join(PEM), user)?, user, &ceph.pids())?,
        None => Vec::new(),
    };
    println!("{}", compare(&cases(&SIZES), ["Cadole", "Ceph"], &ours, &theirs));
    Ok(())
}

fn measure(dir: &Path, address: &str, user: (&str, &str), servers: &[u32]) -> anyhow::Result<Vec<Figures>> {
    wait_until("the gateway listens", || Ok(TcpStream::connect(address).is_ok()))?;
    let bucket = format!("https://{address}/bench");
    run::check(curl(dir, user).args(["--request", "PUT", &bucket]))?;
    let one = |(workload, bytes): (Workload, u32)| {
        let (mut curl, objects) = (curl(dir, user), (BYTES / bytes).min(OBJECTS_MAX));
        if workload == Workload::Put {
            random_file(&dir.join("object"), bytes.into())?;
            curl.args(["--upload-file", "object"]);
        }
        curl.args(["--parallel", "--parallel-max", CONNECTIONS])
            .arg(format!("{bucket}/{bytes}-[1-{objects}]"));
        let began = Instant::now();
        let (took, costs) = watched(servers, || run::check(&mut curl).map(|()| began.elapsed()))?;
        Ok(costs.figures(objects.into(), bytes, took.as_secs_f64()))
    };
    cases(&SIZES).into_iter().map(one).collect()
}

fn curl(dir: &Path, (key, secret): (&str, &str)) -> Command {
    let mut curl = run::words(
        "curl --no-progress-meter --fail --fail-early --noproxy * --http1.1 --aws-sigv4 aws:amz:us-east-1:s3",
    );
    curl.args([
        "--header",
        "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        "--cacert",
        PEM,
        "--user",
        &format!("{key}:{secret}"),
    ]);
    curl.current_dir(dir).stdout(Stdio::null());
    curl
}
