//! Reads the file of a backup.

use bytes::Bytes;
use client::Source;
use env::Kvs;
use meta::raft::Restore;
use proto::wire;
use proto::wire::backup_frame::Content;

use crate::format::{FRAME_BYTES_MAX, Frames, PREAMBLE_BYTES};
use crate::{BackupKey, Error, invalid};

/// A file whose head was read.
pub struct Reader<S> {
    input: Input<S>,
    frames: Frames,
    head: wire::BackupHead,
}

impl<S: Source> Reader<S> {
    /// Reads the head of the file.
    ///
    /// # Errors
    ///
    /// When the file is no backup under this key.
    pub async fn open(source: S, key: &BackupKey) -> Result<Self, Error> {
        let mut input = Input { source, rest: Bytes::new() };
        let mut frames = Frames::new(key, &input.take(PREAMBLE_BYTES).await?)?;
        match frames.open(input.frame().await?)? {
            Content::Head(head) => Ok(Self { input, frames, head }),
            _ => Err(invalid("it has no head")),
        }
    }

    /// The state that the backup has.
    pub fn head(&self) -> &wire::BackupHead {
        &self.head
    }

    /// Reads the whole file, and checks that it continues a chain that reaches up to the entry `covered`. Returns the entry up to
    /// which the chain reaches with it.
    ///
    /// # Errors
    ///
    /// When the file is damaged, or an earlier one is missing.
    pub async fn check(mut self, covered: u64) -> Result<u64, Error> {
        self.check_follows(covered)?;
        while self.next_page().await?.is_some() {}
        Ok(covered.max(self.head.index))
    }

    fn check_follows(&self, covered: u64) -> Result<(), Error> {
        let after = self.head.after_index;
        if after > covered {
            return Err(invalid(format!("the backup before it, up to entry {after}, is missing")));
        }
        Ok(())
    }

    /// Adds the backup to a restore that has the earlier backups of its chain. Then checks that the counters of the state are
    /// those that the cluster had.
    ///
    /// # Errors
    ///
    /// When the file is damaged, or does not follow the earlier ones. Then the restore must not be finished.
    pub async fn restore_into<K: Kvs>(mut self, restore: &mut Restore<K>) -> Result<(), Error> {
        if self.head.after_index > 0 {
            self.check_follows(restore.next_unread()?.saturating_sub(1))?;
        }
        while let Some(page) = self.next_page().await? {
            restore.add(page)?;
        }
        let is_whole = restore.next_index()? == restore.next_unread()?;
        let is_same = match restore.next_unread()?.checked_sub(1) {
            Some(last) if last == self.head.index && is_whole => {
                // A `clusterctl` of 0.2.0 drops the fields of the head that it does not know.
                let known = |totals| wire::Totals { moved_to_ms: 0, ..totals };
                let restored = restore.replica()?.read_memory(|state| state.totals().clone());
                Some(known(restored)) == self.head.totals.map(known)
            }
            // Two backups ran at once, and the other one got further; or the restore has ended before an entry.
            last => last >= Some(self.head.index),
        };
        if is_same { Ok(()) } else { Err(invalid("it leads to another state than the cluster had")) }
    }

    async fn next_page(&mut self) -> Result<Option<wire::BackupPage>, Error> {
        match self.frames.open(self.input.frame().await?)? {
            Content::Page(page) => Ok(Some(page)),
            Content::End(_) => Ok(None),
            Content::Head(_) => Err(invalid("it has a second head")),
        }
    }
}

struct Input<S> {
    source: S,
    rest: Bytes,
}

impl<S: Source> Input<S> {
    async fn frame(&mut self) -> Result<Vec<u8>, Error> {
        let length =
            self.take(size_of::<u32>()).await?.first_chunk().map(|bytes| u32::from_le_bytes(*bytes) as usize);
        let length = length.filter(|length| *length <= FRAME_BYTES_MAX);
        self.take(length.ok_or_else(|| invalid("the length of a frame is damaged"))?).await
    }

    async fn take(&mut self, length: usize) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            if self.rest.is_empty() {
                self.rest =
                    self.source.read(FRAME_BYTES_MAX).await?.ok_or_else(|| invalid("its end is missing"))?;
            }
            bytes.extend_from_slice(&self.rest.split_to(self.rest.len().min(length - bytes.len())));
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::format::preamble;

    const GOLDEN: &str = "4341444f4c454d4201000000020202020202020202020202020202020202020202020202020202020202020216000000b52c1467427a389bea5c\
        7ee8ef8427dd7c551eca4eb91d00000096cfcebe3f51386e110d0103a0200d38230b3ab22fd802b17d54bd9ae1120000006b8c277ca955a80e14109654\
        94739472d9e4";

    fn key(digit: &str) -> BackupKey {
        digit.repeat(64).parse().unwrap()
    }

    fn page() -> wire::BackupPage {
        wire::BackupPage {
            rows: vec![wire::SnapshotRow { table: "t".into(), key: "k".into(), value: "v".into() }],
            entries: vec![],
        }
    }

    /// The preamble, and the frames of a head, a page and an end.
    fn pieces() -> Vec<Bytes> {
        let mut frames = Frames::new(&key("1"), &preamble([2; 32])).unwrap();
        let head = wire::BackupHead { index: 9, time_ms: 5, ..Default::default() };
        let contents = [Content::Head(head), Content::Page(page()), Content::End(Bytes::new())];
        [preamble([2; 32])].into_iter().chain(contents.map(|content| frames.seal(content).unwrap())).collect()
    }

    fn read(file: Vec<u8>, key: &BackupKey) -> Result<(u64, Vec<wire::BackupPage>), String> {
        let reading = async {
            let (mut reader, mut pages) = (Reader::open(Bytes::from(file), key).await?, Vec::new());
            while let Some(page) = reader.next_page().await? {
                pages.push(page);
            }
            Ok((reader.head.index, pages))
        };
        reading.now_or_never().unwrap().map_err(|error: Error| error.to_string())
    }

    /// These bytes are the format.
    #[test]
    fn golden_file() {
        assert_eq!(format!("{:x}", Bytes::from(pieces().concat())), GOLDEN);
        assert_eq!(read(proto::text::from_hex(GOLDEN).unwrap(), &key("1")), Ok((9, vec![page()])));
    }

    /// Every changed bit, every cut, a missing or repeated frame and another key are noticed.
    #[test]
    fn damage_is_noticed() {
        let (pieces, file) = (pieces(), pieces().concat());
        for bit in 0..file.len() * 8 {
            let mut changed = file.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(read(changed, &key("1")).is_err(), "bit {bit}");
        }
        for end in 0..file.len() {
            assert_eq!(read(file[..end].to_vec(), &key("1")), Err("its end is missing".to_owned()));
        }
        for order in [&[0, 1, 3][..], &[0, 1, 2, 2, 3]] {
            assert!(
                read(order.iter().flat_map(|piece| pieces[*piece].to_vec()).collect(), &key("1")).is_err()
            );
        }
        assert!(read(file, &key("2")).unwrap_err().contains("another key"));
    }

    /// The check of a chain notices a missing file before this one, and a missing end.
    #[test]
    fn broken_chains_are_noticed() {
        let mut frames = Frames::new(&key("1"), &preamble([2; 32])).unwrap();
        let head = wire::BackupHead { after_index: 5, index: 9, ..Default::default() };
        let contents = [Content::Head(head), Content::Page(page()), Content::End(Bytes::new())];
        let sealed = contents.map(|content| frames.seal(content).unwrap()).concat();
        let file = Bytes::from([&preamble([2; 32])[..], &sealed].concat());
        let check = |file: Bytes, covered| {
            let checking = async { Reader::open(file, &key("1")).await?.check(covered).await };
            checking.now_or_never().unwrap().map_err(|error| error.to_string())
        };
        assert_eq!([5, 7, 12].map(|covered| check(file.clone(), covered)), [Ok(9), Ok(9), Ok(12)]);
        assert_eq!(check(file.clone(), 4).unwrap_err(), "the backup before it, up to entry 5, is missing");
        assert_eq!(check(file.slice(..file.len() - 1), 5).unwrap_err(), "its end is missing");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        /// Any bytes behind any beginning of a file are an error or the file's own content, never a panic.
        #[test]
        fn any_bytes_are_survived(kept in 0_usize..4, rest: Vec<u8>) {
            prop_assert!(read([pieces()[..kept].concat(), rest].concat(), &key("1")).is_err());
        }
    }
}
