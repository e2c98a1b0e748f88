//! Puts an object, and encrypts it if its bucket asks for that.
//!
//! The format is that of gateways. In place of their MD5, the object gets the CRC-32C of its plain bytes as its S3 checksum, which costs
//! next to nothing. Receipts and listings show that checksum, and a repeat of the put is recognised by it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use client::{FullReceipt, Lender, PutError, PutOptions, Receipt, Source, SourceError, Span};
use codec::Crc32c;
use env::{Env, Lock};
use keys::cipher::{Encrypted, SEGMENT_BYTES};
use proto::ObjectKey;
use proto::wire::{ChecksumKind, S3Facts, Versioning};

use crate::error::Error;
use crate::service::{Bucket, Stakes};

/// The client reads this much of a body before it knows the erasure code.
const SHORT_BYTES_MAX: u64 = 1 << 20;
/// The plain bytes of 16 segments. They are still in the processor's cache from their checksum when they are encrypted.
const PIECE_BYTES_MAX: u64 = 16 * (SEGMENT_BYTES - 16);

/// A put, without its bytes.
pub(crate) struct Order<'a> {
    pub(crate) key: &'a ObjectKey,
    pub(crate) options: PutOptions,
    pub(crate) facts: Option<S3Facts>,
    /// The object is encrypted even if its bucket does not ask for that.
    pub(crate) must_encrypt: bool,
    /// See [`Memory::loan`](crate::memory::Memory::loan).
    pub(crate) copies: u64,
}

impl<E: Env> Bucket<E> {
    /// Puts an object. The size hint and the receipt are those of its plain bytes.
    ///
    /// # Errors
    ///
    /// [`Error::Put`], [`Error::NoKey`].
    pub async fn put<S: Source>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        facts: Option<S3Facts>,
    ) -> Result<(Receipt, Versioning), Error> {
        let FullReceipt { receipt, versioning, .. } = self.put_in_full(key, source, options, facts).await?;
        Ok((receipt, versioning))
    }

    /// Like [`put`](Self::put). The receipt also names the sites that the object tolerates.
    ///
    /// # Errors
    ///
    /// As [`put`](Self::put).
    pub async fn put_in_full<S: Source>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        facts: Option<S3Facts>,
    ) -> Result<FullReceipt, Error> {
        self.put_as(Order { key, options, facts, must_encrypt: false, copies: 1 }, source).await
    }

    pub(crate) async fn put_as<S: Source>(&self, order: Order<'_>, source: S) -> Result<FullReceipt, Error> {
        let Order { key, options, facts, must_encrypt, copies } = order;
        let client = self.client_for_put(options.size_hint, copies).await?;
        let timeout = self.timeout(options.timeout);
        let is_short = options.size_hint.is_some_and(|bytes| bytes <= SHORT_BYTES_MAX);
        let stakes = if is_short { Stakes::Low } else { Stakes::High };
        if must_encrypt || self.encrypts(stakes, timeout).await.map_err(PutError::Service)? {
            let put =
                Box::pin(self.put_encrypted(&client, key, source, options, facts.unwrap_or_default())).await;
            return put.inspect_err(|error| self.note_key_refusal(error));
        }
        let all_facts = std::future::ready(Ok(facts.clone()));
        match Box::pin(client.put_in_full(key, source, options, facts.as_ref(), all_facts)).await {
            Ok(stored) => Ok(stored),
            Err(error) => Err(Box::pin(self.explain_refusal(error.into())).await),
        }
    }

    async fn put_encrypted<S: Source>(
        &self,
        client: &client::Bucket<E>,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        facts: S3Facts,
    ) -> Result<FullReceipt, Error> {
        let (cipher, encryption) =
            self.new_cipher(self.timeout(options.timeout)).await.map_err(Error::in_put)?;
        let sums = Sums::default();
        // An object that comes in one put has the salt 0.
        let (source, size_hint) = Encrypted::new(sums.over(source), Some(&cipher), 0, options.size_hint);
        let known = S3Facts { encryption: Some(encryption), ..facts };
        let all_facts = async { Ok(Some(with_checksum(known.clone(), sums.span()))) };
        let put =
            client.put_in_full(key, source, PutOptions { size_hint, ..options }, Some(&known), all_facts);
        let mut stored = put.await?;
        let Span { bytes: size, crc32c } = sums.span();
        stored.receipt = Receipt { size, crc32c, ..stored.receipt };
        Ok(stored)
    }

    /// The client for one put, with the memory for the bytes that it reads first.
    pub(crate) async fn client_for_put(
        &self,
        size: Option<u64>,
        copies: u64,
    ) -> Result<client::Bucket<E>, PutError> {
        let Some(memory) = &self.shared.memory else { return Ok(self.client.clone()) };
        let loan = memory.loan(copies);
        // A long body of known size is read only when its stripe has memory.
        if size.is_none_or(|bytes| bytes <= SHORT_BYTES_MAX) {
            loan.reserve(size.unwrap_or(SHORT_BYTES_MAX)).await.map_err(client::Error::Refused)?;
        }
        Ok(self.client.borrowing_from(loan))
    }

    pub(crate) fn timeout(&self, asked: Option<Duration>) -> Duration {
        asked.unwrap_or_else(|| self.shared.cluster.timeout())
    }
}

/// Adds the checksum of the plain bytes, as S3 clients get it.
pub(crate) fn with_checksum(facts: S3Facts, plain: Span) -> S3Facts {
    let checksum = Bytes::copy_from_slice(&plain.crc32c.to_be_bytes());
    S3Facts { checksum_kind: ChecksumKind::Crc32c.into(), checksum, ..facts }
}

/// The length and the checksum of the bytes that a source has given.
#[derive(Default)]
pub(crate) struct Sums(Lock<(u64, Crc32c)>);

impl Sums {
    pub(crate) fn over<S>(&self, source: S) -> Summed<'_, S> {
        Summed { source, sums: self }
    }

    pub(crate) fn span(&self) -> Span {
        let (bytes, crc32c) = *self.0.lock();
        Span { bytes, crc32c: crc32c.finish() }
    }
}

pub(crate) struct Summed<'a, S> {
    source: S,
    sums: &'a Sums,
}

impl<S: Source> Source for Summed<'_, S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.source.read(max.min(usize::try_from(PIECE_BYTES_MAX).unwrap_or(max))).await?;
        if let Some(piece) = &piece {
            let (bytes, crc32c) = &mut *self.sums.0.lock();
            *bytes += piece.len() as u64;
            crc32c.update(piece);
        }
        Ok(piece)
    }

    fn count_progress_in(&mut self, counter: &Arc<AtomicU64>) {
        self.source.count_progress_in(counter);
    }
}
