//! Veeam's Smart Object Storage API (SOSAPI): two documents that each bucket seems to have.

use env::Env;

use crate::access::RequestContext;
use crate::error::Error;

const FOLDER: &str = ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/";
const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
/// Blocks of 4 MiB make a quarter of the objects and locks that Veeam's default makes.
const BLOCK_KIB: u32 = 4_096;

impl<E: Env> RequestContext<E> {
    /// The document with this key, for a client with any grant for the bucket. `None` for other keys.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn veeam_document(&self, bucket: &str, key: &str) -> Result<Option<String>, Error> {
        let name = key.strip_prefix(FOLDER).filter(|_| self.caller.key.is_some());
        let Some(name @ ("system.xml" | "capacity.xml")) = name else { return Ok(None) };
        let bucket = self.head_bucket(bucket).await?;
        if name == "system.xml" {
            return Ok(Some(system(bucket.room_bytes.is_some())));
        }
        let used = bucket.bytes.saturating_add(bucket.older_bytes).saturating_add(bucket.upload_bytes);
        Ok(bucket.room_bytes.map(|room| capacity(used, room)))
    }
}

/// The version and the name are quoted, as in Veeam's examples.
fn system(has_quota: bool) -> String {
    format!(
        "{DECLARATION}<SystemInfo><ProtocolVersion>\"1.0\"</ProtocolVersion><ModelName>\"Cadole {}\"</ModelName>\
         <ProtocolCapabilities><CapacityInfo>{has_quota}</CapacityInfo><UploadSessions>false</UploadSessions>\
         <IAMSTS>false</IAMSTS></ProtocolCapabilities>\
         <SystemRecommendations><KbBlockSize>{BLOCK_KIB}</KbBlockSize></SystemRecommendations></SystemInfo>",
        env!("CARGO_PKG_VERSION")
    )
}

fn capacity(used_bytes: u64, room_bytes: u64) -> String {
    // Veeam reads signed numbers.
    let [all, room, used] = [used_bytes.saturating_add(room_bytes), room_bytes, used_bytes]
        .map(|it| i64::try_from(it).unwrap_or(i64::MAX));
    format!(
        "{DECLARATION}<CapacityInfo><Capacity>{all}</Capacity><Available>{room}</Available><Used>{used}</Used></CapacityInfo>"
    )
}
