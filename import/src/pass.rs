//! Walks through both buckets in the order of their keys, and brings each key up to date.

use std::sync::Arc;

use bytes::Bytes;
use env::Env;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::ObjectKey;
use proto::wire::{self, Object, RowName, precondition};
use tokio::sync::Mutex;
use vault::{Rows, spawned};

use crate::compare::{COPY_AGAIN, version_id};
use crate::copy::Previous;
use crate::counts::Counts;
use crate::error::{Error, Result};
use crate::listing::{Listed, Listing};
use crate::steps::{Identity, Steps};
use crate::{Import, SourceStore};

const KEYS_AT_ONCE: usize = 32;
const CONFLICT: &str =
    "it was written or deleted in this cluster: --overwrite puts the source's version in its place";

/// The depth to which a pass compares the versions that have a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// Times, sizes and ETags.
    Listings,
    /// Also headers, metadata, tags and locks, with two requests for each version.
    Attributes,
    /// Also all bytes.
    Bytes,
}

impl Depth {
    /// The depth of the last pass of an import.
    pub fn last(compares_bytes: bool) -> Self {
        if compares_bytes { Self::Bytes } else { Self::Attributes }
    }

    /// The word for messages and for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Listings => "listings",
            Self::Attributes => "attributes",
            Self::Bytes => "bytes",
        }
    }
}

/// One walk through both buckets.
#[derive(Clone, Copy, Debug)]
pub struct Pass {
    /// The depth of the comparison.
    pub depth: Depth,
    /// The pass changes nothing.
    pub is_dry: bool,
}

/// One key, with its versions on both sides, the oldest first.
struct Job<E: Env, S> {
    import: Arc<Import<E, S>>,
    pass: Pass,
    key: Bytes,
    source: Vec<Listed>,
    target: Vec<Object>,
}

impl Pass {
    /// The pass that finds out how much there is to do.
    pub const PLAN: Self = Self { depth: Depth::Listings, is_dry: true };

    /// Adds the findings to `counts` while it works. Dropping the future stops all its work.
    ///
    /// # Errors
    ///
    /// When the import cannot go on. The problems of single keys are only counted.
    pub async fn run<E: Env, S: SourceStore>(
        self,
        import: &Arc<Import<E, S>>,
        counts: &env::Lock<Counts>,
    ) -> Result<()> {
        let options = &import.options;
        let mut jobs = FuturesUnordered::new();
        let mut listing = Listing::new(import, &options.prefix);
        let before = RowName { key: options.prefix.clone().into(), version: u64::MAX, point: 0 };
        let rows = Mutex::new(Rows::new(&import.cluster, &import.to, 0, Some(before)));
        let next_row = || import.retry(|| next_object(&rows, &options.prefix));
        let mut row = next_row().await?;
        while let Some(key) =
            listing.peek().await?.into_iter().chain(row.as_ref().map(|it| it.key.clone())).min()
        {
            let source = listing.take(&key).await?;
            let mut target = Vec::new();
            while let Some(object) = row.take_if(|it| it.key == key) {
                target.extend((options.versions || target.is_empty()).then_some(object));
                row = next_row().await?;
            }
            target.reverse();
            let job = Job { import: import.clone(), pass: self, key, source, target };
            jobs.push(spawned(import.cluster.env(), "import a key", Box::pin(job.run())));
            if jobs.len() >= KEYS_AT_ONCE
                && let Some(done) = jobs.next().await
            {
                counts.lock().add(done?);
            }
        }
        while let Some(done) = jobs.next().await {
            counts.lock().add(done?);
        }
        Ok(())
    }
}

async fn next_object<E: Env>(rows: &Mutex<Rows<E>>, prefix: &str) -> Result<Option<Object>> {
    let mut rows = rows.lock().await;
    while let Some(row) = rows.next().await? {
        if !row.is_record() {
            return Ok(row.object.filter(|object| object.key.starts_with(prefix.as_bytes())));
        }
    }
    Ok(None)
}

impl<E: Env, S: SourceStore> Job<E, S> {
    async fn run(self) -> Result<Counts> {
        let (steps, mut counts) = self.decide();
        if let Err(error) = ObjectKey::parse(self.key.clone()) {
            return counts.report(&self.key, None, Error::key(error)).map(|()| counts);
        }
        for &(index, place) in &steps.pairs {
            match Box::pin(self.import.compare(self.pass, &self.source[index], &self.target[place])).await {
                Ok(true) => counts.updated += 1,
                Ok(false) => counts.equal += 1,
                Err(error) => counts.report(&self.key, self.source[index].id.as_ref(), error)?,
            }
        }
        for &index in &steps.gaps {
            let late = || Error::Key(format!("it cannot be put behind the later versions: {COPY_AGAIN}"));
            let error = self.look_at(&self.source[index]).await.err().unwrap_or_else(late);
            counts.report(&self.key, self.source[index].id.as_ref(), error)?;
        }
        if steps.is_conflict && !self.import.options.overwrite {
            return counts.report(&self.key, None, Error::key(CONFLICT)).map(|()| counts);
        }
        self.add(&self.source[steps.missing.clone()], &mut counts).await?;
        counts.overwritten = u64::from(steps.is_conflict && counts.copied > 0);
        // An old version stays until its successors have arrived.
        if !self.import.options.delete || counts.copied < steps.missing.len() as u64 {
            counts.surplus = steps.surplus.len() as u64;
        } else if self.pass.is_dry {
            counts.deleted = steps.surplus.len() as u64;
        } else if !steps.surplus.is_empty()
            && let Err(error) = self.delete(&steps.surplus, &mut counts).await
        {
            counts.report(&self.key, None, error)?;
        }
        Ok(counts)
    }

    fn decide(&self) -> (Steps, Counts) {
        let options = &self.import.options;
        let source = Vec::from_iter(self.source.iter().map(Identity::of_source));
        let target = Vec::from_iter(self.target.iter().map(|it| Identity::of_target(&options.bucket, it)));
        let mut steps = Steps::decide(&source, &target);
        steps.surplus.retain(|place| options.versions || source.is_empty() && !self.target[*place].is_marker);
        let counts = Counts {
            source_versions: source.len() as u64,
            source_bytes: self.source.iter().map(|it| it.size).fold(0, u64::saturating_add),
            foreign: target.iter().filter(|it| **it == Identity::Foreign).count() as u64,
            ..Counts::default()
        };
        (steps, counts)
    }

    /// Finds out whether a version could be copied.
    async fn look_at(&self, listed: &Listed) -> Result<()> {
        if listed.is_marker {
            return Ok(());
        }
        self.import.check_fits(&self.import.describe(listed).await?)
    }

    async fn add(&self, missing: &[Listed], counts: &mut Counts) -> Result<()> {
        let mut previous =
            Previous::Listed(self.target.last().filter(|it| !it.is_marker).map(|it| it.version));
        for (index, listed) in missing.iter().enumerate() {
            let done = match self.pass {
                Pass { is_dry: false, .. } => Box::pin(self.import.copy(listed, &previous)).await,
                Pass { depth: Depth::Listings, .. } => Ok(true),
                _ => self.look_at(listed).await.map(|()| true),
            };
            match done {
                Ok(is_checked) => {
                    let new_etags = u64::from(!is_checked);
                    counts.add_changes(&Counts {
                        copied: 1,
                        copied_bytes: listed.size,
                        new_etags,
                        ..Counts::default()
                    });
                    previous = Previous::Copied(listed);
                }
                Err(Error::CustomerKey) => {
                    counts.report(&self.key, listed.id.as_ref(), Error::CustomerKey)?
                }
                Err(mut error) => {
                    if let Error::Key(reason) = &mut error
                        && index + 1 < missing.len()
                    {
                        reason.push_str("; the later versions of the key wait for it");
                    }
                    return counts.report(&self.key, listed.id.as_ref(), error);
                }
            }
        }
        Ok(())
    }

    /// Deletes the oldest first, so that a locked version keeps its marker.
    async fn delete(&self, surplus: &[usize], counts: &mut Counts) -> Result<()> {
        let import = &*self.import;
        // A listing of many pages is no snapshot, so the source is asked for this key again.
        let prefix = String::from_utf8_lossy(&self.key);
        let again = Listing::new(import, &prefix).take(&self.key).await?;
        if !again.iter().map(Identity::of_source).eq(self.source.iter().map(Identity::of_source)) {
            return Err(Error::Changed);
        }
        // A hidden key whose latest version is a marker may still have older versions.
        let serves = || import.source.serves(&self.key, import.options.versions);
        if again.is_empty() && import.retry(serves).await? {
            return Err(Error::key(
                "the source serves this object, but does not list it, so its copy stays; MinIO hides the keys below a folder \
                 if an object has the folder's name: rename that object",
            ));
        }
        for &place in surplus {
            let copy = &self.target[place];
            let (tenant, bucket, command_id) = import.command();
            let mut delete = wire::DeleteObject {
                tenant,
                bucket,
                command_id,
                key: self.key.clone(),
                ..Default::default()
            };
            if import.options.versions {
                delete.version = version_id(copy);
            } else {
                let condition = Some(precondition::Condition::IfVersion(copy.version));
                delete.precondition = Some(wire::Precondition { condition });
            }
            import.ask(delete).await?;
            counts.deleted += 1;
        }
        Ok(())
    }
}
