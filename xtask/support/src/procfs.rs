//! Reads the CPU time, the memory and the I/O of processes and of the machine from `/proc`, see proc(5).

use std::fs;

use rustix::process::Pid;

/// Linux counts processor time in this many ticks a second.
const TICKS_PER_S: f64 = 100.0;

/// User and system time of a process so far, in seconds. `None` if the process is not running.
pub fn cpu_seconds(pid: u32) -> Option<f64> {
    seconds(&pid.to_string(), 14)
}

/// User and system time, in seconds, of all child processes that have ended, including their own children.
pub fn cpu_seconds_of_children() -> f64 {
    seconds("self", 16).unwrap_or(0.0)
}

/// Idle time of all processors since the start of the machine, including the time spent waiting for disks.
pub fn idle_seconds() -> f64 {
    let idle = machine_ticks(4);
    let waiting_for_disks = machine_ticks(5);
    (idle + waiting_for_disks) / TICKS_PER_S
}

/// The time for which a hypervisor has kept the processors of this machine waiting.
pub fn stolen_seconds() -> f64 {
    machine_ticks(8) / TICKS_PER_S
}

/// The resident memory of a process. `None` if the process is not running.
pub fn resident_bytes(pid: u32) -> Option<u64> {
    Some(number(pid, "status", "VmRSS")? * 1024)
}

/// The peak of the resident memory of a process. `None` if the process is not running.
pub fn resident_bytes_max(pid: u32) -> Option<u64> {
    Some(number(pid, "status", "VmHWM")? * 1024)
}

/// The bytes that a process has read from and written to devices. `None` if the process is not running.
pub fn io_bytes(pid: u32) -> Option<(u64, u64)> {
    Some((number(pid, "io", "read_bytes")?, number(pid, "io", "write_bytes")?))
}

/// The processes that were started with this environment variable.
pub fn with_variable(name: &str, value: &str) -> Vec<Pid> {
    let variable = format!("{name}={value}");
    let marked = |entry: fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let all = fs::read(entry.path().join("environ")).ok()?;
        all.split(|byte| *byte == 0).any(|one| one == variable.as_bytes()).then_some(pid)
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(marked).collect()
}

/// The value in the first line `KEY: VALUE` with this key, in a file below `/proc`.
pub fn value(file: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{file}")).ok()?;
    let (_, value) = text.lines().find_map(|line| line.strip_prefix(key)?.split_once(':'))?;
    Some(value.trim().to_owned())
}

/// A value in a file of a process, without its unit.
fn number(pid: u32, file: &str, key: &str) -> Option<u64> {
    value(&format!("{pid}/{file}"), key)?.split_whitespace().next()?.parse().ok()
}

/// The sum of a field of `/proc/PID/stat` and the next one, in seconds.
#[allow(clippy::cast_precision_loss)]
fn seconds(process: &str, field: usize) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // Field 2, the name of the program, may contain spaces and parentheses. Field 3 follows it.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(field - 3);
    let ticks = fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?;
    Some(ticks as f64 / TICKS_PER_S)
}

/// A column of the first line of `/proc/stat`, which sums up all processors. The first number is in column 1.
fn machine_ticks(column: usize) -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.split_whitespace().nth(column).and_then(|ticks| ticks.parse().ok()).unwrap_or(0.0)
}
