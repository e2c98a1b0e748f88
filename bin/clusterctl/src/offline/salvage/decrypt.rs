//! Bytes that an S3 gateway encrypted.

use anyhow::{Context, anyhow, ensure};
use backup::salvage::plan::Part;
use bytes::Bytes;
use keys::cipher::{Cipher, StreamDecryptor, is_authenticated};
use keys::{KeyError, TenantKeychain};
use proto::prost::Message;
use proto::wire::{Encryption, PartSizes, S3Facts};

use crate::s3::copies::Copies;

/// Decrypts the stripes of one version, in their order. Segments span stripes, so some bytes come with the next stripe.
pub(super) struct Decryption<'a> {
    keys: Option<&'a TenantKeychain>,
    tenant: &'a str,
    /// The authenticated stream that has begun: a whole put, or a part of an upload.
    stream: Option<StreamDecryptor>,
}

impl<'a> Decryption<'a> {
    pub(super) fn new(keys: Option<&'a TenantKeychain>, tenant: &'a str) -> Self {
        Self { keys, tenant, stream: None }
    }

    /// Takes the bytes of the next stripe, which need not be encrypted. Fails if a key is missing, or a segment is not authentic.
    pub(super) fn push(&mut self, part: &Part, pieces: Vec<Bytes>) -> anyhow::Result<Vec<Bytes>> {
        let encryption = Encryption::decode(part.encryption.clone())?;
        let (salt, offset) = (
            encryption.salts.first().copied().unwrap_or_default(),
            encryption.from.saturating_add(part.in_put),
        );
        if !is_authenticated(&encryption) {
            ensure!(self.stream.is_none(), "only some of its parts are authenticated");
            return if part.encryption.is_empty() {
                Ok(pieces)
            } else {
                self.first_format(encryption, offset, &pieces)
            };
        }
        let mut plain = Vec::new();
        if offset == 0 {
            plain.push(self.finish()?);
            self.stream = Some(self.open(&encryption)?.stream_decryptor(salt));
        }
        let stream = self.stream.as_mut().context("its first encrypted bytes were not found")?;
        for piece in pieces {
            plain.push(stream.push(&piece)?);
        }
        Ok(plain)
    }

    /// Returns the last bytes of the stream. Fails if the stream was cut.
    pub(super) fn finish(&mut self) -> anyhow::Result<Bytes> {
        let last = self.stream.take().map(StreamDecryptor::finish).transpose();
        Ok(last.context("its end is missing or damaged")?.unwrap_or_default())
    }

    /// The first format has no segments, so a stripe is decrypted alone, as the end of an object with one part.
    fn first_format(
        &self,
        encryption: Encryption,
        offset: u64,
        pieces: &[Bytes],
    ) -> anyhow::Result<Vec<Bytes>> {
        let (cipher, size) = (
            self.open(&encryption)?,
            offset.saturating_add(pieces.iter().map(|piece| piece.len() as u64).sum()),
        );
        let facts = S3Facts {
            parts: 1,
            part_sizes: vec![PartSizes { parts: 1, size }],
            encryption: Some(encryption),
            ..Default::default()
        };
        let mut decryptor = cipher.decryptor(&facts, size, Some(offset..size))?;
        pieces.iter().map(|piece| Ok(decryptor.push(piece)?)).collect()
    }

    fn open(&self, encryption: &Encryption) -> anyhow::Result<Cipher> {
        ensure!(
            !encryption.is_customers,
            "it was encrypted with a key of the client (SSE-C), which only the client has"
        );
        let keys = self
            .keys
            .context("an S3 gateway encrypted it: give the sealing key of the gateways with --sealing-key")?;
        keys.open(self.tenant, encryption).map_err(|error| match error {
            KeyError::MissingTenantKey(..) => anyhow!("{error}; name a copy of it with {}", Copies::FLAGS),
            error => error.into(),
        })
    }
}
