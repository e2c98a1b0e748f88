//! Tests of questions to the replicated state while entries are applied.

use env::{KeyRange, KvRead, Order};
use state::db::tables;
use state::tenants::{self};

use super::on_server;
use super::snapshot::{create_tenant, populated};

/// Entries are applied while a question is still being answered. The question sees memory and rows as they were when it began.
#[test]
fn questions_hold_nobody_up() {
    on_server(1, async |server| {
        let state = populated(&server, 3).await;
        let replica = state.replica();
        replica.read(|state, kv| {
            replica.apply(vec![create_tenant(4)]).expect("applied");
            let rows = kv.scan(tables::TENANTS, &KeyRange::all(), Order::Ascending, 10).expect("a scan");
            assert_eq!(rows.len(), 3, "rows");
            assert!(state.tenant("tenant-4").is_err(), "memory");
        });
        assert!(replica.read_memory(|state| state.tenant("tenant-4").is_ok()));
    });
}

/// A question on another thread sees memory and rows after the same entry, although the store is written before the memory.
#[test]
#[allow(clippy::disallowed_methods, reason = "the simulator never interrupts a task")]
fn memory_and_rows_agree_beside_writes() {
    const TENANTS: usize = 500;
    on_server(1, async |server| {
        let state = populated(&server, 0).await;
        let replica = state.replica();
        let count = || {
            replica.read(|state, kv| {
                let rows =
                    kv.scan(tables::TENANTS, &KeyRange::all(), Order::Ascending, TENANTS).expect("a scan");
                assert_eq!(tenants::list::list_tenants(state).expect("a list").tenants.len(), rows.len());
                rows.len()
            })
        };
        std::thread::scope(|scope| {
            scope.spawn(|| while count() < TENANTS {});
            for index in 1..=TENANTS as u64 {
                replica.apply(vec![create_tenant(index)]).expect("applied");
            }
        });
    });
}
