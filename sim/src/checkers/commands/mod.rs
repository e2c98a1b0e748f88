//! Tests how the metadata service handles invalid commands: changed commands of the log, as a leader with a bug may propose
//! them, and invented commands about existing nodes, disks and groups.
//!
//! The commands are executed on a copy of the state. After any command, the servers can continue, refused commands change
//! nothing, and rows and counters are consistent. Finally, a row of the copy is damaged, and the state is loaded from it.

mod invented;

use std::collections::BTreeMap;

use env::kv::Change;
use env::{Batch, KeyRange, Kv, KvRead, Order};
use meta::state::checks::verify;
use meta::state::db::tables;
use meta::state::features::can_stop::{self, ReportedDisks};
use meta::state::features::status;
use meta::state::map::maintenance;
use meta::state::map::work::assign::{Attendance, Cursors, assign_work};
use meta::state::map::work::batching::Batching;
use meta::state::{Error, MetaState, Pending};
use placement::Node;
use proto::prost::Message;
use proto::wire;
use proto::wire::can_stop::Daemons;
use proto::wire::outcome::Outcome;
use simhost::Stream;
use simhost::kv::ScratchKv;

use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata, Rows};
use crate::world::traffic::changed;
use crate::world::verdict::{Checked, Kind};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "commands";

/// Number of log entries from which commands are taken.
const PAST: usize = 300;
/// Number of commands that are executed at a time.
const COMMANDS: usize = 60;
/// How often a command of the log is changed, in a million.
const CHANGED_PPM: u32 = 700_000;
/// How often a command is invented, in a million.
const INVENTED_PPM: u32 = 400_000;
/// How often a disk counts as unresponsive, in a million.
const SILENT_PPM: u32 = 100_000;
/// Number of rows of a table from which one is damaged.
const ROWS: usize = 1_000;
/// Number of pages of work that a node asks for.
const PAGES: usize = 5;

/// Executes some commands, different ones in each `turn`.
pub(super) fn check(cluster: &Cluster, latest: &Metadata, turn: usize) {
    let draws = cluster.world.stream(NAME).fork(&turn.to_string());
    if let Err(text) = carry_out(&latest.rows, &draws) {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

/// The last commands of the log.
fn commands(rows: &Rows) -> Vec<Vec<u8>> {
    let Some(root) = rows.meta.process.host().kvs().forensic("raft") else { return Vec::new() };
    let first = rows.applied.saturating_sub(PAST as u64);
    oracle::commands(&root, first, PAST).iter().map(Message::encode_to_vec).collect()
}

fn carry_out(latest: &Rows, draws: &Stream) -> Result<(), String> {
    let commands = commands(latest);
    let rows = latest.kv.scratch();
    forget_commands(&rows).map_err(|error| error.to_string())?;
    let mut machine = MetaState::load(&rows).map_err(|error| error.to_string())?;
    for index in (latest.applied + 1..).take(COMMANDS) {
        if draws.chance(INVENTED_PPM) {
            let command = invented::command(&machine, machine.cluster_time(), draws);
            apply(&mut machine, &rows, index, command)?;
            continue;
        }
        let Some(command) = draws.pick(&commands) else { return Ok(()) };
        let command = if draws.chance(CHANGED_PPM) { changed(command, draws) } else { command.clone() };
        if let Ok(command) = wire::Command::decode(&*command) {
            apply(&mut machine, &rows, index, command)?;
        }
    }
    ask(&machine, &rows, draws).map_err(|error| format!("a question has no answer: {error}"))?;
    let wrong = verify::verify(&machine, &rows).map_err(|error| error.to_string())?;
    if wrong.is_empty() { misread(&rows, draws) } else { Err(wrong.join("; ")) }
}

/// Removes the ids of executed commands from the copy, so that the commands can be executed again. The ids of existing
/// uploads remain, because an upload has the id of its command. The tenants get their bytes back.
fn forget_commands(rows: &ScratchKv) -> Checked {
    let (mut batch, mut refunds) = (Batch::new(), BTreeMap::<u32, u64>::new());
    for (id, row) in rows.scan(tables::COMMANDS, &KeyRange::all(), Order::Ascending, usize::MAX)? {
        if rows.get(tables::UPLOADS, &id)?.is_none() {
            *refunds.entry(wire::Payer::decode(&*row)?.payer).or_default() += (id.len() + row.len()) as u64;
            batch.delete(tables::COMMANDS, id);
        }
    }
    for (tenant, bytes) in refunds {
        let key = tables::number_key(tenant);
        let Some(row) = rows.get(tables::TOTALS, &key)? else { continue };
        let mut account = wire::Charges::decode(row)?;
        account.reply_bytes = account.reply_bytes.saturating_sub(bytes);
        if account == wire::Charges::default() {
            batch.delete(tables::TOTALS, key);
        } else {
            batch.put(tables::TOTALS, key, account.encode_to_vec());
        }
    }
    Ok(rows.write(batch)?)
}

/// Damages a row. The code that loads the state must report the error, unless the damaged row is valid, too.
fn misread(rows: &ScratchKv, draws: &Stream) -> Result<(), String> {
    let Some(table) = draws.pick(&tables::ALL) else { return Ok(()) };
    let all = rows.scan(table, &KeyRange::all(), Order::Ascending, ROWS);
    let Some((key, value)) = draws.pick(&all.map_err(|error| error.to_string())?).cloned() else {
        return Ok(());
    };
    let mut batch = Batch::new();
    batch.put(table, key, changed(&value, draws));
    rows.write(batch).map_err(|error| error.to_string())?;
    let problem = match MetaState::load(rows) {
        Ok(machine) => verify::verify(&machine, rows).err(),
        Err(error) => Some(error),
    };
    match problem {
        Some(error) if error.to_string().is_empty() => {
            Err(format!("nothing says what is wrong with a row of {table}"))
        }
        _ => Ok(()),
    }
}

/// Executes a command, and checks that a refusal changes nothing.
pub(super) fn apply(
    machine: &mut MetaState,
    rows: &ScratchKv,
    index: u64,
    command: wire::Command,
) -> Result<Option<Outcome>, String> {
    let mut pending = Pending::new();
    let outcome = machine.apply(rows, index, command.clone(), &mut pending);
    let outcome = outcome.map_err(|error| format!("no server could go on after {command:.600?}: {error}"))?;
    let batch = pending.into_batch();
    if let Some(Outcome::Failure(failure)) = &outcome.outcome
        && let Some(change) = batch
            .clone()
            .into_changes()
            .iter()
            .find(|change| !is_of_time(change) && !is_of_allowance(rows, change))
    {
        return Err(format!("{command:.600?} was refused ({}) and changed {change:?}", failure.message));
    }
    rows.write(batch).map_err(|error| error.to_string())?;
    Ok(outcome.outcome)
}

/// Returns true for changes that any command may cause: the cluster time advances, old outcomes are removed, and the audit grows.
fn is_of_time(change: &Change) -> bool {
    let (Change::Put(table, ..) | Change::Delete(table, _) | Change::DeleteRange(table, _)) = change;
    [tables::TOTALS, tables::COMMANDS, tables::AUDIT].contains(table)
}

/// Returns true if only the bytes that a tenant has added to the audit change.
fn is_of_allowance(rows: &ScratchKv, change: &Change) -> bool {
    let Change::Put(tables::TENANTS, key, new) = change else { return false };
    let rest = |row: &[u8]| {
        wire::TenantRow::decode(row).map(|row| wire::TenantRow { audit_usage: None, ..row }).ok()
    };
    rows.get(tables::TENANTS, key).ok().flatten().is_some_and(|old| rest(&old) == rest(new))
}

/// The queries of nodes and operators.
fn ask(machine: &MetaState, rows: &ScratchKv, draws: &Stream) -> Result<(), Error> {
    let limit = [0, 1, 3, 1_000][draws.index(4)];
    for node in machine.map().nodes().keys() {
        let (take, mut cursors) =
            (wire::TakeWork { node: node.0, limit, waiting: Vec::new() }, Cursors::default());
        for _ in 0..PAGES {
            assign_work(machine, rows, &take, &mut cursors, Batching::Off, Attendance::AllVoters)?;
        }
    }
    let nodes: Vec<&Node> = machine.map().nodes().values().collect();
    if let Some(node) = draws.pick(&nodes) {
        let disks = machine.map().disks().keys().copied();
        let heard = ReportedDisks {
            serving: disks.filter(|_| !draws.chance(SILENT_PPM)).collect(),
            ..ReportedDisks::default()
        };
        for daemons in [Daemons::Node(node.id.0), Daemons::Rack(node.rack.to_string())] {
            // Two sites may have a rack of the same name.
            if let Ok(stopped) = maintenance::nodes_meant(machine, &daemons) {
                can_stop::obstacles(machine, rows, &stopped, &heard)?;
            }
        }
    }
    status::get_status(machine, rows).map(drop)
}
