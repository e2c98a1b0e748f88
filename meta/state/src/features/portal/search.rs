//! The search for deleted and replaced files by words of their names.
//!
//! No index has the names, so a page reads a bounded number of keys. A search in one bucket reads no other one, however many scratch
//! objects the programs have deleted there.

use env::{KvRead, StorageError};
use icu_normalizer::DecomposingNormalizerBorrowed;
use proto::limits::KEY_BYTES_MAX;
use proto::wire::{self, ObjectRow, PortalFile, PortalProblem, TenantRow};
use proto::{BucketId, TenantId};

use super::PortalResult;
use super::files::{VERSIONS_PAGE, current, earlier};
use crate::features::undelete::History;
use crate::sites::SiteLayer;
use crate::versions::past::departure_ms;

/// The keys that one page reads, and those that it returns.
const KEYS_READ: usize = 2_048;
const FILES_PAGE: usize = 100;
/// A shorter word, such as `bus` or `eaux`, would find too much without its ending.
const PLURAL_CHARS_MIN: usize = 5;

/// One page of a search.
pub(super) struct Search<'a> {
    /// The path of a file has each of these texts, once it is [`folded`].
    parts: Vec<String>,
    /// Empty for all buckets.
    bucket: &'a str,
    after: PortalFile,
}

impl<'a> Search<'a> {
    /// Finds the words as they are typed.
    pub(super) fn of_words(find: &wire::PortalFindFiles) -> PortalResult<Self> {
        let after = checked_position(&find.words, find.after.as_ref())?;
        let parts = folded(&find.words).split_whitespace().map(str::to_owned).collect();
        Ok(Self { parts, bucket: "", after })
    }

    /// Also finds the singular of each word.
    pub(super) fn of_stems(search: &'a wire::PortalSearchFiles) -> PortalResult<Self> {
        let after = checked_position(&search.words, search.after.as_ref())?;
        Ok(Self { parts: stems(&folded(&search.words)), bucket: &search.bucket, after })
    }

    pub(super) fn run(
        self,
        state: &SiteLayer,
        kv: &dyn KvRead,
        tenant: &TenantRow,
    ) -> PortalResult<wire::PortalFiles> {
        let Self { parts, bucket: only, after: mut position } = self;
        if !only.is_empty() {
            state.bucket(&tenant.name, only)?;
        }
        let first = position.bucket.clone();
        let buckets = state.buckets_of(TenantId(tenant.id)).filter(|bucket| bucket.name >= first);
        let mut page = wire::PortalFiles::default();
        let mut read = 0;
        for bucket in buckets.filter(|bucket| only.is_empty() || bucket.name == only) {
            if bucket.name != position.bucket {
                position = PortalFile { bucket: bucket.name.clone(), ..Default::default() };
            }
            let histories = History::of(state, &tenant.name, &bucket.name, tenant.created_ms);
            loop {
                read += 1;
                if read > KEYS_READ || page.files.len() >= FILES_PAGE {
                    return Ok(wire::PortalFiles { next: Some(position), ..page });
                }
                let next = histories.iter().map(|history| history.next_key(kv, b"", &position.key));
                let Some(key) = next.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().min() else {
                    break;
                };
                position.key = key;
                let path = folded(&format!("{}/{}", bucket.name, String::from_utf8_lossy(&position.key)));
                if parts.iter().all(|part| path.contains(part)) {
                    page.files.extend(describe(kv, &histories, BucketId(bucket.id), &position)?);
                }
            }
        }
        Ok(page)
    }
}

fn checked_position(words: &str, after: Option<&PortalFile>) -> PortalResult<PortalFile> {
    let position = after.cloned().unwrap_or_default();
    if words.len().max(position.key.len()) > KEY_BYTES_MAX {
        return Err(PortalProblem::Invalid.because("the name is longer than any file's").into());
    }
    Ok(position)
}

/// The text without letter case and accents. Macs store an accent as a character of its own.
fn folded(text: &str) -> String {
    let is_accent = |character: &char| ('\u{300}'..='\u{36f}').contains(character);
    let plain =
        DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars()).filter(|it| !is_accent(it));
    let plain: String = plain.flat_map(char::to_lowercase).collect();
    plain.replace('’', "'").replace('\\', "/").replace('œ', "oe").replace('æ', "ae")
}

/// The parts that the words share with their singulars, in French and English.
fn stems(words: &str) -> Vec<String> {
    let mut stems = Vec::new();
    for word in words.split_whitespace() {
        // Both halves of `comptes-rendus` have a plural. A date or the name of a file is taken as it is.
        if word.chars().all(|it| it.is_alphabetic() || matches!(it, '-' | '\''))
            && word.contains(char::is_alphabetic)
        {
            stems.extend(word.split('-').map(|half| stem(half).to_owned()));
        } else {
            stems.push(word.to_owned());
        }
    }
    stems
}

fn stem(word: &str) -> &str {
    if word.chars().count() < PLURAL_CHARS_MIN {
        return word;
    }
    // `verbaux` is the plural of `verbal`, and `policies` that of `policy`.
    let ending = if word.ends_with("aux") {
        "ux"
    } else if word.ends_with("ies") && word.len() > PLURAL_CHARS_MIN + 1 {
        "ies"
    } else if word.ends_with("ux") {
        "x"
    } else {
        "s"
    };
    word.strip_suffix(ending).unwrap_or(word)
}

/// `None` for a key that has nothing to restore.
fn describe(
    kv: &dyn KvRead,
    histories: &[History],
    bucket: BucketId,
    file: &PortalFile,
) -> Result<Option<PortalFile>, StorageError> {
    let rows = earlier(kv, histories, &file.key, u64::MAX, VERSIONS_PAGE)?;
    let lost_ms = |row: &ObjectRow| if row.replaced_ms == 0 { departure_ms(row) } else { row.replaced_ms };
    let Some(changed_ms) = rows.iter().filter(|row| !row.is_marker).map(lost_ms).max() else {
        return Ok(None);
    };
    Ok(Some(PortalFile { exists: current(kv, bucket, &file.key)?.is_some(), changed_ms, ..file.clone() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name is found however it is typed.
    #[test]
    fn names_are_folded() {
        for typed in
            ["Délibération d’Œuvre", "DELIBERATION D'OEUVRE", "De\u{301}libe\u{301}ration\u{a0}d'œuvre"]
        {
            assert_eq!(folded(typed), "deliberation d'oeuvre");
        }
    }

    /// A plural finds its singular and itself. Short words, numbers and extensions keep their endings.
    #[test]
    fn plurals_find_singulars() {
        let finds = |words, name| stems(&folded(words)).iter().all(|stem| folded(name).contains(stem));
        for (words, name) in [
            ("délibérations", "Délibération 12.odt"),
            ("procès-verbaux", "Proces verbal.pdf"),
            ("comptes-rendus", "compte_rendu"),
            ("travaux", "Travail"),
            ("bureaux", "Bureau"),
            ("policies", "Policy"),
        ] {
            assert!(finds(words, name) && finds(words, words), "{words}");
        }
        for (words, name) in
            [("bus", "budget"), ("2026-01", "01 2026"), ("budget.ods", "budget.odt"), ("-", "a")]
        {
            assert!(!finds(words, name), "{words}");
        }
    }
}
