//! Exchanges a verified ID token for a ticket.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use env::{Env, Rng};
use proto::portal::TICKET_MS;
use proto::prost::Message;
use proto::text::{from_hex, hex};
use proto::wire;
use proto::wire::portal_request::Call;
use proto::wire::{PortalAccount, PortalAct, PortalMember, PortalRefusal, PortalSession, PortalSignedIn};

use super::budgets::Spender;
use super::invitations::{developer, id_of};
use super::{Portal, Result, proofs, unavailable};

const TICKET_CONTEXT: &[&[u8]] = &[b"portal ticket"];

/// The facts of an ID token whose signature, issuer, audience and expiry are verified.
#[derive(Clone)]
pub struct VerifiedToken {
    /// The issuer and the subject.
    pub account: PortalAccount,
    /// The header and the claims. The signature is left out, since anyone can turn one ES256 signature into another valid one.
    pub signed_part: Vec<u8>,
    /// The claim `iat`.
    pub issued_ms: u64,
    /// Whether the claims prove the second factor that administrators need.
    pub has_second_factor: bool,
    /// The claim `email`, which is only shown; or nothing.
    pub email: String,
}

impl<E: Env> Portal<E> {
    /// Signs a person in, who first accepts the invitation with this code unless it is empty.
    ///
    /// # Errors
    ///
    /// `BadToken`, `BadInvitation`, `NotAMember`, `AlreadyExists`, `RateLimited`, `Unavailable`.
    pub async fn sign_in(&self, token: VerifiedToken, code: &str) -> Result<PortalSignedIn> {
        let (cluster, now_ms) = (self.gateway.cluster(), self.now_ms());
        let session = PortalSession {
            token_hash: Bytes::copy_from_slice(digest(&SHA256, &token.signed_part).as_ref()),
            issued_ms: token.issued_ms,
            account: Some(token.account.clone()),
            has_second_factor: token.has_second_factor,
            expires_ms: now_ms.saturating_add(TICKET_MS),
        };
        // The metadata service applies the limit of its own level.
        session.check_new(now_ms, proto::Level::NEWEST)?;
        self.spend(Spender::SignIns(token.account.subject), 1)?;
        let request =
            Some(wire::PortalRequest { call: Some(Call::SignIn(Default::default())), ..Default::default() });
        let read = wire::ReadPortal {
            session: Some(session.clone()),
            request: request.clone(),
            invitation: if code.is_empty() { String::new() } else { id_of(code) },
            progress: None,
        };
        let mut found = cluster.read_portal(read).await.map_err(unavailable)?.people.unwrap_or_default();
        let joins = match code {
            "" => None,
            code => Some(PortalMember {
                email: token.email,
                ..self.accept(found.invitations.pop(), code, &session).await?
            }),
        };
        let mut memberships = Vec::from_iter(joins.clone());
        for member in found.members {
            if memberships.iter().all(|it| it.tenant != member.tenant)
                && self.is_proven(&member, &session).await?
            {
                memberships.push(member);
            }
        }
        if memberships.is_empty() {
            return Err(PortalRefusal::not_a_member());
        }
        memberships.sort_by(|one, other| one.tenant.cmp(&other.tenant));
        memberships.iter_mut().for_each(|member| member.proof.clear());

        // The ticket is sealed first, so that a failure does not use up the token.
        let current_key = self.gateway.ring().current_key(cluster).await.map_err(unavailable)?;
        let ticket =
            hex(&current_key.seal(self.gateway.env().rng(), TICKET_CONTEXT, &session.encode_to_vec()));
        let tenants = memberships.iter().map(|member| member.tenant.clone()).collect();
        let PortalSession { expires_ms, has_second_factor, .. } = session;
        self.submit(PortalAct { session: Some(session), request, joins, tenants, ..Default::default() })
            .await?;
        Ok(PortalSignedIn { ticket, expires_ms, has_second_factor, memberships })
    }

    /// Signs in the member of a development cluster who has this secret. Such a member can accept no invitation.
    ///
    /// # Errors
    ///
    /// `NotAMember`, `RateLimited`, `Unavailable`.
    pub async fn sign_in_developer(&self, secret: &str) -> Result<PortalSignedIn> {
        let mut signed_part = vec![0; 32];
        self.gateway.env().rng().fill(&mut signed_part);
        let (account, issued_ms) = (developer(secret), self.now_ms());
        let token =
            VerifiedToken { account, signed_part, issued_ms, has_second_factor: true, email: String::new() };
        self.sign_in(token, "").await
    }

    /// The session of a ticket that a gateway has sealed, and that has not expired.
    pub(super) fn open_ticket(&self, ticket: &str) -> Result<PortalSession> {
        let plain =
            from_hex(ticket).and_then(|sealed| self.gateway.ring().open(TICKET_CONTEXT, &sealed).ok());
        let session = plain.and_then(|plain| PortalSession::decode(plain.as_slice()).ok());
        session.filter(|session| self.now_ms() < session.expires_ms).ok_or_else(PortalRefusal::ticket_ended)
    }

    /// The proven membership that an invitation gives to the session's account.
    async fn accept(
        &self,
        found: Option<wire::PortalInvitation>,
        code: &str,
        session: &PortalSession,
    ) -> Result<PortalMember> {
        let invitation = found.filter(|it| it.id == id_of(code) && self.now_ms() < it.expires_ms);
        let invitation = invitation.ok_or_else(PortalRefusal::bad_invitation)?;
        let tenant = invitation.tenant.parse()?;
        let keys = self.gateway.keys_for_reading(&tenant, &invitation.proof).await.map_err(unavailable)?;
        proofs::check_invitation(&keys, &invitation).map_err(|error| {
            tracing::error!(tenant = ?invitation.tenant, %error, "an invitation to the portal has no valid proof");
            PortalRefusal::bad_invitation()
        })?;
        let member = invitation.accepted_by(session.account.clone());
        proofs::prove_member(&keys, self.gateway.env().rng(), member).map_err(unavailable)
    }
}
