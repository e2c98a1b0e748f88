//! Methods and text forms of the messages about keys. The audit contains these texts, so they change only with a new level.

use std::fmt;

use bytes::Bytes;
use prost::Message;

#[cfg(feature = "crypto")]
use crate::digest::Digest;
use crate::text::{hex, quoted};
use crate::wire::{self, Encryption, TenantKey, TenantKeys};

/// The first byte of a sealed value that names its key.
const NAMED_FORMAT: u8 = 2;
/// The stored bytes of a full segment of an authenticated object, and those of its tag.
const SEGMENT_BYTES: u64 = 64 * 1024;
const TAG_BYTES: u64 = 16;

/// The id of the key that has sealed a value. It is 0 for a value of the first format, which names no key.
pub fn sealed_by(sealed: &[u8]) -> u64 {
    match sealed.first_chunk::<9>() {
        Some([NAMED_FORMAT, id @ ..]) => u64::from_be_bytes(*id),
        _ => 0,
    }
}

/// The size of a version as S3 clients see it. `stored_bytes` includes the tags of the authenticated format.
pub fn plain_size(stored_bytes: u64, facts: Option<&wire::S3Facts>) -> u64 {
    match facts.and_then(|facts| facts.encryption.as_ref()).filter(|it| it.tenant_key().is_some()) {
        Some(Encryption { plain_size: Some(size), .. }) => *size,
        Some(_) => stored_bytes.saturating_sub(TAG_BYTES * stored_bytes.div_ceil(SEGMENT_BYTES)),
        None => stored_bytes,
    }
}

impl Encryption {
    /// The id of the tenant key that the object needs. `None` for the first format.
    pub fn tenant_key(&self) -> Option<u64> {
        Some(sealed_by(&self.sealed_key)).filter(|id| *id != 0)
    }
}

impl TenantKey {
    /// A key as a request has it.
    pub fn new(id: u64, wrap: Bytes) -> Self {
        Self { id, wraps: vec![wrap], ..Self::default() }
    }

    /// The wrap that this sealing key opens.
    pub fn wrap_by(&self, sealing_key: u64) -> Option<&Bytes> {
        self.wraps.iter().find(|wrap| sealed_by(wrap) == sealing_key)
    }

    /// The wrap that stays when all other sealing keys are retired. `None` if the key would lose no wrap.
    pub fn surviving_wrap(&self, current: u64) -> Option<&Bytes> {
        self.wrap_by(current).filter(|_| self.wraps.len() > 1)
    }

    /// The SHA-256 of a wrap, together with its key and its tenant.
    #[cfg(feature = "crypto")]
    pub fn wrap_hash(&self, tenant: &str, wrap: &[u8]) -> Bytes {
        Digest::of_bytes(&[tenant.as_bytes(), &[0], &self.id.to_be_bytes(), wrap].concat()).to_wire()
    }

    pub(crate) fn is_as_requested(&self) -> bool {
        self.wraps.first().is_some_and(|wrap| *self == Self::new(self.id, wrap.clone()))
    }
}

impl TenantKeys {
    /// The key with this id, unless it is erased.
    pub fn key(&self, id: u64) -> Option<&TenantKey> {
        self.keys.iter().find(|key| key.id == id)
    }

    /// Whether operators have erased the key with this id.
    pub fn has_erased(&self, id: u64) -> bool {
        self.erased.iter().any(|key| key.id == id)
    }

    /// The ids of the keys of removed tenants of this name.
    pub fn former_ids(&self) -> Vec<u64> {
        self.keys.iter().filter(|key| key.is_former).map(|key| key.id).collect()
    }

    /// Whether the tenant needs a key for its new objects. It uses a former key only if the row has no room for another one.
    pub fn needs_key(&self) -> bool {
        let has_room = self.keys.len() + self.erased.len() < crate::limits::TENANT_KEYS_MAX;
        self.keys.last().is_none_or(|key| key.is_former && has_room)
    }
}

#[cfg(feature = "crypto")]
impl wire::SurvivingWraps {
    /// The wraps by `current` that take the place of others. `tenants` are sorted by name.
    pub fn new<'a>(current: u64, tenants: impl IntoIterator<Item = &'a TenantKeys>) -> Self {
        let hashes = tenants.into_iter().flat_map(|row| {
            row.keys
                .iter()
                .filter_map(move |key| Some(key.wrap_hash(&row.tenant, key.surviving_wrap(current)?)))
        });
        Self { hashes: hashes.collect() }
    }

    /// The digest that operators sign.
    pub fn digest(&self) -> Bytes {
        Digest::of_bytes(&self.encode_to_vec()).to_wire()
    }
}

#[cfg(feature = "crypto")]
impl wire::RetireSealingKeys {
    /// The change for the keys of all tenants, sorted by name. A signer first has to open each of their wraps by `current`.
    pub fn new(current: u64, tenants: &[TenantKeys]) -> Self {
        Self { current, digest: wire::SurvivingWraps::new(current, tenants).digest() }
    }
}

impl wire::CopyRow {
    /// The settings and keys of a tenant, if this row of the tenant's collection has them.
    pub fn tenant_record(&self) -> Option<wire::TenantRecord> {
        wire::TenantRecord::decode(self.record.clone())
            .ok()
            .filter(|_| self.is_record() && self.object().key.is_empty())
    }
}

impl wire::CountEncryptedReply {
    /// Adds the next page.
    pub fn add_page(&mut self, page: Self) {
        let Self { plain, with_customer_keys, first_format, by_tenant_key, locked, next } = page;
        self.plain.get_or_insert_default().add(plain.unwrap_or_default());
        self.with_customer_keys.get_or_insert_default().add(with_customer_keys.unwrap_or_default());
        self.first_format.get_or_insert_default().add(first_format.unwrap_or_default());
        for (id, quantity) in by_tenant_key {
            self.by_tenant_key.entry(id).or_default().add(quantity);
        }
        (self.locked, self.next) = (self.locked.saturating_add(locked), next);
    }
}

fn ids(ids: impl Iterator<Item = u64>) -> String {
    let ids: Vec<_> = ids.map(|id| format!("{id:016x}")).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(", ") }
}

impl fmt::Display for wire::RetireSealingKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { current, digest } = self;
        write!(
            f,
            "retire all sealing keys but {current:016x}, whose wraps of tenant keys have the digest {}",
            hex(digest)
        )
    }
}

impl fmt::Display for wire::EraseTenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tenant, keys) = (quoted(&self.tenant), ids(self.keys.iter().copied()));
        write!(
            f,
            "erase the keys of tenant {tenant} ({keys}), so that the objects that they encrypt become unreadable"
        )
    }
}

impl fmt::Display for wire::UndoErasure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tenant, keys) = (quoted(&self.tenant), ids(self.keys.iter().map(|key| key.id)));
        write!(f, "undo the erasure of tenant {tenant}, and put these keys back: {keys}")
    }
}

impl fmt::Display for wire::AddTenantKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = match self.origin() {
            wire::KeyOrigin::FirstUse => "first",
            wire::KeyOrigin::Import => "imported",
            wire::KeyOrigin::Renewal => "new",
        };
        write!(
            f,
            "{origin} key {} of tenant {}",
            ids(self.key.iter().map(|key| key.id)),
            quoted(&self.tenant)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the authenticated format names a key, and has a tag in each segment.
    #[test]
    fn sizes_leave_out_the_tags() {
        let facts = |format, plain_size| wire::S3Facts {
            encryption: Some(Encryption {
                sealed_key: vec![format; 9].into(),
                plain_size,
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(
            [16, 65_536, 65_553].map(|size| plain_size(size, Some(&facts(2, None)))),
            [0, 65_520, 65_521]
        );
        assert_eq!(plain_size(32, Some(&facts(2, Some(0)))), 0);
        assert_eq!(plain_size(32, Some(&facts(1, None))), 32);
        assert_eq!([sealed_by(&[2; 8]), sealed_by(&[2, 0, 0, 0, 0, 0, 0, 1, 2, 3])], [0, 0x102]);
    }
}
