//! The calls with which versions are copied between clusters.

use env::DaemonEnv;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, Identity, InvalidInput, wire};
use state::features::get;
use state::{MetaState, sites};

use super::changes::Sender;
use super::service::{Rows, ServerState};

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn read_sites(&self, call: &Call) -> Result<Reply, Failure> {
        // The time is read first, so that the answer has all changes before it.
        let wall = self.raft.wall();
        if matches!(call, Call::ListCollections(wire::ListCollections { after: None })) {
            // If this fails, the listing only has an earlier time.
            drop(self.reach(wall.as_millis()).await);
        }
        let query = |state: &MetaState, kv: &Rows<'_, E>| match call {
            Call::ListCollections(list) => {
                sites::list_collections(state, kv, list, wall).map(Reply::ListCollections)
            }
            Call::ListRows(list) => sites::list_rows(state, kv, list).map(Reply::ListRows),
            Call::ReadChanges(read) => sites::read_changes(state, kv, read).map(Reply::ReadChanges),
            Call::LocateRows(locate) => get::locate_rows(state, kv, locate).map(Reply::LocateRows),
            Call::GetVault(get) => sites::get_vault(state, kv, get, wall).map(Reply::GetVault),
            Call::ListPoints(list) => sites::list_points(state, kv, list).map(Reply::ListPoints),
            Call::FindMissing(find) => sites::find_missing(state, kv, find).map(Reply::FindMissing),
            Call::PlanReturn(plan) => sites::plan_return(state, kv, plan).map(Reply::PlanReturn),
            Call::GetDecision(get) => sites::get_decision(state, kv, get).map(Reply::GetDecision),
            Call::GetStaged(get) => sites::get_staged(kv, get).map(Reply::GetStaged),
            _ => Err(InvalidInput::new("this call is not about vaults").into()),
        };
        let reply = self.scan(query).await?;
        // Full disks refuse shards by themselves, but rows would fill the volumes that the Raft log needs.
        if matches!(call, Call::FindMissing(_)) && self.space.room.lock().check_rows("").is_err() {
            let sentence = "the volumes of the vault's metadata servers are nearly full: enlarge them";
            return Err(Failure::new(ErrorCode::ClusterFull, sentence));
        }
        Ok(reply)
    }

    pub(super) async fn note_vault(&self, note: wire::NoteVault, sender: &Sender) -> Result<Reply, Failure> {
        let vault =
            if let Identity::Reader(name) = &sender.identity { name.to_string() } else { String::new() };
        self.command(Call::NoteVault(wire::NoteVault { vault, ..note }), sender).await
    }
}

/// Removes the keys of objects from a reply to a viewer, who may not list objects. Texts have them in quotes.
pub(super) fn hide_keys(holder: &Identity, reply: &mut Reply) {
    let cut = |text: &mut String| {
        if let Some(quote) = text.find('"') {
            text.replace_range(quote.., "(only operators see the rest)");
        }
    };
    let vault = match (holder, reply) {
        (Identity::Viewer(_), Reply::GetStatus(wire::GetStatusReply { sites: Some(sites), .. })) => {
            sites.alarms.iter_mut().flat_map(|alarm| [&mut alarm.conflict, &mut alarm.gap]).for_each(cut);
            sites
                .copies
                .iter_mut()
                .flat_map(|copy| &mut copy.points)
                .for_each(|point| cut(&mut point.trouble));
            &mut sites.vault
        }
        (Identity::Viewer(_), Reply::GetVault(page)) => {
            for head in page.copies.iter_mut().flat_map(|copy| &mut copy.head) {
                head.lag.iter_mut().for_each(|lag| cut(&mut lag.trouble));
                (head.bookmark, head.purged_to) = Default::default();
            }
            &mut page.vault
        }
        _ => return,
    };
    vault
        .iter_mut()
        .flat_map(|vault| &mut vault.walk)
        .for_each(|walk| (walk.after, walk.newer_key) = Default::default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operators_see_keys() {
        let alarms = vec![wire::TenantCopy {
            conflict: "a version of \"secret\"".into(),
            gap: "\"secret\"".into(),
            ..Default::default()
        }];
        let walk = Some(wire::Walk { newer_key: "secret".into(), ..Default::default() });
        let sites = Some(wire::SitesStatus {
            alarms,
            vault: Some(wire::VaultRow { walk, ..Default::default() }),
            ..Default::default()
        });
        for (holder, expected) in [("viewer/pager", 0), ("operator/alice", 3)] {
            let mut reply =
                Reply::GetStatus(wire::GetStatusReply { sites: sites.clone(), ..Default::default() });
            hide_keys(&holder.parse().unwrap(), &mut reply);
            assert_eq!(format!("{reply:?}").matches("secret").count(), expected);
        }
    }
}
