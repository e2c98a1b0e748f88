//! The health that a device reports of itself. Only root may ask the device, so a helper keeps the output of `smartctl --json` in
//! files, which this module reads.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use proto::wire;
use serde_json::Value;

/// A longer file is not the output of `smartctl`.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The ids of the ATA attributes that count reallocated sectors, uncorrected errors, pending sectors, and sectors that a self-test
/// cannot read.
const ATA_DEFECTS: [u64; 4] = [5, 187, 197, 198];
/// The additional sense code of warnings in SPC, and its qualifiers that are about temperature. Predicted failures have 0x5D.
const SCSI_WARNING: u64 = 0x0B;
const SCSI_TEMPERATURES: [u64; 5] = [0x01, 0x0A, 0x0B, 0x0C, 0x0D];
/// The bit of NVMe's critical warning that is about temperature.
const NVME_TEMPERATURE: u64 = 1 << 1;

/// The last reading of the device, if there is one.
pub(super) fn read(directory: &Path, device: &wire::Device) -> Option<wire::Smart> {
    let mut json = Vec::new();
    let file = File::open(directory.join(format!("{}.json", device.name))).ok()?;
    file.take(FILE_BYTES_MAX).read_to_end(&mut json).ok()?;
    parse(&serde_json::from_slice(&json).ok()?, &device.serial)
}

/// `None` if `smartctl` has failed, or has read another device: a new disk may get the name of the one that it replaces.
fn parse(output: &Value, serial: &str) -> Option<wire::Smart> {
    if !serial.is_empty() && output["serial_number"].as_str()?.trim() != serial {
        return None;
    }
    let verdict = verdict(&output["smart_status"]);
    let nvme_errors = output["nvme_smart_health_information_log"]["media_errors"].as_u64();
    let defects = ata_defects(output).or(scsi_defects(output)).or(nvme_errors);
    // Some SAS disks give no verdict, and still count their defects.
    if verdict.is_none() && defects.is_none() {
        return None;
    }
    Some(wire::Smart {
        read_ms: output["local_time"]["time_t"].as_u64()?.saturating_mul(1000),
        defects,
        power_on_hours: output["power_on_time"]["hours"].as_u64(),
        celsius: output["temperature"]["current"].as_u64().and_then(|celsius| celsius.try_into().ok()),
        ..verdict.unwrap_or_default()
    })
}

/// `smartctl` says "not passed" for each warning, also for one that ends when the disk has cooled down. So this reads the cause.
fn verdict(status: &Value) -> Option<wire::Smart> {
    let mut smart = wire::Smart::default();
    if status["passed"].as_bool()? {
        return Some(smart);
    }
    if let Some(bits) = status["nvme"]["value"].as_u64().filter(|bits| *bits != 0) {
        smart.is_hot = bits & NVME_TEMPERATURE != 0;
        smart.is_failing = bits & !NVME_TEMPERATURE != 0;
    } else if status["scsi"]["asc"] == SCSI_WARNING {
        smart.is_hot = status["scsi"]["ascq"].as_u64().is_some_and(|code| SCSI_TEMPERATURES.contains(&code));
        smart.has_warning = !smart.is_hot;
    } else {
        smart.is_failing = true;
    }
    Some(smart)
}

fn scsi_defects(output: &Value) -> Option<u64> {
    let uncorrected = ["read", "write", "verify"]
        .map(|operation| output["scsi_error_counter_log"][operation]["total_uncorrected_errors"].as_u64());
    uncorrected
        .into_iter()
        .chain([output["scsi_grown_defect_list"].as_u64()])
        .flatten()
        .reduce(u64::saturating_add)
}

fn ata_defects(output: &Value) -> Option<u64> {
    let table = output["ata_smart_attributes"]["table"].as_array()?;
    // The raw value may have other counters in its upper bytes. Its text begins with the count.
    let [reallocated, uncorrected, pending, unreadable] = ATA_DEFECTS.map(|id| {
        let text = table.iter().find(|attribute| attribute["id"] == id)?["raw"]["string"].as_str()?;
        text.split(|letter: char| !letter.is_ascii_digit()).next()?.parse::<u64>().ok()
    });
    // Most unreadable sectors are pending, too.
    [reallocated, uncorrected, pending.max(unreadable)].into_iter().flatten().reduce(u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn output(mut fields: Value) -> Value {
        fields["serial_number"] = json!("Z1");
        fields["local_time"] = json!({ "time_t": 7 });
        fields
    }

    /// ATA, SCSI and NVMe devices each count their defects in their own way.
    #[test]
    fn defects_of_each_protocol() {
        let attribute = |id, text: &str| json!({ "id": id, "raw": { "value": 65_544, "string": text } });
        let table = [attribute(1, "999"), attribute(5, "8 (1 0)"), attribute(197, "2"), attribute(198, "3")];
        for (name, value, defects) in [
            ("ata_smart_attributes", json!({ "table": table }), Some(11)),
            ("ata_smart_attributes", json!({ "table": [attribute(9, "100")] }), None),
            ("ata_smart_attributes", json!({ "table": [attribute(5, "1"), attribute(187, "6")] }), Some(7)),
            ("scsi_grown_defect_list", json!(4), Some(4)),
            ("scsi_error_counter_log", json!({ "read": { "total_uncorrected_errors": 2 } }), Some(2)),
            ("nvme_smart_health_information_log", json!({ "media_errors": 1 }), Some(1)),
        ] {
            let output = output(json!({ name: value, "smart_status": { "passed": true } }));
            assert_eq!(
                parse(&output, "Z1"),
                Some(wire::Smart { read_ms: 7000, defects, ..Default::default() }),
                "{output}"
            );
        }
    }

    /// Heat and other warnings are no predictions of a failure.
    #[test]
    fn the_cause_of_a_verdict_is_read() {
        for (protocol, cause, expected) in [
            ("scsi", json!({ "asc": 0x0B, "ascq": 1 }), [false, true, false]),
            ("scsi", json!({ "asc": 0x0B, "ascq": 3 }), [false, false, true]),
            ("scsi", json!({ "asc": 0x5D, "ascq": 1 }), [true, false, false]),
            ("nvme", json!({ "value": 2 }), [false, true, false]),
            ("nvme", json!({ "value": 6 }), [true, true, false]),
        ] {
            let output = output(json!({ "smart_status": { "passed": false, protocol: cause } }));
            let smart = parse(&output, "Z1").unwrap();
            assert_eq!([smart.is_failing, smart.is_hot, smart.has_warning], expected, "{output}");
        }
    }

    /// A reading counts only if it has a verdict or a count of defects, and is of this device.
    #[test]
    fn other_readings_are_ignored() {
        let failing = output(json!({ "smart_status": { "passed": false } }));
        assert!(parse(&failing, "Z1").unwrap().is_failing && parse(&failing, "").is_some());
        assert_eq!(parse(&failing, "Z2"), None);
        assert_eq!(parse(&output(json!({ "scsi_grown_defect_list": 3 })), "Z1").unwrap().defects, Some(3));
        assert_eq!(parse(&output(json!({ "smartctl": { "exit_status": 2 } })), "Z1"), None);
        assert_eq!(parse(&json!([1]), ""), None);
    }
}
