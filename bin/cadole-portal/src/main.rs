//! The portal of the tenants.

fn main() {}
