//! Planted bugs in the turns and the charges of tenants. [`ALL`](super::ALL) describes each.

use std::sync::Arc;

use env::kv::Change;
use meta::state::db::tables;
use proto::prost::Message;
use proto::wire::request::Call;
use proto::{TenantTag, wire};

use super::BugState;
use super::hardware::rewrite;
use crate::load::greedy::GREEDY;
use crate::world::cluster::Cluster;
use crate::world::oracle::is_account;

pub(super) fn reads_share_a_queue(_: &mut BugState, call: &mut Call) -> bool {
    match call {
        Call::ReadShard(read) if read.tenant_tag != 0 => {
            read.tenant_tag = TenantTag::of_text(GREEDY).0;
            true
        }
        _ => false,
    }
}

/// The rows and the accounts still agree with each other, so the product's own recount finds nothing.
pub(super) fn replies_uncharged(cluster: &Arc<Cluster>) {
    rewrite(cluster, |store, change| match change {
        Change::Put(tables::COMMANDS, key, value) if store.starts_with("state-") => {
            let row = wire::CommandRow { payer: 0, ..Message::decode(value).unwrap_or_default() };
            vec![Change::Put(tables::COMMANDS, key, row.encode_to_vec().into())]
        }
        Change::Put(table, key, value) if store.starts_with("state-") && is_account(table, &key) => {
            let account = wire::Charges { reply_bytes: 0, ..Message::decode(value).unwrap_or_default() };
            if account == wire::Charges::default() {
                vec![Change::Delete(table, key)]
            } else {
                vec![Change::Put(table, key, account.encode_to_vec().into())]
            }
        }
        change => vec![change],
    });
}
