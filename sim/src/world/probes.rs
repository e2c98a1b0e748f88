//! Rare situations. Each occurrence is counted, and the report of a campaign lists the situations that no seed reached,
//! because these were not tested. A situation that no seed of the nightly campaigns reaches fails them, unless it is in
//! [`ONLY_IN_TESTS`].

use std::collections::BTreeMap;

use simhost::World;

/// All rare situations, each with an explanation. One that begins with "the log says: " quotes a constant message of the product.
pub const ALL: &[(&str, &str)] = &[
    (
        "died just before a seam operation",
        "a process ended before a transfer, flush, write or message took effect",
    ),
    ("died just after a seam operation", "… and just after, before it could know"),
    (
        "a change with an unknown outcome was repeated",
        "a service followed the advice of the error, and got a result",
    ),
    ("a read was repeated after an error", "a service followed the advice of the error on the same stream"),
    ("a bucket of the gateway was audited", "an S3 gateway had worked in it while faults went on"),
    ("the model judged an entry of the log", "it predicted the outcome, the new state and the audit records"),
    ("a salvage rebuilt a recoded extent", "that was released after the restored backup"),
    ("a salvage took an object back", "it was put after the backup from which the metadata was restored"),
    ("a salvage took a failed put back", "its shards had stayed on a disk that was retired after the backup"),
    ("a recoding was done", "the old profile or bucket had no old extent left"),
    ("an extent was recoded twice", "lookups followed two forwarding rows"),
    ("a recoding split an extent", "it had too many stripes"),
    ("an old extent was released", "while the faults went on"),
    ("a recoded object was saved from bare disks", "with the bytes of its version"),
    ("a shard rotted beside a wrong one", "during the faults, so a repair had to do without both"),
    ("an extent was recoded after its wrong shard was repaired", "and its successor had the right bytes"),
    ("a repair ran beside a task that was held", "operators had limited, paused or cancelled the task"),
    ("operators went on from one honest server", "a liar had left the honest servers with different states"),
    ("a liar hid a release from a follower", "by showing it another log"),
    ("a liar forged a swap", "of a protected extent for one that does not exist"),
    ("a proof met a shortfall", "a shard was absent or damaged from its beginning to its end"),
    ("health was asked about a dead node", "the node had been dead for as long as a leader needs to notice"),
    ("slots waited for a node in maintenance", "for longer than the cluster waits for a disk"),
    ("a modest tenant was timed beside a greedy one", "in the healed cluster"),
    ("health named a lasting fault", "it was the only one, in a healthy cluster"),
    ("disks failed during a paused drain", "as many as the data tolerates, while slots were moving"),
    ("the transfer of a snapshot broke", "between two of its pieces"),
    ("the keys of a drill outlasted a rotation", "they opened the tenant's key after a take-over"),
    ("a restore undid an import", "although the imported version had an earlier date"),
    ("an attack on the other loads was undone", "by a restore of their tenant, before the audit"),
    ("a salvaged version was compared with the lost one", "of any load"),
    ("a vault completed a salvage", "its copies replaced the salvaged objects"),
    ("a rebalance ended beside a paused drain", "although slots were still moving"),
    ("a doubtful key was audited", "an operation of the gateway on it had ended with an error"),
    ("a vault served the gateway's objects", "after its take-over, with the keys that it had copied"),
    ("a command of a journey was carried out", "on a copy of the metadata"),
    ("a command of a journey was refused", "on a copy of the metadata"),
    (
        "the model compared a restore by author with its journal",
        "no other command had changed the tenant meanwhile",
    ),
    ("the model compared a restore with the past", "no other command had changed the tenant meanwhile"),
    ("a revoked certificate was tried", "at a metadata server and at a node"),
    ("a range was read while its object was replaced", "the get and the put began at the same moment"),
    ("an upload was resumed behind its stored parts", "its first put had been given up"),
    ("the end of an idle log was damaged", "on a copy, whose index was then rebuilt"),
    ("a pack was torn", "a power failure left only a part of its pages at the end of a log"),
    ("parts became an object", "an upload through the gateway was completed"),
    (
        "a part came again during its completion",
        "the second copy was committed, and then the upload was completed",
    ),
    ("a completion came again", "it got the answer of the first one"),
    ("a quota had no room", "a gateway refused a put since its bucket was full"),
    ("a metadata server could not go on", "openraft ended by an error of its stores"),
    ("a lost disk was replaced", "an operator put an empty one in its place"),
    ("a disk was put in that belongs elsewhere", "with somebody's files, of another cluster, or damaged"),
    ("a lost node was replaced", "an operator put a new one in its rack"),
    ("a command of people came again", "under its old id, when all was over"),
    ("a disk was emptied and replaced", "one that was well: it was retired, and a new one came in its place"),
    ("a node was emptied and forgotten", "its disks were drained, it was stopped, and its disks retired"),
    ("an answer was of another kind", "than what was asked for, as from a daemon with a bug"),
    ("a drain was done", "all slots had left a node or a disk"),
    ("a disk that was given up was left", "by all its slots"),
    ("a replacement was done", "all slots had left the disk, and it was retired"),
    ("a rebalance was done", "in the middle of a storm, or after it"),
    ("a scrub was done", "in the middle of a storm, or after it"),
    ("a bucket was deleted with its objects", "the gateway's operators throw some away"),
    (
        "a shard that only looked right was made again",
        "a scrub had compared it with the others of its stripe",
    ),
    (
        "a shard was made again from others of which one only looked right",
        "it had to be found out, and done without",
    ),
    ("shards contradicted one another, and people were told", "nobody had said what they should be"),
    ("a node that was restarted knew what it had read", "the reading of its disks went on where it was"),
    (
        "an upgrade was finalized",
        "every daemon ran the newest version, and older ones were refused from then on",
    ),
    ("a command of a newer level was carried out", "one that older servers do not know"),
    ("a task was cancelled", "by people, before it was done"),
    ("operators were told of a second daemon", "one that ran beside a node's own, after healing"),
    (
        "clients heard and said what makes no sense",
        "one value of some of their messages was changed on the way",
    ),
    ("a cluster that was left alone was made even", "a rebalance after healing"),
    ("slots moved to make it even", "the same, with something to do"),
    ("a metadata server was replaced", "an operator removed one and added another under a new id"),
    ("more was destroyed than is promised to be harmless", "a plan that goes beyond the promises did"),
    ("damage to the copy of a disk cost a shard", "and no other than where it struck"),
    ("a receipt was compared with the places of its shards", "the checker of receipts had something to do"),
    ("a leader was elected", "the log says: this metadata server leads"),
    (
        "a leader lost its place in the middle of a round",
        "the log says: a round of the leader failed; the next one starts over",
    ),
    ("a disk was far slower than its peers", "the log says: disk is slow: clients avoid it"),
    ("a disk stayed away and its slots moved", "the log says: disk is out: its slots move to other disks"),
    (
        "an outage was not taken for a loss",
        "the log says: many disks or a whole rack are down, which counts as an outage: their slots are not moved; \
         drain nodes that are permanently lost",
    ),
    (
        "a leader ended without a successor",
        "the log says: leadership could not be handed over: there will be an election",
    ),
    ("a snapshot was sent", "the log says: receiving a snapshot"),
    ("a snapshot was installed", "the log says: snapshot installed"),
    ("a snapshot was dropped", "the log says: snapshot dropped: it cannot be read"),
    (
        "a snapshot could not be made",
        "the log says: no snapshot could be made: the log keeps growing; look at the disk",
    ),
    ("a node was told to register again", "the log says: the metadata service does not know this process"),
    ("a superblock was healed from its copy", "the log says: superblock healed from its other copy"),
    ("damage was found by a reader", "the log says: damaged shard"),
    ("a disk went read-only", "the log says: disk failed: it takes no more writes"),
    ("a disk could not be opened", "the log says: disk cannot be opened, will be tried again"),
    ("a disk was refused", "the log says: disk refused"),
    ("orphans were dropped", "the log says: orphaned shards are dropped"),
    ("shards were absent and noted", "the log says: shards are absent"),
    ("lost shards were reported", "the log says: lost shards reported"),
    ("a slot was rebuilt", "the log says: rebuild begins"),
    ("a rebuild ended", "the log says: rebuild is whole"),
    ("a rebuild left out some extents", "the log says: rebuild leaves out what cannot be made for now"),
    ("a slot left a full disk", "the log says: slot leaves a disk without room for its repair"),
    ("a source did not give a shard", "the log says: shard not copied"),
    ("a rebuild asked a disk without the shard", "the log says: donor has no shard"),
    ("work failed several times in a row", "the log says: work keeps failing"),
    ("a report of work was lost", "the log says: report not delivered: the work will be offered again"),
    ("a put went on in another group", "the log says: put goes on in another group"),
    ("a get looked for moved shards", "the log says: stripe did not come: asking where it lies"),
    ("a metadata call was repeated", "the log says: metadata call repeated"),
    ("deleted shards were dropped", "the log says: shards dropped"),
    ("a segment was freed", "the log says: segment freed"),
    ("what was left of a segment's shards was damaged", "the log says: damaged shards are not copied"),
    ("compaction had to wait", "the log says: compaction waits for the next request"),
    ("a log went on in another segment", "a node wrote a seal"),
    ("a log was cut at its end", "the log says: torn records at the end of the log are left out"),
    ("a log was found damaged", "the log says: damaged log"),
    ("a segment's header was damaged", "the log says: damaged segment header, written again"),
    ("an index did not fit its disk", "the log says: the index is made anew"),
    ("an index was rebuilt", "the log says: the index is rebuilt from the segments"),
    ("a free segment was not what its index says", "the log says: a free segment is not as the index has it"),
    ("a request ran out of time", "code 4, DeadlineExceeded"),
    ("a request was refused for overload", "code 5, Overloaded"),
    ("a request came to a server that does not lead", "code 20, NotLeader"),
    ("a command came after its end", "code 23, CommandExpired"),
    ("a change of membership was refused", "code 24, MembershipRefused"),
    ("an object was not there", "code 32, NoSuchObject"),
    ("a condition did not hold", "code 35, PreconditionFailed"),
    ("there was no legal place", "code 36, NoLegalPlace"),
    ("an earlier life of a node was refused", "code 37, StaleNode"),
    ("a write or commit was refused for its epoch", "code 50, StaleEpoch"),
    (
        "something was asked for that must be refused",
        "an old process or a rude client sent what is over, or wrong",
    ),
    ("a write came again under an old epoch", "an old process sent it"),
    ("a report of work came again under an old epoch", "an old process sent it"),
    ("a command came again", "an old process sent a commit or delete of before, under its old id"),
    ("work was claimed under an old epoch", "filled, rebuilt or dropped, by a former place of the slot"),
    ("a move came too late", "it was decided in an older epoch of its group, and refused for that"),
    ("a commit came after a slot had moved", "of a rude client, which knew"),
    ("a node was asked to drop what it needs", "by work that was out of date"),
    ("a node was asked for a slot that is not its own", "code 51, NotMine"),
    ("a shard was not there", "code 52, NoSuchShard"),
    ("a damaged shard was not given out", "code 53, DamagedShard"),
    ("other bytes came under the same name", "code 54, ShardConflict"),
    ("a disk was full", "code 55, DiskFull"),
    ("a disk had failed", "code 56, DiskFailed"),
    ("a checksum did not match", "code 57, ChecksumMismatch"),
    ("a daemon was stopped since it may", "everything was read without it, and new objects were written"),
    ("a daemon had to go on", "something would have been out of reach without it, or might have been"),
    ("everything was read without a rack", "the promise of racks was put to the test"),
    ("everything was read without as many disks as may be lost", "the promise of disks was put to the test"),
    ("the condition of a put did not hold", "a client was told so"),
    ("the commit of a put was not answered", "whether it is visible is open"),
    ("a put became too old", "its command or grant was over at the commit"),
    ("a put failed: its source did", "on purpose"),
    ("a put failed: too few disks took its shards", "in every group that was tried"),
    ("a put failed: its places kept changing", "groups changed under it more than can be mended"),
    ("a put failed: nothing moved", "for the whole idle limit"),
    ("a put was given up before its commit", "a client lost patience: nothing may be visible"),
    ("a put was given up during its commit", "a client lost patience: it may be visible or not"),
    ("a put was acknowledged with slots still to be filled", "with less redundancy than the profile gives"),
    ("a put was acknowledged below policy", "in a substitute group"),
    ("the condition of a delete did not hold", "a client was told so"),
    ("a delete was not answered", "whether it was carried out is open"),
    ("a get asked for a range behind the end", "and was told so"),
    ("a get failed: too few shards in reach", "during faults that may be"),
    ("a get failed: another version took the key's place", "after its first bytes were given out"),
    ("a get failed: a stripe did not come in time", "during faults that may be"),
    ("a get was given up half-way", "a client had seen enough"),
    ("an operation failed: the metadata service was not available", "during faults that may be"),
    ("a liar ordered false drops", "of committed extents"),
    ("a liar sent empty pages", "or pages with shorter extents"),
    ("a liar invented rebuilds", "of slots that it had moved"),
    ("a liar named false erasure codes", "for slots that it had moved"),
    ("a liar proposed future times", "in its entries"),
    ("a liar deleted all objects", "with a bypass, and their buckets and tenant"),
    ("a liar had a false source of time", "all clocks went 40 days ahead"),
    ("a liar forged clocks", "of the other servers"),
    ("a liar forged approvals", "to end the grace"),
    ("a liar forged full disks", "to purge early"),
    ("a liar removed the members", "all but itself"),
    ("a liar sent an invented snapshot", "which was refused"),
    ("a cluster recovered from a siege", "all objects were restored and read, without the liar"),
    ("a recovery point was exact", "it had the rows of a state of the source"),
    ("a recovery point expired", "after its retention"),
    ("a version was staged", "its parts arrived one by one"),
    ("a forged point was completed", "the source stated the digest of its lies"),
    ("a flood used up a budget", "another tenant was still copied"),
    ("a vault took over an earlier time", "after an attack"),
    ("a vault took over forged points", "and its metadata stayed valid"),
    ("a site failed back", "and the vault followed it again"),
    ("the metadata were restored from a backup", "during an attack"),
    ("the metadata went on from the last server", "during an attack"),
    ("a frozen tenant tried to write", "and was refused"),
    ("a tenant had too many deleted bytes", "and its put was refused"),
    ("a tenant exceeded its limit on losses", "by the count of the model"),
    ("an access key exceeded its limit on losses", "by the count of the model"),
    ("an intruder deleted a bucket", "after all its versions"),
    ("the rule of an intruder deleted a version", "by expiry"),
    ("a grace period ended during an attack", "in a run with a short one"),
    ("operators purged the deleted versions of a tenant", "with a signed change"),
    ("the leader died during a restore", "between two steps of the task"),
    ("a restored tenant was compared with its past", "the checker of restores had something to do"),
    ("operators set cluster time back", "it had not returned with the clocks"),
    ("a cluster worked by the right time again", "after a jump of all clocks"),
    ("an attack stayed below the threshold", "so the operator of a drill had no advice to follow"),
    ("an advised restore ended with 0", "it named no file"),
    ("an advised restore had doubts", "it named files, and did not end with 0"),
    ("an operator widened a restore", "as its plan had offered"),
    ("a damaged file came back", "and no command named it"),
    ("a damaged file came back, and was named", "mostly as the possible work of its own program"),
    ("a damaged file was only named", "the advised restore did not bring it back"),
    ("an honest change was undone, and named", "it was made with a key that the restore undid"),
    ("a sound file was named", "although the intruder had not damaged it"),
    ("a recovery ended with 0", "after several disasters"),
    ("a recovery was interrupted", "and its operator began it again"),
    ("a recovery took puts from the disks", "they were later than the backup and the vault"),
    ("a recovery undid an attack", "among other disasters"),
    ("versions returned with their ids", "from the vault, in a recovery"),
    ("versions were repaired in place", "with the bytes of the vault, in a recovery"),
    (
        "a fault struck a call of a repair or a move",
        "a single request or answer was lost, failed, held up or followed by a death",
    ),
    ("a fault struck a call of a drop", "the same for the offer, the confirmation or the report of a drop"),
    (
        "a fault struck a call of a vacated slot",
        "the same while a node checked that a slot has left its disk",
    ),
    ("a fault struck a call of a comparison", "the same for a search for orphans or a scrub"),
    ("a fault struck a call of a recoding", "the same for the order of a recoding or one of its writes"),
    ("a fault struck a request for the map", "a node may have kept an old epoch"),
    ("a fault struck a disk in a repair", "a single call of a disk, in a reconstruction or a compaction"),
    ("a fault struck a disk in a move", "a single call of a disk, in a copy or a recoding"),
    ("a fault struck a disk in a drop", "a single write or flush, while its node dropped shards"),
    ("a fault struck a disk in a scrub", "a single read of a scrub"),
    ("a page of work was full", "a node had more work than it took at once"),
    (
        "a comparison needed a further page of extents",
        "a search for orphans or a scrub met the limit of a page",
    ),
    ("a rebuild needed a further page of extents", "a slot had more extents than a page"),
    (
        "a rebuild had more than three extents on a page",
        "a page was long enough to meet the limits of batches",
    ),
    (
        "a slot's new disk listed its shards in several pages",
        "the old disk met the limit of a page before its drop",
    ),
    ("a run had several shards", "one read between nodes carried shards of several stripes"),
    ("an extent needed a further run", "a repair, a move or a recoding went beyond the first run"),
    (
        "several drops were confirmed at once",
        "the answers of the voters had to be matched with their extents",
    ),
    ("a job recoded several extents", "a job could end between two swaps"),
    ("a grant was judged", "against the map of the server that gave it"),
    ("a write became a step of the model", "the first shard of an extent in a slot of a disk"),
    ("a commit was judged", "by the guards of the model"),
    ("a move was judged", "by the guards of the model, and the conditions of the manual"),
    ("a report of a loss was judged", "the mask had to record it"),
    ("a finished repair was compared with its disk", "when its report left the node"),
    ("a report of a repair was judged", "when it made a slot whole"),
    ("a swap was judged", "by the guards of the model"),
    ("a release was judged", "by the guards of the model, and the time for old shards"),
    ("an order to drop shards was judged", "against the state of the leader"),
    ("an answer of a voter was judged", "it freed an extent"),
    ("the drop of a shard was judged", "by the votes that its node was sent"),
    ("the drop of a moved shard was judged", "by the listing of the slot's new disk"),
    ("a report of a drop was judged", "when it took a disk out of the garbage"),
];

/// The test that plays the recipe `disasters`, which no seed draws.
const DISASTERS: &str = "sim/tests/scenarios/disasters.rs::one_command_leads_through_several_disasters";

/// The situations that no seed reaches without a recipe, each with the test that does.
pub const ONLY_IN_TESTS: &[(&str, &str)] = &[
    ("a recovery ended with 0", DISASTERS),
    ("a recovery was interrupted", DISASTERS),
    ("a recovery took puts from the disks", DISASTERS),
    ("a recovery undid an attack", DISASTERS),
    ("versions returned with their ids", DISASTERS),
    ("versions were repaired in place", DISASTERS),
];

/// The rare situation that a log message indicates.
pub fn of_log(message: &str) -> Option<&'static str> {
    ALL.iter().find(|(_, meaning)| meaning.strip_prefix("the log says: ") == Some(message)).map(|it| it.0)
}

/// The rare situation that an error code indicates.
pub fn of_code(code: u32) -> Option<&'static str> {
    Some(match code {
        4 => "a request ran out of time",
        5 => "a request was refused for overload",
        20 => "a request came to a server that does not lead",
        23 => "a command came after its end",
        24 => "a change of membership was refused",
        32 => "an object was not there",
        35 => "a condition did not hold",
        36 => "there was no legal place",
        37 => "an earlier life of a node was refused",
        50 => "a write or commit was refused for its epoch",
        51 => "a node was asked for a slot that is not its own",
        52 => "a shard was not there",
        53 => "a damaged shard was not given out",
        54 => "other bytes came under the same name",
        55 => "a disk was full",
        56 => "a disk had failed",
        57 => "a checksum did not match",
        _ => return None,
    })
}

/// The number of occurrences of each situation. One without any is included if seeds are expected to reach it.
pub fn reached(world: &World) -> BTreeMap<String, u64> {
    let mut reached = BTreeMap::new();
    for (name, _) in ALL {
        if ONLY_IN_TESTS.iter().all(|(exempt, _)| exempt != name) {
            reached.insert((*name).to_owned(), 0);
        }
    }
    reached.extend(world.probes().into_iter().map(|(name, count)| (name.to_owned(), count)));
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each exception is a listed situation, and its test exists and asks for it.
    #[test]
    fn exceptions_name_their_tests() {
        for (probe, test) in ONLY_IN_TESTS {
            assert!(ALL.iter().any(|(name, _)| name == probe), "{probe}");
            let (file, function) = test.split_once("::").unwrap();
            let source = std::fs::read_to_string(format!("../{file}")).unwrap();
            assert!(source.contains(&format!("fn {function}(")), "{test}");
            assert!(source.contains(&format!("{probe:?}")), "{test} does not ask for {probe:?}");
        }
    }
}
