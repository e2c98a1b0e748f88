//! Leads a cluster through a disaster. `docs/operators/emergencies/data-is-gone.md` is the manual, and
//! `clusterctl recover` only asks and prints.
//!
//! Each single recovery is simple, but their order is not, and disasters come in pairs. So the [`Guide`] looks at the cluster and at
//! its vault, and names the next step:
//!
//! | stage | module | finds | does |
//! | --- | --- | --- | --- |
//! | site | `site` | the cluster is a vault | takes over, without the changes of known intruders |
//! | freeze | `attack` | an alarm | freezes the tenant, and suspends the keys |
//! | hardware | `hardware` | too many disks are down | asks the operator to start or replace them |
//! | gap | `gap`, `records` | the metadata is older than the vault | repeats the lost changes, with their ids |
//! | salvage | `salvage` | the metadata was restored | takes back the puts that only the disks have |
//! | undo | `attack` | an alarm | undoes the changes of its suspects |
//! | check | `check` | | reads all versions back, and repairs the unreadable ones from the vault |
//!
//! The guide stores nothing of its own. Each step can be repeated, and sees from the cluster what is done. So another guide goes on
//! after an interruption. The result is an [`Account`].

mod account;
mod attack;
mod check;
mod gap;
mod guide;
mod hardware;
mod records;
mod salvage;
mod site;

pub use account::{Account, TenantAccount};
pub use attack::advised_undo;
pub use guide::{ByHand, Error, Guide, Next, Options, Progress, Step};
