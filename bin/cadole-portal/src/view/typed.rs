//! Durations, dates and times as people type them, in French or English. Nothing in a text is skipped.

use jiff::civil::{Date, Time};

/// `90`, `90 jours`, `6 mois`, `1 an`, `2 weeks`. Twelve months are a year of 365 days.
pub(crate) fn days(text: &str) -> Option<u32> {
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let number: u32 = number.parse().ok()?;
    match unit.trim() {
        "" | "j" | "jour" | "jours" | "d" | "day" | "days" => Some(number),
        "sem" | "semaine" | "semaines" | "w" | "week" | "weeks" => number.checked_mul(7),
        "mois" | "month" | "months" => Some(number.checked_mul(365)?.div_ceil(12)),
        "an" | "ans" | "année" | "années" | "y" | "year" | "years" => number.checked_mul(365),
        _ => None,
    }
}

/// `2026-12-28`, `28/12/2026` or `28.12.26`. Browsers send `0026` for a year that was typed with two digits.
pub(crate) fn date(text: &str) -> Option<Date> {
    let parts: [&str; 3] = Vec::from_iter(text.split(['-', '/', '.'])).try_into().ok()?;
    let [year, month, day] = if parts[0].len() == 4 { parts } else { [parts[2], parts[1], parts[0]] };
    let year: i16 = year.parse().ok()?;
    Date::new(if year < 100 { year + 2_000 } else { year }, month.parse().ok()?, day.parse().ok()?).ok()
}

/// `18:30:05`, `18:30`, `18h30` or `18 h`.
pub(crate) fn time(text: &str) -> Option<Time> {
    let text = text.to_lowercase().replace(char::is_whitespace, "");
    let text = text.strip_suffix('h').map_or_else(|| text.replace('h', ":"), |hours| format!("{hours}:00"));
    ["%H:%M:%S", "%H:%M"].into_iter().find_map(|format| Time::strptime(format, &text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A unit is never dropped.
    #[test]
    fn durations_parse() {
        for (text, expected) in
            [("90", 90), ("1 an", 365), ("6\u{a0}Mois", 183), ("12 months", 365), ("2sem", 14)]
        {
            assert_eq!(days(text), Some(expected), "{text}");
        }
        for wrong in ["", "un an", "1,5 an", "1 an et demi", "6 m", "-1", "1e2", "4294967295 ans"] {
            assert_eq!(days(wrong), None, "{wrong}");
        }
    }

    /// A short year is one of this century.
    #[test]
    fn moments_parse() {
        for text in ["2026-12-28", "0026-12-28", "28/12/2026", "28/12/26", "28.12.26"] {
            assert_eq!(date(text), Some(jiff::civil::date(2026, 12, 28)), "{text}");
        }
        assert_eq!(["12/28/2026", "2026-02-30", "28/12"].map(date), [None; 3]);
        let at = |hour, minute| Some(jiff::civil::time(hour, minute, 0, 0));
        assert_eq!(
            ["18h30", "9 H", "18:30:00", "25h", "18"].map(time),
            [at(18, 30), at(9, 0), at(18, 30), None, None]
        );
    }
}
