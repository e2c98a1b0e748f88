//! From level 3 on, concurrent commits and deletes share an entry of the log.

use proto::{Level, wire};

/// The most commands of one entry. The lag of a follower is counted in entries, so they must not differ too much.
const ENTRY_COMMANDS_MAX: usize = 16;
/// Commands share an entry only up to this many bytes.
const ENTRY_BYTES_MAX: usize = 128 << 10;

/// A command with its encoded length.
type Measured = (wire::Command, usize);

/// Puts consecutive commands together. Older servers read only the level of an entry's first command, so all must have that level.
/// Ends in front of the command that would need more than `entries_max` entries.
pub(super) fn entries(
    commands: impl IntoIterator<Item = Measured>,
    entries_max: usize,
) -> Vec<wire::Command> {
    let (mut entries, mut entry_bytes) = (Vec::<wire::Command>::new(), 0);
    for (command, bytes) in commands {
        entry_bytes += bytes;
        let has_room = |first: &&mut wire::Command| {
            first.is_of_one_object()
                && command.is_of_one_object()
                && first.level == command.level
                && Level::from_wire(first.level) >= Level::SHARED_ENTRIES
                && 1 + first.following.len() < ENTRY_COMMANDS_MAX
                && entry_bytes <= ENTRY_BYTES_MAX
        };
        if let Some(first) = entries.last_mut().filter(has_room) {
            first.following.push(wire::Command { software: String::new(), ..command });
        } else if entries.len() == entries_max {
            break;
        } else {
            entries.push(command);
            entry_bytes = bytes;
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::Proposal;

    fn delete() -> wire::Command {
        let action = Some(wire::command::Action::DeleteObject(wire::DeleteObject::default()));
        wire::Command { level: 3, action, ..Default::default() }
    }

    fn numbered(levels_and_bytes: &[(u32, usize)]) -> Vec<wire::Command> {
        let command =
            |(proposed_ms, &(level, bytes))| (wire::Command { proposed_ms, level, ..delete() }, bytes);
        entries((1..).zip(levels_and_bytes).map(command), usize::MAX)
    }

    /// Entries keep the order of the commands, stay within their limits, and are not shared at a released level.
    #[test]
    fn commands_share_entries() {
        let counts = |commands: &[(u32, usize)]| {
            let entries = numbered(commands);
            let order =
                entries.iter().cloned().flat_map(wire::Command::into_commands).map(|it| it.proposed_ms);
            assert!(order.eq(1..=commands.len() as u64));
            entries.iter().map(|first| 1 + first.following.len()).collect::<Vec<_>>()
        };
        assert_eq!(counts(&[(3, 300); 35]), [16, 16, 3]);
        assert_eq!(counts(&[(3, 60_000), (3, 60_000), (3, 60_000), (3, 900_000), (3, 1)]), [2, 1, 1, 1]);
        assert_eq!(counts(&[0, 0, 2, 2, 3, 3, 2].map(|level| (level, 300))), [1, 1, 1, 1, 2, 1]);
    }

    /// Another command has an entry of its own, and the last allowed entry is still filled.
    #[test]
    fn other_commands_stand_alone() {
        let tick = wire::Command { action: Some(wire::command::Action::Tick(wire::Tick {})), ..delete() };
        let commands = [delete(), tick.clone(), delete(), delete(), tick].map(|command| (command, 1));
        let followers: Vec<_> = entries(commands, 3).iter().map(|first| first.following.len()).collect();
        assert_eq!(followers, [0, 0, 1]);
    }

    /// The bytes of a shared entry never change.
    #[test]
    fn golden_entry() {
        let mut first = numbered(&[(3, 4); 2]).remove(0);
        (first.action, first.following[0].action) = (None, None);
        let entry = Proposal::new(&first);
        assert_eq!(proto::text::hex(&entry.0), "08011003c20c0408021003");
    }
}
