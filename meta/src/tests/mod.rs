//! Tests of the leader's decisions, together with the state that they change.

#[macro_use]
#[path = "../../state/src/tests/cluster/mod.rs"]
mod cluster;

mod can_stop;
mod growth;
mod maps;
mod model;
mod repair;
mod replacements;
mod room;
mod tasks;

use bytes::Bytes;
use cluster::kv::TestKv;
use cluster::*;
use placement::Health;
use proto::{ErrorCode, NodeId, Timestamp, wire};
use state::MetaState;
use state::db::pending::Pending;
use state::db::tables;
use state::features::open_put::{OpenOptions, Opened, open_put};
use state::map::work::assign::{self};
use std::collections::BTreeSet;
use wire::command::Action;
use wire::outcome::Outcome;
