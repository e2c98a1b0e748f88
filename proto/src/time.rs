//! Points in time, as used in messages and records.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::InvalidInput;
use crate::units::Decimal;

/// Milliseconds since 1970-01-01 UTC, as read from a clock. Raft derives the cluster time from such readings.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(u64);

impl Timestamp {
    /// 1970.
    pub const ZERO: Self = Self(0);

    /// From milliseconds since 1970.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since 1970.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Adds `duration`, saturating.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Time from `earlier` to this point; zero if it lies in the future.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// RFC 3339 in UTC, with the milliseconds if there are any.
    pub fn to_exact_string(self) -> String {
        match self.0 % 1000 {
            0 => self.to_string(),
            ms => format!("{}.{ms:03}Z", self.to_string().trim_end_matches('Z')),
        }
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}ms", self.0)
    }
}

impl From<Timestamp> for std::time::SystemTime {
    fn from(time: Timestamp) -> Self {
        std::time::UNIX_EPOCH + Duration::from_millis(time.as_millis())
    }
}

/// RFC 3339 in UTC, to the second. Civil date from days: Howard Hinnant, "chrono-Compatible
/// Low-Level Date Algorithms", `civil_from_days`.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1000;
        let (days, rest) = (seconds / 86_400, seconds % 86_400);
        let shifted = days + 719_468;
        let era = shifted / 146_097;
        let day_of_era = shifted % 146_097;
        let year_of_era =
            (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let month_index = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * month_index + 2) / 5 + 1;
        let month = if month_index < 10 { month_index + 3 } else { month_index - 9 };
        let year = year_of_era + era * 400 + u64::from(month <= 2);
        let (hour, minute, second) = (rest / 3600, rest / 60 % 60, rest % 60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

/// Milliseconds, written exactly: `3d`, `1h 30m`, `0s`. The audit log stores this form. `2 weeks` and `1,5 an` parse, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period(pub u64);

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut rest, mut space) = (self.0, "");
        for (unit_ms, unit) in [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")] {
            if rest >= unit_ms {
                write!(f, "{space}{}{unit}", rest / unit_ms)?;
                (rest, space) = (rest % unit_ms, " ");
            }
        }
        if self.0 == 0 { f.write_str("0s") } else { Ok(()) }
    }
}

const SECOND_NS: u64 = 1_000_000_000;
/// The nanoseconds of each unit, and its names. A month has 30.44 days, and a year 365.25.
const UNITS: [(u64, &str); 10] = [
    (1, "ns nsec nanos"),
    (1_000, "us µs usec"),
    (1_000_000, "ms msec millis millisecond milliseconds"),
    (SECOND_NS, "s sec secs second seconds seconde secondes"),
    (60 * SECOND_NS, "m mn min mins minute minutes"),
    (3_600 * SECOND_NS, "h hr hrs hour hours heure heures"),
    (86_400 * SECOND_NS, "d day days j jour jours"),
    (7 * 86_400 * SECOND_NS, "w wk wks week weeks sem semaine semaines"),
    (2_630_016 * SECOND_NS, "mo month months mois"),
    (31_557_600 * SECOND_NS, "y yr yrs year years a an ans année années annee annees"),
];

impl Period {
    /// The period with its units spelled out: `1 minute`, `3 days 12 hours`.
    pub fn in_words(self) -> String {
        let word = |part: &str| {
            let number = part.trim_end_matches(char::is_alphabetic);
            let unit = match part.trim_start_matches(|c: char| c.is_ascii_digit()) {
                "d" => "day",
                "h" => "hour",
                "m" => "minute",
                "s" => "second",
                _ => "millisecond",
            };
            format!("{number} {unit}{}", if number == "1" { "" } else { "s" })
        };
        self.to_string().split(' ').map(word).collect::<Vec<_>>().join(" ")
    }
}

impl FromStr for Period {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let wrong = || {
            InvalidInput::new(format!(
                "{text:?} is not a period: write a number and a unit, for example 30min, 12h, 30d, 6months or 10y"
            ))
        };
        let (mut rest, mut total_ns) = (text.trim(), 0_u128);
        if rest == "0" {
            return Ok(Self(0));
        }
        loop {
            let (typed, after) = rest.split_at(rest.find(char::is_alphabetic).ok_or_else(wrong)?);
            let (name, after) =
                after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
            let number = Decimal::parse(typed.trim()).ok_or_else(wrong)?;
            // Release 0.2.0 reads `1.500d` as a fraction.
            if number.is_ambiguous() && typed.contains(',') {
                return Err(InvalidInput::new(format!(
                    "{text:?} is ambiguous: write thousands without a comma, and a fraction with a point"
                )));
            }
            // The case of a unit matters only for `m` and `M`.
            let name = if name == "M" { "month".to_owned() } else { name.to_lowercase() };
            let unit = UNITS.iter().find(|(_, names)| names.split(' ').any(|known| known == name));
            let sum = unit.and_then(|(unit_ns, _)| number.times(*unit_ns)?.checked_add(total_ns));
            (rest, total_ns) = (after, sum.ok_or_else(wrong)?);
            if rest.is_empty() {
                return u64::try_from(total_ns / 1_000_000).map(Self).map_err(|_| wrong());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Known instants, leap days included, print as RFC 3339.
    #[test]
    fn prints_utc() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400_000, "2000-02-29T00:00:00Z"),
            (1_709_251_199_999, "2024-02-29T23:59:59Z"),
            (1_735_689_600_000, "2025-01-01T00:00:00Z"),
        ] {
            assert_eq!(Timestamp::from_millis(millis).to_string(), text);
        }
    }

    /// Periods parse in English and in French. `m` is a minute, and is spelled out as one.
    #[test]
    fn periods_parse() {
        for (words, texts) in [
            ("1 minute", &["1m", "1 min", "1mn", "60s", "60000ms"][..]),
            ("30 days 10 hours 33 minutes 36 seconds", &["1M", "1 mois", "1month", "1\u{a0}Mois"]),
            ("14 days", &["2 weeks", "14j", "14 jours", " 2 semaines ", "14D"]),
            ("1 day 12 hours", &["1,5 jour", "1.500d", "1d12h", "1d 12h"]),
            ("730 days 12 hours", &["2y", "2 ans", "2 années"]),
            ("1 second 5 milliseconds", &["1s 5000us"]),
            ("0 seconds", &["0", "0s"]),
        ] {
            for text in texts {
                assert_eq!(text.parse().map(Period::in_words).as_deref(), Ok(words), "{text}");
                assert_eq!(words.parse::<Period>(), text.parse(), "{words}");
            }
        }
        for wrong in ["", "30", "d", "-1d", "1h30", "1 fortnight", "1,500d", "999999999999y"] {
            assert!(wrong.parse::<Period>().is_err(), "{wrong}");
        }
    }
}
