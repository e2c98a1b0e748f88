//! The keys of a cluster, and the encryption of objects.
//!
//! Disks, metadata servers, backups and vaults store the objects of tenants, and must not be able to read the encrypted ones. Still,
//! the keys have to be stored with the metadata, so that each gateway finds them and each backup has them. So the metadata has keys
//! only in *sealed* form: encrypted and authenticated with another key, and bound to their owner. The key at the top is in a file,
//! which only gateways and operators have.
//!
//! # The hierarchy
//!
//! ```text
//! sealing key                      in the sealing key file
//!  ├─ secret of an access key      sealed, in the metadata
//!  └─ tenant key                   sealed, in the metadata; each sealed copy is a wrap
//!      └─ object key               sealed, with its object
//!          └─ the object's bytes   encrypted, on the disks
//! ```
//!
//! The tenant key in the middle makes two tasks cheap. A rotation replaces the sealing key, and changes no object. An erasure
//! destroys the keys of one tenant, and leaves those of the others alone.
//!
//! This is format 2. Format 1 has no tenant keys: a *legacy* sealing key seals the object keys directly. Such objects stay readable.
//!
//! # Where to find what
//!
//! | module | main type | task |
//! | --- | --- | --- |
//! | `sealing_keys` | [`SealingKeyRing`] | holds each [`SealingKey`] of the file, and opens values with them |
//! | `sealing_keys::current` | [`CurrentSealingKey`] | seals new values with the one key that the cluster has chosen |
//! | `tenant_keys` | [`TenantKeychain`] | holds opened tenant keys, and makes and opens object keys |
//! | [`cipher`] | [`Cipher`](cipher::Cipher) | encrypts and decrypts the bytes of one object |
//! | [`delivery`] | [`KeyOrder`](delivery::KeyOrder) | brings the keys of a tenant from a gateway to a service of that tenant |
//! | [`rotation`] | [`Rotation`](rotation::Rotation) | replaces the sealing key, and says when an old one may be removed |
//! | [`verify`] | [`Verdict`](verify::Verdict) | reads a stored object, and checks that it decrypts to what was uploaded |
//! | `secret_key` | `SecretKey` | has the bytes of a key of any kind, and the format of sealed values |
//! | `key_id` | [`KeyId`] | names a key without showing it |
//!
//! A reader goes down the hierarchy: [`SealingKeyRing::parse`], [`TenantKeychain::for_reading`], [`TenantKeychain::open`], and
//! [`Cipher::decryptor`](cipher::Cipher::decryptor).
//!
//! This crate opens no file and answers no request, so all of it runs in the simulator. The rights of access keys, the choice to
//! encrypt and a gateway's cache of keys belong to the crate `s3`. `docs/internals/formats.md` specifies the bytes.

pub mod cipher;
pub mod delivery;
mod error;
mod key_id;
pub mod rotation;
mod sealing_keys;
mod secret_key;
mod tenant_keys;
#[cfg(test)]
mod tests;
#[cfg(feature = "md5")]
pub mod verify;

pub use error::KeyError;
pub use key_id::KeyId;
pub use sealing_keys::{CurrentSealingKey, SealingKey, SealingKeyRing};
pub use tenant_keys::{TenantKeychain, ensure_tenant_key};
