//! Rotations and erasures that operators have not finished, and gateways without the current sealing key.

use proto::wire;

use super::{Problem, Subject};

pub(super) fn notices(status: &wire::GetStatusReply) -> Vec<Problem> {
    let Some(keys) = &status.keys else { return Vec::new() };
    let current = keys.sealing.as_ref().map_or(0, |sealing| sealing.current);
    let gateways = keys.gateways_behind.iter().map(|name| Problem {
        code: "SEALING_KEY_MISSING",
        subject: Subject::Gateway(name.clone()),
        text: format!(
            "gateway {name} does not have the current sealing key {current:016x}, so it refuses requests"
        ),
        next: "copy the newest sealing key file to the gateway".to_owned(),
    });
    let rotation = (keys.values_behind > 0).then(|| Problem {
        code: "ROTATION_UNFINISHED",
        subject: Subject::Cluster,
        text: format!("earlier sealing keys still open tenant keys or secrets ({})", keys.values_behind),
        next: "finish the rotation: clusterctl s3 sealing-key status".to_owned(),
    });
    let erasures = keys.open_erasures.iter().map(|tenant| Problem {
        code: "ERASURE_UNFINISHED",
        subject: Subject::Tenant(tenant.clone()),
        text: format!(
            "tenant {tenant} is erased, but a sealing key that opens its keys in backups is still in use"
        ),
        next: "rotate the sealing key, and retire the earlier ones: clusterctl s3 sealing-key status"
            .to_owned(),
    });
    gateways.chain(rotation).chain(erasures).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each piece of unfinished work has its notice, and a cluster without any has none.
    #[test]
    fn unfinished_work_is_noticed() {
        let codes = |keys| {
            Vec::from_iter(
                notices(&wire::GetStatusReply { keys: Some(keys), ..Default::default() })
                    .iter()
                    .map(|it| it.code),
            )
        };
        assert!(codes(wire::KeysStatus::default()).is_empty());
        let keys = wire::KeysStatus {
            sealing: None,
            values_behind: 1,
            gateways_behind: vec!["s3".into()],
            open_erasures: vec!["dijon".into()],
        };
        assert_eq!(codes(keys), ["SEALING_KEY_MISSING", "ROTATION_UNFINISHED", "ERASURE_UNFINISHED"]);
    }
}
