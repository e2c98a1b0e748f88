//! Tells a disk that another process uses from one on which a stopped process hangs.
//!
//! A process ends only when all its threads have left the kernel. A thread that waits for a hung disk never does, so the process
//! keeps the disk's lock, and no signal changes that. Its main thread is a zombie meanwhile (`proc_locks(5)`, `proc_pid_stat(5)`).

use std::fs;

use rustix::fs::{Stat, major, minor};

/// The id of the process that has the `flock` of this file, if that process has ended except for its waiting threads.
pub(super) fn stuck_owner(lock: &Stat) -> Option<u32> {
    let file = format!("{:02x}:{:02x}:{}", major(lock.st_dev), minor(lock.st_dev), lock.st_ino);
    let owner = owner_in(&fs::read_to_string("/proc/locks").ok()?, &file)?;
    let stat = fs::read_to_string(format!("/proc/{owner}/stat")).ok()?;
    if is_zombie(&stat) { Some(owner) } else { None }
}

fn owner_in(locks: &str, file: &str) -> Option<u32> {
    for line in locks.lines() {
        if let [_, "FLOCK", _, _, owner, locked, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && locked == file
        {
            return owner.parse().ok();
        }
    }
    None
}

/// The state follows the name of the program, which stands in parentheses, and may contain any character.
fn is_zombie(stat: &str) -> bool {
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes that wait for the lock, and other kinds of locks, are not the owner.
    #[test]
    fn the_owner_is_found() {
        let locks = "1: POSIX  ADVISORY  WRITE 7 08:10:131 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 8 08:10:1310 0 EOF\n\
                     3: -> FLOCK  ADVISORY  WRITE 10 08:10:131 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 9 08:10:131 0 EOF\n";
        assert_eq!(owner_in(locks, "08:10:131"), Some(9));
        assert_eq!(owner_in(locks, "08:20:131"), None);
        assert!(is_zombie("9 (cadoled) Z 1 9"));
        assert!(!is_zombie("9 (a) Z b) S 1 9"));
    }
}
