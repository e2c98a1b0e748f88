//! The changes that a bug makes to written data.

use env::{AlignedBuf, Write};

use super::{Bug, Plant, Wrote};
use crate::record::{
    Body, PAGE_BYTES, PageAddress, Record, SegmentHeader, SegmentId, Tombstone, decode_tombstones,
    encode_tombstones,
};

impl Plant {
    /// Splits writes, so that each has one page or one record.
    pub(super) fn split(&self, segment: SegmentId, batch: Vec<Write>) -> Vec<Write> {
        batch.into_iter().flat_map(|write| self.split_one(segment, write)).collect()
    }

    fn split_one(&self, segment: SegmentId, write: Write) -> Vec<Write> {
        if write.offset == 0 {
            return vec![write];
        }
        let (mut parts, mut rest, mut offset) = (Vec::new(), write.buf.as_capacity_slice(), write.offset);
        while !rest.is_empty() {
            let bytes = self.decode(segment, offset, rest).bytes();
            let (part, after) = rest.split_at(usize::try_from(bytes).unwrap());
            parts.push(Write { offset, buf: AlignedBuf::copy_of(part) });
            (rest, offset) = (after, offset + bytes);
        }
        parts
    }

    /// The write in place of this page or record; none when it is lost.
    pub(super) fn rewritten(&self, segment: SegmentId, mut write: Write) -> Option<Write> {
        if write.offset == 0 {
            self.rewrite_header(&mut write);
            return Some(write);
        }
        let record = self.decode(segment, write.offset, write.buf.as_slice());
        let rewritten = self.record(record, &mut write)?;
        rewritten.encode(&self.identity, write.buf.as_mut_slice());
        Some(write)
    }

    /// The kind of a batch, which the next flush needs.
    pub(super) fn sort(&self, segment: SegmentId, batch: &[Write]) -> Option<Wrote> {
        let last = batch.last()?;
        if last.offset == 0 {
            let header = SegmentHeader::decode(&self.identity, last.buf.as_slice()).unwrap();
            let is_freed = header.incarnation > 1;
            return Some(if is_freed { Wrote::FreedHeader } else { Wrote::Header });
        }
        let are_copies = batch.iter().any(|write| {
            let record = self.decode(segment, write.offset, write.buf.as_slice());
            matches!(&record.body, Body::Shard(meta) if meta.from.is_some())
        });
        Some(Wrote::Records { last: last.offset, are_copies })
    }

    fn decode(&self, segment: SegmentId, offset: u64, bytes: &[u8]) -> Record {
        let page = &bytes[..PAGE_BYTES];
        let incarnation = u64::from_le_bytes(page[64..72].try_into().unwrap());
        Record::decode(&self.identity, &PageAddress { segment, incarnation, offset }, page).unwrap()
    }

    fn rewrite_header(&self, write: &mut Write) {
        let mut header = SegmentHeader::decode(&self.identity, write.buf.as_slice()).unwrap();
        match self.bug {
            Some(Bug::IncarnationKept) if header.incarnation > 1 => header.incarnation -= 1,
            Some(Bug::DurableUnknown) => header.durable_to = 0,
            Some(Bug::SequencesReused) => header.durable_to = self.reused(header.durable_to),
            _ => return,
        }
        write.buf = header.encode(&self.identity);
    }

    fn record(&self, mut record: Record, write: &mut Write) -> Option<Record> {
        match self.bug {
            Some(Bug::DurableTooHigh) => record.durable_to = record.sequence - 1,
            Some(Bug::DurableUnknown) => record.durable_to = 0,
            Some(Bug::SequencesReused) => self.reuse(&mut record, write),
            _ => {}
        }
        match &mut record.body {
            Body::Shard(meta) if meta.from.is_some() => match self.bug {
                Some(Bug::CopiesCreatedEarly) => meta.created = 1,
                Some(Bug::CopiesWithoutSource) => meta.from = None,
                Some(Bug::CopiesBlank) => write.buf.as_mut_slice()[PAGE_BYTES..].fill(0),
                _ => {}
            },
            Body::Shard(_) | Body::Pack(_) => {}
            Body::Tombstones { .. } => match self.bug {
                Some(Bug::TombstonesLost) => return None,
                Some(Bug::TombstonesMisplaced) => {
                    rewrite_tombstones(&mut record, write, |of, _| of.incarnation += 1);
                }
                Some(Bug::TombstonesRenewed) => {
                    rewrite_tombstones(&mut record, write, |of, sequence| of.sequence = sequence);
                }
                _ => {}
            },
            Body::Seal { next, .. } => match self.bug {
                Some(Bug::SealsAstray) => next.0 += 1,
                Some(Bug::SealsLost) => return None,
                _ => {}
            },
        }
        Some(record)
    }

    fn reuse(&self, record: &mut Record, write: &mut Write) {
        let first = (record.sequence, record.previous);
        let mut memory = self.memory();
        // Records that are written before that are repeated writes of old records.
        if memory.is_open {
            memory.sequences.get_or_insert(first);
        }
        drop(memory);
        record.sequence = self.reused(record.sequence);
        record.previous = self.reused(record.previous);
        record.durable_to = self.reused(record.durable_to);
        match &mut record.body {
            Body::Shard(meta) => meta.created = self.reused(meta.created),
            Body::Tombstones { .. } => {
                rewrite_tombstones(record, write, |of, _| of.sequence = self.reused(of.sequence));
            }
            Body::Pack(_) | Body::Seal { .. } => {}
        }
    }

    /// The sequence in place of one that the store has assigned since it was opened. The result is as if no record
    /// had ever been written after the end that the store found.
    pub(super) fn reused(&self, sequence: u64) -> u64 {
        match self.memory().sequences {
            Some((first, last)) if sequence >= first => last + 1 + (sequence - first),
            _ => sequence,
        }
    }
}

/// Changes each tombstone. `change` also gets the sequence of the record.
fn rewrite_tombstones(record: &mut Record, write: &mut Write, change: impl Fn(&mut Tombstone, u64)) {
    let Body::Tombstones { count, payload_crc } = &mut record.body else { return };
    let payload = &mut write.buf.as_mut_slice()[PAGE_BYTES..];
    let mut tombstones = decode_tombstones(payload, *count, *payload_crc).unwrap();
    tombstones.iter_mut().for_each(|tombstone| change(tombstone, record.sequence));
    *payload_crc = encode_tombstones(&tombstones, payload);
}
