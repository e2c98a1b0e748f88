//! The requests of operators with their signatures: those that wait for approval, and those that stay as proof.
//!
//! A signed change may concern any layer, so [`apply`](crate::apply::approvals) counts its signatures and carries it out.

use std::collections::{BTreeMap, BTreeSet};

use proto::{CommandId, Identity, InvalidInput, Timestamp, wire};
use wire::ChangeRequest;
use wire::change_request::Change;
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;

/// A change with its signatures.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Request {
    pub(crate) change: Change,
    pub(crate) signed: wire::SignedChange,
}

impl Request {
    pub(crate) fn parse(signed: wire::SignedChange) -> Result<(CommandId, Self), InvalidInput> {
        let (id, change) = ChangeRequest::parse(&signed.request)?;
        Ok((id, Self { change, signed }))
    }

    /// Whether the request stays after it has lapsed, as proof for servers that catch up.
    pub(crate) fn is_proof(&self) -> bool {
        self.signed.is_done() && self.change.is_proof()
    }
}

impl GuardLayer {
    /// All stored requests, by id.
    pub(crate) fn requests(&self) -> &BTreeMap<CommandId, Request> {
        &self.requests
    }

    /// The changes that wait for a second signature.
    pub fn waiting_changes(&self) -> impl Iterator<Item = &wire::SignedChange> {
        let open = self.requests.iter().filter(|(id, _)| self.cluster_time() <= ChangeRequest::lapses(**id));
        open.map(|(_, request)| &request.signed).filter(|signed| !signed.is_done() && !signed.is_rejected)
    }

    /// Whether operators have approved each difference between two sets of voters.
    pub fn approves_voters(&self, before: &BTreeSet<u64>, after: &BTreeSet<u64>) -> bool {
        before.difference(after).all(|id| self.may_remove(*id))
            && after.difference(before).all(|id| self.may_add(*id))
    }

    pub(crate) fn may_add(&self, id: u64) -> bool {
        self.done().any(|change| matches!(change, Change::AddMember(add) if add.id == id))
    }

    pub(crate) fn may_remove(&self, id: u64) -> bool {
        self.done().any(|change| matches!(change, Change::RemoveMember(remove) if remove.id == id))
    }

    fn done(&self) -> impl Iterator<Item = &Change> {
        self.requests.values().filter(|request| request.signed.is_done()).map(|request| &request.change)
    }

    /// The orders to recode that operators have signed.
    pub(crate) fn signed_recodes(&self) -> impl Iterator<Item = &wire::Recode> {
        self.done().filter_map(|change| if let Change::Recode(order) = change { Some(order) } else { None })
    }

    /// The different operators whose signatures count at `now`.
    pub(crate) fn operators<'a>(
        &self,
        signatures: impl IntoIterator<Item = &'a wire::Signature>,
        now: Timestamp,
    ) -> BTreeSet<Identity> {
        self.valid_signers(signatures, now).filter(|signer| matches!(signer, Identity::Operator(_))).collect()
    }

    /// The signers whose certificates are neither revoked, nor expired at `now`.
    pub(crate) fn valid_signers<'a>(
        &self,
        signatures: impl IntoIterator<Item = &'a wire::Signature>,
        now: Timestamp,
    ) -> impl Iterator<Item = Identity> {
        let valid =
            signatures.into_iter().filter(move |signature| now.as_millis() <= signature.certificate_end_ms);
        valid.filter_map(|signature| self.signer(signature))
    }

    pub(crate) fn reject_change(
        &mut self,
        tx: &mut Tx<'_>,
        wire::RejectChange { number }: wire::RejectChange,
    ) -> Result<Outcome> {
        let found = self
            .requests
            .iter()
            .find(|(_, request)| request.signed.number == number && !request.signed.is_done());
        let found = found.map(|(id, request)| (*id, request.clone()));
        let (id, mut request) = found.ok_or_else(|| invalid(format!("request {number} is not pending")))?;
        self.check_rejection(&request.change, tx.caller.as_ref())?;
        request.signed.is_rejected = true;
        self.put_request(tx, id, request);
        Ok(Outcome::Done(true))
    }

    /// Rejects the pending requests that are outdated.
    pub(crate) fn reject_requests(
        &mut self,
        tx: &mut Tx<'_>,
        is_outdated: impl Fn(CommandId, &Change) -> bool,
    ) {
        for (id, request) in self.requests.iter_mut() {
            if is_outdated(*id, &request.change) && !request.signed.is_done() {
                request.signed.is_rejected = true;
                tx.put(t::CHANGES, t::command_key(*id), &request.signed);
            }
        }
    }

    /// Stores a request, and drops those that have lapsed.
    pub(crate) fn put_request(&mut self, tx: &mut Tx<'_>, id: CommandId, request: Request) {
        tx.put(t::CHANGES, t::command_key(id), &request.signed);
        self.requests.insert(id, request);
        let now = self.settled_time();
        for (id, _) in self
            .requests
            .extract_if(.., |id, request| ChangeRequest::lapses(*id) < now && !request.is_proof())
        {
            tx.delete(t::CHANGES, t::command_key(id));
        }
    }
}
