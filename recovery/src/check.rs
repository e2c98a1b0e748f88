//! The last step: all versions are read back, and the account is closed.

use client::read_back::{Findings, ReadBack, Selection};
use env::Env;
use monitor::text::count;
use vault::Repair;

use crate::guide::{Error, Guide, Next, Progress, Step, Work};

impl<E: Env> Guide<E> {
    pub(crate) fn plan_check(&self) -> Next {
        let mut plan = vec!["read the versions of all tenants back".to_owned()];
        if self.vault.is_some() {
            plan.push("write the lost shards of the unreadable ones again, from the vault".to_owned());
        }
        Next::Step(Step {
            finding: "the data has not been read back yet".to_owned(),
            plan,
            work: Work::Check,
        })
    }

    pub(crate) async fn check(&mut self, progress: Progress<'_>) -> Result<(), Error> {
        self.account_for_take_over().await?;
        self.account_for_gap();
        for tenant in self.site.admin().tenants().await? {
            let name = &tenant.name;
            let selection = Selection { tenant: name.clone(), ..Default::default() };
            let mut tell = |read: &Findings| {
                progress(&format!("checking tenant {name}: {}", count(read.versions.versions, "version")))
            };
            let (read, repaired) = match self.vault.clone() {
                Some(vault) => {
                    let repair = Repair {
                        vault,
                        target: self.site.clone(),
                        from: None,
                        link: self.options.link.clone(),
                    };
                    let counts = repair.run(&selection, self.options.depth, &mut tell).await?;
                    (counts.read, counts.repaired)
                }
                None => (ReadBack::new(&self.site, selection, self.options.depth).await?.run(tell).await?, 0),
            };
            let keys = self.site.tenant_keys(&name.parse()?).await?.keys.unwrap_or_default();
            let ledger = tenant.ledger.and_then(|status| status.ledger).unwrap_or_default();
            let account = self.account.of(name);
            account.outcome.read = read;
            account.repaired += repaired;
            account.is_frozen = ledger.frozen.is_some();
            if keys.is_erased {
                account.doubt(format!("its keys are erased, so its encrypted objects are unreadable: see `clusterctl tenant erase {name} --undo`"));
            }
            if ledger.alarm.is_some() && ledger.suspects.is_empty() {
                account.doubt(format!("its alarm names no suspect: clusterctl tenant incident {name}"));
            }
            let (salvaged, is_frozen) = (account.salvaged, account.is_frozen);
            if account.outcome.read.unreadable > 0 && self.vault.is_some() {
                self.account.advise(format!(
                    "the vault may have an earlier content of an unreadable object: clusterctl --tenant {name} vault restore BUCKET --key KEY --from FILE"
                ));
            }
            if salvaged > 0 {
                self.account.advise(format!(
                    "tell {name} that the objects with the user metadata cadole-salvaged have lost their own locks and tags"
                ));
            }
            if is_frozen {
                self.account
                    .advise(format!("when its data and its keys are safe: clusterctl tenant thaw {name}"));
            }
        }
        Ok(())
    }
}
