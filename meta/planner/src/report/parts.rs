//! The planner divides a cluster into equal parts, and calls them racks. With the failure domain site, each part is a whole site.

use monitor::page::Language;
use placement::FailureDomain;

use crate::Wish;

/// The words for the parts of one plan in one language. French gives racks and sites different genders, so each has its article.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartWords {
    language: Language,
    /// `rack`
    pub(crate) one: &'static str,
    /// `racks`
    pub(crate) many: &'static str,
    /// `a rack`
    pub(crate) any: &'static str,
    /// `a lost rack`
    pub(crate) lost: &'static str,
    /// `after the loss of a rack`
    pub(crate) after_loss: &'static str,
    /// `rack reserve`
    pub(crate) reserve: &'static str,
    /// `uplinks`
    pub(crate) links: &'static str,
}

impl PartWords {
    pub(crate) fn of(wish: &Wish, language: Language) -> Self {
        if wish.hardware.failure_domain == FailureDomain::Site {
            return Self {
                language,
                one: "site",
                many: "sites",
                any: language.pick("a site", "un site"),
                lost: language.pick("a lost site", "un site perdu"),
                after_loss: language.pick("after the loss of a site", "après la perte d’un site"),
                reserve: language.pick("site reserve", "réserve de site"),
                links: language.pick("links of the sites", "liens des sites"),
            };
        }
        Self {
            language,
            one: language.pick("rack", "baie"),
            many: language.pick("racks", "baies"),
            any: language.pick("a rack", "une baie"),
            lost: language.pick("a lost rack", "une baie perdue"),
            after_loss: language.pick("after the loss of a rack", "après la perte d’une baie"),
            reserve: language.pick("rack reserve", "réserve de baie"),
            links: language.pick("uplinks", "liens des baies"),
        }
    }

    /// `3 racks`
    pub(crate) fn count(self, number: u32) -> String {
        self.language.count(number.into(), self.one, self.one)
    }
}
