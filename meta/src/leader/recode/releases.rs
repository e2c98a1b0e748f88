//! Finds the batches whose old extents may go. They also go after their task was cancelled.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KvRead, Order};
use proto::wire;
use proto::wire::command::Action;
use state::Result;
use state::db::tables as t;
use state::db::tx::decode;
use state::features::recode;
use state::map::swaps::all_releases;
use state::map::tasks::Task;

use super::Round;

/// The position in the queue of releases. The search passes a batch that has to wait, and starts over at the first one that is not due.
#[derive(Default)]
pub(super) struct Releases {
    after: Option<Bytes>,
    /// The position of a second search. A shortened time does not change the order of the queue, so such batches may be anywhere.
    shortened_after: Option<Bytes>,
    /// By task: the first obstacle since the search has started over.
    obstacles: BTreeMap<u32, String>,
}

impl Releases {
    pub(super) fn next<R>(&mut self, round: &Round<'_, R>) -> Result<Vec<Action>> {
        let Round { state, kv, wall, limits, .. } = *round;
        let range = match self.after.take() {
            Some(after) => all_releases().after(&after),
            None => {
                self.obstacles.clear();
                all_releases()
            }
        };
        let mut commands = Vec::new();
        for (place, (key, value)) in
            (1..).zip(kv.scan(t::SWAPS, &range, Order::Ascending, limits.releases_max)?)
        {
            let release: wire::ReleaseExtents = decode(t::SWAPS, value)?;
            self.judge(round, release, &mut commands)?;
            if place == limits.releases_max && release.due_ms <= state.retention_time_at(wall).as_millis() {
                self.after = Some(key);
            }
        }
        self.search_shortened(round, &mut commands)?;
        Ok(commands)
    }

    fn search_shortened<R>(&mut self, round: &Round<'_, R>, commands: &mut Vec<Action>) -> Result<()> {
        let now_ms = round.state.retention_time_at(round.wall).as_millis();
        if round.state.upkeep().keep_old.iter().all(|row| now_ms < row.due_ms) {
            return Ok(());
        }
        let range = match self.shortened_after.take() {
            Some(after) => all_releases().after(&after),
            None => all_releases(),
        };
        let limits = round.limits;
        let mut found = 0;
        for (place, (key, value)) in
            (1..).zip(round.kv.scan(t::SWAPS, &range, Order::Ascending, limits.searched_releases_max)?)
        {
            let release: wire::ReleaseExtents = decode(t::SWAPS, value)?;
            let is_shortened = now_ms < release.due_ms && recode::due_ms(round.state, &release) <= now_ms;
            if is_shortened && !commands.contains(&Action::ReleaseExtents(release)) {
                self.judge(round, release, commands)?;
                found += 1;
            }
            if found == limits.releases_max || place == limits.searched_releases_max {
                self.shortened_after = Some(key);
                break;
            }
        }
        Ok(())
    }

    /// Adds the command that releases a batch, or notes why the batch stays.
    fn judge<R>(
        &mut self,
        round: &Round<'_, R>,
        release: wire::ReleaseExtents,
        commands: &mut Vec<Action>,
    ) -> Result<()> {
        // Drops that cannot be confirmed would hold up other drops.
        let absence = round
            .absent_voter
            .map(|id| format!("metadata server {id} has to confirm that the old shards may go"));
        match recode::obstacle_to_release(round.state, round.kv, &release, round.wall)?.or(absence) {
            Some(reason) => _ = self.obstacles.entry(release.task).or_insert(reason),
            None => commands.push(Action::ReleaseExtents(release)),
        }
        Ok(())
    }

    /// Why the old extents of a task stay, or else those before them in the queue.
    pub(super) fn obstacle(&self, task: &Task) -> Option<String> {
        if !task.keeps_old_extents() {
            return None;
        }
        self.obstacles.get(&task.id.0).or(self.obstacles.values().next()).cloned()
    }
}

/// Whether the queue has a batch.
pub(super) fn exist(kv: &dyn KvRead) -> Result<bool> {
    Ok(!kv.scan(t::SWAPS, &all_releases(), Order::Ascending, 1)?.is_empty())
}
