//! A hunt recodes its extents, in the place of the leader and of the nodes.

use meta::state::db::tables;
use placement::{Group, to_placement};
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::{ExtentId, Level, Timestamp, wire};

use super::Journey;
use crate::model::draw::disks;
use crate::model::{Checked, message};
use crate::world::cluster::PROFILE;

const TO: &str = "recoded";

impl Journey<'_> {
    /// Orders a recoding, swaps some extents, and releases some of these. Any of these commands may be refused.
    pub(super) fn recode(&mut self) -> Checked {
        self.replica.has_model = false;
        self.submit(disks::profile(&self.draw(), TO))?;
        self.submit(self.draw().signed(Change::Recode(message!(Recode {
            from: PROFILE,
            to: TO,
            may_weaken: true
        }))))?;
        for _ in 0..4 {
            let Some(swap) = self.draw_swap() else { break };
            self.propose(swap)?;
            let due_ms = self.replica.machine.retention_time().as_millis();
            let release = message!(ReleaseExtents { batch: self.replica.index, due_ms });
            if self.draws.chance(500_000) {
                self.submit(Action::NoteKeptBackups(message!(NoteKeptBackups { oldest_index: u64::MAX })))?;
            }
            self.propose(Action::ReleaseExtents(release))?;
        }
        // A leader keeps a change out of the log until all servers can read it.
        if self.replica.machine.level() < Level::CORRECTIONS {
            return Ok(());
        }
        let task = self.replica.machine.task_rows().active().find(|task| task.recoding.is_some());
        let keep = message!(KeepOld { task: task.map_or(0, |task| task.id), keep_ms: 1_000_u64 });
        self.submit(self.draw().signed(Change::KeepOld(keep)))?;
        Ok(())
    }

    fn draw_swap(&self) -> Option<Action> {
        let draw = self.draw();
        let map = self.replica.machine.map();
        let task = self.replica.machine.task_rows().active().find(|task| task.recoding.is_some())?.id;
        let (key, value) = draw.any(self.replica.rows.rows(tables::EXTENTS).into_iter())?;
        let (group, id) = tables::extent_of(&key).ok()?;
        let length = wire::ExtentRow::decode(value).ok()?.length;
        let is_new = |group: &&Group| map.profiles()[&group.profile].name().as_str().starts_with(TO);
        let target = draw.any(map.groups().values().filter(is_new))?;
        let successor = ExtentId::of_recoding(Timestamp::from_millis(draw.now_ms), self.draws.u128());
        let swap = wire::Swap {
            old: Some(wire::ExtentRef { id: id.to_wire(), group: group.0, length }),
            new: vec![wire::ExtentRef { id: successor.to_wire(), group: target.id.0, length }],
        };
        let placements = [map.groups().get(&group)?, target].map(|group| to_placement(map, group));
        let groups = placements.iter().flatten().map(wire::SwapGroup::from).collect();
        let sign = |identity: &str| {
            message!(Signature { holder: message!(Holder { identity }), certificate_end_ms: u64::MAX })
        };
        Some(Action::SwapExtents(wire::SwapExtents {
            swaps: wire::Swaps { task, groups, swaps: vec![swap] }.encode_to_vec().into(),
            signatures: ["node/1", "node/2"].map(sign).into(),
        }))
    }
}
