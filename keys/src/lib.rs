//! The keys of a cluster, and the encryption of objects.

pub mod cipher;
mod error;
mod key_id;
pub mod rotation;
mod sealing_keys;
mod secret_key;
mod tenant_keys;
#[cfg(test)]
mod tests;
pub mod verify;

pub use error::KeyError;
pub use key_id::KeyId;
pub use sealing_keys::{CurrentSealingKey, SealingKey, SealingKeyRing};
pub use tenant_keys::{TenantKeychain, ensure_tenant_key};
