//! `clusterctl node`: the storage nodes.

pub(crate) mod limit;
