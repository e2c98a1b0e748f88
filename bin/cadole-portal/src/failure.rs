//! The reasons why a request fails, and their explanation for the user.

use hyper::StatusCode;
use proto::wire::PortalProblem;

use crate::language::Language;

#[derive(Debug)]
pub(crate) enum Failure {
    /// One of the problems that gateways report, with their English explanation or with none.
    Refused(PortalProblem, String),
    /// A field of a form is wrong. The message is in the user's language.
    Field {
        name: &'static str,
        message: &'static str,
    },
    /// The form does not come from a page of this session.
    ForeignForm,
    /// No browser sends such a request for a page of the portal.
    Malformed(StatusCode),
    ProviderUnavailable,
    /// The provider has signed a person in who is no member. The e-mail address is known if the provider gave it.
    UnknownAccount(Option<String>),
}

impl From<PortalProblem> for Failure {
    fn from(problem: PortalProblem) -> Self {
        Self::Refused(problem, String::new())
    }
}

impl Failure {
    pub(crate) fn status(&self) -> StatusCode {
        use PortalProblem as P;
        match self {
            Self::Malformed(status) => *status,
            Self::Field { .. } | Self::Refused(P::Invalid, _) => StatusCode::BAD_REQUEST,
            Self::ProviderUnavailable | Self::Refused(P::Unavailable, _) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Refused(P::BadToken | P::TicketEnded, _) => StatusCode::UNAUTHORIZED,
            Self::ForeignForm
            | Self::UnknownAccount(_)
            | Self::Refused(
                P::NotAMember | P::BadInvitation | P::Forbidden | P::SecondFactorMissing | P::WouldPublish,
                _,
            ) => StatusCode::FORBIDDEN,
            Self::Refused(P::RateLimited, _) => StatusCode::TOO_MANY_REQUESTS,
            Self::Refused(P::NotFound, _) => StatusCode::NOT_FOUND,
            Self::Refused(..) => StatusCode::CONFLICT,
        }
    }

    /// Whether the user should see the form again, with its entries.
    pub(crate) fn keeps_form(&self) -> bool {
        matches!(self.status(), StatusCode::BAD_REQUEST | StatusCode::CONFLICT)
            && !matches!(self, Self::Refused(PortalProblem::Repeated, _))
    }

    /// The gateway's explanation, if the translated one does not name the cause.
    pub(crate) fn detail(&self) -> Option<&str> {
        use PortalProblem as P;
        match self {
            Self::Refused(P::Invalid | P::LimitReached | P::Forbidden, detail) if !detail.is_empty() => {
                Some(detail)
            }
            _ => None,
        }
    }

    /// A title, and the advice that follows it.
    pub(crate) fn explain(&self, l: Language) -> (&'static str, &'static str) {
        match self {
            Self::Refused(problem, _) => explain(*problem, l),
            Self::Field { message, .. } => (explain(PortalProblem::Invalid, l).0, message),
            Self::UnknownAccount(_) => explain(PortalProblem::NotAMember, l),
            Self::ForeignForm | Self::Malformed(_) => l.pick(
                (
                    "This request was not accepted",
                    "Nothing was changed. Open the page again in the portal, and start over.",
                ),
                (
                    "Cette demande n’a pas été acceptée",
                    "Rien n’a été modifié. Rouvrez la page dans le portail, puis recommencez.",
                ),
            ),
            Self::ProviderUnavailable => l.pick(
                (
                    "The sign-in service does not answer",
                    "Try again in a few minutes. In an emergency, call support.",
                ),
                (
                    "Le service de connexion ne répond pas",
                    "Réessayez dans quelques minutes. En cas d’urgence, appelez l’assistance.",
                ),
            ),
        }
    }
}

/// A title, and the advice that follows it.
#[rustfmt::skip]
pub(crate) fn explain(problem: PortalProblem, l: Language) -> (&'static str, &'static str) {
    match problem {
        PortalProblem::Unavailable => l.pick(
            ("The service does not answer", "Try again in a few minutes. If you asked for a change, first check whether it was made."),
            ("Le service ne répond pas", "Réessayez dans quelques minutes. Si vous avez demandé une modification, vérifiez d’abord si elle a eu lieu.")),
        PortalProblem::Invalid => l.pick(
            ("The form has a mistake", "Check your entries, and send the form again."),
            ("Le formulaire contient une erreur", "Vérifiez votre saisie, puis renvoyez le formulaire.")),
        PortalProblem::BadToken => l.pick(
            ("The sign-in did not succeed", "It was cancelled, took too long, or could not be verified. Please start over."),
            ("La connexion n’a pas abouti", "Elle a été annulée, a pris trop de temps ou n’a pas pu être vérifiée. Veuillez recommencer.")),
        PortalProblem::TicketEnded => l.pick(
            ("Please sign in", "You are not signed in, or your session has ended. Nothing was changed."),
            ("Veuillez vous connecter", "Votre session n’est pas ouverte ou a pris fin. Rien n’a été modifié.")),
        PortalProblem::NotAMember => l.pick(
            ("Your account has no access", "Open the link of your invitation, or ask an administrator of your organisation for one."),
            ("Votre compte n’a pas accès à cet espace", "Ouvrez le lien de votre invitation, ou demandez-en une à un administrateur de votre collectivité.")),
        PortalProblem::BadInvitation => l.pick(
            ("This invitation is not valid", "It is incomplete, has expired, or was used already. If you have accepted it, just sign in."),
            ("Cette invitation n’est pas valable", "Elle est incomplète, a expiré ou a déjà servi. Si vous l’avez acceptée, connectez-vous simplement.")),
        PortalProblem::Forbidden => l.pick(
            ("You may not do this", "Ask an administrator of your organisation, or support."),
            ("Vous n’avez pas ce droit", "Adressez-vous à un administrateur de votre collectivité ou à l’assistance.")),
        PortalProblem::SecondFactorMissing => l.pick(
            ("A second factor is needed", "To act as an administrator, confirm your identity with a one-time code or a security key."),
            ("La double authentification est nécessaire", "Pour agir comme administrateur, confirmez votre identité avec un code à usage unique ou une clé de sécurité.")),
        PortalProblem::RateLimited => l.pick(
            ("Too many requests", "Wait a minute, and try again. If this message stays, contact support."),
            ("Trop de demandes", "Patientez une minute, puis réessayez. Si ce message persiste, contactez l’assistance.")),
        PortalProblem::NotFound => l.pick(
            ("Not found", "This page or item does not exist, or no longer does."),
            ("Introuvable", "Cette page ou cet élément n’existe pas, ou n’existe plus.")),
        PortalProblem::AlreadyExists => l.pick(
            ("This exists already", "For a bucket, choose another name. If you are a member already, just sign in."),
            ("Cet élément existe déjà", "Pour un compartiment, choisissez un autre nom. Si vous êtes déjà membre, connectez-vous simplement.")),
        PortalProblem::Frozen => l.pick(
            ("Not possible during a freeze", "Only support can end the freeze."),
            ("Impossible pendant un gel", "Seule l’assistance peut lever le gel.")),
        PortalProblem::NotFrozen => l.pick(
            ("Freeze the storage first", "A restore in place needs a freeze. A restore into a new bucket does not."),
            ("Gelez d’abord le stockage", "Une restauration sur place exige un gel. Une restauration dans un nouveau compartiment n’en a pas besoin.")),
        PortalProblem::LimitReached => l.pick(
            ("A limit is reached", "Remove what you no longer need, or contact support."),
            ("Une limite est atteinte", "Supprimez ce qui ne sert plus, ou contactez l’assistance.")),
        PortalProblem::Repeated => l.pick(
            ("This form was sent already", "It was not carried out again. If you have missed a secret or a link, remove that key or invitation and create another."),
            ("Ce formulaire a déjà été envoyé", "Il n’a pas été exécuté une seconde fois. S’il vous manque un secret ou un lien, supprimez la clé ou l’invitation et créez-en une autre.")),
        PortalProblem::LastAdministrator => l.pick(
            ("One administrator must stay", "First invite another administrator, and wait until that person has signed in."),
            ("Il doit rester un administrateur", "Invitez d’abord un autre administrateur et attendez sa première connexion.")),
        PortalProblem::RestoreRunning => l.pick(
            ("A restore is running already", "Wait until it has ended."),
            ("Une restauration est déjà en cours", "Attendez qu’elle soit terminée.")),
        PortalProblem::WouldPublish => l.pick(
            ("This would make a file public", "Everyone on the Internet could read it, so only an administrator may restore it. Ask one."),
            ("Un fichier deviendrait public", "Tout Internet pourrait le lire : seul un administrateur peut le restaurer. Adressez-vous à l’un d’eux.")),
        PortalProblem::NotEncrypted => l.pick(
            ("This version cannot be copied", "It is not encrypted, and each new file has to be. You can still restore it in place."),
            ("Cette version ne peut pas être copiée", "Elle n’est pas chiffrée, alors que tout nouveau fichier doit l’être. Vous pouvez toujours la restaurer sur place.")),
        PortalProblem::LaterSettings => l.pick(
            ("The bucket’s settings have changed since that moment", "A newer setting would delete, lock or publish the restored files, and an intruder may have made it. Nothing was restored. Restore into a new bucket instead, or contact support."),
            ("Les réglages du compartiment ont changé depuis ce moment", "Un réglage plus récent supprimerait, verrouillerait ou publierait les fichiers restaurés, et il peut venir d’un intrus. Rien n’a été restauré. Restaurez plutôt dans un nouveau compartiment, ou contactez l’assistance.")),
    }
}
