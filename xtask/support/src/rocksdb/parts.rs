//! Decides which of RocksDB's sources are compiled together, and parses the commands of the build script.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// Number of files into which the sources are joined. Each one parses the headers and compiles their templates again, but
/// a single one would use only one processor, and too much memory.
pub(super) const PARTS: u64 = 4;

/// Sources that Cadole's programs do not reach, by the start of their paths. They are not compiled. The linker would discard
/// their code, and it reports an undefined symbol if a program begins to need one of them.
const UNUSED: [&str; 27] = [
    "db/db_impl/db_impl_follower",
    "db/experimental",
    "db/repair",
    "env/fs_on_demand",
    "table/adaptive/",
    "table/external_table",
    "table/sst_file_dumper",
    "table/sst_file_reader",
    "test_util/transaction_test_util",
    "tools/",
    "util/auto_tune_compressor",
    "util/simple_mixed_compressor",
    "utilities/agg_merge/",
    "utilities/backup/",
    "utilities/blob_db/",
    "utilities/cache_dump_load",
    "utilities/cassandra/",
    "utilities/fault_injection_",
    "utilities/persistent_cache/",
    "utilities/secondary_index/",
    "utilities/simulator_cache/",
    "utilities/sorted_run_builder/",
    "utilities/transactions/lock/",
    "utilities/transactions/optimistic_",
    "utilities/transactions/pessimistic_",
    "utilities/transactions/transaction_",
    "utilities/transactions/write_",
];

/// Returns true if the programs need this source.
pub(super) fn is_used(source: &str) -> bool {
    !UNUSED.iter().any(|start| source.starts_with(start))
}

/// A command of the build script: compile one source of RocksDB.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request<'a> {
    /// Compiler flags, such as definitions, include directories and optimisation.
    pub(super) flags: &'a [OsString],
    /// The path of the source, relative to RocksDB's directory.
    pub(super) source: &'a str,
    /// The path of the object file.
    pub(super) object: PathBuf,
}

impl<'a> Request<'a> {
    /// Parses the arguments of a C++ compiler. `None` if the command is not for a source of RocksDB.
    pub(super) fn parse(arguments: &'a [OsString]) -> Option<Self> {
        let [flags @ .., output, object, compile, source] = arguments else { return None };
        if output != OsStr::new("-o") || compile != OsStr::new("-c") {
            return None;
        }
        let source = source.to_str()?.strip_prefix("rocksdb/")?;
        Some(Self { flags, source, object: object.into() })
    }

    /// The directory into which the build script compiles all sources.
    pub(super) fn directory(&self) -> &Path {
        self.object.parent().unwrap_or(Path::new("."))
    }
}

/// Sources that are compiled together.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part<'a> {
    /// The number of the part, from 1 on.
    pub(super) number: u64,
    /// The sources, in the order of the list.
    pub(super) sources: Vec<&'a str>,
}

/// Divides the list of sources, each with its length in bytes, into parts of similar length. Adjacent sources stay
/// together, because they use the same headers.
pub(super) fn cut<'a>(sources: &[(&'a str, u64)]) -> Vec<Part<'a>> {
    let total = sources.iter().map(|(_, bytes)| bytes).sum::<u64>().max(1);
    let mut parts: Vec<Part<'a>> = Vec::new();
    let mut before = 0;
    for (source, bytes) in sources {
        // The part that contains the middle of the source.
        let number = (before + bytes / 2) * PARTS / total + 1;
        before += bytes;
        match parts.last_mut() {
            Some(part) if part.number == number => part.sources.push(source),
            _ => parts.push(Part { number, sources: vec![source] }),
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<OsString> {
        text.split(' ').map(OsString::from).collect()
    }

    /// Commands for RocksDB's sources are recognised. Tests of the compiler and commands for other sources are not.
    #[test]
    fn requests_are_parsed() {
        let command = words("-O3 -I rocksdb/ -o /out/1-c.o -c rocksdb/db/c.cc");
        let expected =
            Request { flags: &command[..3], source: "db/c.cc", object: PathBuf::from("/out/1-c.o") };
        assert_eq!(Request::parse(&command), Some(expected));
        for other in [
            "--version",
            "-E probe.c",
            "-O3 -o /out/v.o -c build_version.cc",
            "-O3 -o /out/v.o -c /elsewhere/rocksdb/db/c.cc",
            "-o program rocksdb/db/c.cc rocksdb/db/d.cc",
        ] {
            assert_eq!(Request::parse(&words(other)), None, "{other:?}");
        }
    }

    /// Every source is in exactly one part, in order, and no part is much longer than the others.
    #[test]
    fn parts_are_even() {
        let names: Vec<String> = (0..340).map(|i| format!("{i}.cc")).collect();
        let sources: Vec<(&str, u64)> =
            names.iter().zip(1..).map(|(name, i)| (name.as_str(), i * 7919 % 1000)).collect();
        let parts = cut(&sources);
        let joined: Vec<&str> = parts.iter().flat_map(|part| part.sources.clone()).collect();
        assert_eq!(joined, names);
        assert_eq!(parts.iter().map(|part| part.number).collect::<Vec<_>>(), (1..=PARTS).collect::<Vec<_>>());
        let length = |part: &Part<'_>| {
            sources
                .iter()
                .filter(|(name, _)| part.sources.contains(name))
                .map(|(_, bytes)| bytes)
                .sum::<u64>()
        };
        let total = sources.iter().map(|(_, bytes)| bytes).sum::<u64>();
        assert!(parts.iter().all(|part| length(part) < total / PARTS + 1000), "{parts:?}");
    }

    /// A list with fewer sources than parts, or an empty one, is divided, too.
    #[test]
    fn short_lists_are_cut() {
        assert_eq!(cut(&[]), []);
        assert_eq!(cut(&[("a.cc", 0)]).len(), 1);
        assert_eq!(cut(&[("a.cc", 5), ("b.cc", 5)]).len(), 2);
    }
}
