//! The fields of a query or a form.

use std::collections::BTreeMap;

/// Names with their values. The last value of a name counts.
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// The value without surrounding spaces. It is empty for an absent field.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.get_or(name, "")
    }

    pub(crate) fn get_or<'a>(&'a self, name: &str, default: &'a str) -> &'a str {
        self.0.get(name).map_or(default, |value| value.trim())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// The rest of each name that begins with this text.
    pub(crate) fn names_behind<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.keys().filter_map(move |name| name.strip_prefix(prefix))
    }

    /// A link to the same page, in which one field has another value.
    pub(crate) fn link_with(&self, name: &str, value: &str) -> String {
        let others = self.0.iter().map(|(name, value)| (&**name, &**value)).filter(|other| other.0 != name);
        link("", others.chain([(name, value)]))
    }
}

/// A path with a query.
pub(crate) fn link<'a>(path: &str, fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    format!("{path}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish())
}
