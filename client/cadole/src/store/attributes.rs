//! Attributes and tags. They are stored in the form that S3 gateways use, so that each side sees the attributes
//! of the other.

use std::collections::BTreeMap;

use client::S3Object;
use object_store::{Attribute, AttributeValue, Attributes, Error, Result, TagSet};
use proto::wire::S3Facts;

/// Attributes that have a header of their own.
const HEADERS: [(Attribute, &str); 4] = [
    (Attribute::CacheControl, "cache-control"),
    (Attribute::ContentDisposition, "content-disposition"),
    (Attribute::ContentEncoding, "content-encoding"),
    (Attribute::ContentLanguage, "content-language"),
];

/// The metadata that is stored with an object.
pub(super) struct StoredMetadata {
    pub(super) content_type: String,
    pub(super) user_metadata: BTreeMap<String, String>,
    /// None when the object has no S3 metadata.
    pub(super) facts: Option<S3Facts>,
}

impl StoredMetadata {
    /// # Errors
    ///
    /// [`Error::NotImplemented`] for an attribute that this version does not know.
    pub(super) fn new(attributes: &Attributes, tags: &TagSet) -> Result<Self> {
        let (mut content_type, mut user_metadata) = (String::new(), BTreeMap::new());
        let mut facts = S3Facts::default();
        for (attribute, value) in attributes {
            let value = value.to_string();
            match attribute {
                Attribute::ContentType => content_type = value,
                Attribute::Metadata(name) => drop(user_metadata.insert(name.to_string(), value)),
                Attribute::StorageClass => facts.storage_class = value,
                other => {
                    let header = HEADERS.iter().find(|(attribute, _)| attribute == other);
                    let (_, name) = header.ok_or_else(|| Error::NotImplemented {
                        operation: format!("a put with the attribute {other:?}"),
                        implementer: "Cadole".to_owned(),
                    })?;
                    facts.headers.insert((*name).to_owned(), value);
                }
            }
        }
        facts.tags = form_urlencoded::parse(tags.encoded().as_bytes()).into_owned().collect();
        Ok(Self {
            content_type,
            user_metadata,
            facts: Some(facts).filter(|facts| *facts != S3Facts::default()),
        })
    }
}

/// Returns the attributes of an object.
pub(super) fn of(object: &S3Object) -> Attributes {
    let S3Object { info, facts, .. } = object;
    let header = |(attribute, name): (Attribute, &str)| Some((attribute, facts.headers.get(name)?.clone()));
    let text = |attribute, value: &String| (!value.is_empty()).then(|| (attribute, value.clone()));
    let metadata = info.user_metadata.iter();
    let metadata = metadata.map(|(name, value)| (Attribute::Metadata(name.clone().into()), value.clone()));
    let others = [
        text(Attribute::ContentType, &info.content_type),
        text(Attribute::StorageClass, &facts.storage_class),
    ];
    let all = HEADERS.into_iter().filter_map(header).chain(others.into_iter().flatten()).chain(metadata);
    all.map(|(attribute, value)| (attribute, AttributeValue::from(value))).collect()
}
