//! An operator who knows only `clusterctl recover`.
//!
//! This module gets two connections, and imports nothing of the simulator. A test enforces that. So the operator cannot know which
//! disasters have happened. It agrees to each step of the guide, as `--yes` does.

use client::Cluster;
use env::Env;
use recovery::{Account, ByHand, Error, Guide, Next, Options};

/// The end of one command.
#[derive(Debug)]
pub(super) enum Ending {
    /// The command has ended with 6, and has named a step for a person.
    Waits(ByHand),
    Done(Box<Account>),
}

/// Types the command once. `tell` gets its output.
pub(super) async fn recover<E: Env>(
    site: Cluster<E>,
    vault: Option<Cluster<E>>,
    options: Options,
    tell: impl Fn(String),
) -> Result<Ending, Error> {
    let mut guide = Guide::new(site, vault, options);
    loop {
        match guide.next(&mut |_| {}).await? {
            Next::ByHand(step) => return Ok(Ending::Waits(step)),
            Next::Step(step) => {
                tell(format!("{}: {:?}", step.finding, step.plan));
                guide.carry_out(&step, &mut |_| {}).await?;
            }
            Next::End => return Ok(Ending::Done(guide.account().clone().into())),
        }
    }
}
