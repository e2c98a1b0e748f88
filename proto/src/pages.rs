//! Checks and joins pages. A server that knows no pages sends everything as the only page.

use std::collections::BTreeSet;

use crate::{InvalidInput, wire};

impl wire::ListGroupExtentsReply {
    /// Returns the page if a listing can go on from it. Callers take an extent that a listing lacks for a deleted one.
    ///
    /// # Errors
    ///
    /// When the page is empty and is not the last.
    pub fn checked(self) -> Result<Self, InvalidInput> {
        if self.more && self.extents.is_empty() {
            return Err(InvalidInput::new("a page of no extents is not the last"));
        }
        Ok(self)
    }
}

impl wire::GetMap {
    /// The request for the first page.
    pub fn first_page() -> Self {
        Self { page: Some(wire::MapPage::default()) }
    }
}

impl wire::Map {
    /// Adds a later page. The map keeps the version of its first page.
    pub fn add_page(&mut self, page: Self) {
        self.groups.extend(page.groups);
        self.disks.extend(page.disks);
        self.nodes.extend(page.nodes);
        self.profiles.extend(page.profiles);
    }
}

impl wire::GetStatus {
    /// The request for the first page.
    pub fn first_page() -> Self {
        Self { after_disk: Some(0) }
    }
}

impl wire::DiskHistory {
    /// The events since an operator has last cleared the warnings, the oldest first.
    pub fn open_events(&self) -> &[wire::DiskEvent] {
        let cleared = self.events.iter().rposition(|event| event.kind() == wire::DiskEventKind::Cleared);
        &self.events[cleared.map_or(0, |at| at + 1)..]
    }
}

impl wire::DiskStatus {
    /// The device of the disk, or the one on which it was last seen.
    pub fn device(&self) -> Option<&wire::Device> {
        let noted = self.history.as_ref().and_then(|history| history.device.as_ref());
        noted.or(self.report.as_ref().and_then(|report| report.device.as_ref()))
    }

    /// The bay of that device.
    pub fn bay(&self) -> Option<&wire::Bay> {
        self.device()?.bay.as_ref()
    }
}

impl wire::MemberStatus {
    /// Whether the server's address has the same host as this `host:port`.
    pub fn is_on_host_of(&self, address: &str) -> bool {
        let own = self.member.as_ref().and_then(|member| member.address.rsplit_once(':'));
        match (own, address.rsplit_once(':')) {
            (Some((own, _)), Some((other, _))) => own.eq_ignore_ascii_case(other),
            _ => false,
        }
    }
}

impl wire::GetStatusReply {
    /// The nodes in maintenance.
    pub fn maintenance(&self) -> &[wire::Maintenance] {
        self.upkeep.as_ref().map_or(&[], |upkeep| &upkeep.maintenance)
    }

    /// The maintenance of a node, if it has one.
    pub fn maintenance_of(&self, node: u32) -> Option<&wire::Maintenance> {
        self.maintenance().iter().find(|row| row.node == node)
    }

    /// The request for the disks that are still missing; `None` when the status is complete.
    pub fn next_page(&self) -> Option<wire::GetStatus> {
        let last = self.disks.last().filter(|_| self.more_disks)?.disk.as_ref()?;
        Some(wire::GetStatus { after_disk: Some(last.id) })
    }

    /// Adds a later page. Disks of nodes that were registered after the first page are left out.
    pub fn add_page(&mut self, page: Self) {
        let nodes: BTreeSet<u32> =
            self.nodes.iter().filter_map(|status| Some(status.node.as_ref()?.id)).collect();
        let is_known =
            |status: &wire::DiskStatus| status.disk.as_ref().is_some_and(|disk| nodes.contains(&disk.node));
        let before = self.disks.len();
        self.disks.extend(page.disks.into_iter().filter(is_known));
        self.more_disks = page.more_disks && self.disks.len() > before;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the last page of extents may be empty.
    #[test]
    fn an_empty_page_is_the_last() {
        let page = |extents, more| {
            let extents = vec![wire::Extent::default(); extents];
            wire::ListGroupExtentsReply { extents, more, ..Default::default() }.checked().is_ok()
        };
        assert_eq!([page(0, false), page(1, true), page(0, true)], [true, true, false]);
    }
}
