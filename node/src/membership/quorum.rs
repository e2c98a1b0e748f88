//! The word of a majority of the metadata servers, which a node needs before it drops shards.
//!
//! Each server answers from its own state. The node keeps the voters in its store `voters`, so that no server can claim to be
//! the only one.
//!
//! The extents of recodings need the word of all voters. A leader can show its followers different logs, and operators may later go
//! on with the state of either one. With majorities, the leader could free the old extent with one follower, and the new extents
//! with the other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::rpc::Target;
use env::{Batch, DaemonEnv, Expect, Kv, KvRead, Kvs, Spawn, StorageError, Table};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::prost::Message;
use proto::{ErrorCode, ExtentId, Failure, GroupId, Identity, Level, Request, Role, StripeIndex, wire};
use tracing::{info, warn};

use super::Membership;

const STORE: &str = "voters";
const TABLE: Table = "voters";
const KEY: &[u8] = b"voters";
/// How long a server may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

type Voters = BTreeSet<u64>;

/// The answer of the voters about one extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needed {
    /// Only this many stripes are needed.
    Final(u32),
    /// A majority has answered, and none of these voters needs more stripes. But the extent needs the word of all voters.
    AwaitsVoter(u32),
}

/// The answers of the voters about some extents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Confirmed(BTreeMap<(GroupId, ExtentId), Needed>);

impl Confirmed {
    /// Whether no object needs the extent.
    pub(crate) fn frees(&self, group: GroupId, extent: ExtentId) -> bool {
        self.frees_stripe(group, extent, StripeIndex(0))
    }

    /// Whether no object needs this stripe of the extent, or any later one.
    pub(crate) fn frees_stripe(&self, group: GroupId, extent: ExtentId, stripe: StripeIndex) -> bool {
        matches!(self.0.get(&(group, extent)), Some(Needed::Final(stripes)) if stripe.0 >= *stripes)
    }

    /// Whether the stripe stays only because a voter has not answered.
    pub(crate) fn awaits_voter(&self, group: GroupId, extent: ExtentId, stripe: StripeIndex) -> bool {
        matches!(self.0.get(&(group, extent)), Some(Needed::AwaitsVoter(stripes)) if stripe.0 >= *stripes)
    }
}

/// The failure of a drop that the voters have not confirmed.
pub(crate) fn unconfirmed() -> Failure {
    Failure::new(
        ErrorCode::Unavailable,
        "too few metadata servers confirm that the shards may be dropped: that takes a majority, and all voters for the \
         shards of a recoding; does node.metas list today's servers?",
    )
}

/// The voters as this node knows them.
#[derive(Default)]
pub(super) struct KnownVoters {
    /// Empty before the first answer.
    ids: Voters,
    /// Whether the store has the same voters.
    is_stored: bool,
}

impl<E: DaemonEnv> Membership<E> {
    /// Whether drops need more than the leader's word. Servers of the first level cannot confirm anything.
    ///
    /// A new process takes work before its first heartbeat is answered. Unless it has stored voters, this call waits for that answer.
    pub(crate) async fn needs_quorum(&self) -> bool {
        if self.local.required() < Level::PROTECTION && self.voters(None).await.is_empty() {
            self.knows_level.wait().await;
            return self.local.required() >= Level::PROTECTION;
        }
        true
    }

    /// Asks which stripes of the extents are needed. All are, unless enough voters say otherwise.
    pub(crate) async fn confirm(&self, extents: Vec<(GroupId, ExtentId)>) -> Confirmed {
        let mut confirmed = Confirmed::default();
        for page in extents.chunks(self.confirmed_extents_max) {
            if !self.needs_quorum().await {
                confirmed.0.extend(page.iter().map(|name| (*name, Needed::Final(0))));
                continue;
            }
            let (answers, voters) = self.ask_all(page).await;
            for (place, &(group, extent)) in (0..).zip(page) {
                if let Some(needed) = answers.needed(&voters, place, extent) {
                    confirmed.0.insert((group, extent), needed);
                }
            }
        }
        confirmed
    }

    /// Whether a majority says that the group has this code.
    pub(crate) async fn confirms_code(&self, group: GroupId, geometry: codec::Geometry) -> bool {
        if !self.needs_quorum().await {
            return true;
        }
        let code = wire::ErasureCode {
            k: geometry.k() as u64,
            m: geometry.m() as u64,
            local_groups: geometry.local_groups().to_wire(),
        };
        let (answers, voters) = self.ask_all(&[(group, ExtentId(1))]).await;
        answers.of(&voters).filter(|reply| reply.codes == [code]).count() > voters.len() / 2
    }

    /// Asks all servers, and learns the voters.
    pub(super) async fn ask_all(&self, extents: &[(GroupId, ExtentId)]) -> (Answers, Voters) {
        let name = |(group, extent): &(GroupId, ExtentId)| wire::ExtentName {
            group: group.0,
            extent: extent.to_wire(),
        };
        let call = wire::ConfirmDrops { extents: extents.iter().map(name).collect() }.into_call();
        let known = self.voters(None).await;
        let mut asked = FuturesUnordered::new();
        for address in BTreeSet::from_iter(self.leader.metas()) {
            let (caller, call) = (self.leader.caller().clone(), call.clone());
            asked.push(async move {
                let target = Target { address, expect: Expect::Role(Role::Meta) };
                let reply = caller.call(&target, call, Vec::new(), ANSWER_TIMEOUT).await.ok()?;
                let Identity::Meta(id) = reply.peer else { return None };
                Some((target.address, id.0, reply.of::<wire::ConfirmDrops>().ok()?.0))
            });
        }
        let (mut answers, mut ids) = (Answers::default(), BTreeMap::new());
        while !answers.agree(&known, extents)
            && let Some(answer) = asked.next().await
        {
            let Some((address, id, reply)) = answer else { continue };
            ids.insert(address, id);
            answers.0.insert(id, reply);
        }
        // A cancelled call abandons its handshake. If all late calls were cancelled, the node would never connect to a server
        // that has restarted, and would begin a new handshake with each question.
        match self.late_calls.clone().try_lock_owned() {
            Ok(turn) if !asked.is_empty() => {
                self.env.spawn().spawn("late-calls", async move {
                    asked.count().await;
                    drop(turn);
                });
            }
            _ => drop(asked),
        }
        let configured: Option<Voters> =
            self.configured.iter().map(|address| ids.get(address).copied()).collect();
        let voters = self.voters(answers.next_voters(&known, configured.as_ref())).await;
        (answers, voters)
    }

    /// The voters, after they were replaced by `next`. A store that fails is tried again at the next call, so a node whose
    /// volume is full still drops shards.
    async fn voters(&self, next: Option<Voters>) -> Voters {
        let mut known = self.voters.lock().await;
        if let Some(ids) = next {
            info!(voters = ?ids, "drops need a majority of these metadata servers");
            *known = KnownVoters { ids, is_stored: false };
        }
        if !known.is_stored {
            match synchronize(self.env.kvs(), &mut known.ids).await {
                Ok(()) => known.is_stored = true,
                Err(error) => {
                    warn!(%error, "the store \"voters\" cannot be used: a restart forgets the metadata servers")
                }
            }
        }
        known.ids.clone()
    }
}

/// Stores the voters, or loads them if none are known.
async fn synchronize(stores: &impl Kvs, ids: &mut Voters) -> Result<(), StorageError> {
    if ids.is_empty() && !stores.list().await?.iter().any(|name| name == STORE) {
        return Ok(());
    }
    let store = stores.open(STORE, &[TABLE]).await?;
    if ids.is_empty() {
        ids.extend(
            store.get(TABLE, KEY)?.and_then(|row| wire::VoterSet::decode(row).ok()).unwrap_or_default().ids,
        );
        return Ok(());
    }
    let mut batch = Batch::new();
    batch.put(TABLE, KEY, wire::VoterSet { ids: ids.iter().copied().collect() }.encode_to_vec());
    store.write(batch)?;
    store.flush().await
}

/// The answer of one voter about one extent.
#[derive(PartialEq, Eq)]
enum Vote<'a> {
    /// The voter needs this many stripes.
    Stripes(u32),
    /// The successors in this forwarding row have the bytes.
    Released(&'a [u8]),
    /// The voter has no row of this new extent of a recoding, and accepts no swap for it any more.
    NoSwap,
}

impl<'a> Vote<'a> {
    fn of(reply: &'a wire::ConfirmDropsReply, place: u32) -> Option<Self> {
        match reply.successors.get(&place) {
            Some(row) if row.is_empty() => Some(Self::NoSwap),
            Some(row) => Some(Self::Released(row)),
            None => reply.stripes_needed.get(usize::try_from(place).ok()?).copied().map(Self::Stripes),
        }
    }

    /// The stripes that this voter needs, whatever the other voters say.
    fn stripes(&self) -> u32 {
        match self {
            Self::Stripes(stripes) => *stripes,
            Self::Released(_) => u32::MAX,
            Self::NoSwap => 0,
        }
    }
}

/// The answers to one question, by server.
#[derive(Default)]
pub(super) struct Answers(BTreeMap<u64, wire::ConfirmDropsReply>);

impl Answers {
    fn of<'a>(&'a self, voters: &'a Voters) -> impl Iterator<Item = &'a wire::ConfirmDropsReply> {
        voters.iter().filter_map(|id| self.0.get(id))
    }

    /// Whether enough servers have given the same answer, with the same voters, so that there is no need to wait for more.
    fn agree(&self, voters: &Voters, extents: &[(GroupId, ExtentId)]) -> bool {
        let has_new_extent = extents.iter().any(|(_, extent)| extent.is_of_recoding());
        let is_shared = |reply: &wire::ConfirmDropsReply| {
            let needs_all = has_new_extent || !reply.successors.is_empty();
            let needed = if needs_all { voters.len() } else { voters.len() / 2 + 1 };
            self.of(voters).filter(|other| *other == reply).count() >= needed
        };
        self.of(voters).any(|reply| reply.voters.iter().eq(voters) && is_shared(reply))
    }

    /// The stripes that are needed of the extent at this place of the question. `None` if no majority has answered.
    fn needed(&self, voters: &Voters, place: u32, extent: ExtentId) -> Option<Needed> {
        let votes = Vec::from_iter(self.of(voters).filter_map(|reply| Vote::of(reply, place)));
        let mut stripes = Vec::from_iter(votes.iter().map(Vote::stripes));
        stripes.sort_unstable();
        let of_majority = *stripes.get(voters.len() / 2)?;
        let of_all = if matches!(votes[0], Vote::Released(_)) && votes.iter().all(|vote| *vote == votes[0]) {
            0
        } else if extent.is_of_recoding() {
            // One voter may have the swap, while the leader has given another one this id as garbage, or with a shorter length.
            *stripes.last()?
        } else {
            return Some(Needed::Final(of_majority));
        };
        Some(if votes.len() == voters.len() { Needed::Final(of_all) } else { Needed::AwaitsVoter(of_all) })
    }

    /// The voters that replace the `known` ones. `configured` are the servers of the configuration, if all have answered.
    ///
    /// As many servers must name the new voters as make a majority of the known ones. They may be new voters, since the node may
    /// have missed several changes. Only the configuration can make a single server the majority.
    fn next_voters(&self, known: &Voters, configured: Option<&Voters>) -> Option<Voters> {
        let naming = |servers: &Voters, voters: &Voters| {
            self.of(servers).filter(|reply| reply.voters.iter().eq(voters)).count()
        };
        if naming(known, known) > known.len() / 2 {
            return None;
        }
        let is_credible = |new: &Voters| {
            let is_configured = configured
                .is_some_and(|servers| servers.is_subset(new) && naming(servers, new) == servers.len());
            known.is_empty()
                || is_configured
                || new.len() > 1 && naming(&(known | new), new) > known.len() / 2
        };
        let named = self.0.values().map(|reply| Voters::from_iter(reply.voters.iter().copied()));
        named.filter(|new| new != known && is_credible(new)).max_by_key(Voters::len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An extent of a client.
    const OLD: ExtentId = ExtentId(1);

    fn answers(all: &[(u64, &[u64], u32)]) -> Answers {
        Answers(
            all.iter()
                .map(|(id, voters, needed)| {
                    (
                        *id,
                        wire::ConfirmDropsReply {
                            stripes_needed: vec![*needed],
                            voters: voters.to_vec(),
                            ..Default::default()
                        },
                    )
                })
                .collect(),
        )
    }

    /// One server frees nothing, also with the help of a stranger, and keeps nothing.
    #[test]
    fn a_majority_decides() {
        let needed = |all: &[(u64, u32)]| {
            answers(&all.iter().map(|(id, needed)| (*id, &[][..], *needed)).collect::<Vec<_>>()).needed(
                &[1, 2, 3].into(),
                0,
                OLD,
            )
        };
        assert_eq!(needed(&[(1, 0), (9, 0)]), None);
        assert_eq!(needed(&[(1, 0), (2, 5)]), Some(Needed::Final(5)));
        assert_eq!(needed(&[(1, 0), (2, 5), (3, u32::MAX)]), Some(Needed::Final(5)));
        assert_eq!(needed(&[(1, 0), (2, 0), (3, u32::MAX)]), Some(Needed::Final(0)));
    }

    /// A majority does not free the old extent of a recoding, and neither do voters that name different successors.
    #[test]
    fn old_extents_need_all_voters() {
        let voters = [1, 2, 3].into();
        for (rows, is_free) in [
            (&["a", "a", "a"][..], true),
            (&["a", "a"], false),
            (&["a", "a", "b"], false),
            (&["a", "a", ""], false),
        ] {
            let reply = |row: &&'static str| wire::ConfirmDropsReply {
                stripes_needed: vec![u32::MAX],
                voters: vec![1, 2, 3],
                successors: (!row.is_empty()).then(|| (0, (*row).into())).into_iter().collect(),
                ..Default::default()
            };
            let answers = Answers((1..).zip(rows.iter().map(reply)).collect());
            assert_eq!(
                (
                    answers.needed(&voters, 0, OLD) == Some(Needed::Final(0)),
                    answers.agree(&voters, &[(GroupId(1), OLD)])
                ),
                (is_free, is_free),
                "{rows:?}"
            );
        }
    }

    /// A new extent of a recoding keeps each stripe that any voter needs. Voters that lag need not have the same reason to free it.
    #[test]
    fn new_extents_need_all_voters() {
        use Needed::{AwaitsVoter, Final};
        use Vote::{NoSwap, Released, Stripes};
        let voters = [1, 2, 3].into();
        let new = ExtentId::of_recoding(proto::Timestamp::from_millis(1), 1);
        let reply = |vote: &Vote<'_>| {
            let (stripes, row) = match *vote {
                Stripes(stripes) => (stripes, None),
                Released(row) => (u32::MAX, Some(row.to_vec())),
                NoSwap => (u32::MAX, Some(Vec::new())),
            };
            wire::ConfirmDropsReply {
                stripes_needed: vec![stripes],
                voters: vec![1, 2, 3],
                successors: row.into_iter().map(|row| (0, row.into())).collect(),
                ..Default::default()
            }
        };
        let cases: [(&[Vote<'_>], _); 10] = [
            (&[Stripes(0), Stripes(0), Stripes(0)], Some(Final(0))),
            (&[Stripes(0), NoSwap, NoSwap], Some(Final(0))),
            (&[Released(b"a"), Released(b"a"), Released(b"a")], Some(Final(0))),
            (&[Stripes(0), Stripes(0), Stripes(5)], Some(Final(5))),
            (&[Stripes(1), Stripes(1), Stripes(5)], Some(Final(5))),
            (&[NoSwap, NoSwap, Stripes(5)], Some(Final(5))),
            (&[Stripes(0), NoSwap, Released(b"a")], Some(Final(u32::MAX))),
            (&[Stripes(0), Stripes(0)], Some(AwaitsVoter(0))),
            (&[Released(b"a"), Released(b"a")], Some(AwaitsVoter(0))),
            (&[Stripes(0)], None),
        ];
        for (case, (votes, expected)) in cases.into_iter().enumerate() {
            let answers = Answers((1..).zip(votes.iter().map(reply)).collect());
            assert_eq!(answers.needed(&voters, 0, new), expected, "case {case}");
            assert!(votes.len() == 3 || !answers.agree(&voters, &[(GroupId(1), new)]), "case {case}");
        }
    }

    /// The node follows changes of membership, but not the claim of one server.
    #[test]
    fn voters_change_by_a_majority() {
        let next = |all: &[(u64, &[u64], u32)], configured: Option<Voters>| {
            answers(all).next_voters(&[1, 2, 3].into(), configured.as_ref()).map(Vec::from_iter)
        };
        assert_eq!(next(&[(1, &[1], 0)], None), None);
        assert_eq!(next(&[(1, &[1, 9], 0), (2, &[1, 2, 3], 0)], None), None);
        assert_eq!(next(&[(1, &[1], 0), (2, &[1], 0), (3, &[1], 0)], Some([1, 2, 3].into())), None);
        assert_eq!(next(&[(1, &[1], 0), (2, &[1, 2, 3], 0), (3, &[1, 2, 3], 0)], Some([1].into())), None);
        assert_eq!(next(&[(1, &[1], 0)], Some([1].into())), Some(vec![1]));
        assert_eq!(next(&[(1, &[1, 2, 4], 0), (2, &[1, 2, 4], 0)], None), Some(vec![1, 2, 4]));
        assert_eq!(next(&[(4, &[3, 4, 5], 0), (5, &[3, 4, 5], 0)], None), Some(vec![3, 4, 5]));
        let first = answers(&[(1, &[1], 0), (2, &[1, 2, 3], 0)]).next_voters(&Voters::new(), None);
        assert_eq!(first, Some([1, 2, 3].into()));
    }
}
