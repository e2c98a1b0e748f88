//! Files as sources of objects.
//!
//! A file may change while it is read: a log is rotated, or a dump is overwritten. The bytes that were read may then mix old
//! and new data, and must not replace a correct object. So the state of the file at the end is compared with its state at the
//! start.

use std::fmt;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail};
use bytes::Bytes;
use client::{Source, SourceError};
use env::AlignedBuf;
use indicatif::ProgressBar;

use super::attributes::Attributes;

/// A slow pipe is read for at most this time before the bytes are passed on to the put.
const FILL_WITHIN: Duration = Duration::from_secs(1);

/// A file that is open, or standard input.
pub(super) struct Input {
    reader: Box<dyn Read + Send>,
    /// The state of the file when it was opened; only for regular files.
    file: Option<(File, Stamp)>,
    /// The size in bytes, if known.
    pub(super) size: Option<u64>,
    /// The attributes of the file that the object stores.
    pub(super) attributes: Attributes,
}

impl Input {
    /// Opens a file; `-` is standard input.
    ///
    /// # Errors
    ///
    /// When the file cannot be opened, or is a directory.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        if path.as_os_str() == "-" {
            return Ok(Self::of_reader(io::stdin()));
        }
        let cannot = || format!("cannot open {}", path.display());
        let file = File::open(path).with_context(cannot)?;
        let metadata = file.metadata().with_context(cannot)?;
        if metadata.is_dir() {
            bail!("{} is a directory: use --recursive", path.display());
        }
        if !metadata.is_file() {
            return Ok(Self::of_reader(file));
        }
        let stamp = Stamp::of(&metadata)?;
        // Of a growing file, only the bytes that existed at the start are read. Files of /proc report no size, but have an end.
        let limit = if stamp.size == 0 { u64::MAX } else { stamp.size };
        Ok(Self {
            reader: Box::new(file.try_clone()?.take(limit)),
            file: Some((file, stamp)),
            size: Some(stamp.size),
            attributes: Attributes::of_file(&metadata),
        })
    }

    /// An input that is not a regular file, such as a pipe.
    fn of_reader(reader: impl Read + Send + 'static) -> Self {
        Self { reader: Box::new(reader), file: None, size: None, attributes: Attributes::default() }
    }
}

/// Reads an input for a put, and shows the progress.
pub(super) struct FileSource {
    input: Option<Input>,
    read: u64,
    bar: ProgressBar,
    takes_any: bool,
    change: Arc<OnceLock<Change>>,
}

impl FileSource {
    /// Reads `input`. With `takes_any`, a file that changes meanwhile is accepted.
    pub(super) fn new(input: Input, bar: ProgressBar, takes_any: bool) -> Self {
        Self { input: Some(input), read: 0, bar, takes_any, change: Arc::default() }
    }

    /// Returns how the file has changed while it was read.
    pub(super) fn change(&self) -> Arc<OnceLock<Change>> {
        self.change.clone()
    }

    /// Checks at the end of the input whether the file has changed since the start.
    fn end(&self, input: &Input) -> Result<(), SourceError> {
        let Some((file, before)) = &input.file else { return Ok(()) };
        let after = file.metadata().and_then(|metadata| Stamp::of(&metadata)).map_err(SourceError::new)?;
        match before.change(after, self.read) {
            Some(change) if !change.keeps_the_beginning() && !self.takes_any => {
                Err(SourceError::new(format!(
                    "{change}: nothing was stored; try again when the file no longer changes, or add --allow-changes"
                )))
            }
            Some(change) => {
                let _ = self.change.set(change);
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Source for FileSource {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let Some(mut input) = self.input.take() else { return Ok(None) };
        let read = tokio::task::spawn_blocking(move || {
            // Fresh memory for each piece would cost more than reading it. Only the bytes of the file are passed on.
            let mut buffer = AlignedBuf::uncleared(max);
            let length = fill(&mut input.reader, buffer.as_mut_slice(), FILL_WITHIN)?;
            buffer.set_len(length);
            Ok::<_, io::Error>((input, buffer))
        });
        let (input, buffer) = read.await.map_err(SourceError::new)?.map_err(SourceError::new)?;
        if buffer.is_empty() {
            return self.end(&input).map(|()| None);
        }
        self.input = Some(input);
        self.read += buffer.len() as u64;
        self.bar.inc(buffer.len() as u64);
        Ok(Some(buffer.freeze()))
    }
}

/// Reads until the buffer is full, the input ends, or `within` has passed.
fn fill(reader: &mut impl Read, buffer: &mut [u8], within: Duration) -> io::Result<usize> {
    let (mut filled, began) = (0, Instant::now());
    while filled < buffer.len() && (filled == 0 || began.elapsed() < within) {
        match reader.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// The values by which a change of a file is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    size: u64,
    modified: SystemTime,
}

impl Stamp {
    fn of(metadata: &Metadata) -> io::Result<Self> {
        Ok(Self { size: metadata.len(), modified: metadata.modified()? })
    }

    /// Returns the change between this state and `after`. `read` bytes of the file were read.
    fn change(self, after: Self, read: u64) -> Option<Change> {
        if read < self.size {
            Some(Change::Shorter { read, size: self.size })
        } else if after.size > self.size {
            Some(Change::Longer { read })
        } else if after != self {
            Some(Change::Rewritten)
        } else {
            None
        }
    }
}

/// A change of a file while it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The file is shorter than it was.
    Shorter {
        /// Bytes that came.
        read: u64,
        /// The earlier size in bytes.
        size: u64,
    },
    /// The file has grown. Only the bytes that it had at the start were read.
    Longer {
        /// Bytes that came.
        read: u64,
    },
    /// The file was changed, and has not grown.
    Rewritten,
}

impl Change {
    /// Whether the bytes that were read are probably still the beginning of the file, as in a log that only grows.
    fn keeps_the_beginning(self) -> bool {
        matches!(self, Self::Longer { .. })
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shorter { read, size } => {
                write!(f, "the file was truncated while it was read: only {read} of {size} bytes were read")
            }
            Self::Longer { read } => {
                write!(f, "the file grew while it was read: its first {read} bytes are stored")
            }
            Self::Rewritten => f.write_str("the file was changed while it was read"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::*;

    /// Bytes of a slow pipe are passed on before the buffer is full.
    #[test]
    fn slow_pipes_give_what_they_have() {
        let mut buffer = [0; 8];
        let mut fill = |within| fill(&mut Pieces(3), &mut buffer, within).expect("read");
        assert_eq!((fill(Duration::from_secs(60)), fill(Duration::ZERO)), (3, 1));
    }

    /// Returns one byte at a time, this many times.
    struct Pieces(u8);

    impl Read for Pieces {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let Some(left) = self.0.checked_sub(1) else { return Ok(0) };
            self.0 = left;
            buffer[0] = left;
            Ok(1)
        }
    }

    /// Reads a file of 8 bytes. `change` modifies the file after the first 4 bytes.
    async fn read(takes_any: bool, change: impl FnOnce(&Path)) -> (Result<Vec<u8>, String>, Option<Change>) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        fs::write(&path, b"12345678").expect("written");
        // An old time, so that the next change certainly has a different time.
        File::options()
            .write(true)
            .open(&path)
            .and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH))
            .expect("set");
        let mut source = FileSource::new(Input::open(&path).expect("open"), ProgressBar::hidden(), takes_any);
        let told = source.change();
        let mut all = source.read(4).await.expect("read").expect("not the end").to_vec();
        change(&path);
        let outcome = loop {
            match source.read(4).await {
                Ok(Some(bytes)) => all.extend_from_slice(&bytes),
                Ok(None) => break Ok(all),
                Err(error) => break Err(error.to_string()),
            }
        };
        (outcome, told.get().copied())
    }

    fn append(path: &Path) {
        File::options().append(true).open(path).expect("open").write_all(b"90").expect("written");
    }

    /// It is an error if the file is truncated or overwritten while it is read. Of a growing file, the beginning is stored. An
    /// unchanged file is stored without any message.
    #[tokio::test]
    async fn changes_are_noticed() {
        assert_eq!(read(false, |_| {}).await, (Ok(b"12345678".to_vec()), None));
        let cut =
            |path: &Path| File::options().write(true).open(path).expect("open").set_len(5).expect("cut");
        let (outcome, told) = read(false, cut).await;
        let error = outcome.expect_err("cut short");
        assert!(error.contains("5 of 8 bytes were read") && error.contains("nothing was stored"), "{error}");
        assert_eq!(told, None);
        let (outcome, _) = read(false, |path| fs::write(path, b"abcdefgh").expect("written")).await;
        assert!(outcome.expect_err("rewritten").contains("was changed while it was read"));
        let grown = Change::Longer { read: 8 };
        assert_eq!(read(false, append).await, (Ok(b"12345678".to_vec()), Some(grown)));
        assert_eq!(
            read(true, cut).await,
            (Ok(b"12345".to_vec()), Some(Change::Shorter { read: 5, size: 8 }))
        );
    }

    /// Files of /proc report no size, but have bytes. If another file takes the name of the file that is read, this is no
    /// change.
    #[tokio::test]
    async fn files_without_a_size_and_replaced_files_are_read() {
        let mut source = FileSource::new(
            Input::open(Path::new("/proc/self/stat")).expect("open"),
            ProgressBar::hidden(),
            false,
        );
        assert!(source.read(1 << 16).await.expect("read").is_some_and(|bytes| !bytes.is_empty()));
        assert_eq!(source.read(1 << 16).await.expect("the end"), None);
        let replace = |path: &Path| {
            fs::write(path.with_extension("new"), b"abc").expect("written");
            fs::rename(path.with_extension("new"), path).expect("renamed");
        };
        assert_eq!(read(false, replace).await, (Ok(b"12345678".to_vec()), None));
    }

    /// A pipe has no size, so there is nothing to compare.
    #[tokio::test]
    async fn pipes_are_read_to_their_end() {
        let mut source = FileSource::new(Input::of_reader(Pieces(2)), ProgressBar::hidden(), false);
        assert_eq!(source.read(8).await.expect("read").as_deref(), Some(&[1, 0][..]));
        assert_eq!(source.read(8).await.expect("the end"), None);
    }
}
