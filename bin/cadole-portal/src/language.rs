//! English and French, with their formats for numbers and times.
//!
//! Each text has both languages at the place of its use, so a missing translation does not compile. The pages call the
//! user's language `l`.

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Formats the English or the French text.
macro_rules! tr {
    ($language:expr, $english:literal, $french:literal $(,)?) => {
        $language.pick(format!($english), format!($french))
    };
}
pub(crate) use tr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Language {
    English,
    French,
}

impl Language {
    /// Parses a tag such as `fr` or `en-GB`.
    pub(crate) fn parse(tag: &str) -> Option<Self> {
        let code = tag.trim().split('-').next()?;
        [Self::English, Self::French].into_iter().find(|language| language.code().eq_ignore_ascii_case(code))
    }

    /// The best language for the header `Accept-Language`, or else French.
    pub(crate) fn preferred(accepted: &str) -> Self {
        let weighted = accepted.rsplit(',').filter_map(|entry| {
            let (tag, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
            Some((Self::parse(tag)?, weight.trim().strip_prefix("q=")?.parse::<f32>().ok()?))
        });
        weighted
            .filter(|entry| entry.1 > 0.0)
            .max_by(|a, b| a.1.total_cmp(&b.1))
            .map_or(Self::French, |best| best.0)
    }

    pub(crate) fn pick<T>(self, english: T, french: T) -> T {
        match self {
            Self::English => english,
            Self::French => french,
        }
    }

    pub(crate) fn code(self) -> &'static str {
        self.pick("en", "fr")
    }

    pub(crate) fn number(self, number: u64) -> String {
        match number {
            0..1000 => number.to_string(),
            _ => format!("{}{}{:03}", self.number(number / 1000), self.pick(',', '\u{a0}'), number % 1000),
        }
    }

    /// A number with a noun whose plural ends in `s`.
    pub(crate) fn count(self, number: u64, english: &str, french: &str) -> String {
        let plural = if self.pick(number != 1, number > 1) { "s" } else { "" };
        format!("{}\u{a0}{}{plural}", self.number(number), self.pick(english, french))
    }

    /// A size in powers of 1000, with at most one decimal.
    pub(crate) fn bytes(self, bytes: u64) -> String {
        if bytes < 1000 {
            return self.count(bytes, "byte", "octet");
        }
        let mut scaled = "kMGTPE"
            .chars()
            .zip(0..)
            .map(|(prefix, power)| (prefix, (bytes / 1000_u64.pow(power) / 50).div_ceil(2)));
        let (prefix, tenths) = scaled.find(|(_, tenths)| *tenths < 10_000).unwrap_or_default();
        let decimal =
            if tenths % 10 == 0 { String::new() } else { format!("{}{}", self.pick('.', ','), tenths % 10) };
        format!("{}{decimal}\u{a0}{prefix}{}", tenths / 10, self.pick('B', 'o'))
    }

    /// A duration, rounded down to one unit.
    pub(crate) fn duration(self, duration_ms: u64) -> String {
        match duration_ms / 60_000 {
            0 => format!("{}\u{a0}s", duration_ms / 1000),
            minutes @ 1..120 => format!("{minutes}\u{a0}min"),
            minutes @ 120..2880 => self.count(minutes / 60, "hour", "heure"),
            _ => self.count(duration_ms / DAY_MS, "day", "jour"),
        }
    }

    pub(crate) fn date(self, time: &ZonedDateTime) -> String {
        let months = self.pick(
            "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec",
            "janv. févr. mars avr. mai juin juil. août sept. oct. nov. déc.",
        );
        let month = months.split(' ').nth(usize::from(time.month().unsigned_abs()) - 1).unwrap_or_default();
        let ordinal = if time.day() == 1 { self.pick("", "er") } else { "" };
        format!("{}{ordinal}\u{a0}{month}\u{a0}{}", time.day(), time.year())
    }

    /// A date and a time with its seconds, which matter for a restore.
    pub(crate) fn time(self, time: &ZonedDateTime) -> String {
        format!("{} {}\u{a0}{}", self.date(time), self.pick("at", "à"), time.strftime("%T"))
    }
}

/// The local time for milliseconds since 1970. A time after the year 9999 is shown as that year.
pub(crate) fn zoned(time_ms: u64, zone: &TimeZone) -> ZonedDateTime {
    let time = i64::try_from(time_ms).ok().and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok());
    time.unwrap_or(Timestamp::MAX).to_zoned_datetime(zone.clone())
}

#[cfg(test)]
mod tests {
    use super::Language::{English, French};
    use super::*;

    /// Weights count before the order, and unknown languages are skipped.
    #[test]
    fn the_browser_chooses_the_language() {
        for (header, expected) in [
            ("", French),
            ("en-GB,fr", English),
            ("de, en;q=0.5, FR; q=0.8", French),
            ("de,en;q=0.1", English),
            ("en;q=0", French),
        ] {
            assert_eq!(Language::preferred(header), expected, "{header}");
        }
    }

    /// Each language has its separators, units and plurals, also for extreme values.
    #[test]
    fn values_are_written_as_is_usual() {
        for (text, expected) in [
            (English.number(1_002_003), "1,002,003"),
            (English.bytes(0), "0 bytes"),
            (French.bytes(0), "0 octet"),
            (French.bytes(1_250_000), "1,3 Mo"),
            (English.bytes(999_950), "1 MB"),
            (English.bytes(u64::MAX), "18.4 EB"),
            (French.duration(3 * DAY_MS), "3 jours"),
            (French.time(&zoned(0, &TimeZone::UTC)), "1er janv. 1970 à 00:00:00"),
            (English.date(&zoned(u64::MAX, &TimeZone::UTC)), "30 Dec 9999"),
        ] {
            assert_eq!(text.replace('\u{a0}', " "), expected);
        }
    }
}
