//! Released servers never take a limited certificate for one with all rights.

use proto::{Confinement, Request, Role, wire};
use tests::peer::{self, Peer};
use tests::released::Released;
use tests::{TestCluster, eventually};

/// A server and a node of the release answer a certificate of the tenant, and refuse a limited one.
pub(super) async fn check_refusal(cluster: &TestCluster, version: &Released) {
    let limits = Confinement::parse("rights=read,list").expect("limits");
    let wide = Peer::of(&cluster.ca(), "tenant/demo");
    let limited = Peer::with(&peer::issue_confined(&cluster.ca(), &limits));
    for (daemon, role, call) in [
        ("meta-1", Role::Meta, wire::ClusterInfo {}.into_call()),
        ("node-1", Role::Node, wire::ReadShard::default().into_call()),
    ] {
        let address = cluster.address(daemon);
        let is_answered = async |peer: &Peer| match peer.call(&address, role, call.clone()).await {
            Ok(_) => true,
            Err(error) => matches!(error, env::rpc::CallError::Failed(_)),
        };
        eventually("the daemon answers", async || is_answered(&wide).await.then_some(())).await;
        assert!(!is_answered(&limited).await, "{daemon} of {}", version.name());
    }
}
