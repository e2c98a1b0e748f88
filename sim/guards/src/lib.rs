//! The conditions under which a step in a shard's life may happen.
//!
//! A proof about a model says nothing about a program that follows other rules. So each condition is stated once, here, and has two
//! users. The exhaustive model in `sim/lifecycle` proves that the conditions keep the needed shards. The simulator's checker
//! `lifecycle` fails a run in which the real code takes a step that they forbid. A change of a condition reaches both.
//!
//! Each guard is a method of [`Rules`]. It is a pure function of a *view*, which has the few facts about one extent or slot that
//! the step depends on. A view fits a code of any width. No guard shares code with the product.
//!
//! | steps | guards |
//! | --- | --- |
//! | puts | [`write`](Rules::write), [`commit`](Rules::commit) |
//! | moves and repairs | [`move_slot`](Rules::move_slot), [`finish_repair`](Rules::finish_repair), [`report`](Rules::report) |
//! | recodings | [`sign`](Rules::sign), [`count_signers`](Rules::count_signers), [`swap`](Rules::swap), [`release`](Rules::release) |
//! | drops | [`answer`](Rules::answer), [`confirm`](Rules::confirm), [`list`](Rules::list), [`vacate`](Rules::vacate) |

mod drops;
mod puts;
mod recodings;
mod refusal;
mod repairs;
mod rule;
mod rules;
mod slots;

pub use drops::{Answer, ExtentView, LeftShard, Row, Votes};
pub use puts::Commit;
pub use recodings::{Release, Swap};
pub use refusal::{Premise, Refusal, Verdict};
pub use repairs::{Move, Report};
pub use rule::Rule;
pub use rules::Rules;
pub use slots::Slots;
