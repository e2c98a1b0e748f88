//! Payloads of tombstones.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| store::fuzzing::tombstones(bytes));
