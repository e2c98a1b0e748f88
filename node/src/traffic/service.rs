//! The shard service, which answers the requests of peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codec::digest;
use env::fair::Party;
use env::rpc::{Answer, Handler, Incoming, Origin};
use env::traffic::{Place, Source};
use env::{Clock, DaemonEnv, Disks, Elapsed, Net, Priority};
use proto::calls::Service;
use proto::grant::Scope;
use proto::limits::{
    BLOCK_BYTES, HINT_BYTES_MAX, LIST_PAGE_MAX, PURGE_PERCENT, RECODE_PERCENT, RUN_BYTES_MAX, RUN_SHARDS_MAX,
};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{
    Confinement, DiskId, Epoch, ErrorCode, Failure, GroupId, Identity, InvalidInput, ObjectHint, Role,
    Serial, ShardName, Statement, TenantTag, Timestamp, wire,
};

use super::orphans;
use super::passage::{Access, attach};
use crate::disks::StoreOf;
use crate::membership::map::WriteVerdict;
use crate::node::Node;
use crate::repair::fetch::Fetched;
use crate::repair::offer::{self, Offer};
use crate::run::{self, ExpectedShard};
use crate::{recode, scrub};
use store::{Code, Durable, HEADER_BYTES, NewShard, ShardRead, ShardStat};

/// Time for the bytes of a shard to arrive.
const PAYLOAD_WITHIN: Duration = Duration::from_mins(1);

/// The sender of a read.
struct Reader<'a> {
    peer: &'a Identity,
    serial: &'a Serial,
    origin: Origin,
}

impl<'a> Reader<'a> {
    fn of<E: DaemonEnv>(incoming: &'a Incoming<E>) -> Self {
        Self { peer: &incoming.peer, serial: &incoming.peer_serial, origin: incoming.payload.origin() }
    }
}

/// Answers the calls of the shard service. Clones are the same service.
pub(crate) struct ShardService<E: DaemonEnv>(Arc<Node<E>>);

impl<E: DaemonEnv> ShardService<E> {
    pub(crate) fn new(node: Arc<Node<E>>) -> Self {
        Self(node)
    }
}

impl<E: DaemonEnv> Clone for ShardService<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<E: DaemonEnv> Handler<E> for ShardService<E> {
    fn service(&self) -> Service {
        Service::Shard
    }

    async fn handle(&self, mut incoming: Incoming<E>) -> Result<Answer, Failure> {
        let call = std::mem::replace(&mut incoming.call, Call::NodeInfo(wire::NodeInfo {}));
        match call {
            Call::WriteShard(call) if call.is_offer => Box::pin(self.take_offer(call, incoming)).await,
            Call::WriteShard(call) => self.write(call, incoming, None).await,
            Call::ReadShard(call) if call.following > 0 => self.read_run(call, &incoming.peer).await,
            Call::ReadShard(call) => self.read(call, Reader::of(&incoming), None).await,
            Call::ListShards(call) => self.list(call, &incoming.peer).await,
            Call::ListOrphans(call) => {
                let page = orphans::list(&self.0, &self.store(DiskId(call.disk))?, call).await?;
                Ok(Answer::new(Reply::ListOrphans(page)))
            }
            Call::WitnessDisks(_) => self.witness().await,
            Call::RecodeExtents(call) => {
                Ok(Answer::new(Reply::RecodeExtents(Box::pin(recode::answer(&self.0, call)).await?)))
            }
            Call::NodeInfo(_) => Ok(self.info().await),
            Call::LocateBay(call) => self.locate(call).await,
            Call::DoubtShard(call) => self.check_suspect(call).await,
            _ => Err(Failure::new(ErrorCode::InvalidRequest, "this is a storage node")),
        }
    }

    async fn handle_confined(
        &self,
        mut incoming: Incoming<E>,
        confinement: Confinement,
    ) -> Result<Answer, Failure> {
        let confinement = Some(&confinement);
        match std::mem::replace(&mut incoming.call, Call::NodeInfo(wire::NodeInfo {})) {
            Call::WriteShard(call) => self.write(call, incoming, confinement).await,
            Call::ReadShard(call) => self.read(call, Reader::of(&incoming), confinement).await,
            _ => {
                Err(Failure::new(ErrorCode::Forbidden, "a limited certificate only reads and writes shards"))
            }
        }
    }
}

impl<E: DaemonEnv> ShardService<E> {
    async fn write(
        &self,
        call: wire::WriteShard,
        mut incoming: Incoming<E>,
        confinement: Option<&Confinement>,
    ) -> Result<Answer, Failure> {
        let name = shard_name(call.shard)?;
        let (disk, epoch) = (DiskId(call.disk), Epoch(call.epoch));
        let tenant_tag = TenantTag(call.tenant_tag);
        check_tenant(&incoming.peer, tenant_tag)?;
        if call.is_salvage {
            Box::pin(self.check_salvage(&incoming.peer, incoming.peer_serial.issued(), &name)).await?;
        } else {
            self.check_grant(&incoming.peer, confinement, &call.grant, Scope::Write(name.extent.granted()))?;
        }
        if call.hint.len() > HINT_BYTES_MAX {
            return Err(invalid(format!("a hint of {} bytes", call.hint.len())));
        }
        let announced = incoming.payload.remaining();
        let shard_bytes = usize::try_from(announced).unwrap_or(usize::MAX);
        if call.block_crc32c.len() != shard_bytes.div_ceil(BLOCK_BYTES) {
            let count = call.block_crc32c.len();
            return Err(invalid(format!("{count} checksums for a shard of {announced} bytes")));
        }
        let (shard_bytes_max, code) = self.fence(&name, disk, epoch).await?;
        if shard_bytes > shard_bytes_max {
            let text = format!("a shard of {announced} bytes in a group of at most {shard_bytes_max}");
            return Err(invalid(text));
        }
        let store = self.store(disk)?;
        if self.0.repair.vacating.slot(store.superblock().uuid, name.group) == Some(name.slot) {
            return Err(busy_dropping(name.group));
        }
        let priority = if call.is_salvage {
            Priority::Client
        } else {
            self.admit_writer(&incoming.peer, &name, &store)?
        };
        let first = self.first_byte(&mut incoming).await?;
        let (writes, clock) = (&self.0.traffic.writes, self.0.env.clock());
        let (party, began) = (Party::of(&incoming.peer, Some(tenant_tag)), clock.now());
        let (mut window, memory) =
            self.0.traffic.admit_shard(&party, incoming.payload.origin(), disk, announced).await?;
        let waited_for_memory = clock.now().since(began);
        let mut shard = NewShard::new(name, epoch, tenant_tag, shard_bytes)?;
        shard = shard.with_code(code).with_hint(call.hint)?;
        shard.push(&first)?;
        let arrival = async {
            while let Some(bytes) = incoming.payload.next().await? {
                shard.push(&bytes)?;
            }
            Ok::<_, Failure>(())
        };
        // Until the shard has arrived, its share of the memory for payloads is not available to others.
        self.in_time(arrival).await?;
        window.count_as_moved();
        drop(window);
        let shard = shard.check(&call.block_crc32c)?;
        let arrived = clock.now();
        let place = writes.take_place(&party, disk, announced, Access::Direct).await;
        self.0.membership.local.load().add(
            &party,
            1,
            announced,
            waited_for_memory + clock.now().since(arrived),
        );
        let node = self.0.clone();
        let work = async move {
            let written = node.timed(disk, priority, store.put(shard, priority)).await;
            drop((place, memory));
            written
        };
        let written = self.0.finish("write-shard", work).await??;
        Ok(Answer::new(Reply::WriteShard(acknowledge(&written))))
    }

    /// A shard gets memory only once its bytes have begun to arrive. Until then, it may be stuck behind other shards of its
    /// connection, which wait for that very memory.
    async fn first_byte(&self, incoming: &mut Incoming<E>) -> Result<Bytes, Failure> {
        Ok(self.in_time(incoming.payload.next_up_to(1)).await?.unwrap_or_default())
    }

    async fn in_time<T: Send>(
        &self,
        arrival: impl Future<Output = Result<T, Failure>> + Send,
    ) -> Result<T, Failure> {
        self.0.env.clock().timeout(PAYLOAD_WITHIN, arrival).await.map_err(|Elapsed| {
            let text = format!("the shard did not arrive within {} s", PAYLOAD_WITHIN.as_secs());
            Failure::new(ErrorCode::DeadlineExceeded, text)
        })?
    }

    /// Receives a shard from a vault, which [`offer`] judges.
    async fn take_offer(&self, call: wire::WriteShard, mut incoming: Incoming<E>) -> Result<Answer, Failure> {
        let node = &*self.0;
        let name = shard_name(call.shard)?;
        let disk = DiskId(call.disk);
        let extent_length = offer::admit(node, &incoming.peer, incoming.peer_serial.issued(), &name).await?;
        let (shard_bytes_max, _) = self.fence(&name, disk, Epoch(call.epoch)).await?;
        let announced = incoming.payload.remaining();
        if announced > shard_bytes_max as u64 || call.hint.len() > HINT_BYTES_MAX {
            return Err(invalid("the shard or its hint is too long".to_owned()));
        }
        let store = &self.store(disk)?;
        if node.repair.vacating.slot(store.superblock().uuid, name.group) == Some(name.slot) {
            return Err(busy_dropping(name.group));
        }

        let party = Party::of(&incoming.peer, None);
        let first = self.first_byte(&mut incoming).await?;
        let _memory = node.traffic.admit_shard(&party, incoming.payload.origin(), disk, announced).await?;
        let arrival = async {
            let mut bytes = first.to_vec();
            while let Some(piece) = incoming.payload.next().await? {
                bytes.extend_from_slice(&piece);
            }
            Ok::<_, Failure>(Bytes::from(bytes))
        };
        let bytes = self.in_time(arrival).await?;
        codec::verify_blocks(&bytes, 0, &call.block_crc32c)
            .map_err(|error| Failure::new(ErrorCode::ChecksumMismatch, error.to_string()))?;

        let shard = Fetched { bytes, tenant_tag: TenantTag(call.tenant_tag), hint: call.hint };
        Offer { node, store, disk, name, extent_length, shard }.take().await?;
        Ok(Answer::new(Reply::WriteShard(wire::WriteShardReply {})))
    }

    /// A restored state may name extents whose shards a recoding has released. An operator may then write them again.
    ///
    /// The node cannot check these bytes, and wrong ones would take the place of a locked version. So the keeper of the CA key has
    /// to agree, by issuing a certificate. A renewal does not count.
    async fn check_salvage(
        &self,
        peer: &Identity,
        issued: Timestamp,
        name: &ShardName,
    ) -> Result<(), Failure> {
        let refuse = |text| Err(Failure::new(ErrorCode::Forbidden, text));
        if peer.role() != Role::Operator {
            return refuse("only an operator writes a committed extent again");
        }
        let extent = name.extent.to_wire();
        let trace = wire::TraceExtent { group: name.group.0, extent: extent.clone() };
        let found = self.0.membership.ask(trace).await?;
        if found.restored_ms == 0 || found.current.iter().all(|current| current.id != extent) {
            return refuse(
                "only a committed extent is written again, in the days after a restore of the metadata",
            );
        }
        if issued.as_millis() < found.restored_ms {
            return refuse(
                "your certificate is older than the restore of the metadata: get a new one with `cadoled ca issue`, and salvage again",
            );
        }
        Ok(())
    }

    /// Nodes write the new extents of recodings, and clients all others. A recoding stops before the disk is short of space, or a
    /// leader could have deleted versions purged early by filling the disks.
    fn admit_writer(
        &self,
        peer: &Identity,
        name: &ShardName,
        store: &StoreOf<E>,
    ) -> Result<Priority, Failure> {
        let membership = &self.0.membership;
        let (granted, now) = (name.extent.granted(), membership.leader.cluster_now());
        let is_leased = granted.as_millis().abs_diff(now.as_millis()) <= proto::limits::GRANT_MS;
        match (peer.role() == Role::Node, name.extent.is_of_recoding()) {
            (false, false) => Ok(Priority::Client),
            (true, true) if is_leased && membership.local.required() >= proto::Level::RECODING => {
                let report = store.last_report();
                let limits = [(report.usable_bytes, PURGE_PERCENT), (report.capacity_bytes, RECODE_PERCENT)];
                if limits.iter().any(|(bytes, percent)| report.used_bytes > bytes / 100 * u64::from(*percent))
                {
                    return Err(Failure::new(ErrorCode::DiskFull, "the disk is too full for a recoding"));
                }
                Ok(Priority::Move)
            }
            _ => Err(Failure::new(
                ErrorCode::Forbidden,
                format!("{peer} may not write extent {}", name.extent),
            )),
        }
    }

    /// Checks whether the shard may be written. Returns the largest length of a shard, and the code of the group.
    async fn fence(&self, name: &ShardName, disk: DiskId, epoch: Epoch) -> Result<(usize, Code), Failure> {
        match self.0.membership.map().judge_write(name, disk, epoch) {
            WriteVerdict::Accept { shard_bytes_max, code } => return Ok((shard_bytes_max, code)),
            WriteVerdict::Refuse(failure) => return Err(failure),
            WriteVerdict::AskFirst(_) => self.0.membership.refresh_map().await?,
        }
        match self.0.membership.map().judge_write(name, disk, epoch) {
            WriteVerdict::Accept { shard_bytes_max, code } => Ok((shard_bytes_max, code)),
            WriteVerdict::Refuse(failure) | WriteVerdict::AskFirst(failure) => Err(failure),
        }
    }

    async fn read(
        &self,
        call: wire::ReadShard,
        Reader { peer, serial, origin }: Reader<'_>,
        confinement: Option<&Confinement>,
    ) -> Result<Answer, Failure> {
        let name = shard_name(call.shard.clone())?;
        self.check_grant(peer, confinement, &call.grant, Scope::Read(name.extent))?;
        let disk = DiskId(call.disk);
        let store = self.store(disk)?;
        // The most memory that the answer can take: the record, or the requested blocks.
        let asked = usize::try_from(call.blocks).unwrap_or(usize::MAX).saturating_mul(BLOCK_BYTES);
        let record = store.record_bytes(name)?.and_then(|bytes| usize::try_from(bytes).ok());
        let record = record.unwrap_or(HEADER_BYTES);
        let bytes = if asked == 0 { record } else { record.min(asked) };
        let priority = priority_of(&call, peer);
        let reading = async {
            let read = store.read(name, call.first_block, call.blocks, priority);
            self.0.timed(disk, priority, read).await.inspect_err(|error| self.0.note_lost(disk, &name, error))
        };
        let mut read;
        if priority == Priority::Client {
            let (reads, clock, bytes) = (&self.0.traffic.reads, self.0.env.clock(), bytes as u64);
            let named = (call.tenant_tag != 0).then_some(TenantTag(call.tenant_tag));
            let (party, began) = (Party::of(peer, named), clock.now());
            let (mut window, memory) = reads.reserve(&party, origin, disk, bytes).await?;
            let access = if self.0.devices.is_rotating(disk) { Access::Seek } else { Access::Direct };
            let _place = reads.take_place(&party, disk, bytes, access).await;
            let waited = clock.now().since(began);
            read = reading.await?;
            self.0.membership.local.load().add(&party, 1, read.bytes.len() as u64, waited);
            // The network drops the bytes when it has sent them.
            window.count_as_moved();
            read.bytes = attach(read.bytes, (window, memory));
        } else {
            let memory = self.0.traffic.peer_reads.spend(disk, bytes).await?;
            read = reading.await?;
            read.bytes = attach(read.bytes, memory);
        }
        check_tenant(peer, read.tenant_tag)?;
        if call.digest {
            let (shard_bytes, digest) = (read.shard_bytes, Some(digest(&read.bytes)));
            let hint = hint_for(peer, read.hint);
            let reply = wire::ReadShardReply { shard_bytes, digest, hint, ..Default::default() };
            return Ok(Answer::new(Reply::ReadShard(reply)));
        }
        // Gateways count the reads of their clients themselves.
        if let Some(source) = Source::of_certificate(peer, serial) {
            let hint = ObjectHint::decode(proto::hint::without_digests(&read.hint));
            let bucket = hint.map(|hint| hint.bucket.to_string()).unwrap_or_default();
            let traffic = wire::Traffic { read_bytes: read.bytes.len() as u64, ..Default::default() };
            self.0.membership.local.traffic().add(
                &source,
                &Place { bucket, address: origin.address },
                traffic,
            );
        }
        let (reply, bytes) = describe(read, peer);
        Ok(Answer { payload: vec![bytes], ..Answer::new(Reply::ReadShard(reply)) })
    }

    /// Answers with the shards of a run, up to the first one that cannot be read.
    async fn read_run(&self, call: wire::ReadShard, peer: &Identity) -> Result<Answer, Failure> {
        if peer.role() != Role::Node || call.digest || (call.first_block, call.blocks) != (0, 0) {
            return Err(invalid("only storage nodes read following shards, and only whole ones".to_owned()));
        }
        let disk = DiskId(call.disk);
        let priority = priority_of(&call, peer);
        let store = self.store(disk)?;
        let names = std::iter::successors(Some(shard_name(call.shard)?), run::successor);
        let mut asked = Vec::new();
        for name in names.take(RUN_SHARDS_MAX.min((call.following as usize).saturating_add(1))) {
            asked.push(ExpectedShard { name, bytes: store.shard_bytes(name)?.unwrap_or(0) as usize });
        }
        let run = run::runs(&asked, RUN_BYTES_MAX).next().unwrap_or_default();
        let spent =
            self.0.traffic.peer_reads.spend(disk, run::bytes_of(run) + run.len() * HEADER_BYTES).await?;
        let read = store.read_run(&run::names_of(run), priority).await;
        for (shard, error) in
            run.iter().zip(&read).filter_map(|(shard, read)| Some((shard, read.as_ref().err()?)))
        {
            self.0.note_lost(disk, &shard.name, error);
        }
        let mut read = read.into_iter();
        let first = read.next().ok_or_else(|| invalid("the request names no shard".to_owned()))??;
        let (mut reply, bytes) = describe(first, peer);
        let mut payload = vec![bytes];
        for (following, bytes) in read.map_while(Result::ok).map(|read| describe(read, peer)) {
            reply.following.push(following);
            payload.push(bytes);
        }
        // The last shard is sent last.
        let last = payload.pop().map(|last| attach(last, spent));
        payload.extend(last);
        Ok(Answer { payload, ..Answer::new(Reply::ReadShard(reply)) })
    }

    async fn check_suspect(&self, call: wire::DoubtShard) -> Result<Answer, Failure> {
        let (name, disk) = (shard_name(call.shard)?, DiskId(call.disk));
        let given_up =
            self.0.finish("doubt-shard", scrub::parity::check_suspect(self.0.clone(), disk, name)).await??;
        Ok(Answer::new(Reply::DoubtShard(wire::DoubtShardReply { given_up })))
    }

    async fn locate(&self, wire::LocateBay { bay, is_on }: wire::LocateBay) -> Result<Answer, Failure> {
        let bay = bay.ok_or_else(|| invalid("the request names no bay".to_owned()))?;
        let switched = self.0.env.disks().locate(bay, is_on).await;
        switched.map_err(|error| Failure::new(ErrorCode::PreconditionFailed, error.to_string()))?;
        Ok(Answer::new(Reply::LocateBay(wire::LocateBayReply {})))
    }

    async fn list(&self, call: wire::ListShards, peer: &Identity) -> Result<Answer, Failure> {
        if call.disk == 0 && peer.role() == Role::Meta {
            // The leader tests whether it reaches this node. That must not count as a failed call.
            return Ok(Answer::new(Reply::ListShards(wire::ListShardsReply::default())));
        }
        let after = call.after.map(ShardName::try_from).transpose()?;
        let limit = match usize::try_from(call.limit).unwrap_or(usize::MAX) {
            0 => LIST_PAGE_MAX,
            limit => limit.min(LIST_PAGE_MAX),
        };
        let (store, group) = (self.store(DiskId(call.disk))?, GroupId(call.group));
        if peer.role() == Role::Node && self.0.repair.vacating.slot(store.superblock().uuid, group).is_some()
        {
            return Err(busy_dropping(group));
        }
        let page = store.list(group, after, limit).await?;
        let stat = |stat: ShardStat| wire::ShardStat {
            shard: Some(stat.name.into()),
            shard_bytes: stat.shard_bytes,
            epoch: stat.epoch.0,
        };
        let shards = page.shards.into_iter().map(stat).collect();
        Ok(Answer::new(Reply::ListShards(wire::ListShardsReply { shards, more: page.more })))
    }

    async fn info(&self) -> Answer {
        Answer::new(Reply::NodeInfo(wire::NodeInfoReply {
            node: self.0.options.id.0,
            incarnation: self.0.membership.incarnation().0,
            map_version: self.0.membership.map().version,
            disks: self.0.disks.reports(self.0.env.clock()).await,
        }))
    }

    /// Signs that a disk is short of space, if one is.
    async fn witness(&self) -> Result<Answer, Failure> {
        let Node { env, disks, membership, .. } = &*self.0;
        let is_full = |disk: &wire::DiskReport| {
            disk.full || disk.used_bytes > disk.capacity_bytes / 100 * u64::from(PURGE_PERCENT)
        };
        let mut full = None;
        if let Some(cluster) = membership.local.cluster()
            && disks.reports(env.clock()).await.iter().any(is_full)
        {
            // The leader tells the time, but gets no testimony for the far future.
            let time_ms = membership
                .leader
                .cluster_now()
                .min(env.clock().wall().after(Duration::from_hours(24)))
                .as_millis();
            let signature = env.net().sign(&Statement::Full(time_ms).encode(&cluster.to_wire()))?;
            full = Some(wire::Testimony { time_ms, signature: Some(signature) });
        }
        Ok(Answer::new(Reply::WitnessDisks(wire::WitnessDisksReply { full })))
    }

    /// Each client with the role of a tenant needs a grant, once the cluster requires grants. Operators then write only to recent
    /// extents, so that they cannot fill the place of a missing shard with other bytes.
    fn check_grant(
        &self,
        peer: &Identity,
        confinement: Option<&Confinement>,
        grant: &[u8],
        scope: Scope,
    ) -> Result<(), Failure> {
        let membership = &self.0.membership;
        let key = match (membership.grant_key.lock().clone(), confinement) {
            // Only the grant ties a shard to the keys that a confined certificate may use, so it always needs one.
            (Some((key, _)), Some(confinement)) => Arc::new(key.confined_to(confinement)),
            (None, Some(_)) => {
                let text = "this cluster has no grants yet, and so takes no limited certificate: finalize its upgrade";
                return Err(Failure::new(ErrorCode::Forbidden, text));
            }
            (Some((key, true)), None) => key,
            (Some((_, false)) | None, None) => return Ok(()),
        };
        let now = membership.leader.cluster_now();
        match scope {
            _ if peer.role() == Role::Tenant => key.check(grant, peer, scope, now),
            Scope::Write(granted) if now.since(granted).as_millis() > proto::limits::GRANT_MS.into() => {
                Err(Failure::new(
                    ErrorCode::GrantExpired,
                    format!("the extent is of {granted}, and can no longer be written"),
                ))
            }
            _ => Ok(()),
        }
    }

    fn store(&self, disk: DiskId) -> Result<StoreOf<E>, Failure> {
        self.0.disks.store(disk).ok_or_else(|| {
            Failure::new(
                ErrorCode::NotMine,
                format!("disk {disk} does not serve on node {}", self.0.options.id),
            )
        })
    }
}

/// Cannot be called too early: [`Durable`] proves that the shard is on stable storage.
fn acknowledge(_: &Durable<ShardStat>) -> wire::WriteShardReply {
    wire::WriteShardReply {}
}

fn priority_of(read: &wire::ReadShard, peer: &Identity) -> Priority {
    match peer {
        Identity::Node(_) if read.digest => Priority::Scrub,
        Identity::Node(_) if read.is_move => Priority::Move,
        Identity::Node(_) => Priority::Repair,
        _ => Priority::Client,
    }
}

/// The reply that describes the bytes of a read, and these bytes.
fn describe(read: ShardRead, peer: &Identity) -> (wire::ReadShardReply, Bytes) {
    let ShardRead { bytes, block_crcs, shard_bytes, tenant_tag, hint } = read;
    let hint = hint_for(peer, hint);
    (
        wire::ReadShardReply {
            shard_bytes,
            block_crc32c: block_crcs,
            tenant_tag: tenant_tag.0,
            hint,
            ..Default::default()
        },
        bytes,
    )
}

/// Tenants write and read only their own shards.
fn check_tenant(peer: &Identity, tag: TenantTag) -> Result<(), Failure> {
    match peer {
        Identity::Tenant(name) | Identity::Writer(name) if TenantTag::of(name) != tag => {
            Err(Failure::new(ErrorCode::Forbidden, format!("the shard is not one of {peer}")))
        }
        _ => Ok(()),
    }
}

/// The hint names a tenant's object, so of all readers only nodes get it, which reconstruct shards.
fn hint_for(peer: &Identity, hint: Bytes) -> Bytes {
    if matches!(peer, Identity::Node(_)) { hint } else { Bytes::new() }
}

fn shard_name(name: Option<wire::ShardName>) -> Result<ShardName, InvalidInput> {
    name.ok_or_else(|| InvalidInput::new("the request names no shard"))?.try_into()
}

fn busy_dropping(group: GroupId) -> Failure {
    Failure::new(ErrorCode::Unavailable, format!("this disk is dropping shards of group {group}"))
}

fn invalid(text: String) -> Failure {
    Failure::new(ErrorCode::InvalidRequest, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tenant passes with its own tag only; nodes and operators pass with any.
    #[test]
    fn tenants_are_apart() {
        let tag = TenantTag::of(&"dijon".parse().unwrap());
        for (peer, allowed) in
            [("tenant/dijon", true), ("tenant/beaune", false), ("node/1", true), ("operator/alice", true)]
        {
            assert_eq!(check_tenant(&peer.parse().unwrap(), tag).is_ok(), allowed, "{peer}");
        }
    }

    /// The hint of a shard names an object, so only nodes get it.
    #[test]
    fn hints_are_for_nodes() {
        for (peer, has_hint) in
            [("node/1", true), ("tenant/dijon", false), ("operator/alice", false), ("meta/1", false)]
        {
            let hint = hint_for(&peer.parse().unwrap(), Bytes::from("x"));
            assert_eq!(!hint.is_empty(), has_hint, "{peer}");
        }
    }
}
