//! Criterion benches, `cargo bench --package cadole-benches`, and the code that they share with `bench-store` and `bench-meta`.
//!
//! Times belong here and in `cargo xtask bench`, never into a test that passes or fails. Compare
//! ratios of one run: machines are noisy.

pub mod bare;
pub mod counted;
pub mod metadata;
pub mod shards;

// Only the benches use it. The manifest says why it is a dependency of the library.
use criterion as _;
