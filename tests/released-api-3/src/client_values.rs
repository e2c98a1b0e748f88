//! The options and results of the crate `client`.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use client::{
    CreatedVersion, GetOptions, ListOptions, ObjectInfo, ObjectStat, Options, Page, Precondition, PutOptions,
    Receipt, S3Object, S3ObjectPage, Tolerance, VersionsPage,
};
use proto::{ObjectKey, Timestamp, Version, wire};

use crate::signature::{any, is};

fn created_version() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq>() {}
    has_traits::<CreatedVersion>();
    is(CreatedVersion {
        version: any::<Version>(),
        modified: any::<Timestamp>(),
        facts: any::<wire::S3Facts>(),
        versioning: any::<wire::Versioning>(),
    });
}

fn get_options() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default>() {}
    has_traits::<GetOptions>();
    is(GetOptions { range: any::<Option<Range<u64>>>(), timeout: any::<Option<Duration>>() });
}

fn list_options() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default>() {}
    has_traits::<ListOptions>();
    is(ListOptions {
        prefix: any::<Bytes>(),
        delimiter: any::<Bytes>(),
        page: any::<Option<usize>>(),
        token: any::<Bytes>(),
    });
}

fn object_info() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq + Eq>() {}
    has_traits::<ObjectInfo>();
    is(ObjectInfo {
        key: any::<ObjectKey>(),
        version: any::<Version>(),
        size: any::<u64>(),
        crc32c: any::<u32>(),
        modified: any::<Timestamp>(),
        content_type: any::<String>(),
        user_metadata: any::<BTreeMap<String, String>>(),
    });
}

fn object_stat() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<ObjectStat>();
    is(ObjectStat {
        info: any::<ObjectInfo>(),
        tolerates: any::<Tolerance>(),
        is_inline: any::<bool>(),
        extents: any::<Vec<wire::Extent>>(),
        placements: any::<Vec<wire::Placement>>(),
    });
}

fn options() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Options>();
    is(Options { metas: any::<Vec<String>>(), timeout: any::<Duration>(), shard_timeout: any::<Duration>() });
    is::<Options>(Options::new(any::<Vec<String>>()));
}

fn page() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default + PartialEq + Eq + From<S3ObjectPage>>() {}
    has_traits::<Page>();
    is(Page { objects: any::<Vec<ObjectInfo>>(), prefixes: any::<Vec<Bytes>>(), token: any::<Bytes>() });
}

fn precondition() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + PartialEq + Eq>() {}
    has_traits::<Precondition>();
    match any::<Precondition>() {
        Precondition::None => {}
        Precondition::IfAbsent => {}
        Precondition::IfVersion(value) => is::<Version>(value),
    }
}

fn put_options() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default>() {}
    has_traits::<PutOptions>();
    is(PutOptions {
        content_type: any::<String>(),
        user_metadata: any::<BTreeMap<String, String>>(),
        precondition: any::<Precondition>(),
        size_hint: any::<Option<u64>>(),
        timeout: any::<Option<Duration>>(),
    });
}

fn receipt() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq + Eq + Display>() {}
    has_traits::<Receipt>();
    is(Receipt {
        version: any::<Version>(),
        size: any::<u64>(),
        crc32c: any::<u32>(),
        modified: any::<Timestamp>(),
        tolerates: any::<Tolerance>(),
        below_policy: any::<bool>(),
        slots_missing: any::<usize>(),
    });
}

fn s3_object() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq>() {}
    has_traits::<S3Object>();
    is(S3Object {
        info: any::<ObjectInfo>(),
        facts: any::<wire::S3Facts>(),
        is_named: any::<bool>(),
        is_marker: any::<bool>(),
        is_latest: any::<bool>(),
    });
}

fn s3_object_page() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default + PartialEq>() {}
    has_traits::<S3ObjectPage>();
    is(S3ObjectPage {
        objects: any::<Vec<S3Object>>(),
        prefixes: any::<Vec<Bytes>>(),
        token: any::<Bytes>(),
    });
}

fn tolerance() {
    fn has_traits<T>()
    where
        T: Send + Sync + Clone + Copy + Debug + Default + PartialEq + Eq + From<wire::Tolerance> + Display,
    {
    }
    has_traits::<Tolerance>();
    is(Tolerance { disks: any::<u32>(), nodes: any::<u32>(), racks: any::<u32>() });
}

fn versions_page() {
    fn has_traits<T: Send + Sync + Clone + Debug + Default + PartialEq>() {}
    has_traits::<VersionsPage>();
    is(VersionsPage {
        versions: any::<Vec<S3Object>>(),
        prefixes: any::<Vec<Bytes>>(),
        next: any::<Option<(Bytes, u64)>>(),
    });
}
