//! What the loss of a site costs a cluster that stands at several sites.
//!
//! Shards at the other sites are of no use without a majority of the metadata servers. So each report asks here, and none promises
//! more than both survive.

use std::collections::BTreeMap;
use std::fmt;

use crate::wire::{MemberStatus, Place, SiteTolerance};

/// The site of a label `SITE/RACK`.
fn site_of(label: &str) -> Option<&str> {
    label.split_once('/').map(|(site, _)| site)
}

impl Place {
    /// The site of the slot's disk.
    pub fn site(&self) -> &str {
        site_of(&self.rack).unwrap_or_default()
    }
}

impl MemberStatus {
    /// The site of the metadata server, if the leader knows it.
    pub fn site(&self) -> Option<&str> {
        site_of(&self.rack)
    }

    /// Whether this follower reports that its calls to `other` keep failing.
    pub fn misses(&self, other: &Self) -> bool {
        other.member.as_ref().is_some_and(|member| self.unreached.contains(&member.id))
    }

    /// Whether this follower reports that `other` keeps answering its calls.
    pub fn reaches(&self, other: &Self) -> bool {
        other.member.as_ref().is_some_and(|member| self.reached.contains(&member.id))
    }

    /// The number of sites that may fail, whichever they are, while a majority of the voters among `members` stays.
    ///
    /// Only the voters for which `counts` holds can be a part of that majority. A voter without a known site may stand at any site,
    /// so it is no part of it either.
    pub fn sites_tolerated(members: &[Self], counts: impl Fn(&Self) -> bool) -> u32 {
        let voters =
            members.iter().filter(|status| status.member.as_ref().is_some_and(|member| member.voter));
        let majority = voters.clone().count() / 2 + 1;
        let mut by_site: BTreeMap<&str, usize> = BTreeMap::new();
        for site in voters.filter(|voter| counts(voter)).filter_map(Self::site) {
            *by_site.entry(site).or_default() += 1;
        }
        let mut left = Vec::from_iter(by_site.into_values());
        left.sort_unstable();
        let mut sites = 0;
        while left.pop().is_some() && left.iter().sum::<usize>() >= majority {
            sites += 1;
        }
        sites
    }
}

impl SiteTolerance {
    /// The sites whose loss the whole cluster survives.
    pub fn sites(self) -> u32 {
        self.sites_of_shards.min(self.sites_of_voters)
    }

    /// The disks that may fail in addition to one site. It is 0 if the cluster survives no site.
    pub fn disks_after_a_site(self) -> u32 {
        if self.sites() == 0 { 0 } else { self.further_disks }
    }
}

/// `the cluster survives the loss of any site and of 1 further disk`.
impl fmt::Display for SiteTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.sites_of_shards == 0 {
            return f.write_str("some data would not survive the loss of a site");
        }
        if self.sites_of_voters == 0 {
            return f.write_str("the loss of a site may leave no majority of the metadata servers");
        }
        f.write_str("the cluster survives the loss of any site")?;
        match self.further_disks {
            0 => f.write_str(", but of no further disk")?,
            1 => f.write_str(" and of 1 further disk")?,
            disks => write!(f, " and of {disks} further disks")?,
        }
        if self.sites() > 1 {
            write!(f, ", or of any {} sites", self.sites())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Member;

    /// A server that is away, or whose site is not known, never makes the majority.
    #[test]
    fn the_largest_sites_fail_first() {
        for (racks, expected) in [
            ("a/r b/r c/r", 1),
            ("a/r a/s b/r", 0),
            ("a/r a/s b/r b/s c/r", 1),
            ("a/r b/r c/r d/r e/r", 2),
            ("a/r b/r c/r d/r", 1),
            ("a/r b/r office", 0),
            ("a/r b/r away/r", 0),
            ("a/r", 0),
        ] {
            let voter = |rack: &str| MemberStatus {
                member: Some(Member { voter: true, ..Default::default() }),
                rack: rack.to_owned(),
                ..Default::default()
            };
            let members = Vec::from_iter(racks.split(' ').map(voter));
            let sites = MemberStatus::sites_tolerated(&members, |voter| voter.site() != Some("away"));
            assert_eq!(sites, expected, "{racks}");
        }
    }

    #[test]
    fn the_weaker_part_decides() {
        let of = |sites_of_shards, sites_of_voters| SiteTolerance {
            sites_of_shards,
            further_disks: 2,
            sites_of_voters,
        };
        assert_eq!(of(2, 1).to_string(), "the cluster survives the loss of any site and of 2 further disks");
        assert!(of(1, 0).to_string().contains("no majority") && of(0, 1).to_string().contains("some data"));
        assert_eq!((of(1, 0).sites(), of(1, 0).disks_after_a_site()), (0, 0));
    }
}
