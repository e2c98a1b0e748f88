//! The file of a report. The signature covers the values and not their layout, so an editor may save the file in its own way.

use bytes::Bytes;
use proto::text::{from_hex, hex};
use proto::{InvalidInput, wire};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::report::{OwnerKind, Report};

/// The second format adds recodings, and the third adds sites.
const FORMATS: [&str; 3] = ["cadole proof 1", "cadole proof 2", "cadole proof 3"];

/// A report with the signature of the operator who made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedReport {
    format: String,
    /// The report. After [`parse`](Self::parse), its signature is not checked yet.
    pub report: Report,
    signature: Signature,
}

/// A [`wire::Signature`] with hexadecimal bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Signature {
    signer: String,
    serial: String,
    certificate_end_ms: u64,
    certificates: Vec<String>,
    scheme: u32,
    value: String,
}

impl Report {
    /// The oldest format that can hold the report, so that older programs verify as many reports as possible.
    fn format(&self) -> &'static str {
        let mut tolerances =
            self.tolerates.iter().chain(self.findings.iter().map(|finding| &finding.tolerates));
        if tolerances.any(|tolerated| tolerated.sites > 0 || tolerated.further_disks > 0) {
            return FORMATS[2];
        }
        let mut owners = self.findings.iter().flat_map(|finding| &finding.objects);
        FORMATS[usize::from(self.recoding.is_some() || owners.any(|owner| owner.kind == OwnerKind::Recoded))]
    }

    /// The bytes that are signed. Their beginning differs from those of statements and of TLS handshakes.
    pub fn signed_bytes(&self) -> Vec<u8> {
        let mut value = json!(self);
        value.sort_all_objects();
        format!("{}\0{value}", self.format()).into_bytes()
    }
}

impl SignedReport {
    pub(crate) fn new(report: Report, signature: wire::Signature) -> Self {
        let holder = signature.holder.unwrap_or_default();
        let signature = Signature {
            signer: holder.identity,
            serial: hex(&holder.serial),
            certificate_end_ms: signature.certificate_end_ms,
            certificates: signature.certificates.iter().map(|der| hex(der)).collect(),
            scheme: signature.scheme,
            value: hex(&signature.value),
        };
        Self { format: report.format().to_owned(), report, signature }
    }

    /// Parses a file. Unknown and repeated fields are refused, since the signature would not cover them.
    ///
    /// # Errors
    ///
    /// When the text is not a report of this format.
    pub fn parse(text: &str) -> Result<Self, InvalidInput> {
        let invalid = |error| InvalidInput::new(format!("it is not a whole, unchanged report: {error}"));
        match serde_json::from_str::<Value>(text).map_err(invalid)?.get("format").and_then(Value::as_str) {
            Some(known) if FORMATS.contains(&known) => {}
            Some(other) => {
                return Err(InvalidInput::new(format!(
                    "its format is {other:?}, and this version reads only {FORMATS:?}"
                )));
            }
            None => return Err(InvalidInput::new("it is not a report of `clusterctl prove`")),
        }
        let signed: Self = serde_json::from_str(text).map_err(invalid)?;
        if signed.format != signed.report.format() {
            return Err(InvalidInput::new(
                "it is not an unchanged report: its format does not fit its fields",
            ));
        }
        Ok(signed)
    }

    /// The signature of [`Report::signed_bytes`].
    ///
    /// # Errors
    ///
    /// When its bytes are not hexadecimal.
    pub fn signature(&self) -> Result<wire::Signature, InvalidInput> {
        let bytes = |text: &String| {
            from_hex(text)
                .map(Bytes::from)
                .ok_or_else(|| InvalidInput::new("its signature is not hexadecimal"))
        };
        let signature = &self.signature;
        Ok(wire::Signature {
            holder: Some(wire::Holder {
                identity: signature.signer.clone(),
                serial: bytes(&signature.serial)?,
            }),
            certificate_end_ms: signature.certificate_end_ms,
            certificates: signature.certificates.iter().map(bytes).collect::<Result<_, _>>()?,
            scheme: signature.scheme,
            value: bytes(&signature.value)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = concat!(
        r#"{"began_ms":1,"cluster":"c1","confidence":{"faulty_ppm_max":922,"percent":99},"counts":{"bytes":3,"bytes_read":4,"#,
        r#""extents":5,"extents_degraded":1,"extents_unreadable":0,"stripes":7,"stripes_failed":0,"stripes_sampled":6},"#,
        r#""ended_ms":2,"findings":[{"extent":"e1","faults":[{"disk":8,"kind":"lost","slot":1,"stripe":0}],"group":9,"#,
        r#""objects":[{"bucket":"b","key":"é/\"\n\u001b","kind":"noncurrent","number":10,"tenant":"t"}],"readable":true,"#,
        r#""tolerates":{"disks":1,"nodes":1,"racks":0},"violations":["v"]}],"groups":[9],"naming_error":null,"#,
        r#""tolerates":{"disks":1,"nodes":1,"racks":0},"verdict":"degraded"}"#,
    );
    const SIGNATURE: &str = r#"{"certificate_end_ms":11,"certificates":["0a"],"scheme":1027,"serial":"0b","signer":"operator/alice","value":"0c"}"#;

    fn file() -> String {
        format!(r#"{{"format":"cadole proof 1","report":{REPORT},"signature":{SIGNATURE}}}"#)
    }

    /// Archived reports stay valid only as long as these bytes stay the same.
    #[test]
    fn golden_bytes() {
        let parsed = SignedReport::parse(&file()).unwrap();
        assert_eq!(parsed.report.signed_bytes(), format!("cadole proof 1\0{REPORT}").as_bytes());
        let written = SignedReport::new(parsed.report.clone(), parsed.signature().unwrap());
        assert_eq!(json!(written).to_string(), file());
    }

    #[test]
    fn golden_bytes_with_a_recoding() {
        let recoding = r#"null,"recoding":{"began_ms":1,"bytes":2,"ended_ms":3,"extents":4,"order":"o","remark":"","task":5}"#;
        let parsed =
            SignedReport::parse(&file().replace("null", recoding).replace("proof 1", "proof 2")).unwrap();
        assert_eq!(
            parsed.report.signed_bytes(),
            format!("cadole proof 2\0{}", REPORT.replace("null", recoding)).as_bytes()
        );
    }

    #[test]
    fn golden_bytes_with_sites() {
        let with_sites = |text: &str| {
            text.replace(r#""nodes":1,"racks":0"#, r#""further_disks":2,"nodes":1,"racks":0,"sites":1"#)
        };
        let parsed = SignedReport::parse(&with_sites(&file()).replace("proof 1", "proof 3")).unwrap();
        assert_eq!(
            parsed.report.signed_bytes(),
            format!("cadole proof 3\0{}", with_sites(REPORT)).as_bytes()
        );
    }

    /// A file cannot carry claims that its signature does not cover.
    #[test]
    fn additions_and_other_formats_are_refused() {
        for (from, to, error) in [
            (r#""began_ms""#, r#""verdict":"passed","began_ms""#, "duplicate field"),
            (r#""began_ms""#, r#""note":1,"began_ms""#, "unknown field"),
            ("proof 1", "proof 4", "this version reads only"),
            ("proof 1", "proof 2", "does not fit"),
            (r#""racks":0"#, r#""racks":0,"sites":1"#, "does not fit"),
            ("noncurrent", "recoded", "does not fit"),
            ("format", "other", "not a report"),
        ] {
            let refusal = SignedReport::parse(&file().replace(from, to)).unwrap_err().to_string();
            assert!(refusal.contains(error), "{refusal}");
        }
    }
}
