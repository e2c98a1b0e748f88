//! Records a sample of the requests on the network, so that they can be repeated later.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::wire;
use proto::wire::request::Call;
use simhost::net::Sent;
use simhost::{HostId, Stream};

use crate::world::traffic::places::Places;

/// Number of recorded requests of each kind. Beyond that, a new request replaces a random old one.
const KEPT: usize = 48;
/// The most writes whose payload has not arrived completely.
const COMING_MAX: usize = 128;

/// A recorded request.
#[derive(Clone, Debug)]
pub(crate) struct Recorded {
    /// The request.
    pub(crate) call: Call,
    /// The payload.
    pub(crate) payload: Vec<Bytes>,
    /// The host that received the request.
    pub(crate) to: HostId,
}

/// The recorded requests.
pub(crate) struct Recorder {
    draws: Stream,
    writes: Vec<Recorded>,
    commands: Vec<Recorded>,
    reports: Vec<Recorded>,
    /// Writes whose payload is still arriving, by connection and stream, with the number of missing bytes.
    coming: BTreeMap<(u64, u64), (Recorded, u64)>,
}

impl Recorder {
    /// Creates an empty recorder.
    pub(crate) fn new(draws: Stream) -> Self {
        Self { draws, writes: Vec::new(), commands: Vec::new(), reports: Vec::new(), coming: BTreeMap::new() }
    }

    /// Records a request with `payload_bytes` of payload.
    pub(crate) fn request(&mut self, sent: Sent<'_>, call: &Call, payload_bytes: u64) {
        let recorded = || Recorded { call: call.clone(), payload: Vec::new(), to: sent.to };
        match call {
            Call::WriteShard(_) => {
                self.coming.insert((sent.connection, sent.stream), (recorded(), payload_bytes));
                if self.coming.len() > COMING_MAX {
                    // Drops a write of the oldest connection, whose remaining payload may never arrive.
                    self.coming.pop_first();
                }
            }
            Call::CommitObject(_) | Call::DeleteObject(_) => {
                keep(&self.draws, &mut self.commands, recorded())
            }
            Call::ReportWork(_) => keep(&self.draws, &mut self.reports, recorded()),
            _ => {}
        }
    }

    /// Records a completion or a copy that the server `to` has carried out. One that was refused might succeed later, which the
    /// model of the gateway does not expect.
    pub(crate) fn carried_out(&mut self, to: HostId, call: &Call) {
        if matches!(call, Call::CompleteUpload(_) | Call::CopyObject(_)) {
            keep(&self.draws, &mut self.commands, Recorded { call: call.clone(), payload: Vec::new(), to });
        }
    }

    /// Records a piece of payload.
    pub(crate) fn payload(&mut self, sent: Sent<'_>) {
        let at = (sent.connection, sent.stream);
        let Some((write, left)) = self.coming.get_mut(&at) else { return };
        // The sender's buffer may count against its memory for as long as it lives.
        write.payload.push(Bytes::copy_from_slice(sent.bytes));
        *left = left.saturating_sub(u64::try_from(sent.bytes.len()).unwrap_or(u64::MAX));
        if *left == 0
            && let Some((write, _)) = self.coming.remove(&at)
        {
            keep(&self.draws, &mut self.writes, write);
        }
    }

    /// The group of a random recorded write.
    pub(crate) fn written(&self, draws: &Stream) -> Option<u32> {
        match &draws.pick(&self.writes)?.call {
            Call::WriteShard(write) => write.shard.as_ref().map(|shard| shard.group),
            _ => None,
        }
    }

    /// Returns up to `most` outdated requests, for one group or for any. Without a group, all commands are included,
    /// because they may be outdated for other reasons than the epochs of their groups.
    pub(crate) fn old(
        &self,
        draws: &Stream,
        places: &Places,
        group: Option<u32>,
        most: usize,
    ) -> Vec<Recorded> {
        let is_old = |of: u32, epoch: u64| {
            group.is_none_or(|group| group == of) && places.newest(of).is_some_and(|newest| epoch < newest)
        };
        let writes = self.writes.iter().filter(|write| match &write.call {
            Call::WriteShard(call) => {
                call.shard.as_ref().is_some_and(|shard| is_old(shard.group, call.epoch))
            }
            _ => false,
        });
        let commands = self.commands.iter().filter(|command| match &command.call {
            Call::CommitObject(commit) => {
                group.is_none() || commit.extents.iter().any(|extent| is_old(extent.group, extent.epoch))
            }
            _ => group.is_none(),
        });
        let reports = self.reports.iter().filter_map(|report| {
            let Call::ReportWork(call) = &report.call else { return None };
            let old = old_part(call, |of, slot, epoch| {
                let since = usize::try_from(slot).ok().and_then(|slot| Some(places.now(of).get(slot)?.since));
                is_old(of, epoch) && since.is_some_and(|since| epoch < since)
            })?;
            Some(Recorded { call: Call::ReportWork(old), ..report.clone() })
        });
        let mut all: Vec<Recorded> = writes.chain(commands).cloned().chain(reports).collect();
        draws.shuffle(&mut all);
        all.truncate(most);
        all
    }
}

fn keep(draws: &Stream, kept: &mut Vec<Recorded>, new: Recorded) {
    if kept.len() < KEPT {
        kept.push(new);
    } else if let Some(place) = kept.get_mut(draws.index(KEPT)) {
        *place = new;
    }
}

/// The part of a report that concerns slots that have moved since. Reports without an epoch are skipped, because they
/// cannot be distinguished from present ones.
fn old_part(report: &wire::ReportWork, is_old: impl Fn(u32, u32, u64) -> bool) -> Option<wire::ReportWork> {
    let slot = |item: &&wire::SlotFilled| is_old(item.group, item.slot, item.epoch);
    let filled: Vec<_> = report.filled.iter().filter(slot).cloned().collect();
    let whole = report.rebuilt.iter().filter(|item| is_old(item.group, item.slot, item.epoch));
    let rebuilt: Vec<_> = whole.cloned().collect();
    let whole = report.dropped.iter().filter(|item| item.extent.is_empty());
    let dropped: Vec<_> = whole.filter(|item| is_old(item.group, item.slot, item.epoch)).cloned().collect();
    let any = !filled.is_empty() || !rebuilt.is_empty() || !dropped.is_empty();
    any.then(|| wire::ReportWork { node: report.node, filled, rebuilt, dropped, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the outdated part of a report is repeated. A report without an outdated part is not repeated.
    #[test]
    fn reports_are_cut() {
        let filled = |slot| wire::SlotFilled { slot, ..Default::default() };
        let report = wire::ReportWork { node: 3, filled: vec![filled(0), filled(1)], ..Default::default() };
        let cut = old_part(&report, |_, slot, _| slot == 1);
        assert_eq!(cut, Some(wire::ReportWork { node: 3, filled: vec![filled(1)], ..Default::default() }));
        assert_eq!(old_part(&report, |_, _, _| false), None);
    }

    /// The memory is limited, and the entry that it drops is not always the newest.
    #[test]
    fn memory_is_bounded() {
        let (draws, mut kept) = (Stream::new(1), Vec::new());
        for number in 0..1_000 {
            let call = Call::DeleteObject(wire::DeleteObject { key: vec![1].into(), ..Default::default() });
            keep(&draws, &mut kept, Recorded { call, payload: Vec::new(), to: HostId(number) });
        }
        assert_eq!(kept.len(), KEPT);
        assert!(kept.iter().any(|recorded| recorded.to.0 > 900));
    }
}
