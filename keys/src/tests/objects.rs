use std::ops::Range;

use proto::wire::Encryption;

use super::*;
use crate::cipher::{NotAuthentic, plain_size};

const FULL: usize = 65_536;
const PLAIN: usize = 65_520;

fn text(bytes: usize) -> Vec<u8> {
    (0..251).cycle().take(bytes).collect()
}

fn both_formats() -> [TenantKeychain; 2] {
    [keychain(), TenantKeychain::of_reply(SealingKeyRing::parse(&"01".repeat(32)).unwrap(), None)]
}

impl Object {
    /// Appends to `plain` all bytes that a client would get, also before an error.
    fn read(
        &self,
        range: Option<Range<usize>>,
        piece_bytes: usize,
        plain: &mut Vec<u8>,
    ) -> Result<(), NotAuthentic> {
        let range = range.map(|range| range.start as u64..range.end as u64);
        let mut decryptor = self.cipher.decryptor(&self.facts, self.stored.len() as u64, range)?;
        let Range { start, end } = decryptor.stored_range();
        for piece in self.stored[start.try_into().unwrap()..end.try_into().unwrap()].chunks(piece_bytes) {
            assert!(decryptor.finish().is_err());
            plain.extend_from_slice(&decryptor.push(piece)?);
        }
        decryptor.finish()
    }

    fn salvage(&self, piece_bytes: usize) -> Result<Vec<u8>, NotAuthentic> {
        let mut stream = self.cipher.stream_decryptor(0);
        let pieces: Result<Vec<_>, _> =
            self.stored.chunks(piece_bytes).map(|piece| stream.push(piece)).collect();
        Ok([pieces?.concat(), stream.finish()?.into()].concat())
    }

    fn encryption(&mut self) -> &mut Encryption {
        self.facts.encryption.as_mut().unwrap()
    }

    fn assert_refused(&self, plain: &[u8], case: usize) {
        let mut sent = Vec::new();
        assert!(self.read(None, 30_000, &mut sent).is_err() && plain.starts_with(&sent), "case {case}");
    }
}

/// The stored bytes depend neither on the pieces nor on the declared size, and decrypt with or without the metadata.
#[test]
fn streams_do_not_depend_on_pieces() {
    for keys in both_formats() {
        for size in [0, 1, PLAIN - 1, PLAIN, PLAIN + 1, FULL, 3 * PLAIN, 3 * PLAIN + 1] {
            let plain = text(size);
            let object = Object::new(&keys, &[(0, &plain)]);
            let stored = object.stored.len() as u64;
            assert_eq!(
                (object.cipher.stored_size(size as u64), plain_size(stored, &object.facts)),
                (stored, size as u64)
            );
            for (piece, max, declared) in [(999, FULL, stored), (PLAIN, 777, 0), (FULL, usize::MAX, u64::MAX)]
            {
                let pieces =
                    encrypt(Encryptor::new(&object.cipher, 0, 0..declared, true), &plain, piece, max);
                assert!(
                    pieces.concat() == object.stored && pieces.iter().all(|it| it.len() <= max),
                    "{size} {piece}"
                );
                let mut read = Vec::new();
                object.read(None, piece, &mut read).unwrap();
                assert!(read == plain && object.salvage(piece).unwrap() == plain, "{size} {piece}");
            }
        }
    }
}

/// A put gets each stripe in one piece, so it need not copy it. An import can resume at any segment.
#[test]
fn stripes_come_whole_and_streams_resume() {
    let plain = text(4 * PLAIN + 5);
    let Object { cipher, stored, .. } = Object::new(&keychain(), &[(0, &plain)]);
    let stripes = encrypt(Encryptor::new(&cipher, 0, 0..u64::MAX, true), &plain, 10_000, 2 * FULL);
    assert_eq!(stripes.iter().map(Bytes::len).collect::<Vec<_>>(), [2 * FULL, 2 * FULL, 21]);
    let first = encrypt(Encryptor::new(&cipher, 0, 0..FULL as u64, false), &plain[..PLAIN], 999, FULL);
    let rest = encrypt(Encryptor::new(&cipher, 0, FULL as u64..u64::MAX, true), &plain[PLAIN..], 999, FULL);
    assert!([first, rest].concat().concat() == stored);
}

/// Each range around the borders of segments and parts gives its plain bytes, and one byte needs only one segment.
#[test]
fn ranges_can_be_read() {
    let (plain, cut) = (text(3 * PLAIN + 9), PLAIN + 9);
    let places =
        [0, 1, 17, PLAIN - 1, PLAIN, cut - 1, cut, cut + 1, cut + PLAIN, plain.len() - 1, plain.len()];
    for keys in both_formats() {
        for parts in [&[(0, &plain[..])][..], &[(5, &plain[..cut]), (6, b""), (7, &plain[cut..]), (8, b"")]] {
            let object = Object::new(&keys, parts);
            for (from, to) in places.iter().flat_map(|from| places.map(|to| (*from, to.max(*from)))) {
                let mut read = Vec::new();
                object.read(Some(from..to), 50_001, &mut read).unwrap();
                assert!(read == plain[from..to], "{from} to {to} of {} parts", parts.len());
            }
            let one =
                object.cipher.decryptor(&object.facts, object.stored.len() as u64, Some(99_999..100_000));
            assert!(one.unwrap().stored_range().count() <= FULL);
            assert!(object.read(Some(0..plain.len() + 1), FULL, &mut Vec::new()).is_err());
        }
    }
}

/// Changed, reordered, repeated, foreign and cut segments are errors, and only right bytes come before the error.
#[test]
fn changed_segments_are_errors() {
    let plain = text(3 * PLAIN);
    let changes: [fn(&mut Vec<u8>); 11] = [
        |stored| stored[0] ^= 1,
        |stored| stored[2 * FULL - 1] ^= 1,
        |stored| stored[..2 * FULL].rotate_left(FULL),
        |stored| stored.copy_within(..FULL, FULL),
        |stored| stored.extend_from_within(2 * FULL..),
        |stored| drop(stored.drain(..FULL)),
        |stored| stored.truncate(2 * FULL),
        |stored| stored.truncate(2 * FULL + 5),
        |stored| stored.truncate(3 * FULL - 1),
        Vec::clear,
        |stored| {
            stored[..FULL].copy_from_slice(&Object::new(&keychain(), &[(5, &text(FULL))]).stored[..FULL])
        },
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut object = Object::new(&keychain(), &[(0, &plain)]);
        change(&mut object.stored);
        object.assert_refused(&plain, case);
        assert!(object.salvage(FULL).is_err(), "case {case}");
    }
}

/// Swapped and dropped parts are errors, also when the metadata was changed to fit.
#[test]
fn changed_parts_are_errors() {
    fn drop_last(object: &mut Object) {
        object.stored.truncate(19);
        object.facts.part_sizes.pop();
        object.encryption().salts.pop();
        object.encryption().plain_size = Some(3);
    }
    let changes: [fn(&mut Object); 8] = [
        |object| object.stored.rotate_left(19),
        |object| {
            object.stored.rotate_left(19);
            object.encryption().salts.reverse();
        },
        |object| object.stored.truncate(19),
        drop_last,
        |object| {
            drop_last(object);
            object.encryption().salts.clear();
        },
        |object| object.encryption().mac.clear(),
        |object| object.encryption().plain_size = Some(3),
        |object| object.facts.part_sizes = vec![PartSizes { parts: u32::MAX, size: u64::MAX }],
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut object = Object::new(&keychain(), &[(5, b"abc"), (6, b"def")]);
        change(&mut object);
        object.assert_refused(b"abcdef", case);
        assert!(object.read(Some(0..1), FULL, &mut Vec::new()).is_err(), "case {case}");
    }
}

/// A server cannot list a part under another number, size, salt or ETag for the completion.
#[test]
fn parts_are_authenticated_before_the_completion() {
    let mut part = Object::new(&keychain(), &[(5, b"abc")]);
    let key = part.cipher.parts_key.clone().unwrap();
    key.sign_part(1, 3, &mut part.facts);
    let passes =
        [(1, 3), (2, 3), (1, 4)].map(|(number, size)| key.check_part(number, size, &part.facts).is_ok());
    assert_eq!(passes, [true, false, false]);
    assert!(key.check_part(1, 3, &S3Facts { md5: md5(b"def"), ..part.facts.clone() }).is_err());
    part.encryption().salts[0] = 6;
    assert!(key.check_part(1, 3, &part.facts).is_err());
}

/// The output of `openssl enc -aes-256-ctr` freezes format 1.
#[test]
fn format_1_is_counter_mode() {
    let cipher = Cipher::new(SecretKey([7; 32]), None);
    let stored =
        |salt, bytes| hex(&encrypt(Encryptor::new(&cipher, salt, 0..0, true), &text(bytes), 19, 99).concat());
    assert_eq!(stored(0, 16), "0a4cec84e369e6d3746716d4cb602eac");
    assert_eq!(
        stored(5, 40),
        "9cea5091277780656eb154baf159cee86805c7e66bc8ba4c9cf75abc6a759dcf361b09795ca24c63"
    );
}
