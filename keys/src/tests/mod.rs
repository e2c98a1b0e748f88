//! Tests of keys and encrypted objects, with the keys of the test vectors.

mod keys;
mod objects;

use std::collections::VecDeque;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use env::Rng;
use md5::{Digest, Md5};
use proto::text::hex;
use proto::wire::{AccessKey, Grant, PartSizes, S3Facts, TenantKey};
use ring::digest::{SHA256, digest};

use crate::cipher::{Cipher, CustomerKey, Encryptor};
use crate::secret_key::SecretKey;
use crate::{SealingKeyRing, TenantKeychain};

const TENANT: &str = "dijon";

/// Gives only bytes of this value.
#[derive(Clone)]
struct Constant(u8);

impl Rng for Constant {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(self.0);
    }
}

fn md5(bytes: &[u8]) -> Bytes {
    Md5::digest(bytes).to_vec().into()
}

fn ring() -> SealingKeyRing {
    SealingKeyRing::parse(&format!("key {} {}", SecretKey([1; 32]).id(), "01".repeat(32))).unwrap()
}

fn tenant_key() -> TenantKey {
    ring().choose(Some(0)).unwrap().wrap(&Constant(3), TENANT, &SecretKey([2; 32])).unwrap()
}

fn keychain() -> TenantKeychain {
    let mut keys = TenantKeychain::new(ring());
    keys.add(TENANT, &tenant_key()).unwrap();
    keys
}

fn access_key(ring: &SealingKeyRing) -> AccessKey {
    let grants = vec![Grant { bucket: "backup".into(), prefix: "2026/".into(), rights: vec![1, 2] }];
    let key = AccessKey {
        id: "AKIA".into(),
        tenant: TENANT.into(),
        grants,
        expires_ms: 1000,
        ..Default::default()
    };
    ring.choose(Some(0)).unwrap().seal_secret(&Constant(3), key, "secret")
}

/// The source gives pieces of `piece_bytes`, and the put asks for `max` bytes at a time.
fn encrypt(mut encryptor: Encryptor, plain: &[u8], piece_bytes: usize, max: usize) -> Vec<Bytes> {
    let mut source: VecDeque<_> = plain.chunks(piece_bytes).map(Bytes::copy_from_slice).collect();
    let read = || match pin!(encryptor.read(&mut source, max)).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(piece) => piece.unwrap(),
        Poll::Pending => unreachable!("the source is in memory"),
    };
    std::iter::from_fn(read).collect()
}

#[derive(Clone)]
struct Object {
    cipher: Cipher,
    facts: S3Facts,
    stored: Vec<u8>,
}

impl Object {
    /// An object of these salts and plain parts.
    fn new(keys: &TenantKeychain, parts: &[(u64, &[u8])]) -> Self {
        let mut encryption = keys.new_object_key(&Constant(3), TENANT, None).unwrap();
        let (cipher, mut facts, mut stored) =
            (keys.open(TENANT, &encryption).unwrap(), S3Facts::default(), Vec::new());
        for (salt, plain) in parts {
            let part =
                encrypt(Encryptor::new(&cipher, *salt, 0..u64::MAX, true), plain, 1 << 20, 1 << 20).concat();
            if *salt != 0 {
                encryption.salts.push(*salt);
                facts.part_sizes.push(PartSizes { parts: 1, size: part.len() as u64 });
            }
            stored.extend(part);
        }
        facts.encryption = Some(encryption);
        keys.authenticate_parts(TENANT, &mut facts).unwrap();
        Self { cipher, facts, stored }
    }
}

/// The code writes the test vectors of the manual, which freeze format 2.
#[test]
fn vectors_are_those_of_the_manual() {
    let (keys, own) = (keychain(), CustomerKey::new(&[4; 32]));
    let upload = Object::new(&keys, &[(5, b"Hello, "), (6, b"Dijon")]);
    let mut part = S3Facts { md5: md5(b"Hello, "), ..Object::new(&keys, &[(5, b"Hello, ")]).facts };
    upload.cipher.parts_key.unwrap().sign_part(1, 7, &mut part);
    let encryption = upload.facts.encryption.unwrap();
    for (name, value) in [
        ("tenant_key", &tenant_key().wraps[0][..]),
        ("object_key", &encryption.sealed_key),
        ("sse_c_key", &keys.new_object_key(&Constant(3), TENANT, own.as_ref()).unwrap().sealed_key),
        ("secret", &access_key(&ring()).sealed_secret),
        ("empty", &Object::new(&keys, &[(0, b"")]).stored),
        ("long_sha256", digest(&SHA256, &Object::new(&keys, &[(0, &vec![0; 150_000])]).stored).as_ref()),
        ("part_1", &upload.stored[..23]),
        ("part_2", &upload.stored[23..]),
        ("part_1_mac", &part.encryption.unwrap().mac),
        ("list_mac", &encryption.mac),
    ] {
        let line = format!("{name:<11} = {}", hex(value));
        assert!(
            include_str!("../../../docs/internals/formats.md").lines().any(|known| known == line),
            "{line}"
        );
    }
}
