//! Tests of the rules of the state machine, by subject.

#[macro_use]
pub(crate) mod cluster;

mod alarms;
mod allowances;
pub(crate) mod bounds;
mod charges;
mod clocks;
mod commands;
mod disguises;
mod edges;
mod every_caller;
mod garbage;
mod keys;
mod ledgers;
mod levels;
mod locks;
mod marks;
mod past;
mod portal;
mod portal_files;
mod profiles;
mod protection;
mod queries;
mod rechecks;
mod recode;
mod restores;
mod returns;
mod revocations;
mod sites;
mod thefts;
mod undo;
mod uploads;
mod versions;

use crate::MetaState;
use crate::checks::verify::verify;
use crate::db::pending::Pending;
use crate::db::tables;
use crate::features::open_put::{OpenOptions, Opened, open_put};
use crate::tests::cluster::kv::TestKv;
use bytes::Bytes;
pub(crate) use cluster::*;
use placement::Health;
use proto::{CommandId, ErrorCode, ExtentId, Level, NodeId, Timestamp, wire};
use std::collections::BTreeSet;
use wire::command::Action;
use wire::outcome::Outcome;
