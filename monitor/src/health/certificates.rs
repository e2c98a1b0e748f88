//! Certificates that expire soon. Peers refuse new connections with an expired certificate.

use proto::limits::{CERTIFICATE_WARNING_MS, DAY_MS};
use proto::{Identity, MetaId, NodeId, Timestamp, wire};

use super::{Problem, Subject};

const REFUSED: &str = "peers refuse new connections";

/// Checks the certificates of the daemons that have reported when their certificate expires, and those of the clients that the
/// leader has seen.
pub(super) fn certificates(status: &wire::GetStatusReply) -> Vec<Problem> {
    let metas = status.members.iter().filter_map(|status| {
        let member = status.member.as_ref()?;
        Some((Identity::Meta(MetaId(member.id)), status.certificate_end_ms))
    });
    let nodes = status.nodes.iter().filter_map(|status| {
        let node = status.node.as_ref()?;
        Some((Identity::Node(NodeId(node.id)), status.certificate_end_ms))
    });
    let known = metas.chain(nodes).filter(|(_, end_ms)| *end_ms > 0);
    let daemons =
        known.filter_map(|(holder, end_ms)| certificate_problem(&holder, end_ms, status.cluster_time_ms));
    let clients = status.protection.iter().flat_map(|protection| &protection.certificates);
    daemons.chain(clients.filter_map(|end| of_client(end, status.cluster_time_ms))).collect()
}

fn of_client(end: &wire::CertificateEnd, now_ms: u64) -> Option<Problem> {
    let when = expiry(end.end_ms, now_ms, REFUSED)?;
    Some(Problem {
        subject: Subject::Client(end.identity.clone()),
        text: format!("the certificate of {} {when}", end.identity.replace('/', " ")),
        ..certificate_problem(&end.identity.parse().ok()?, end.end_ms, now_ms)?
    })
}

/// Checks a certificate that is valid until `end_ms`: that of a daemon, or the one that the operator uses.
pub fn certificate_problem(holder: &Identity, end_ms: u64, now_ms: u64) -> Option<Problem> {
    let when = expiry(end_ms, now_ms, REFUSED)?;
    let (subject, who) = match holder {
        Identity::Meta(id) => (Subject::Meta(id.0), format!("metadata server {id}")),
        Identity::Node(id) => (Subject::Node(id.0), format!("node {id}")),
        own => (Subject::Cluster, format!("{}, which you use,", own.to_string().replace('/', " "))),
    };
    let next = match holder {
        Identity::Meta(_) | Identity::Node(_) => {
            format!(
                "{}; replace both old files with the new ones, and send the daemon SIGHUP",
                holder.issue_command()
            )
        }
        _ => format!("{}; replace both old files with the new ones", holder.issue_command()),
    };
    Some(Problem {
        code: "CERTIFICATE_ENDS",
        subject,
        text: format!("the certificate of {who} {when}"),
        next,
    })
}

/// Describes the expiry of a credential, with its `effect` if it is past. `None` if it is 30 days or more away.
pub(super) fn expiry(end_ms: u64, now_ms: u64, effect: &str) -> Option<String> {
    let (left_ms, end) = (end_ms.saturating_sub(now_ms), Timestamp::from_millis(end_ms));
    (left_ms < CERTIFICATE_WARNING_MS).then(|| match left_ms / DAY_MS {
        _ if left_ms == 0 => format!("expired at {end}: {effect}"),
        0 => format!("expires at {end}, within a day"),
        1 => format!("expires at {end}, in 1 day"),
        days => format!("expires at {end}, in {days} days"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The certificate of a client is named with its holder, and is no problem of the storage.
    #[test]
    fn certificates_of_clients_end() {
        let end = wire::CertificateEnd { identity: "tenant/dijon".into(), end_ms: 3 * DAY_MS };
        let protection = Some(wire::ProtectionStatus { certificates: vec![end], ..Default::default() });
        let found = certificates(&wire::GetStatusReply { protection, ..Default::default() });
        assert_eq!(
            found[0].text,
            "the certificate of tenant dijon expires at 1970-01-04T00:00:00Z, in 3 days"
        );
        assert!(found[0].next.starts_with("cadoled ca issue --role tenant --id dijon;"), "{found:?}");
        assert_eq!(found[0].kind(), crate::health::Kind::Tenant);
    }

    /// Each daemon whose certificate expires within 30 days is named, with the command for a new certificate. Daemons that
    /// have not reported the time are not named.
    #[test]
    fn certificates_end() {
        let member = |id, certificate_end_ms| wire::MemberStatus {
            member: Some(wire::Member { id, ..Default::default() }),
            certificate_end_ms,
            ..Default::default()
        };
        let node = |id, certificate_end_ms| wire::NodeStatus {
            node: Some(wire::Node { id, ..Default::default() }),
            certificate_end_ms,
            ..Default::default()
        };
        let now_ms = 1000 * DAY_MS;
        let status = wire::GetStatusReply {
            members: vec![member(1, now_ms + 30 * DAY_MS), member(2, now_ms + 12 * DAY_MS), member(3, 0)],
            nodes: vec![node(1, now_ms - 1), node(2, now_ms + 900 * DAY_MS), node(3, 0)],
            cluster_time_ms: now_ms,
            ..Default::default()
        };
        let found = certificates(&status);
        let texts: Vec<&str> = found.iter().map(|problem| problem.text.as_str()).collect();
        assert_eq!(found.len(), 2, "{texts:?}");
        assert!(texts[0].starts_with("the certificate of metadata server 2 expires at 1972-"), "{texts:?}");
        assert!(texts[0].ends_with(", in 12 days") && texts[1].contains("node 1 expired"), "{texts:?}");
        assert!(found[0].next.starts_with("cadoled ca issue --role meta --id 2;"), "{}", found[0].next);
    }
}
