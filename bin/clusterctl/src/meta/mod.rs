//! `clusterctl meta`: the metadata servers, and the backups of the metadata.

pub(crate) mod backup;
