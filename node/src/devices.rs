//! Follows the devices of the node's disks, for the heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::disk::Hardware;
use env::{Clock, DaemonEnv, Lock};
use proto::{DiskId, wire};

use crate::node::Node;

/// The last reading of each disk that serves.
#[derive(Default)]
pub(crate) struct Devices(Lock<BTreeMap<DiskId, Hardware>>);

impl Devices {
    /// Whether the disk's device is known to be a hard disk.
    pub(crate) fn is_rotating(&self, disk: DiskId) -> bool {
        let devices = self.0.lock();
        devices
            .get(&disk)
            .and_then(|hardware| hardware.device.as_ref())
            .is_some_and(|device| device.is_rotating)
    }

    /// Adds the device of its disk to a report.
    pub(crate) fn complete(&self, report: &mut wire::DiskReport) {
        let Hardware { device, smart } = self.0.lock().get(&DiskId(report.disk)).cloned().unwrap_or_default();
        (report.device, report.smart) = (device, smart);
    }
}

/// Reads the devices until dropped: a new disk after the next heartbeat, and each other one at the interval of `disk_retry`.
pub(crate) async fn follow<E: DaemonEnv>(node: Arc<Node<E>>) {
    let clock = node.env.clock();
    let mut due = clock.now();
    loop {
        let is_due = clock.now() >= due;
        if is_due {
            due = clock.now().after(node.options.disk_retry);
        }
        for (disk, store) in (0..node.options.disks.len()).filter_map(|place| node.disks.serving(place)) {
            if is_due || !node.devices.0.lock().contains_key(&disk) {
                let hardware = store.hardware().await;
                node.devices.0.lock().insert(disk, hardware);
            }
        }
        node.devices.0.lock().retain(|disk, _| node.disks.store(*disk).is_some());
        clock.sleep(node.options.heartbeat).await;
    }
}
