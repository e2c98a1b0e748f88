//! Labels of sites and racks that may be mistakes. Each label is a failure domain, so a rack under two labels gets too many shards.

/// The site of a node whose configuration names none.
pub const DEFAULT_SITE: &str = "site-1";

/// The stored form of "this disk waits for the confirmation of its label", in the field `duty_reason`.
///
/// It reads like a sentence, but it is a part of the format of level 4, and never changes. Ask [`awaits_confirmation`].
pub const UNCONFIRMED: &str = "its site and rack are not confirmed";

/// Whether a disk with this `duty_reason` is out of service until an operator confirms the label of its node.
pub fn awaits_confirmation(duty_reason: &str) -> bool {
    duty_reason == UNCONFIRMED
}

/// A site, and a rack in it.
pub type RackLabel<'a> = (&'a str, &'a str);

/// Whether two different labels probably mean one rack: `r1` and `rack-01` of one site, or `r1` with and without a site.
pub fn look_alike(left: RackLabel<'_>, right: RackLabel<'_>) -> bool {
    let is_one_site = plain(left.0) == plain(right.0) || [left.0, right.0].contains(&DEFAULT_SITE);
    left != right && is_one_site && plain(left.1) == plain(right.1)
}

/// Whether a label would make a new site beside the known racks, or split one of them. `apply` depends on this rule.
pub fn is_doubtful(label: RackLabel<'_>, known: &[RackLabel<'_>]) -> bool {
    let is_new_site = known.iter().all(|(site, _)| *site != label.0);
    !known.is_empty()
        && !known.contains(&label)
        && (is_new_site || known.iter().any(|other| look_alike(label, *other)))
}

/// The words and numbers of a label, without punctuation, leading zeros and the word for a rack.
fn plain(label: &str) -> Vec<&[u8]> {
    let kind = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_alphabetic());
    let parts = label.as_bytes().chunk_by(|left, right| kind(left) == kind(right));
    let parts = parts.filter(|part| part.iter().all(u8::is_ascii_alphanumeric) && !means_rack(part));
    parts.map(|part| &part[part.iter().take_while(|byte| **byte == b'0').count()..]).collect()
}

/// Whether the word is `r`, or `rack` with at most a typing error after its first letter.
fn means_rack(word: &[u8]) -> bool {
    let shared = b"rack".iter().filter(|letter| word.contains(letter)).count();
    word == b"r" || word.starts_with(b"r") && shared >= 3 && word.len() <= 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_sites_and_similar_racks_are_doubtful() {
        let known = [("dijon", "r1"), ("dijon", "a1-12"), ("beaune", "r2")];
        for label in [
            ("dijon", "rack-01"),
            ("dijon", "1"),
            ("dijon", "rakc-1"),
            ("dijon", "a.1.12"),
            ("site-1", "r1"),
            ("dijon2", "r7"),
        ] {
            assert!(is_doubtful(label, &known) && !is_doubtful(label, &[]), "{label:?}");
        }
        for label in [("dijon", "r1"), ("dijon", "r10"), ("dijon", "r2"), ("dijon", "a11-2"), ("dijon", "b1")]
        {
            assert!(!is_doubtful(label, &known), "{label:?}");
        }
    }
}
