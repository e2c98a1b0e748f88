//! This package has no code. Its manifest says why it exists.

use {cadole_benches as _, sim as _, tests as _};

fn main() {}
