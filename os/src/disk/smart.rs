//! The health that a device reports of itself. Only root may ask the device, so a helper keeps the output of `smartctl --json` in
//! files, which this module reads.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use proto::wire;
use serde_json::Value;

/// A longer file is not the output of `smartctl`.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The ids of the ATA attributes that count reallocated sectors, pending sectors, and sectors that a self-test cannot read.
const ATA_DEFECTS: [u64; 3] = [5, 197, 198];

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
    let nvme_errors = output["nvme_smart_health_information_log"]["media_errors"].as_u64();
    Some(wire::Smart {
        read_ms: output["local_time"]["time_t"].as_u64()?.saturating_mul(1000),
        is_failing: !output["smart_status"]["passed"].as_bool()?,
        defects: ata_defects(output).or(output["scsi_grown_defect_list"].as_u64()).or(nvme_errors),
        power_on_hours: output["power_on_time"]["hours"].as_u64(),
        celsius: output["temperature"]["current"].as_u64().and_then(|celsius| celsius.try_into().ok()),
    })
}

fn ata_defects(output: &Value) -> Option<u64> {
    let table = output["ata_smart_attributes"]["table"].as_array()?;
    // The raw value may have other counters in its upper bytes. Its text begins with the count.
    let [reallocated, pending, unreadable] = ATA_DEFECTS.map(|id| {
        let text = table.iter().find(|attribute| attribute["id"] == id)?["raw"]["string"].as_str()?;
        text.split(|letter: char| !letter.is_ascii_digit()).next()?.parse::<u64>().ok()
    });
    // Most unreadable sectors are pending, too.
    [reallocated, pending.max(unreadable)].into_iter().flatten().reduce(u64::saturating_add)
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
            ("scsi_grown_defect_list", json!(4), Some(4)),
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

    /// A reading counts only if it has a verdict, and is of this device.
    #[test]
    fn other_readings_are_ignored() {
        let failing = output(json!({ "smart_status": { "passed": false } }));
        assert!(parse(&failing, "Z1").unwrap().is_failing && parse(&failing, "").is_some());
        assert_eq!(parse(&failing, "Z2"), None);
        assert_eq!(parse(&output(json!({ "smartctl": { "exit_status": 2 } })), "Z1"), None);
        assert_eq!(parse(&json!([1]), ""), None);
    }
}
