//! This package has no code. Its manifest says why it exists.

fn main() {}
