//! The operand that names a bucket, an object or a prefix.

use bytes::Bytes;
use client::{Bucket, ListOptions};
use os::Host;
use proto::{BucketName, InvalidInput, ObjectKey};

use super::session::Session;

/// `BUCKET` or `BUCKET/KEY` on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    pub(crate) bucket: BucketName,
    pub(crate) key: String,
}

impl std::str::FromStr for Path {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let (bucket, key) = text.split_once('/').unwrap_or((text, ""));
        Ok(Self { bucket: bucket.parse()?, key: key.to_owned() })
    }
}

impl Path {
    /// The bucket, and the key below it.
    ///
    /// # Errors
    ///
    /// When the key is empty or too long, or the cluster cannot be reached.
    pub(crate) async fn object(&self, session: &Session) -> anyhow::Result<(Bucket<Host>, ObjectKey)> {
        let key = ObjectKey::parse(self.key.clone())?;
        Ok((self.bucket(session).await?, key))
    }

    pub(crate) async fn bucket(&self, session: &Session) -> anyhow::Result<Bucket<Host>> {
        Ok(session.tenant().await?.bucket(self.bucket.clone()))
    }

    /// The tree that the user probably meant by a key without an object: `DIRECTORY`, `DIRECTORY/` and `DIRECTORY/*` mean
    /// `BUCKET/DIRECTORY`, if there are objects below it. `None` for users who may not list the bucket.
    pub(crate) async fn tree(&self, bucket: &Bucket<Host>) -> Option<String> {
        let parent = Self { bucket: self.bucket.clone(), key: self.key.trim_end_matches('*').to_owned() };
        let prefix = Bytes::from(parent.directory());
        let mut listing = bucket.list(ListOptions { prefix, page: Some(1), ..ListOptions::default() });
        let page = listing.next_page().await.ok()??;
        let tree = format!("{}/{}", parent.bucket, parent.key).trim_end_matches('/').to_owned();
        (!page.objects.is_empty()).then_some(tree)
    }

    /// The key as a prefix that ends with a slash; empty for the whole bucket.
    pub(crate) fn directory(&self) -> String {
        if self.key.is_empty() || self.key.ends_with('/') {
            self.key.clone()
        } else {
            format!("{}/", self.key)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path is split at the first slash. A prefix gets a slash at its end.
    #[test]
    fn paths_parse() {
        let path: Path = "files/a/b".parse().expect("good");
        assert_eq!((path.bucket.as_str(), path.key.as_str()), ("files", "a/b"));
        assert_eq!(path.directory(), "a/b/");
        let bucket: Path = "files".parse().expect("good");
        assert_eq!(bucket.directory(), "");
        assert!("Files/a".parse::<Path>().is_err());
    }
}
