//! Server-side encryption, as S3 clients see it: SSE-S3 and SSE-C.
//!
//! This module decides whether a request encrypts, and finds the key for it. The cipher itself knows no requests.

mod decryption;

use bytes::Bytes;
use client::S3Object;
use env::Env;
use keys::KeyError;
use keys::cipher::{Cipher, CustomerKey, PartsKey, is_authenticated, plain_part_sizes, plain_size};
use proto::BucketName;
use proto::prost::Message;
use proto::wire::{Encryption, S3Facts};

use crate::access::RequestContext;
use crate::error::{Code, Error};

pub(crate) use decryption::Decryption;

/// How an object that is put will be encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SseMode {
    /// The default encryption of the bucket applies.
    #[default]
    BucketDefault,
    /// The cluster stores the key.
    SseS3,
    /// Only the client has the key.
    SseC(CustomerKey),
}

/// The key of a new object, and its sealed form.
pub(crate) struct DataKey {
    pub(crate) cipher: Cipher,
    pub(crate) encryption: Encryption,
}

impl DataKey {
    /// The encryption parameters that are stored with the shards of a part that has this salt.
    pub(crate) fn encryption_of(&self, salt: u64) -> Bytes {
        Encryption { salts: vec![salt], ..self.encryption.clone() }.encode_to_vec().into()
    }
}

impl<E: Env> RequestContext<E> {
    /// Whether the cluster will store a key for a new object. `None` for SSE-C.
    pub(crate) async fn stores_key(
        &self,
        bucket: &BucketName,
        sse_mode: &SseMode,
    ) -> Result<Option<bool>, Error> {
        Ok(match sse_mode {
            // The cluster sets `encrypts` also where operators require encryption.
            SseMode::BucketDefault => Some(self.settings(bucket).await?.encrypts),
            SseMode::SseS3 => Some(true),
            SseMode::SseC(_) => None,
        })
    }

    /// A key for a new object, if it will be encrypted.
    pub(crate) async fn new_data_key(
        &self,
        bucket: &BucketName,
        sse_mode: &SseMode,
    ) -> Result<Option<DataKey>, Error> {
        if self.stores_key(bucket, sse_mode).await? == Some(false) {
            return Ok(None);
        }
        let own = if let SseMode::SseC(own) = sse_mode { Some(own) } else { None };
        let (keys, tenant) =
            (self.gateway().keys_for_object(&self.caller).await?, self.caller.tenant.as_str());
        let encryption = keys.new_object_key(self.env().rng(), tenant, own)?;
        Ok(Some(DataKey { cipher: keys.open_with(tenant, &encryption, own)?, encryption }))
    }

    /// Whether an object has format 1, although new objects get format 2.
    pub(crate) async fn is_outdated(&self, facts: &S3Facts) -> Result<bool, Error> {
        Ok(!facts.encryption.iter().all(is_authenticated)
            && !self.gateway().keys_for_object(&self.caller).await?.writes_legacy())
    }

    /// Opens the key of an object or an upload, if it is encrypted. `own` is the SSE-C key in the request.
    pub(crate) async fn cipher_of(
        &self,
        facts: &S3Facts,
        own: Option<&CustomerKey>,
    ) -> Result<Option<Cipher>, Error> {
        let wrong = |text| Err(Error::new(Code::InvalidRequest, text));
        match (&facts.encryption, own) {
            (None, None) => Ok(None),
            (Some(encryption), own) if encryption.is_customers == own.is_some() => {
                let keys =
                    self.gateway().keys_for_reading(&self.caller.tenant, &encryption.sealed_key).await?;
                match keys.open_with(self.caller.tenant.as_str(), encryption, own) {
                    Err(KeyError::NotAuthentic(_)) if own.is_some() => wrong(
                        "the SSE-C key in the request is not the key that the object was encrypted with",
                    ),
                    opened => Ok(Some(opened?)),
                }
            }
            (_, None) => wrong(
                "the object is encrypted with a customer-provided key (SSE-C): send that key with the request",
            ),
            (_, Some(_)) => wrong(
                "the object is not encrypted with a customer-provided key (SSE-C): send the request without a key",
            ),
        }
    }

    /// The key for the MACs of an upload, if it has format 2.
    pub(crate) async fn parts_key_of(&self, created: &S3Facts) -> Result<Option<PartsKey>, Error> {
        let Some(encryption) = &created.encryption else { return Ok(None) };
        let keys = self.gateway().keys_for_reading(&self.caller.tenant, &encryption.sealed_key).await?;
        Ok(keys.parts_key(self.caller.tenant.as_str(), encryption)?)
    }
}

/// Turns the cluster's description of an object into the one for S3 clients.
pub(crate) fn show_plain_sizes(object: &mut S3Object) {
    if object.facts.encryption.is_some() {
        object.info.size = plain_size(object.info.size, &object.facts);
        object.facts.part_sizes = plain_part_sizes(&object.facts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request that is printed does not show the customer's key.
    #[test]
    fn customer_keys_are_not_printed() {
        let own = CustomerKey::new(&[4; 32]).unwrap();
        assert_eq!(format!("{:?}", SseMode::SseC(own)), "SseC(CustomerKey)");
    }
}
