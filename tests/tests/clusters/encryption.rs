//! Operators rotate, erase and recover keys. `tests/vault/encryption.py` starts the sites, and follows
//! `docs/operators/protection/encryption.md`.

use crate::vault::{run, run_with_level_2};

/// Objects and access keys of 0.2 stay usable through an upgrade and an interrupted rotation, while a client works.
#[test]
fn a_released_cluster_is_rotated_while_it_serves() {
    run_with_level_2("encryption.Rotation");
}

/// An erasure takes two operators, spares other tenants, and can be undone until the sealing key is removed.
#[test]
fn an_erasure_becomes_final_with_its_sealing_key() {
    run("encryption.Erasure", &[]);
}

/// Encrypted objects come back after a restore of metadata from before a rotation, and from bare disks.
#[test]
fn encrypted_objects_are_salvaged() {
    run("encryption.Recovery", &[]);
}

/// A service with a limited certificate encrypts. The AWS CLI and the vault decrypt its objects, and both kinds of salvage bring them back.
#[test]
fn objects_of_services_are_copied_and_salvaged() {
    run("encryption.Services", &[]);
}
