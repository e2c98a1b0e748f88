//! The hash that chains the records of the audit.
//!
//! ```text
//! SHA-256 of   number u64 | time_ms u64 | actor | serial | act | detail | refusal | previous
//! ```
//!
//! Each of the last six fields has its length in front, as u64. Numbers are little endian.

use bytes::Bytes;
use ring::digest;

use crate::wire;

/// The hash of a record, which the next record contains.
pub fn hash(record: &wire::AuditRecord) -> Bytes {
    let wire::AuditRecord { number, time_ms, actor, act, detail, refusal, previous, payer: _ } = record;
    let wire::Holder { identity, serial } = actor.clone().unwrap_or_default();
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&number.to_le_bytes());
    context.update(&time_ms.to_le_bytes());
    for field in
        [identity.as_bytes(), &serial, act.as_bytes(), detail.as_bytes(), refusal.as_bytes(), previous]
    {
        context.update(&(field.len() as u64).to_le_bytes());
        context.update(field);
    }
    Bytes::copy_from_slice(context.finish().as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Exported records can be verified for years.
    #[test]
    fn golden_hash() {
        let record = wire::AuditRecord {
            number: 2,
            time_ms: 3,
            actor: Some(wire::Holder { identity: "operator/a".into(), serial: vec![1].into() }),
            act: "act".into(),
            detail: "detail".into(),
            refusal: "locked".into(),
            previous: "before".into(),
            payer: 7,
        };
        assert_eq!(
            format!("{:x}", hash(&record)),
            "09e521103feae63ca8d759c3a5b3bc8613d10d84e4c0d0e4ab3bb10a694435a6"
        );
    }
}
