//! Checksums of uploaded objects and parts.
//!
//! They are computed while the bytes are on their way to the disks, and compared with what the client
//! declared before the object becomes visible.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use bytes::Bytes;
use client::{Source, SourceError};
use crc_fast::CrcAlgorithm;
use env::Env;
use md5::{Digest as _, Md5};
use proto::checksum::Joined;
use proto::wire::{ChecksumKind, S3Facts};
use tokio::sync::oneshot;

use crate::access::Gateway;
use crate::error::{Code, Error};
use crate::md5_lanes::Md5Stream;

/// For a body of at most this length, a hasher would cost more than it saves.
const SHORT_BYTES_MAX: u64 = 8 << 10;

/// Size and checksums that a client declares for a body.
#[derive(Default)]
pub struct ExpectedBody {
    /// The length in bytes.
    pub size: Option<u64>,
    /// An upper bound on the length, if the exact length is unknown.
    pub size_max: Option<u64>,
    /// The MD5 of the body, 16 bytes.
    pub md5: Option<Bytes>,
    /// Another checksum. Where the client has none, CRC-64/NVME is computed.
    pub checksum: Option<(ChecksumKind, ExpectedChecksum)>,
}

/// A checksum that a client sends.
pub enum ExpectedChecksum {
    /// The value is in a header.
    Known(Bytes),
    /// The value is in a trailer. The function returns it once the body has ended.
    Trailer(Box<dyn FnOnce() -> Option<Bytes> + Send>),
    /// The client has only chosen the algorithm.
    Unknown,
}

/// A source whose bytes are digested as they pass.
pub(crate) struct Digested<S> {
    source: S,
    /// `None` after the end of the source.
    digests: Option<Box<Digests>>,
}

struct Digests {
    md5: Md5Work,
    checksum: Checksum,
    size: u64,
    /// Receives the size and the checksum.
    done: oneshot::Sender<(u64, Bytes)>,
}

enum Md5Work {
    Here(Md5, oneshot::Sender<[u8; 16]>),
    InLane(Md5Stream),
}

impl<S: Source> Source for Digested<S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.source.read(max).await?;
        if let (Some(piece), Some(digests)) = (&piece, &mut self.digests) {
            // The piece has just arrived, so it is in the cache.
            digests.size += piece.len() as u64;
            digests.checksum.update(piece);
            match &mut digests.md5 {
                Md5Work::Here(md5, _) => md5.update(piece),
                Md5Work::InLane(stream) => stream.update(piece.clone()).await,
            }
        } else if let Some(digests) = self.digests.take() {
            // The receivers are gone when the put has failed.
            let _ = digests.done.send((digests.size, digests.checksum.finish()));
            if let Md5Work::Here(md5, result) = digests.md5 {
                let _ = result.send(md5.finalize().into());
            }
        }
        Ok(piece)
    }
}

/// Size and checksums of the received bytes.
struct Sums {
    size: u64,
    md5: Bytes,
    checksum: Bytes,
}

/// Wraps the source to compute its checksums. The future returns them once the source has ended, or an error if the bytes
/// differ from what the client declared.
pub(crate) fn digested<E: Env, S: Source>(
    gateway: &Gateway<E>,
    source: S,
    expected: ExpectedBody,
) -> (Digested<S>, impl Future<Output = Result<S3Facts, SourceError>> + Send) {
    let kind = expected.checksum.as_ref().map_or(ChecksumKind::Crc64nvme, |(kind, _)| *kind);
    let ((done, ended), (result, hashed)) = (oneshot::channel(), oneshot::channel());
    let md5 = if expected.size.is_some_and(|size| size <= SHORT_BYTES_MAX) {
        Md5Work::Here(Md5::new(), result)
    } else {
        Md5Work::InLane(gateway.resources().hashers.begin(gateway.env(), result))
    };
    let digests = Digests { md5, checksum: Checksum::new(kind), size: 0, done };
    let facts = async move {
        let (size, checksum) = ended.await.map_err(SourceError::new)?;
        let md5 = hashed.await.map_err(SourceError::new)?.to_vec().into();
        compare(Sums { size, md5, checksum }, kind, expected).map_err(SourceError::new)
    };
    (Digested { source, digests: Some(Box::new(digests)) }, facts)
}

fn compare(sums: Sums, kind: ChecksumKind, expected: ExpectedBody) -> Result<S3Facts, Error> {
    if expected.size.is_some_and(|size| size != sums.size) {
        let text = format!(
            "the request body has {} bytes, but its declared length is {}",
            sums.size,
            expected.size.unwrap_or_default()
        );
        return Err(Error::new(Code::IncompleteBody, text));
    }
    let damaged = |what: &str| {
        let text = format!(
            "the request body does not match its {what}: it may have been damaged in transit; send it again"
        );
        Error::new(Code::BadDigest, text)
    };
    if expected.md5.is_some_and(|md5| md5 != sums.md5) {
        return Err(damaged("Content-MD5"));
    }
    if let Some((_, value)) = expected.checksum {
        let value = match value {
            ExpectedChecksum::Known(value) => Some(value),
            ExpectedChecksum::Trailer(ask) => ask(),
            ExpectedChecksum::Unknown => Some(sums.checksum.clone()),
        };
        let missing = "the checksum trailer that x-amz-trailer declares is missing";
        let value = value.ok_or_else(|| Error::new(Code::InvalidRequest, missing))?;
        if value != sums.checksum {
            return Err(damaged(&format!("checksum ({})", name(kind))));
        }
    }
    Ok(S3Facts { md5: sums.md5, checksum_kind: kind.into(), checksum: sums.checksum, ..Default::default() })
}

/// The MD5 of a buffer.
pub fn md5(bytes: &[u8]) -> Bytes {
    Md5::digest(bytes).to_vec().into()
}

/// Computes the composite or full-object checksum from the checksums and lengths of the parts. Returns `None` if the algorithm
/// does not allow that.
pub(crate) fn combined(kind: ChecksumKind, is_composite: bool, parts: &[(Bytes, u64)]) -> Option<Bytes> {
    if is_composite {
        let mut checksum = Checksum::new(kind);
        parts.iter().for_each(|(part, _)| checksum.update(part));
        return Some(checksum.finish()).filter(|checksum| !checksum.is_empty());
    }
    let (algorithm, bytes) = match kind {
        ChecksumKind::Crc32 => (CrcAlgorithm::Crc32IsoHdlc, 4),
        ChecksumKind::Crc32c => (CrcAlgorithm::Crc32Iscsi, 4),
        ChecksumKind::Crc64nvme => (CrcAlgorithm::Crc64Nvme, 8),
        ChecksumKind::Unspecified | ChecksumKind::Sha1 | ChecksumKind::Sha256 => return None,
    };
    let number = |bytes: &Bytes| bytes.iter().fold(0, |number: u64, byte| number << 8 | u64::from(*byte));
    let mut all =
        Joined::new(|before, part, length| crc_fast::checksum_combine(algorithm, before, part, length));
    parts.iter().for_each(|(checksum, length)| all.add(number(checksum), *length));
    Some(big_endian(all.crc()?, bytes))
}

/// The last bytes of a number, most significant first.
fn big_endian(number: u64, bytes: usize) -> Bytes {
    let all = number.to_be_bytes();
    Bytes::copy_from_slice(all.get(all.len().saturating_sub(bytes)..).unwrap_or_default())
}

/// The name of a checksum algorithm in S3.
pub const fn name(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::Unspecified => "",
        ChecksumKind::Crc32 => "CRC32",
        ChecksumKind::Crc32c => "CRC32C",
        ChecksumKind::Crc64nvme => "CRC64NVME",
        ChecksumKind::Sha1 => "SHA1",
        ChecksumKind::Sha256 => "SHA256",
    }
}

/// The checksum of the part with this number, in a multipart object; empty when the object has none.
pub fn of_part(facts: &S3Facts, number: usize) -> Bytes {
    let length = facts.part_checksums.len() / facts.parts.max(1) as usize;
    let start = number.saturating_sub(1).saturating_mul(length);
    let checksum = facts.part_checksums.get(start..start.saturating_add(length)).unwrap_or_default();
    facts.part_checksums.slice_ref(checksum)
}

/// A checksum that is being computed.
pub(crate) enum Checksum {
    None,
    Crc(Box<crc_fast::Digest>, usize),
    Sha(Context),
}

impl Checksum {
    pub(crate) fn new(kind: ChecksumKind) -> Self {
        let crc = |algorithm, bytes| Self::Crc(Box::new(crc_fast::Digest::new(algorithm)), bytes);
        match kind {
            ChecksumKind::Unspecified => Self::None,
            ChecksumKind::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            ChecksumKind::Crc32c => crc(CrcAlgorithm::Crc32Iscsi, 4),
            ChecksumKind::Crc64nvme => crc(CrcAlgorithm::Crc64Nvme, 8),
            ChecksumKind::Sha1 => Self::Sha(Context::new(&SHA1_FOR_LEGACY_USE_ONLY)),
            ChecksumKind::Sha256 => Self::Sha(Context::new(&SHA256)),
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::None => {}
            Self::Crc(digest, _) => digest.update(bytes),
            Self::Sha(context) => context.update(bytes),
        }
    }

    /// Most significant byte first.
    pub(crate) fn finish(self) -> Bytes {
        match self {
            Self::None => Bytes::new(),
            Self::Crc(digest, bytes) => big_endian(digest.finalize(), bytes),
            Self::Sha(context) => Bytes::copy_from_slice(context.finish().as_ref()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::text::hex;

    use super::*;

    /// The values that other tools compute for the same bytes.
    #[test]
    fn checksums_are_those_of_s3() {
        let of = |kind| {
            let mut checksum = Checksum::new(kind);
            checksum.update(b"12345");
            checksum.update(b"6789");
            hex(&checksum.finish())
        };
        // Check values of the catalogue of parametrised CRC algorithms.
        assert_eq!(of(ChecksumKind::Crc32), "cbf43926");
        assert_eq!(of(ChecksumKind::Crc32c), "e3069283");
        assert_eq!(of(ChecksumKind::Crc64nvme), "ae8b14860a799888");
        assert_eq!(of(ChecksumKind::Sha1), "f7c3bc1d808e04732adf679965ccc34ca7ae3441");
        assert!(of(ChecksumKind::Sha256).starts_with("15e2b0d3c33891eb"));
        assert_eq!(of(ChecksumKind::Unspecified), "");
    }

    /// The checksums of parts combine into the full-object checksum, or into a composite one.
    #[test]
    fn parts_combine() {
        let of = |kind, bytes: &[u8]| {
            let mut checksum = Checksum::new(kind);
            checksum.update(bytes);
            checksum.finish()
        };
        for kind in [ChecksumKind::Crc32, ChecksumKind::Crc32c, ChecksumKind::Crc64nvme] {
            let parts = [(of(kind, b"1234"), 4), (of(kind, b"56"), 2), (of(kind, b"789"), 3)];
            assert_eq!(combined(kind, false, &parts), Some(of(kind, b"123456789")), "{kind:?}");
            let sums = parts.iter().flat_map(|(sum, _)| sum.to_vec()).collect::<Vec<_>>();
            assert_eq!(combined(kind, true, &parts), Some(of(kind, &sums)));
            // Most parts of a large object have one length.
            let pieces: Vec<&[u8]> =
                (0..300).map(|place| &b"123456789"[..if place % 200 == 199 { 5 } else { 9 }]).collect();
            let parts: Vec<_> = pieces.iter().map(|piece| (of(kind, piece), piece.len() as u64)).collect();
            assert_eq!(combined(kind, false, &parts), Some(of(kind, &pieces.concat())), "{kind:?}");
        }
        assert_eq!(combined(ChecksumKind::Sha1, false, &[(of(ChecksumKind::Sha1, b"1"), 1)]), None);
    }

    /// Each declared value must match, and a missing trailer has its own error code.
    #[test]
    fn declared_values_are_compared() {
        let sums = || Sums { size: 3, md5: vec![1; 16].into(), checksum: vec![2; 4].into() };
        let of = |expected| compare(sums(), ChecksumKind::Crc32, expected).map_err(|error| error.code);
        let checksum =
            |value| ExpectedBody { checksum: Some((ChecksumKind::Crc32, value)), ..Default::default() };
        assert!(of(ExpectedBody::default()).is_ok());
        assert!(of(checksum(ExpectedChecksum::Known(vec![2; 4].into()))).is_ok());
        assert!(of(checksum(ExpectedChecksum::Trailer(Box::new(|| Some(vec![2; 4].into()))))).is_ok());
        for (expected, code) in [
            (ExpectedBody { size: Some(4), ..Default::default() }, Code::IncompleteBody),
            (ExpectedBody { md5: Some(vec![2; 16].into()), ..Default::default() }, Code::BadDigest),
            (checksum(ExpectedChecksum::Known(vec![1; 4].into())), Code::BadDigest),
            (checksum(ExpectedChecksum::Trailer(Box::new(|| None))), Code::InvalidRequest),
        ] {
            assert_eq!(of(expected), Err(code));
        }
    }
}
