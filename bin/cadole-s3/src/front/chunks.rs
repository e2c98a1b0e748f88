//! Decodes an `aws-chunked` body whose request `s3s` refuses, since its decoder cannot be used alone.
//!
//! ```text
//! SIZE[;chunk-signature=HEX] CRLF BYTES CRLF  …  0[;chunk-signature=HEX] CRLF  NAME:VALUE CRLF …  [x-amz-trailer-signature:HEX CRLF]
//! ```
//!
//! Bytes pass on before their signature is compared. That is safe, because no call acts on a body that ends with an error.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use proto::text::hex;
use s3::{Code, Error};
use s3s::Body;
use s3s::crypto::{Checksum, Sha256};
use s3s_sigv4::{AmzDate, EMPTY_STRING_SHA256_HASH};

use super::signature::compare;
use crate::body_end::Trailers;

const LINE_BYTES_MAX: usize = 1 << 10;
const TRAILERS_MAX: usize = 32;

/// Each signature covers the one before it.
pub(super) struct ChunkSigner {
    key: [u8; 32],
    /// The time and the scope, as two lines.
    scope: String,
    previous: String,
}

impl ChunkSigner {
    pub(super) fn new(secret: &str, date: &AmzDate, region: &str, seed: &str) -> Self {
        Self {
            key: s3s_sigv4::derive_signing_key(secret, date, region, "s3"),
            scope: format!("{}\n{}/{region}/s3/aws4_request", date.fmt_iso8601(), date.fmt_date()),
            previous: seed.to_owned(),
        }
    }

    fn check(&mut self, kind: &str, content: &str, given: &str) -> Result<(), Error> {
        let text = format!("AWS4-HMAC-SHA256-{kind}\n{}\n{}\n{content}", self.scope, self.previous);
        self.previous = hex(&s3s_sigv4::calculate_signature_with_key(&text, &self.key));
        compare(given, &self.previous)
    }
}

/// The plain bytes of a body, and its trailers.
pub(super) fn decode(body: Body, decoded_bytes: u64, signer: Option<ChunkSigner>) -> (Body, Trailers) {
    let known = Arc::new(OnceLock::new());
    let decoder = Decoder {
        body,
        input: Bytes::new(),
        line: Vec::new(),
        expects: Expects::Size,
        left_bytes: decoded_bytes,
        signer,
        hasher: Sha256::new(),
        signature: String::new(),
        trailers: BTreeMap::new(),
        known: known.clone(),
    };
    (Body::http_body(decoder), Trailers::Decoded(known))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expects {
    Size,
    Bytes(u64),
    EndOfChunk,
    Trailers,
    Nothing,
}

struct Decoder {
    body: Body,
    input: Bytes,
    line: Vec<u8>,
    expects: Expects,
    /// The declared bytes that have not been returned yet.
    left_bytes: u64,
    signer: Option<ChunkSigner>,
    /// The hash and the given signature of the present chunk.
    hasher: Sha256,
    signature: String,
    trailers: BTreeMap<String, String>,
    known: Arc<OnceLock<BTreeMap<String, String>>>,
}

fn malformed() -> Error {
    Error::new(
        Code::IncompleteBody,
        "the chunks of the request body are malformed, or differ from its declared length",
    )
}

impl Decoder {
    /// The next plain bytes. `None` when the input is used up.
    fn step(&mut self) -> Result<Option<Bytes>, Error> {
        while !self.input.is_empty() {
            if let Expects::Bytes(bytes) = self.expects {
                let piece =
                    self.input.split_to(self.input.len().min(usize::try_from(bytes).unwrap_or(usize::MAX)));
                let rest = bytes - piece.len() as u64;
                self.expects = if rest == 0 { Expects::EndOfChunk } else { Expects::Bytes(rest) };
                self.left_bytes -= piece.len() as u64;
                if self.signer.is_some() {
                    self.hasher.update(&piece);
                }
                return Ok(Some(piece));
            }
            let end = self.input.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n');
            let taken = end.map_or(self.input.len(), |end| end + 1);
            if self.line.len() + taken > LINE_BYTES_MAX {
                return Err(malformed());
            }
            self.line.extend_from_slice(&self.input.split_to(taken));
            if end.is_some() {
                self.end_line()?;
            }
        }
        Ok(None)
    }

    fn end_line(&mut self) -> Result<(), Error> {
        let line = String::from_utf8(std::mem::take(&mut self.line)).map_err(|_| malformed())?;
        match (self.expects, line.trim_end_matches(['\r', '\n'])) {
            (Expects::Size, line) => {
                let (size, extension) = line.split_once(';').unwrap_or((line, ""));
                let bytes = u64::from_str_radix(size, 16).ok().filter(|bytes| *bytes <= self.left_bytes);
                extension.trim_start_matches("chunk-signature=").clone_into(&mut self.signature);
                match bytes.ok_or_else(malformed)? {
                    0 => return self.end_chunk(Expects::Trailers),
                    bytes => self.expects = Expects::Bytes(bytes),
                }
            }
            (Expects::EndOfChunk, "") => return self.end_chunk(Expects::Size),
            (Expects::Trailers, "") => {}
            (Expects::Trailers, line) if self.trailers.len() < TRAILERS_MAX => {
                let (name, value) = line.split_once(':').ok_or_else(malformed)?;
                if self.trailers.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned()).is_some() {
                    return Err(malformed());
                }
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }

    fn end_chunk(&mut self, next: Expects) -> Result<(), Error> {
        self.expects = next;
        let Some(signer) = &mut self.signer else { return Ok(()) };
        let sum = std::mem::replace(&mut self.hasher, Sha256::new()).finalize();
        signer.check("PAYLOAD", &format!("{EMPTY_STRING_SHA256_HASH}\n{}", hex(&sum)), &self.signature)
    }

    fn end_body(&mut self) -> Result<(), Error> {
        if !self.line.is_empty() {
            self.end_line()?;
        }
        if self.expects != Expects::Trailers || self.left_bytes > 0 {
            return Err(malformed());
        }
        let given = self.trailers.remove("x-amz-trailer-signature").unwrap_or_default();
        if let Some(signer) = self.signer.as_mut().filter(|_| !self.trailers.is_empty()) {
            let lines = Vec::from_iter(self.trailers.iter().map(|(name, value)| format!("{name}:{value}\n")));
            signer.check("TRAILER", &hex(&Sha256::checksum(lines.concat().as_bytes())), &given)?;
        }
        self.known.get_or_init(|| std::mem::take(&mut self.trailers));
        self.expects = Expects::Nothing;
        Ok(())
    }
}

impl hyper::body::Body for Decoder {
    type Data = Bytes;
    type Error = s3s::StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        while self.expects != Expects::Nothing {
            if let Some(piece) = self.step()? {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()? {
                Some(frame) => self.input = frame.into_data().unwrap_or_default(),
                None => self.end_body()?,
            }
        }
        Poll::Ready(None)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left_bytes)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, TryStreamExt, stream};
    use s3s::dto::StreamingBlob;

    use super::*;

    const SEED: &str = "00";

    fn date() -> AmzDate {
        AmzDate::parse("20261231T120000Z").unwrap()
    }

    /// "Hello, Dijon" with a trailer, signed by the functions of `s3s`.
    fn signed() -> Vec<u8> {
        let sign = |text: String| s3s_sigv4::calculate_signature(&text, "secret", &date(), "GRA", "s3");
        let mut body = String::new();
        let mut previous = SEED.to_owned();
        for chunk in ["Hello, ", "Dijon", ""] {
            previous =
                sign(s3s_sigv4::create_chunk_string_to_sign(&date(), "GRA", "s3", &previous, &[chunk]));
            let end = if chunk.is_empty() { "" } else { "\r\n" };
            body += &format!("{:x};chunk-signature={previous}\r\n{chunk}{end}", chunk.len());
        }
        let last =
            sign(s3s_sigv4::create_trailer_string_to_sign(&date(), "GRA", "s3", &previous, b"sum:1\n"));
        format!("{body}sum:1\r\nx-amz-trailer-signature:{last}\r\n\r\n").into()
    }

    fn read(body: &[u8], piece_bytes: usize, is_signed: bool) -> Option<(Vec<u8>, Option<String>)> {
        let pieces = Vec::from_iter(body.chunks(piece_bytes).map(Bytes::copy_from_slice).map(Ok::<_, Error>));
        let signer = is_signed.then(|| ChunkSigner::new("secret", &date(), "GRA", SEED));
        let (body, trailers) = decode(StreamingBlob::wrap(stream::iter(pieces)).into(), 12, signer);
        let plain = body.try_collect::<Vec<Bytes>>().now_or_never()?.ok()?.concat();
        Some((plain, trailers.get("sum")))
    }

    /// The pieces in which a body arrives do not matter.
    #[test]
    fn bodies_decode() {
        let expected = Some((b"Hello, Dijon".to_vec(), Some("1".to_owned())));
        for piece_bytes in 1..100 {
            assert_eq!(read(&signed(), piece_bytes, true), expected);
            assert_eq!(read(b"C\r\nHello, Dijon\r\n0\r\nSum: 1\n\r\n", piece_bytes, false), expected);
        }
        for wrong in [
            "D\r\nHello, Dijon!\r\n0\r\n",
            "5\r\nHello\r\n0\r\n",
            "C\r\nHello, Dijon\r\n",
            &"0".repeat(5_000),
        ] {
            assert_eq!(read(wrong.as_bytes(), 7, false), None, "{wrong:?}");
        }
    }

    /// No cut and no changed bit gives other bytes or another trailer.
    #[test]
    fn damage_is_found() {
        let body = signed();
        let cut = (0..body.len()).map(|end| body[..end].to_vec());
        let flipped = (0..body.len() * 8).map(|bit| {
            let mut body = body.clone();
            body[bit / 8] ^= 1 << (bit % 8);
            body
        });
        for damaged in cut.chain(flipped) {
            if let Some((plain, sum)) = read(&damaged, 50, true) {
                assert!(plain == b"Hello, Dijon" && sum.is_none_or(|sum| sum == "1"), "{damaged:?}");
            }
        }
    }
}
