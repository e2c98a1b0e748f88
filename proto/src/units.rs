//! Sizes and rates in bytes, and their text form.

use std::fmt;
use std::str::FromStr;

use crate::error::InvalidInput;

/// A number of bytes. Parses texts such as `4096`, `64KiB`, `1.5TB` and `2,0 To`, and prints with a binary unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// The English name, the French name, and the bytes.
type Unit = (&'static str, &'static str, u64);

const BINARY_UNITS: [Unit; 5] = [
    ("PiB", "Pio", 1 << 50),
    ("TiB", "Tio", 1 << 40),
    ("GiB", "Gio", 1 << 30),
    ("MiB", "Mio", 1 << 20),
    ("KiB", "Kio", 1 << 10),
];
const DECIMAL_UNITS: [Unit; 5] = [
    ("PB", "Po", 1_000_000_000_000_000),
    ("TB", "To", 1_000_000_000_000),
    ("GB", "Go", 1_000_000_000),
    ("MB", "Mo", 1_000_000),
    ("kB", "ko", 1_000),
];
const BYTE_UNITS: [Unit; 4] = [("", "", 1), ("B", "o", 1), ("byte", "octet", 1), ("bytes", "octets", 1)];

/// A number as users type it: `1.5`, `1,5` or `1 500`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// The number without its decimal separator.
    digits: u128,
    decimals: u32,
}

impl Decimal {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('+').unwrap_or(text);
        let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
        let mut groups = whole.split(|c: char| c.is_whitespace() || c == '_');
        let first = groups.next().filter(|first| !first.is_empty())?;
        let digits = groups
            .try_fold(first.to_owned(), |all, group| (group.len() == 3).then(|| all + group))?
            + fraction;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit()) && !text.ends_with(['.', ',']);
        let decimals = u32::try_from(fraction.len()).ok().filter(|decimals| is_number && *decimals <= 18)?;
        Some(Self { digits: digits.parse().ok()?, decimals })
    }

    /// Whether the separator may also be one of thousands, as in `1,500`.
    pub(crate) fn is_ambiguous(self) -> bool {
        self.decimals == 3 && (1_000..1_000_000).contains(&self.digits)
    }

    /// The exact product, rounded down.
    pub(crate) fn times(self, factor: u64) -> Option<u128> {
        Some(self.digits.checked_mul(factor.into())? / 10_u128.pow(self.decimals))
    }
}

/// A count as users type it: `100000` or `100 000`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count(pub u64);

impl FromStr for Count {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let whole = Decimal::parse(text.trim()).filter(|number| number.decimals == 0);
        whole.and_then(|number| number.digits.try_into().ok()).map(Self).ok_or_else(|| {
            InvalidInput::new(format!("{text:?} is not a count: write for example 100000 or 100 000"))
        })
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scale, width) = (10_u128.pow(self.decimals), self.decimals as usize);
        let text = format!("{}.{:0width$}", self.digits / scale, self.digits % scale);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// A size that remembers the unit in which it was typed, and prints in both units: `2 TB (1.8 TiB)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedSize {
    size: ByteSize,
    number: Decimal,
    unit: &'static str,
}

impl TypedSize {
    /// The size.
    pub fn size(self) -> ByteSize {
        self.size
    }

    /// A stored limit, whose typed text is not known. It prints with a decimal unit, too, if it is a round number of that unit.
    pub fn of_limit(bytes: u64) -> Self {
        let unit = DECIMAL_UNITS.into_iter().find(|(.., factor)| bytes >= *factor);
        let unit = unit.filter(|(.., factor)| bytes.is_multiple_of(factor / 100));
        let (unit, _, factor) = unit.unwrap_or(("", "", 1));
        let number = Decimal { digits: u128::from(bytes) * 100 / u128::from(factor), decimals: 2 };
        Self { size: ByteSize(bytes), number, unit }
    }

    /// The text of this size per second: `50 MB/s (47.7 MiB/s)`.
    pub fn per_second(self) -> String {
        self.text("/s")
    }

    fn text(self, suffix: &str) -> String {
        let (typed, usual) =
            (format!("{} {}{suffix}", self.number, self.unit), format!("{}{suffix}", self.size));
        if self.unit.is_empty() || typed == usual { usual } else { format!("{typed} ({usual})") }
    }
}

impl fmt::Display for TypedSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(""))
    }
}

impl FromStr for TypedSize {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let refuse = |problem: &str| InvalidInput::new(format!("{text:?} {problem}"));
        let no_size = || refuse("is not a size: write for example 4096, 64KiB, 10GB, 1.5TB or 2To");
        let trimmed = text.trim();
        let (number, name) = trimmed.split_at(trimmed.find(char::is_alphabetic).unwrap_or(trimmed.len()));
        let number = Decimal::parse(number.trim_end()).ok_or_else(no_size)?;
        let mut units = (BINARY_UNITS.into_iter().chain(DECIMAL_UNITS).chain(BYTE_UNITS))
            .flat_map(|(english, french, factor)| [(english, factor), (french, factor)]);
        let Some((unit, factor)) = units.find(|(unit, _)| unit.eq_ignore_ascii_case(name)) else {
            return Err(match name.to_ascii_uppercase().as_str() {
                prefix @ ("K" | "M" | "G" | "T" | "P") => refuse(&format!(
                    "is ambiguous: write {number}{prefix}B for powers of 1000, or {number}{prefix}iB for powers of 1024"
                )),
                _ => no_size(),
            });
        };
        if number.is_ambiguous() {
            return Err(refuse(&format!(
                "is ambiguous: write {}{unit} without a separator of thousands, or a fraction that does not have three decimals",
                number.digits
            )));
        }
        if factor == 1 && number.decimals > 0 {
            return Err(refuse("is a fraction of bytes: add a unit, as in 1.5GB"));
        }
        match number.times(factor).and_then(|bytes| u64::try_from(bytes).ok()) {
            None => Err(refuse("is too large: a size must be less than 16384PiB")),
            // 0 often means "no limit".
            Some(0) if number.digits > 0 => Err(refuse("is less than one byte")),
            Some(bytes) => Ok(Self { size: ByteSize(bytes), number, unit }),
        }
    }
}

impl FromStr for ByteSize {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        text.parse().map(TypedSize::size)
    }
}

impl ByteSize {
    /// Parses bytes per second: a size, with or without `/s`.
    ///
    /// # Errors
    ///
    /// When the text is not a size, or has a unit of bits such as `Mb/s`.
    pub fn parse_rate(text: &str) -> Result<Self, InvalidInput> {
        let size = text.trim_end().strip_suffix("/s").unwrap_or(text).trim_end();
        let problem = match size.parse() {
            Ok(_) if ["Kb", "Mb", "Gb", "Tb"].iter().any(|bits| size.ends_with(bits)) => {
                format!("{text:?} counts bits, not bytes")
            }
            Ok(size) => return Ok(size),
            Err(error) => error.to_string(),
        };
        Err(InvalidInput::new(format!("{problem}; a rate is for example 200MB/s or 64MiB/s")))
    }
}

impl fmt::Display for ByteSize {
    #[allow(clippy::cast_precision_loss)]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match BINARY_UNITS[1..].iter().find(|(.., factor)| self.0 >= *factor) {
            Some((name, _, factor)) if self.0.is_multiple_of(*factor) => {
                write!(f, "{} {name}", self.0 / factor)
            }
            Some((name, _, factor)) => write!(f, "{:.1} {name}", self.0 as f64 / *factor as f64),
            None => write!(f, "{} B", self.0),
        }
    }
}

impl serde::Serialize for ByteSize {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0)
    }
}

impl<'de> serde::Deserialize<'de> for ByteSize {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Visitor(Self::from_str))
    }
}

impl ByteSize {
    /// Reads a number of bytes per second, or a text for [`parse_rate`](Self::parse_rate). It fits `#[serde(deserialize_with)]`
    /// for a `u64` and for an `Option<u64>`.
    ///
    /// # Errors
    ///
    /// When the value is not a rate.
    pub fn deserialize_rate<'de, D: serde::Deserializer<'de>, T: From<u64>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        deserializer.deserialize_any(Visitor(Self::parse_rate)).map(|rate| rate.0.into())
    }
}

/// Reads a number of bytes, or a text with this parser.
struct Visitor(fn(&str) -> Result<ByteSize, InvalidInput>);

impl serde::de::Visitor<'_> for Visitor {
    type Value = ByteSize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a size such as 4096 or \"64KiB\"")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<ByteSize, E> {
        self.0(text).map_err(E::custom)
    }

    fn visit_u64<E: serde::de::Error>(self, bytes: u64) -> Result<ByteSize, E> {
        Ok(ByteSize(bytes))
    }

    fn visit_i64<E: serde::de::Error>(self, bytes: i64) -> Result<ByteSize, E> {
        u64::try_from(bytes).map(ByteSize).map_err(|_| E::custom("a size cannot be negative"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sizes are parsed exactly, in English and in French, with any spaces and in any case.
    #[test]
    fn sizes_parse() {
        const TB: u64 = 1_000_000_000_000;
        for (text, bytes) in [
            ("0", 0),
            ("+4096", 4096),
            ("64KiB", 65_536),
            ("1KB", 1000),
            (" 1 MiB ", 1 << 20),
            ("1.5TB", TB * 3 / 2),
            ("2To", 2 * TB),
            ("2 tb", 2 * TB),
            ("2,0\u{a0}To", 2 * TB),
            ("1\u{202f}500\u{2009}Go", TB * 3 / 2),
            ("0,500TB", TB / 2),
            ("1,5 GIO", 3 << 29),
            ("1.8KiB", 1843),
            ("512 octets", 512),
            ("9007.199254740993TB", (1 << 53) + 1),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
    }

    /// A text that is ambiguous, too large or no size is refused with the reason.
    #[test]
    fn wrong_sizes_are_refused() {
        for (part, texts) in [
            (
                "is not a size",
                &["", "KiB", "-1", "++1", "1 XB", "1 5TB", "1.TB", ",5TB", "1,5.0TB", "1e3", "2TB/s"][..],
            ),
            ("write 1500TB without", &["1,500TB", "1.500 tb"]),
            ("write 2TB for powers of 1000, or 2TiB", &["2T", "2 t"]),
            ("add a unit", &["1.5", "1,5 o"]),
            ("too large", &["99999999999TiB", "16384PiB"]),
            ("less than one byte", &["0.0001kB"]),
        ] {
            for text in texts {
                let error = text.parse::<ByteSize>().expect_err(text).to_string();
                assert!(error.contains(part), "{error}");
            }
        }
        assert!(ByteSize::parse_rate("200Mb/s").unwrap_err().to_string().contains("bits"));
        assert_eq!(ByteSize::parse_rate("1,5 Mo/s"), Ok(ByteSize(1_500_000)));
    }

    /// A size prints with a binary unit, and a typed size with its own unit, too.
    #[test]
    fn sizes_print() {
        assert_eq!(
            [65_536, 1_500_000, 7].map(|bytes| ByteSize(bytes).to_string()),
            ["64 KiB", "1.4 MiB", "7 B"]
        );
        for (typed, printed) in [
            ("2TB", "2 TB (1.8 TiB)"),
            ("2,0 to", "2 To (1.8 TiB)"),
            ("1500GB", "1500 GB (1.4 TiB)"),
            ("1.05GB", "1.05 GB (1001.4 MiB)"),
            ("10GiB", "10 GiB"),
            ("4096", "4 KiB"),
        ] {
            assert_eq!(typed.parse::<TypedSize>().unwrap().to_string(), printed);
        }
        let limits = [1_500_000_000, 64 << 20, 0].map(|bytes| TypedSize::of_limit(bytes).per_second());
        assert_eq!(limits, ["1.5 GB/s (1.4 GiB/s)", "64 MiB/s", "0 B/s"]);
    }
}
