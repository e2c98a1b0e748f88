//! The sealing keys of a cluster, and their file.
//!
//! The cluster chooses the key that seals, but only among the active keys of the file. Only the file retires a key. So a metadata
//! server cannot make a gateway accept a value from before a rotation.

mod current;

use std::fmt::Write;
use std::sync::Arc;

use client::Cluster;
use env::{Env, Rng};
use proto::text::{from_hex, hex};
use proto::wire::{AccessKey, TenantKey};
use proto::{ErrorCode, InvalidInput};

use crate::error::KeyError;
use crate::key_id::KeyId;
use crate::secret_key::SecretKey;
pub use current::CurrentSealingKey;
use current::{tenant_key_context, with_secret_context};

/// The most keys of a file.
const KEYS_MAX: usize = 1000;
/// The most active keys of a file, which gateways report to the leader.
const ACTIVE_KEYS_MAX: usize = 16;

/// The sealing keys of a file, in its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealingKeyRing {
    keys: Arc<Vec<SealingKey>>,
    opens_retired: bool,
}

/// One key of the sealing key file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealingKey {
    /// Its name.
    pub id: KeyId,
    /// The key seals format 1. Its objects need it as long as they exist, so it never wraps a tenant key.
    pub is_legacy: bool,
    /// Gateways open no secret and no tenant key with it. Older backups still need it.
    pub is_retired: bool,
    pub(crate) secret: SecretKey,
}

impl SealingKey {
    fn new(secret: SecretKey, is_legacy: bool) -> Self {
        Self { id: secret.id(), is_legacy, is_retired: false, secret }
    }

    /// The error never quotes the line, which may hold a secret.
    fn parse(line: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected 64 hexadecimal digits, or `key` or `legacy`, an id, 64 hexadecimal digits, \
                                and optionally `retired`";
        let secret = |digits| from_hex(digits).and_then(|bytes| SecretKey::parse(&bytes)).ok_or(EXPECTED);
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [digits] => Ok(Self::new(secret(digits)?, true)),
            [kind @ ("key" | "legacy"), id, digits, ref state @ ..] if matches!(state, [] | ["retired"]) => {
                let key = Self::new(secret(digits)?, kind == "legacy");
                if id.parse() != Ok(key.id) {
                    return Err("the key does not match its id: copy the file again");
                }
                Ok(Self { is_retired: !state.is_empty(), ..key })
            }
            _ => Err(EXPECTED),
        }
    }
}

impl SealingKeyRing {
    /// The keys of a new cluster. The legacy key among them seals only below level 3.
    pub fn generate(rng: &impl Rng) -> Self {
        let keys = [false, true].map(|is_legacy| SealingKey::new(SecretKey::random(rng), is_legacy));
        Self { keys: Arc::new(keys.into()), opens_retired: false }
    }

    /// The ring of a service, which has no sealing key.
    pub(crate) fn empty() -> Self {
        Self { keys: Arc::default(), opens_retired: false }
    }

    /// Parses the content of a sealing key file.
    ///
    /// # Errors
    ///
    /// When a line is invalid, a key appears twice, or the file has no key or too many.
    pub fn parse(text: &str) -> Result<Self, InvalidInput> {
        let wrong = |problem: &str| InvalidInput::new(format!("not a valid sealing key: {problem}"));
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1_usize..);
        let mut keys: Vec<SealingKey> = Vec::new();
        for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
            let key =
                SealingKey::parse(line).map_err(|problem| wrong(&format!("{problem} (line {number})")))?;
            if keys.iter().any(|known| known.id == key.id) {
                return Err(wrong(&format!("key {} appears twice: remove one of its lines", key.id)));
            }
            push(&mut keys, key)?;
        }
        if keys.is_empty() {
            return Err(wrong("expected 64 hexadecimal digits, but the file has no key"));
        }
        Ok(Self { keys: Arc::new(keys), opens_retired: false })
    }

    /// The content of the file.
    pub fn text(&self) -> String {
        let mut text =
            "# The sealing keys of a Cadole cluster. Keep this file secret, and back it up.\n".to_owned();
        for SealingKey { id, is_legacy, is_retired, secret } in self.keys() {
            let (kind, state) =
                (if *is_legacy { "legacy" } else { "key" }, if *is_retired { " retired" } else { "" });
            // A string takes every write.
            let _ = writeln!(text, "{kind} {id} {}{state}", hex(&secret.0));
        }
        text
    }

    /// All keys.
    pub fn keys(&self) -> &[SealingKey] {
        &self.keys
    }

    /// Whether the ring has the key with this id.
    pub fn has(&self, id: u64) -> bool {
        self.keys.iter().any(|key| key.id.0 == id)
    }

    /// Whether the ring has the key with this id, and has not retired it.
    pub fn has_active(&self, id: u64) -> bool {
        self.active().any(|key| key.id.0 == id)
    }

    /// Adds a random key, which is the first step of a rotation.
    ///
    /// # Errors
    ///
    /// When the file is full.
    pub fn add(&mut self, rng: &impl Rng) -> Result<KeyId, InvalidInput> {
        let key = SealingKey::new(SecretKey::random(rng), false);
        let id = key.id;
        push(Arc::make_mut(&mut self.keys), key).map(|()| id)
    }

    /// The last active key that can wrap tenant keys.
    pub fn newest(&self) -> Option<KeyId> {
        self.active().filter(|key| !key.is_legacy).map(|key| key.id).last()
    }

    /// Whether a key was added, and an earlier one is not retired yet.
    pub fn is_rotating(&self) -> bool {
        self.newest().zip(self.active().next()).is_some_and(|(newest, first)| newest != first.id)
    }

    /// Retires all keys but one, which is the last step of a rotation.
    pub fn retire_others(&mut self, kept: KeyId) {
        Arc::make_mut(&mut self.keys).iter_mut().for_each(|key| key.is_retired |= key.id != kept);
    }

    /// Removes a retired key.
    ///
    /// # Errors
    ///
    /// When the key is unknown or active.
    pub fn remove(&mut self, id: KeyId) -> Result<(), InvalidInput> {
        let key =
            self.find(id).map_err(|_| InvalidInput::new(format!("the file has no sealing key {id}")))?;
        if !key.is_retired {
            return Err(InvalidInput::new(format!(
                "sealing key {id} is not retired: complete a rotation first"
            )));
        }
        Arc::make_mut(&mut self.keys).retain(|key| key.id != id);
        Ok(())
    }

    /// Adds the unknown keys of another file as retired keys.
    pub fn merge(&mut self, other: &Self) {
        for key in other.keys() {
            if self.find(key.id).is_err() {
                Arc::make_mut(&mut self.keys).push(SealingKey { is_retired: true, ..key.clone() });
            }
        }
    }

    /// A ring that also opens values with retired keys, for readers of backups and recovery points. It never seals with them.
    #[must_use]
    pub fn with_retired(&self) -> Self {
        Self { opens_retired: true, ..self.clone() }
    }

    /// Asks the cluster which key seals new values.
    ///
    /// # Errors
    ///
    /// When the cluster is unresponsive, or its key is not an active key of the ring.
    pub async fn current_key<E: Env>(&self, cluster: &Cluster<E>) -> Result<CurrentSealingKey, KeyError> {
        let sealing = if self.is_legacy() { None } else { from_level_3(cluster.sealing().await)? };
        self.choose(sealing.map(|sealing| sealing.current))
    }

    /// Opens the secret of an access key. Format 2 also authenticates the key's tenant, grants and expiry.
    ///
    /// # Errors
    ///
    /// When the sealing key is missing or retired, or the access key was changed.
    pub fn open_secret(&self, key: &AccessKey) -> Result<String, KeyError> {
        let (id, secret) = if let Some(id) = KeyId::of_sealed(&key.sealed_secret) {
            (id, with_secret_context(key, |context| self.open(context, &key.sealed_secret))?)
        } else {
            let (legacy, secret) = self.open_legacy(key.id.as_bytes(), &key.sealed_secret)?;
            (self.opener(legacy)?.id, secret)
        };
        String::from_utf8(secret).map_err(|_| KeyError::NotAuthentic(id))
    }

    /// Opens a value of [`CurrentSealingKey::seal`].
    ///
    /// # Errors
    ///
    /// When the sealing key is missing or retired, or the value or its context differs.
    pub fn open(&self, context: &[&[u8]], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let id = KeyId::of_sealed(sealed).ok_or(KeyError::NotAuthentic(KeyId(0)))?;
        self.opener(id)?.secret.open(context, sealed).ok_or(KeyError::NotAuthentic(id))
    }

    /// Tries each wrap. The error is that of the newest one.
    pub(crate) fn open_tenant_key(&self, tenant: &str, key: &TenantKey) -> Result<SecretKey, KeyError> {
        let unwrapped = Err(KeyError::Erased(tenant.to_owned(), KeyId(key.id)));
        key.wraps
            .iter()
            .fold(unwrapped, |found, wrap| found.or_else(|_| self.open_wrap(tenant, key.id, wrap)))
    }

    pub(crate) fn open_wrap(&self, tenant: &str, id: u64, wrap: &[u8]) -> Result<SecretKey, KeyError> {
        let key = SecretKey::parse(&self.open(&tenant_key_context(tenant), wrap)?);
        key.filter(|key| key.id().0 == id).ok_or(KeyError::NotAuthentic(KeyId(proto::keys::sealed_by(wrap))))
    }

    /// Tries each legacy key, also a retired one.
    pub(crate) fn open_legacy(&self, purpose: &[u8], sealed: &[u8]) -> Result<(KeyId, Vec<u8>), KeyError> {
        let open = |key: &SealingKey| Some((key.id, key.secret.open_legacy(purpose, sealed)?));
        self.keys.iter().filter(|key| key.is_legacy).find_map(open).ok_or(KeyError::MissingLegacyKey)
    }

    /// `current` is the cluster's choice: 0 if it has made none, and `None` below level 3.
    pub(crate) fn choose(&self, current: Option<u64>) -> Result<CurrentSealingKey, KeyError> {
        let key = match current {
            None => self.active().find(|key| key.is_legacy),
            Some(0) => self.active().next().or(self.keys.first()),
            // A cluster that has chosen a key never returns to format 1.
            Some(id) if self.find(KeyId(id))?.is_legacy => return Err(KeyError::NoTenantKeys),
            Some(id) => Some(self.find(KeyId(id))?),
        };
        match key.ok_or(KeyError::MissingLegacyKey)? {
            key if key.is_retired => Err(KeyError::RetiredSealingKey(key.id)),
            key => Ok(CurrentSealingKey(key.clone())),
        }
    }

    /// Whether the ring can seal and open only format 1.
    pub(crate) fn is_legacy(&self) -> bool {
        self.keys.iter().all(|key| key.is_legacy)
    }

    /// The keys that are not retired.
    pub fn active(&self) -> impl Iterator<Item = &SealingKey> {
        self.keys.iter().filter(|key| !key.is_retired)
    }

    fn find(&self, id: KeyId) -> Result<&SealingKey, KeyError> {
        self.keys.iter().find(|key| key.id == id).ok_or(KeyError::MissingSealingKey(id))
    }

    fn opener(&self, id: KeyId) -> Result<&SealingKey, KeyError> {
        Some(self.find(id)?)
            .filter(|key| self.opens_retired || !key.is_retired)
            .ok_or(KeyError::RetiredSealingKey(id))
    }
}

fn push(keys: &mut Vec<SealingKey>, key: SealingKey) -> Result<(), InvalidInput> {
    if keys.len() >= KEYS_MAX
        || keys.iter().chain([&key]).filter(|key| !key.is_retired).count() > ACTIVE_KEYS_MAX
    {
        return Err(InvalidInput::new(format!(
            "a sealing key file has at most {KEYS_MAX} keys, and {ACTIVE_KEYS_MAX} active ones: complete the rotation, or remove retired keys"
        )));
    }
    keys.push(key);
    Ok(())
}

/// The reply to a call about keys; `None` if the cluster's level has no such call.
pub(crate) fn from_level_3<T>(reply: Result<T, client::Error>) -> Result<Option<T>, client::Error> {
    match reply {
        Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => Ok(None),
        reply => reply.map(Some),
    }
}
