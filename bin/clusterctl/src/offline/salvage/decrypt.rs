//! Bytes that an S3 gateway encrypted.

use anyhow::{Context, bail};
use backup::salvage::plan::Part;
use bytes::Bytes;
use proto::prost::Message;
use proto::wire::Encryption;
use s3::SealingKey;
use s3::cipher::Cipher;

/// Decrypts the bytes of a part, if they are encrypted.
///
/// # Errors
///
/// When they are encrypted, and `sealing` is not the right key.
pub(super) fn decrypted(
    sealing: Option<&SealingKey>,
    part: &Part,
    mut pieces: Vec<Bytes>,
) -> anyhow::Result<Vec<Bytes>> {
    if part.encryption.is_empty() {
        return Ok(pieces);
    }
    let encryption = Encryption::decode(part.encryption.clone())?;
    if encryption.is_customers {
        bail!("it was encrypted with a key of the client (SSE-C), which only the client has");
    }
    let sealing = sealing
        .context("an S3 gateway encrypted it: give the sealing key of the gateways with --sealing-key")?;
    let cipher = Cipher::open(sealing, &encryption)
        .context("it was encrypted with a different sealing key from the given one")?;
    let salt = encryption.salts.first().copied().unwrap_or_default();
    let mut offset = encryption.from.saturating_add(part.in_put);
    for piece in &mut pieces {
        *piece = cipher.apply(salt, offset, piece)?;
        offset = offset.saturating_add(piece.len() as u64);
    }
    Ok(pieces)
}
