//! The sums of the objects that a key has read.

use std::collections::BTreeMap;

use ::s3::records::TakenObject;

/// An object counts once, however many of its versions were read, and however often.
#[derive(Clone, Debug, Default)]
pub(super) struct Total {
    pub(super) objects: u64,
    pub(super) bytes: u64,
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
    /// The number of the object that was counted last.
    last_object: u64,
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) all: Total,
    pub(super) by_address: BTreeMap<String, Total>,
    /// By `bucket/folder/`, or `bucket/` for the objects in no folder. The names of folders hint at the kinds of data.
    pub(super) by_folder: BTreeMap<String, Total>,
    /// The objects that were copied within the tenant. The other sums leave the copies out.
    pub(super) copies: u64,
}

impl Totals {
    /// `objects` is sorted by bucket and key.
    pub(super) fn of(objects: &[TakenObject]) -> Self {
        let mut totals = Self::default();
        let by_name = objects.chunk_by(|one, other| (&one.bucket, &one.key) == (&other.bucket, &other.key));
        for (number, lines) in (1..).zip(by_name) {
            totals.copies += u64::from(lines.iter().any(|line| !line.copied_to.is_empty()));
            for line in lines.iter().filter(|line| line.copied_to.is_empty()) {
                let key = String::from_utf8_lossy(&line.key);
                let folder = key.find('/').map_or("", |slash| &key[..=slash]);
                totals.all.add(number, line);
                totals.by_address.entry(line.address.clone()).or_default().add(number, line);
                totals.by_folder.entry(format!("{}/{folder}", line.bucket)).or_default().add(number, line);
            }
        }
        totals
    }
}

impl Total {
    fn add(&mut self, object: u64, line: &TakenObject) {
        self.first_ms = if self.objects == 0 { line.first_ms } else { self.first_ms.min(line.first_ms) };
        self.last_ms = self.last_ms.max(line.last_ms);
        self.bytes = self.bytes.saturating_add(line.bytes);
        self.objects += u64::from(self.last_object != object);
        self.last_object = object;
    }
}
