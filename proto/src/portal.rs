//! The rules of the portal that gateways and metadata servers both enforce, since neither relies on the other.

use std::fmt;

use crate::limits::DAY_MS;
use crate::text::{printable, quoted};
use crate::wire::portal_reply::Answer;
use crate::wire::portal_request::Call;
use crate::wire::{
    AccessKey, Actor, Grant, PortalAccount, PortalAct, PortalInvitation, PortalMember, PortalProblem,
    PortalRefusal, PortalReply, PortalRestore, PortalRole, PortalSession, PortalUndo, Restore, Right,
};
use crate::{ErrorCode, Failure, InvalidInput, Level};

/// The path of the API on a gateway.
pub const PATH: &str = "/portal/v1";
/// The media type of requests and replies.
pub const MEDIA_TYPE: &str = "application/x-protobuf";
/// The largest request.
pub const REQUEST_BYTES_MAX: usize = 32 << 10;
/// The life of a ticket.
pub const TICKET_MS: u64 = 30 * 60_000;
/// The id of the expiry rule and of the CORS rule that the portal sets.
pub const RULE_ID: &str = "portal";
/// The most days for which the portal keeps or locks versions.
pub const DAYS_MAX: u32 = 36_500;
/// The most origins in the portal's CORS rule.
pub const ORIGINS_MAX: usize = 20;
/// The clock of a provider or gateway may be this far ahead of cluster time.
pub const CLOCK_LEAD_MS_MAX: u64 = 60_000;
/// The life of an invitation.
pub const INVITATION_MS: u64 = 7 * DAY_MS;
/// The longest life of an access key that is made in the portal.
pub const KEY_DAYS_MAX: u32 = 365;
/// The longest name of a person.
pub const NAME_CHARS_MAX: usize = 100;
/// The issuer of the members of a development cluster. It is not a URL, so no provider has it.
pub const DEVELOPMENT_ISSUER: &str = "development";
/// The longest issuer, subject, id or proof.
pub const FIELD_BYTES_MAX: usize = 255;
/// The most authors that one call names.
pub const AUTHORS_MAX: usize = 256;

/// An older ID token signs nobody in. Entra ID dates its new tokens five minutes back.
pub fn token_age_ms_max(level: Level) -> u64 {
    if level >= Level::SELF_SERVICE { 10 * 60_000 } else { 5 * 60_000 }
}

impl PortalAct {
    /// The level that the cluster must have reached.
    pub(crate) fn level(&self) -> Level {
        if self.policy.iter().any(|policy| !policy.read_keys.is_empty()) {
            return Level::PUBLIC_OBJECTS;
        }
        let call = self.request.as_ref().and_then(|request| request.call.as_ref());
        let has_email = self.joins.iter().any(|member| !member.email.is_empty());
        let of_key = self.key.as_ref().map_or(Level::PORTAL, AccessKey::level_of_rights);
        if has_email { Level::SELF_SERVICE } else { call.map_or(Level::PORTAL, Call::level).max(of_key) }
    }
}

impl Call {
    /// The level from which the cluster answers the call.
    pub fn level(&self) -> Level {
        match self {
            Self::FindFiles(_)
            | Self::Versions(_)
            | Self::PreviewUndelete(_)
            | Self::Undelete(_)
            | Self::SetBucket(_)
            | Self::DeleteBucket(_) => Level::SELF_SERVICE,
            Self::Authors(_)
            | Self::Losses(_)
            | Self::SearchFiles(_)
            | Self::CopyVersion(_)
            | Self::Check(_)
            | Self::Changes(_)
            | Self::PreviewUndo(_)
            | Self::StartUndo(_)
            | Self::SetRoutine(_) => Level::AUTHORS,
            Self::Traffic(_) | Self::BindKey(_) => Level::TRAFFIC,
            _ => Level::PORTAL,
        }
    }

    /// The name of the call in logs and in a tenant's history.
    pub fn name(&self) -> &'static str {
        self.rule().0
    }

    /// Whether the call is a command, which the audit log records.
    pub fn is_act(&self) -> bool {
        self.rule().2
    }

    /// The name, the lowest role, and whether the call is an act.
    fn rule(&self) -> (&'static str, PortalRole, bool) {
        use PortalRole::{Administrator, Member, Restorer};
        match self {
            Self::SignIn(_) => ("sign-in", Member, true),
            Self::SignOut(_) => ("sign-out", Member, true),
            Self::Overview(_) => ("overview", Member, false),
            Self::Usage(_) => ("usage", Member, false),
            Self::Buckets(_) => ("buckets", Member, false),
            Self::Keys(_) => ("keys", Member, false),
            Self::People(_) => ("people", Member, false),
            Self::History(_) => ("history", Member, false),
            Self::Restores(_) => ("restores", Member, false),
            Self::Freeze(_) => ("freeze", Member, true),
            Self::Bucket(_) => ("bucket", Member, false),
            Self::Authors(_) => ("authors", Member, false),
            Self::Losses(_) => ("losses", Member, false),
            Self::Traffic(_) => ("traffic", Member, false),
            Self::CreateBucket(_) => ("create-bucket", Administrator, true),
            Self::SetBucket(set) if set.new.is_some() => ("create-bucket", Administrator, true),
            Self::SetBucket(_) => ("set-bucket", Administrator, true),
            Self::DeleteBucket(_) => ("delete-bucket", Administrator, true),
            Self::FindFiles(_) => ("find-files", Restorer, false),
            Self::SearchFiles(_) => ("search-files", Restorer, false),
            Self::Versions(_) => ("versions", Restorer, false),
            Self::PreviewUndelete(_) => ("preview-undelete", Restorer, false),
            Self::Undelete(_) => ("undelete", Restorer, true),
            Self::CopyVersion(_) => ("copy-version", Restorer, true),
            Self::Check(_) => ("check", Restorer, false),
            Self::Changes(_) => ("changes", Administrator, false),
            Self::PreviewUndo(_) => ("preview-undo", Administrator, false),
            Self::StartUndo(_) => ("undo", Administrator, true),
            Self::SetRoutine(_) => ("set-routine", Administrator, true),
            Self::EnableVersioning(_) => ("enable-versioning", Administrator, true),
            Self::CreateKey(_) => ("create-key", Administrator, true),
            Self::ReplaceKey(_) => ("replace-key", Administrator, true),
            Self::BindKey(_) => ("bind-key", Administrator, true),
            Self::RemoveKey(_) => ("remove-key", Administrator, true),
            Self::Invite(_) => ("invite", Administrator, true),
            Self::RemovePerson(_) => ("remove-person", Administrator, true),
            Self::PreviewRestore(_) => ("preview-restore", Administrator, false),
            Self::StartRestore(_) => ("restore", Administrator, true),
            Self::ExportUsage(_) => ("export-usage", Administrator, true),
        }
    }
}

impl PortalMember {
    /// Checks that the member may make the call in this session.
    ///
    /// # Errors
    ///
    /// `Forbidden`, `SecondFactorMissing`.
    pub fn may(&self, call: &Call, session: &PortalSession) -> Result<(), PortalRefusal> {
        let needed = call.rule().1;
        if !self.role().includes(needed) {
            return Err(PortalProblem::Forbidden.because("only an administrator of the tenant may do this"));
        }
        // The password of an administrator gives no more than that of a member: restorers are chosen one by one.
        let needs_second_factor = self.role() == PortalRole::Administrator && needed != PortalRole::Member;
        if needs_second_factor && !session.has_second_factor {
            return Err(PortalProblem::SecondFactorMissing
                .because("an administrator needs a second factor for this: sign in again with one"));
        }
        Ok(())
    }
}

/// The person as the audit log names them.
impl fmt::Display for PortalMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PortalAccount { issuer, subject } = self.account.clone().unwrap_or_default();
        write!(f, "{} (subject {} at {})", quoted(&self.name), quoted(subject), quoted(issuer))
    }
}

impl PortalInvitation {
    /// The membership that the invitation gives to an account, without its proof.
    pub fn accepted_by(&self, account: Option<PortalAccount>) -> PortalMember {
        let Self { id, tenant, name, role, invited_by, .. } = self.clone();
        PortalMember { id, tenant, name, role, invited_by, account, ..Default::default() }
    }
}

impl PortalRole {
    /// The role in commands and in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "nobody",
            Self::Member => "member",
            Self::Restorer => "restorer",
            Self::Administrator => "administrator",
        }
    }

    /// Whether this role has all rights of the other one. The order of the type does not tell that.
    pub fn includes(self, other: Self) -> bool {
        self.rank() >= other.rank()
    }

    /// The level from which people can have this role.
    pub fn level(self) -> Level {
        if self == Self::Restorer { Level::AUTHORS } else { Level::PORTAL }
    }

    fn rank(self) -> u8 {
        match self {
            Self::Unspecified => 0,
            Self::Member => 1,
            Self::Restorer => 2,
            Self::Administrator => 3,
        }
    }
}

impl PortalSession {
    /// Checks that the session may begin at this time.
    ///
    /// # Errors
    ///
    /// `BadToken`.
    pub fn check_new(&self, now_ms: u64, level: Level) -> Result<(), PortalRefusal> {
        let latest_ms = now_ms.saturating_add(CLOCK_LEAD_MS_MAX);
        let age_ms_max = token_age_ms_max(level);
        if !(now_ms.saturating_sub(age_ms_max)..=latest_ms).contains(&self.issued_ms)
            || self.expires_ms > latest_ms.saturating_add(TICKET_MS)
        {
            return Err(PortalProblem::BadToken.because(format!(
                "the ID token was not issued in the last {} minutes: sign in again, or have the clocks checked",
                age_ms_max / 60_000
            )));
        }
        let fits = |text: &str| (1..=FIELD_BYTES_MAX).contains(&text.len());
        if self.token_hash.len() != 32 || !self.account.iter().any(|it| fits(&it.issuer) && fits(&it.subject))
        {
            return Err(
                PortalProblem::BadToken.because("the ID token's issuer or subject is empty or too long")
            );
        }
        Ok(())
    }
}

impl PortalRestore {
    /// The restore of a tenant. It never undoes a lock, and never deletes a bucket.
    pub fn of(&self, tenant: &str, level: Level) -> Restore {
        let Self { bucket, as_of_ms, removes_newer, into, .. } = self.clone();
        let (bucket, path) =
            bucket.split_once('/').filter(|_| level >= Level::HISTORIES).unwrap_or((&bucket, ""));
        Restore {
            tenant: tenant.to_owned(),
            bucket: bucket.to_owned(),
            as_of_ms,
            removes_newer,
            into,
            unlocks: false,
            keeps_buckets: true,
            prefix: path.to_owned().into(),
            is_key: !path.is_empty() && !path.ends_with('/'),
            ..Default::default()
        }
    }
}

impl PortalUndo {
    /// The restore that undoes the changes of these authors. It never undoes a lock, and never deletes a bucket.
    pub fn of(&self, tenant: &str, authors: Vec<Actor>) -> Restore {
        Restore {
            tenant: tenant.to_owned(),
            bucket: self.bucket.clone(),
            as_of_ms: self.as_of_ms,
            removes_newer: self.removes_newer,
            into: String::new(),
            unlocks: false,
            keeps_buckets: true,
            prefix: self.key.clone(),
            is_key: !self.key.is_empty(),
            authors,
            prepared_ms: self.prepared_ms,
            undoes_edits: self.undoes_edits,
        }
    }
}

/// Checks the name and the role of a person who is invited.
///
/// # Errors
///
/// When the name is empty, too long or not printable, or the role is missing.
pub fn check_person(name: &str, role: PortalRole) -> Result<(), InvalidInput> {
    if name.trim().is_empty() || name.chars().count() > NAME_CHARS_MAX || printable(name) != name {
        return Err(InvalidInput::new(format!(
            "a person's name has 1 to {NAME_CHARS_MAX} characters, and no control character"
        )));
    }
    if role == PortalRole::Unspecified {
        return Err(InvalidInput::new("the role is missing: choose member or administrator"));
    }
    Ok(())
}

/// Checks that a new person's name cannot be taken for that of an operator. Stored names may be older than this rule.
///
/// # Errors
///
/// When it can.
pub fn check_new_name(name: &str) -> Result<(), InvalidInput> {
    if name.trim_start().starts_with("operator/") {
        return Err(InvalidInput::new("a person's name must not begin with \"operator/\""));
    }
    Ok(())
}

/// Checks that the portal may make this access key.
///
/// # Errors
///
/// `Forbidden` for a key that bypasses locks; `Invalid` for a key that does not end within a year.
pub fn check_key(key: &AccessKey, now_ms: u64) -> Result<(), PortalRefusal> {
    if key.grants.iter().flat_map(Grant::rights).any(|right| right == Right::Bypass) {
        return Err(PortalProblem::Forbidden.because("only operators make access keys that bypass locks"));
    }
    let longest_ms = u64::from(KEY_DAYS_MAX) * DAY_MS + CLOCK_LEAD_MS_MAX;
    if !(1..=longest_ms).contains(&key.expires_ms.saturating_sub(now_ms)) {
        return Err(PortalProblem::Invalid.because(format!("an access key lasts 1 to {KEY_DAYS_MAX} days")));
    }
    Ok(())
}

impl PortalProblem {
    /// A refusal with a sentence.
    pub fn because(self, message: impl Into<String>) -> PortalRefusal {
        PortalRefusal { problem: self.into(), message: message.into() }
    }

    /// The closest error code, for operators and the audit log.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Unavailable => ErrorCode::Unavailable,
            Self::BadToken
            | Self::TicketEnded
            | Self::NotAMember
            | Self::BadInvitation
            | Self::Forbidden
            | Self::WouldPublish
            | Self::SecondFactorMissing => ErrorCode::Forbidden,
            Self::RateLimited | Self::LimitReached => ErrorCode::QuotaExceeded,
            Self::AlreadyExists | Self::Repeated => ErrorCode::AlreadyExists,
            Self::Frozen => ErrorCode::Locked,
            Self::Invalid
            | Self::NotFound
            | Self::NotFrozen
            | Self::LastAdministrator
            | Self::RestoreRunning
            | Self::NotEncrypted
            | Self::LaterSettings => ErrorCode::InvalidRequest,
        }
    }
}

impl PortalRefusal {
    /// The refusal of a ticket. It does not say why the ticket is not valid.
    pub fn ticket_ended() -> Self {
        PortalProblem::TicketEnded.because("the session has ended: sign in again")
    }

    /// The refusal of a person. It does not say whether the tenant exists.
    pub fn not_a_member() -> Self {
        PortalProblem::NotAMember
            .because("this account is not a member: ask an administrator for an invitation")
    }

    /// The refusal of an invitation.
    pub fn bad_invitation() -> Self {
        PortalProblem::BadInvitation
            .because("the invitation is unknown, expired or used already: ask for a new one")
    }

    /// The refusal of a call that the cluster's level lacks.
    pub fn needs_upgrade() -> Self {
        Self::needs_level(Level::SELF_SERVICE)
    }

    /// The refusal of a call that needs this level.
    pub fn needs_level(level: Level) -> Self {
        PortalProblem::Forbidden
            .because(format!("this needs level {level}: ask an operator to finish the upgrade"))
    }

    /// The refusal of an access key's id. It does not say whether another tenant has the key.
    pub fn no_such_key() -> Self {
        PortalProblem::NotFound.because("the tenant has no such access key")
    }
}

impl From<Failure> for PortalRefusal {
    fn from(failure: Failure) -> Self {
        let problem = match failure.code {
            ErrorCode::InvalidRequest | ErrorCode::WrongBucketState => PortalProblem::Invalid,
            ErrorCode::NotEmpty | ErrorCode::OpenUploads => PortalProblem::Invalid,
            ErrorCode::NoSuchBucket | ErrorCode::NoSuchAccessKey => PortalProblem::NotFound,
            ErrorCode::AlreadyExists => PortalProblem::AlreadyExists,
            ErrorCode::Locked => PortalProblem::Frozen,
            ErrorCode::QuotaExceeded => PortalProblem::LimitReached,
            _ => PortalProblem::Unavailable,
        };
        problem.because(failure.message)
    }
}

impl From<InvalidInput> for PortalRefusal {
    fn from(error: InvalidInput) -> Self {
        PortalProblem::Invalid.because(error.to_string())
    }
}

impl From<Result<Answer, PortalRefusal>> for PortalReply {
    fn from(result: Result<Answer, PortalRefusal>) -> Self {
        Self { answer: Some(result.unwrap_or_else(Answer::Refusal)) }
    }
}
