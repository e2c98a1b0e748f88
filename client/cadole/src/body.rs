//! The source of an object's bytes.

use std::fmt;
use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use client::{Source, SourceError};
use codec::Crc32c;
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt};
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeekExt};

/// Buffer size for the bytes of a reader. The reader may give fewer bytes at a time.
const BUFFER_BYTES: usize = 1 << 20;

/// The bytes of an object that is put.
///
/// Bytes, text and an open [`File`] need no conversion: `bucket.put(key, file)`. A file is read from its
/// current position to its end, and the put fails if it is cut short meanwhile. Other sources need
/// [`reader`](Self::reader) or [`stream`](Self::stream).
pub struct Body(Checked);

/// The bytes, and what is known of them.
struct Checked {
    kind: Kind,
    size: Option<u64>,
    /// The stated checksum, and that of the bytes so far.
    crc32c: Option<(u32, Crc32c)>,
    bytes_given: u64,
    /// The length of a file when its put began.
    file_bytes: u64,
}

enum Kind {
    Bytes(Bytes),
    File(Reader<File>),
    Reader(Reader<Pin<Box<dyn AsyncRead + Send>>>),
    Stream(BoxStream<'static, Result<Bytes, SourceError>>),
}

impl Body {
    fn new(kind: Kind) -> Self {
        Self(Checked { kind, size: None, crc32c: None, bytes_given: 0, file_bytes: 0 })
    }

    /// A body with all bytes that `reader` gives until its end.
    pub fn reader(reader: impl AsyncRead + Send + 'static) -> Self {
        Self::new(Kind::Reader(Reader::new(Box::pin(reader))))
    }

    /// A body with all pieces that `stream` gives. An error of the stream fails the put.
    pub fn stream<S, B, E>(stream: S) -> Self
    where
        S: Stream<Item = Result<B, E>> + Send + 'static,
        B: Into<Bytes> + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
    {
        Self::new(Kind::Stream(stream.map_ok(Into::into).map_err(SourceError::new).boxed()))
    }

    /// States the size of the body, such as the `Content-Length` of a request. With more or fewer bytes, the put fails, and the key
    /// stays unchanged.
    #[must_use]
    pub fn with_size(self, bytes: u64) -> Self {
        Self(Checked { size: Some(bytes), ..self.0 })
    }

    /// States the CRC-32C of the body. With another one, the put fails, and the key stays unchanged.
    #[must_use]
    pub fn with_crc32c(self, crc32c: u32) -> Self {
        Self(Checked { crc32c: Some((crc32c, Crc32c::new())), ..self.0 })
    }

    /// The size of the body in bytes, if it is known. The size helps to choose places.
    pub(crate) async fn size(&mut self) -> Option<u64> {
        self.0.size().await
    }
}

impl Source for Body {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        self.0.read(max).await
    }
}

impl Checked {
    async fn size(&mut self) -> Option<u64> {
        if self.size.is_some() {
            return self.size;
        }
        match &mut self.kind {
            Kind::Bytes(bytes) => Some(bytes.len() as u64),
            // A device or a pipe has a length of 0, and may give any number of bytes.
            Kind::File(Reader { from, .. }) => {
                let length =
                    from.metadata().await.ok().map(|about| about.len()).filter(|bytes| *bytes > 0)?;
                self.file_bytes = length;
                length.checked_sub(from.stream_position().await.ok()?)
            }
            Kind::Reader(_) | Kind::Stream(_) => None,
        }
    }

    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let Some(piece) = self.next_piece(max).await? else {
            self.check_end().await?;
            return Ok(None);
        };
        self.bytes_given += piece.len() as u64;
        if let Some(size) = self.size.filter(|size| self.bytes_given > *size) {
            return Err(SourceError::new(format!("the body has more than its stated {size} bytes")));
        }
        if let Some((_, found)) = &mut self.crc32c {
            found.update(&piece);
        }
        Ok(Some(piece))
    }

    async fn check_end(&mut self) -> Result<(), SourceError> {
        if let Some(size) = self.size.filter(|size| self.bytes_given < *size) {
            return Err(SourceError::new(format!(
                "the body has ended after {} of its stated {size} bytes",
                self.bytes_given
            )));
        }
        if let Some((stated, found)) = self.crc32c
            && found.finish() != stated
        {
            return Err(SourceError::new(format!(
                "the body has the CRC-32C {:#010x}, and not the stated {stated:#010x}",
                found.finish()
            )));
        }
        // The files of the kernel have fewer bytes than their length says, so only a change of the length counts.
        if let Kind::File(Reader { from, .. }) = &mut self.kind
            && self.file_bytes > 0
        {
            let before = self.file_bytes;
            let now = from.metadata().await.map_err(SourceError::new)?.len();
            if now < before {
                return Err(SourceError::new(format!(
                    "the file was cut from {before} to {now} bytes during its put"
                )));
            }
        }
        Ok(())
    }

    async fn next_piece(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        match &mut self.kind {
            Kind::Bytes(bytes) => bytes.read(max).await,
            Kind::File(reader) => reader.read(max).await,
            Kind::Reader(reader) => reader.read(max).await,
            Kind::Stream(stream) => loop {
                match stream.try_next().await? {
                    // An empty piece would be taken for the end.
                    Some(piece) if piece.is_empty() => {}
                    next => return Ok(next),
                }
            },
        }
    }
}

/// A reader whose pieces share a buffer, so that small pieces take little memory.
struct Reader<R> {
    from: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    fn new(from: R) -> Self {
        Self { from, buffer: BytesMut::new() }
    }

    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.buffer.capacity() == 0 {
            self.buffer.reserve(BUFFER_BYTES);
        }
        let mut limited = (&mut self.from).take(max as u64);
        let length = limited.read_buf(&mut self.buffer).await.map_err(SourceError::new)?;
        Ok((length > 0).then(|| self.buffer.split().freeze()))
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0.kind {
            Kind::Bytes(_) => "Body::Bytes",
            Kind::File(_) => "Body::File",
            Kind::Reader(_) => "Body::Reader",
            Kind::Stream(_) => "Body::Stream",
        })
    }
}

impl From<File> for Body {
    fn from(file: File) -> Self {
        Self::new(Kind::File(Reader::new(file)))
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::new(Kind::Bytes(bytes))
    }
}

macro_rules! from_bytes {
    ($($kind:ty),*) => {
        $(impl From<$kind> for Body {
            fn from(bytes: $kind) -> Self {
                Bytes::from(bytes).into()
            }
        })*
    };
}

from_bytes!(Vec<u8>, String, &'static str, &'static [u8]);

#[cfg(test)]
mod tests {
    use std::io;

    use futures_util::stream::iter;

    use super::*;

    async fn read_all(body: impl Into<Body>, max: usize) -> Result<Vec<Bytes>, SourceError> {
        let (mut body, mut pieces) = (body.into(), Vec::new());
        while let Some(piece) = body.read(max).await? {
            assert!(!piece.is_empty());
            pieces.push(piece);
        }
        Ok(pieces)
    }

    /// Every kind of body gives its bytes in order, and knows its size if there is one.
    #[tokio::test]
    async fn bodies_give_their_bytes() {
        let text = "0123456789".repeat(500_000);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &text).unwrap();
        let open = || File::open(file.path());
        assert_eq!(Body::from(open().await.unwrap()).size().await, Some(5_000_000));
        let bodies = [
            Body::from(text.clone()),
            open().await.unwrap().into(),
            Body::reader(io::Cursor::new(text.clone())),
            Body::stream(iter([
                Ok(Bytes::new()),
                Ok(Bytes::from(text.clone())),
                Ok::<_, io::Error>(Bytes::new()),
            ])),
        ];
        for body in bodies {
            let kind = format!("{body:?}");
            let all = read_all(body, 700_000).await.unwrap().concat();
            assert!(all == text.as_bytes(), "{kind}: {} bytes", all.len());
        }
    }

    /// A reader that gives one byte at a time does not take a buffer for each byte.
    #[tokio::test]
    async fn small_pieces_share_memory() {
        let pieces = read_all(Body::reader(io::Cursor::new("abc")), 1).await.unwrap();
        assert_eq!(pieces, ["a", "b", "c"]);
        assert_eq!(pieces[0].as_ptr().wrapping_add(2), pieces[2].as_ptr());
    }

    /// A body that differs from what was known of it fails.
    #[tokio::test]
    async fn stated_facts_are_checked() {
        let crc32c = crc32c::crc32c(b"abc");
        assert!(read_all(Body::from("abc").with_size(3).with_crc32c(crc32c), 2).await.is_ok());
        for wrong in [
            Body::from("abc").with_size(2),
            Body::from("abc").with_size(4),
            Body::from("abd").with_crc32c(crc32c),
        ] {
            assert!(read_all(wrong, 2).await.is_err());
        }

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "abc").unwrap();
        let mut body = Body::from(File::open(file.path()).await.unwrap());
        assert_eq!(body.size().await, Some(3));
        file.as_file().set_len(1).unwrap();
        assert!(read_all(body, 2).await.unwrap_err().to_string().contains("cut from 3 to 1"));
    }

    /// An error of the stream is the error of the put.
    #[tokio::test]
    async fn errors_are_passed_on() {
        let body = Body::stream(iter([Ok("a"), Err(io::Error::other("unplugged"))]));
        assert!(read_all(body, 9).await.unwrap_err().to_string().contains("unplugged"));
    }
}
