//! Sizes, times and counts in the text for operators.

use proto::{ByteSize, wire};

/// A size as text: `1.5 GiB`.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).to_string()
}

/// A time span as text: `45 s`, `2 min 16 s`, `3 h 5 min`, `2 d 4 h`.
pub fn duration(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, _) => format!("{minutes} min {} s", seconds % 60),
        (0, _, _) => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {} h", hours % 24),
    }
}

/// The name of a state of health, in text and in JSON.
pub fn health(health: i32) -> &'static str {
    match wire::Health::try_from(health) {
        Ok(wire::Health::Up) => "up",
        Ok(wire::Health::Suspect) => "suspect",
        Ok(wire::Health::Down) => "down",
        Ok(wire::Health::Unspecified) | Err(_) => "unknown",
    }
}

/// `1 disk`, `2 disks`.
pub fn count(number: u64, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// A disk with its name and its node: `disk 7 (bay-1 of node 3)`.
pub fn disk_place(disk: &wire::Disk) -> String {
    format!("disk {} ({} of node {})", disk.id, disk.name, disk.node)
}

/// `node 7 in rack r2`. Racks at different sites may have the same name, so in such a cluster it is `node 7 in rack dijon/r2`.
pub fn node_place(status: &wire::GetStatusReply, node: &wire::Node) -> String {
    let wire::Node { id, site, rack, .. } = node;
    if status.site_tolerance.is_some() {
        format!("node {id} in rack {site}/{rack}")
    } else {
        format!("node {id} in rack {rack}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time span has at most two units, the larger one first.
    #[test]
    fn durations() {
        for (seconds, text) in [(0, "0 s"), (136, "2 min 16 s"), (11_100, "3 h 5 min"), (187_200, "2 d 4 h")]
        {
            assert_eq!(duration(seconds), text);
        }
    }
}
