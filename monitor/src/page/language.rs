//! The languages of the page, and how each writes numbers, sizes and times.

use proto::Timestamp;

/// A language of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// English.
    English,
    /// French.
    French,
}

impl Language {
    /// The language that the query `lang=fr` names, or else the best one for the header `Accept-Language` (RFC 9110, section
    /// 12.5.4), or else English.
    pub fn choose(query: &str, accepted: &str) -> Self {
        let of_tag = |tag: &str| {
            let primary = tag.trim().split('-').next()?;
            [Self::English, Self::French]
                .into_iter()
                .find(|language| primary.eq_ignore_ascii_case(language.tag()))
        };
        let weighted = accepted.split(',').filter_map(|range| {
            let (tag, weight) = range.split_once(';').unwrap_or((range, "q=1"));
            let weight: f32 = weight.trim().strip_prefix("q=")?.parse().ok()?;
            (weight > 0.0).then_some((of_tag(tag)?, weight))
        });
        let best = weighted.reduce(|best, next| if next.1 > best.1 { next } else { best });
        let named = query.split('&').find_map(|pair| of_tag(pair.strip_prefix("lang=")?));
        named.or(best.map(|(language, _)| language)).unwrap_or(Self::English)
    }

    /// The language's tag in HTML and HTTP.
    pub fn tag(self) -> &'static str {
        self.pick("en", "fr")
    }

    /// The value for this language.
    pub fn pick<T>(self, english: T, french: T) -> T {
        match self {
            Self::English => english,
            Self::French => french,
        }
    }

    /// `1,234,567`.
    pub fn number(self, number: u64) -> String {
        match number / 1000 {
            0 => number.to_string(),
            thousands => {
                format!("{}{}{:03}", self.number(thousands), self.pick(",", "\u{202f}"), number % 1000)
            }
        }
    }

    /// `1.8 PB`, in powers of ten, as disks are sold.
    pub fn size(self, bytes: u64) -> String {
        self.scaled(bytes as f64, self.pick("B", "o"))
    }

    /// A value with a prefix of the SI.
    pub fn scaled(self, mut value: f64, unit: &str) -> String {
        let mut prefix = "";
        for next in ["k", "M", "G", "T", "P", "E"] {
            if value >= 999.5 {
                (value, prefix) = (value / 1000.0, next);
            }
        }
        let decimals = usize::from(value < 99.95 && !prefix.is_empty());
        format!("{value:.decimals$}\u{a0}{prefix}{unit}").replace('.', self.pick(".", ","))
    }

    /// `3 hours`, rounded to one unit.
    pub fn duration(self, seconds: u64) -> String {
        const DAY: u64 = 86_400;
        let (unit, english, french) = match seconds {
            0..60 => return self.pick("less than a minute", "moins d’une minute").to_owned(),
            60..5_400 => (60, "minute", "minute"),
            _ if seconds < 2 * DAY => (3_600, "hour", "heure"),
            _ if seconds < 90 * DAY => (DAY, "day", "jour"),
            _ if seconds < 730 * DAY => (30 * DAY, "month", "mois"),
            _ => (365 * DAY, "year", "an"),
        };
        self.count(seconds.saturating_add(unit / 2) / unit, english, french)
    }

    /// `2 disks`.
    pub fn count(self, number: u64, english: &str, french: &str) -> String {
        let is_plural = self.pick(number != 1, number > 1 && !french.ends_with('s'));
        format!(
            "{}\u{a0}{}{}",
            self.number(number),
            self.pick(english, french),
            if is_plural { "s" } else { "" }
        )
    }

    /// `2026-12-25`, in UTC.
    pub(super) fn date(millis: u64) -> String {
        Timestamp::from_millis(millis).to_string().chars().take_while(|c| *c != 'T').collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Language::{English, French};
    use super::*;

    /// The query comes before the header, whose weights count. Nonsense gives English.
    #[test]
    fn languages_are_chosen() {
        for (query, accepted, expected) in [
            ("", "fr-FR,fr;q=0.9,en;q=0.8", French),
            ("", "de, en;q=0.5, FR;q=0.7", French),
            ("", "en-GB,fr", English),
            ("", "fr;q=0", English),
            ("x=1&lang=en", "fr", English),
            ("lang=fr", "", French),
            ("lang=<", ";;,q=,fr;q=x", English),
        ] {
            assert_eq!(Language::choose(query, accepted), expected, "{query} {accepted}");
        }
    }

    /// Each language has its own separators, units and plurals.
    #[test]
    fn figures_are_written_as_readers_write_them() {
        let both = |write: fn(Language) -> String| {
            [English, French].map(|language| write(language).replace(['\u{a0}', '\u{202f}'], " "))
        };
        assert_eq!(both(|language| language.number(1_002_003)), ["1,002,003", "1 002 003"]);
        assert_eq!(both(|language| language.size(1_800_000_000_000_000)), ["1.8 PB", "1,8 Po"]);
        assert_eq!(both(|language| language.size(999_999)), ["1.0 MB", "1,0 Mo"]);
        assert_eq!(both(|language| language.duration(200 * 86_400)), ["7 months", "7 mois"]);
        assert_eq!(both(|language| language.count(0, "disk", "disque")), ["0 disks", "0 disque"]);
    }
}
