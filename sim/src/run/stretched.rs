//! The seeds whose cluster stands at several sites. The class `cut-sites` marks them, so `--with cut-sites` asks for such a run.

use std::time::Duration;

use simhost::Stream;

use super::RunOptions;
use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;

/// The share of the ordinary runs that have sites, in a million.
const SHARE_PPM: u32 = 150_000;
/// How often such a run gets outages, which mostly darken a whole site, in a million.
const OUTAGE_PPM: u32 = 600_000;
/// The mean interval of cuts and of outages, in milliseconds.
const PACE_MS: (u64, u64) = (8_000, 25_000);

/// Gives sites to a plan that has the class, and to some runs that the options leave to the seed.
pub(super) fn draw(plan: &mut Plan, options: &RunOptions) {
    let draws = Stream::new(plan.seed).fork("sites");
    let pace = || Duration::from_millis(draws.between(PACE_MS.0, PACE_MS.1));
    let is_drawn = is_left_to_the_seed(options) && can_have_sites(plan) && draws.chance(SHARE_PPM);
    if !is_drawn && !plan.has(FaultClass::CutSites) {
        return;
    }
    plan.draw_sites(&draws);
    if options.chosen_recipe().is_some() {
        return;
    }
    plan.faults.insert(FaultClass::CutSites, pace());
    if draws.chance(OUTAGE_PPM) && !options.without.contains(&FaultClass::RackOutage) {
        plan.faults.entry(FaultClass::RackOutage).or_insert_with(pace);
    }
}

fn is_left_to_the_seed(options: &RunOptions) -> bool {
    options.chosen_recipe().is_none()
        && options.with.is_empty()
        && !options.without.contains(&FaultClass::CutSites)
}

fn can_have_sites(plan: &Plan) -> bool {
    let has_own_hardware = plan.focus.is_alone || plan.has(FaultClass::LyingMeta);
    // Sites would take the place of the upgrade, and few seeds have one.
    !has_own_hardware && !plan.beyond && !plan.has(FaultClass::Upgrade)
}
