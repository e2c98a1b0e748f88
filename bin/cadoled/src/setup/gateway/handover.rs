//! Brings the sealing key from an operator's machine to one new gateway.
//!
//! A token may stay in a shell's history or in a log, so it must not open the key, even together with a record of the network.
//!
//! 1. The gateway makes its private key, and redeems the token for a certificate. That works once.
//! 2. It connects to the operator with that certificate, through the cluster's mutual TLS. The authority's server has the TCP
//!    port, so this connection uses QUIC.
//! 3. The operator sends the key only to the certificate for which the token was used. The message has the token, so that the
//!    holder of another operator's certificate cannot plant a key.
//! 4. The gateway ends its stream when its files are on the disk.

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, fs};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use env::{Connection, Env, Expect, Listener, Net, RecvStream, SendStream};
use os::ca::{Authority, Token};
use os::{CredentialPaths, Host, HostOptions};
use proto::{Identity, InvalidInput, Role};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::operator::Operator;
use super::{Arguments, HTTPS_PORT, Welcome, name_of};
use crate::ca::{CERTIFICATE_DAYS, DAY};
use crate::daemon::warn_user;
use crate::init::files::Files;
use crate::init::invitation::HostName;
use crate::init::{keep_token, ports, prometheus, say};
use crate::setup::UNCHANGED;

/// The request of the gateway. It names the version of this exchange.
const REQUEST: &[u8] = b"welcome 1";
/// A file with the most sealing keys has a tenth of this size.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The time limit of the whole exchange, in which the gateway also checks and writes its files.
const TIMEOUT: Duration = Duration::from_mins(1);
const ADVICE: &str =
    "`cadoled setup gateway --invite HOST` must still be running, with its port 7001 open for TCP and UDP";

/// `HOST+TOKEN`, where the host is that of the gateway.
#[derive(Clone)]
pub(super) struct Invitation {
    pub(super) host: HostName,
    token: Token,
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.host.fmt(f)
    }
}

impl FromStr for Invitation {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let (host, token) = text.trim().split_once('+').unwrap_or_default();
        match (host.parse(), token.parse::<Token>()) {
            (Ok(host), Ok(token)) if matches!(token.identity, Identity::Gateway(_)) => {
                Ok(Self { host, token })
            }
            _ => Err(InvalidInput::new(
                "this is not the whole token of a gateway: copy the line that `cadoled setup gateway --invite HOST` has printed",
            )),
        }
    }
}

/// The operator's answer, in TOML.
#[derive(Deserialize, Serialize)]
struct Answer {
    token: String,
    welcome: Welcome,
}

/// Prints the command for the gateway on `host`, and waits until that has the sealing key.
pub(super) async fn invite(arguments: &Arguments, host: &HostName) -> anyhow::Result<String> {
    let files = Files::at(&arguments.root)?;
    let name = name_of(host)?;
    let mut operator = Operator::connect(arguments, &files).await?;
    if operator.is_running(&name).await? {
        return Ok(format!("gateway {name} runs already\n{UNCHANGED}"));
    }
    let own_host = match &arguments.from {
        Some(own_host) => own_host.clone(),
        None => first_metadata_server(&operator.config.metas)?,
    };
    let listen = own_host.listen(ports::AUTHORITY);
    let cannot_listen =
        || format!("cannot listen on {listen}: name this machine with --from, and stop `cadoled ca serve`");
    let for_tokens = TcpListener::bind(&listen).await.with_context(cannot_listen)?;
    let own = Host::start(HostOptions::new(operator.config.tls.credentials()?))?;
    own.net().use_tcp(false);
    let for_key = own.net().listen(&listen).await.with_context(cannot_listen)?;

    let welcome = operator.welcome(arguments).await?;
    let gateway = Identity::Gateway(name.clone());
    let address = own_host.at(ports::AUTHORITY);
    let token = operator.authority.token(&gateway, &address, DAY, DAY * CERTIFICATE_DAYS)?.to_string();
    keep_token(&operator.authority_directory, name.as_str(), &format!("{host}+{token}"))?;
    say(&format!(
        "on {host}:\n  cadoled setup gateway --token '{host}+{token}'\n\nwaiting for it at {address}"
    ));

    let answer = Bytes::from(toml::to_string(&Answer { token, welcome })?);
    let server = Authority::open(&operator.authority_directory)?;
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => bail!("the gateway is not set up: run the same command again for a new token"),
        never = os::ca::serve(server, for_tokens) => match never {},
        sent = send_to_invited(for_key, &operator.authority, &gateway, answer) => sent?,
    }
    own.stop().await;
    operator.propose_endpoint(arguments.domain.as_ref().unwrap_or(host), HTTPS_PORT)?;
    Ok(format!(
        "gateway {name} has its certificate and the sealing key\n{}",
        prometheus::add_gateway(&files, &name, host)?
    ))
}

fn first_metadata_server(metas: &[String]) -> anyhow::Result<HostName> {
    let (host, _) = metas.first().and_then(|address| address.rsplit_once(':')).unwrap_or_default();
    host.parse().context("name this machine with --from")
}

async fn send_to_invited(
    mut listener: impl Listener,
    authority: &Authority,
    gateway: &Identity,
    answer: Bytes,
) -> anyhow::Result<()> {
    loop {
        let connection = listener.accept().await.context("the network has stopped")?;
        let peer = connection.peer();
        if peer != gateway || authority.redeemed(gateway).as_ref() != Some(connection.peer_serial()) {
            warn_user(&format!(
                "{peer} at {} is not the invited gateway, and gets no key",
                connection.peer_address()
            ));
            connection.close("this certificate is not invited");
            continue;
        }
        match timeout(TIMEOUT, send(&connection, answer.clone())).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => {
                warn_user(&format!("the gateway has not finished, so repeat its command: {error}"))
            }
            Err(_) => warn_user("the gateway has not finished in time, so repeat its command"),
        }
    }
}

async fn send(connection: &impl Connection, answer: Bytes) -> anyhow::Result<()> {
    let (mut send, mut receive) = connection.accept().await?;
    let request = receive.read(REQUEST.len()).await?;
    ensure!(request.as_deref() == Some(REQUEST), "it has another version of cadoled");
    send.write(answer).await?;
    send.finish()?;
    read_to_end(&mut receive).await.map(drop)
}

/// Gets a certificate into `directory`, and gives it to `store` with the operator's message.
pub(super) async fn accept(
    Invitation { token, .. }: &Invitation,
    directory: &Path,
    store: impl FnOnce(&CredentialPaths, &Welcome) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let paths = CredentialPaths::of(directory, &token.identity);
    // An earlier attempt may have got it with another token. The private key stays, so the same token works again.
    if paths.certificate.exists() {
        fs::remove_file(&paths.certificate)?;
    }
    os::ca::join(token, &paths).await.context(ADVICE)?;

    let own = Host::start(HostOptions::new(paths.credentials()?))?;
    own.net().use_tcp(false);
    let connection =
        own.net().connect(&token.address, &Expect::Role(Role::Operator)).await.context(ADVICE)?;
    let exchange = async {
        let (mut send, mut receive) = connection.open().await?;
        send.write(Bytes::from_static(REQUEST)).await?;
        let text = String::from_utf8(read_to_end(&mut receive).await?)?;
        // The error of the parser would quote the key.
        let answer: Answer =
            toml::from_str(&text).ok().context("the operator has another version of cadoled")?;
        ensure!(
            answer.token == token.to_string(),
            "{} has answered, but has not made this token",
            connection.peer()
        );
        store(&paths, &answer.welcome)?;
        send.finish()?;
        // The operator closes the connection when the end of the stream has arrived.
        drop(connection.accept().await);
        Ok(())
    };
    let result = timeout(TIMEOUT, exchange).await.context(ADVICE);
    own.stop().await;
    result?
}

async fn read_to_end(stream: &mut impl RecvStream) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(piece) = stream.read(MESSAGE_BYTES_MAX).await? {
        bytes.extend_from_slice(&piece);
        ensure!(bytes.len() <= MESSAGE_BYTES_MAX, "the message is too long");
    }
    Ok(bytes)
}
