//! The values that the flags of several commands take: times, rates and limits.

use std::str::FromStr;

use proto::time::Period;
use proto::{ByteSize, InvalidInput, Timestamp};

/// A time needs its zone: an hour's error would restore the wrong objects.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").replace(',', ".").to_uppercase();
    // The releases accept the syntax of `chrono`. `jiff` refuses some of its offsets, and the last day of the year 9999, which
    // scripts give for "no end".
    let other = |format| chrono::DateTime::parse_from_str(&text.replacen('T', " ", 1), format);
    let time = chrono::DateTime::parse_from_rfc3339(&text)
        .or_else(|_| other("%F %T%.f %#z"))
        .or_else(|_| other("%F %R %#z"));
    // A year of two digits is before 1970, and so refused.
    let ms = time.ok().and_then(|time| u64::try_from(time.timestamp_millis()).ok());
    ms.filter(|ms| *ms > 0).map(Timestamp::from_millis).ok_or_else(|| {
        "write a time with its zone, for example 2026-12-24T18:00:00+01:00 or 2026-12-24T17:00:00Z".to_owned()
    })
}

/// A rate in bytes per second on the command line: `200MB/s`, `64MiB`, `0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate(pub(crate) u64);

impl std::str::FromStr for Rate {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        ByteSize::parse_rate(text).map(|rate| Self(rate.0))
    }
}

/// A period that protects data, as it was typed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TypedPeriod {
    pub(crate) period: Period,
    /// The number in a period such as `6m`, which may be meant as months.
    pub(crate) number_of_m: Option<u64>,
}

impl FromStr for TypedPeriod {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let number_of_m = text.trim().strip_suffix('m').and_then(|number| number.trim().parse().ok());
        Ok(Self { period: text.parse()?, number_of_m })
    }
}

/// A limit, or `none`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit<T>(pub(crate) Option<T>);

impl<T: FromStr> FromStr for Limit<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        if text.eq_ignore_ascii_case("none") { Ok(Self(None)) } else { text.parse().map(|it| Self(Some(it))) }
    }
}

/// Parses `25`, `25%` or `off`, which is 0.
pub(crate) fn parse_percent(text: &str) -> Result<u32, &'static str> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    let percent = text.trim_end_matches('%').trim().parse().ok();
    percent.filter(|percent| *percent > 0).ok_or("write a whole percentage above 0, such as 25, or off")
}

#[cfg(test)]
mod tests {
    use proto::TypedSize;
    use proto::time::Period;
    use proto::units::Count;

    use super::*;

    /// Times have a zone and periods a unit, and a period reads back as it is printed.
    #[test]
    fn times_and_periods() {
        assert_eq!(parse_time("2026-12-24 18:00:00+01:00").unwrap().to_string(), "2026-12-24T17:00:00Z");
        assert!(parse_time("2026-12-24T18:00:00").is_err() && parse_time("1970-01-01T00:00:00Z").is_err());
        for text in [
            "2026-12-24T18:00+01:00",
            "2026-12-24 18:00:00 +0100",
            "2026-12-24T18:00:00,0+01",
            "2026-12-24\u{a0}17:00z",
        ] {
            assert_eq!(parse_time(text), parse_time("2026-12-24T17:00:00Z"), "{text}");
        }
        assert!(parse_time("9999-12-31T23:59:59Z").is_ok());
        assert!(parse_time("24-12-26 18:00+01:00").is_err() && parse_time("2026-12-24 18:00").is_err());
        assert!("30".parse::<Period>().is_err() && "-1d".parse::<Period>().is_err());
        for ms in [0, 1, 90_061_001, 400 * 86_400_000] {
            assert_eq!(Period(ms).to_string().parse::<Period>(), Ok(Period(ms)));
        }
    }

    /// Rates are sizes with or without `/s`. The error for any other text contains an example.
    #[test]
    fn rates_parse() {
        for (text, bytes) in [("200MB/s", 200_000_000), ("64MiB", 64 << 20), ("0", 0), ("1 GiB/s", 1 << 30)] {
            assert_eq!(text.parse(), Ok(Rate(bytes)), "{text}");
        }
        for bad in ["", "/s", "fast", "200MB/h", "-1"] {
            let error = bad.parse::<Rate>().expect_err(bad).to_string();
            assert!(error.contains("200MB/s"), "{error}");
        }
    }

    /// A limit is a number or `none`.
    #[test]
    fn limits_parse() {
        assert!(matches!("none".parse::<Limit<Count>>(), Ok(Limit(None))));
        assert!(
            matches!("9TB".parse::<Limit<TypedSize>>(), Ok(Limit(Some(typed))) if typed.size().0 == 9_000_000_000_000)
        );
        assert!(matches!("100\u{202f}000".parse(), Ok(Limit(Some(Count(100_000))))));
        assert!("100,000".parse::<Count>().is_err());
        assert!("x".parse::<Limit<Count>>().is_err());
    }

    /// 0 could mean "always" as well as "never", so it is refused.
    #[test]
    fn percentages() {
        assert_eq!(["25", "250 %", "OFF"].map(parse_percent), [Ok(25), Ok(250), Ok(0)]);
        assert!(["0", "-1", "2.5", "", "%"].iter().all(|text| parse_percent(text).is_err()));
    }
}
