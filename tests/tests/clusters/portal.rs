//! The portal, with real gateways, a real OpenID provider and a real browser. The scripts in `tests/portal` start them all.

use tests::program;

use crate::vault::isolated_tests;

/// Runs modules of `tests/portal`, which share one cluster.
fn run(modules: &[&str]) {
    let Some(mut python) = isolated_tests("portal", modules) else { return };
    python.env("NODE_PATH", program::path("cadole-portal").with_file_name("portal/node_modules"));
    python.envs(std::env::var_os("CADOLE_SCREENSHOTS").map(|dir| ("CADOLE_SCREENSHOTS", dir)));
    eprintln!("{}", program::run(&mut python).ok().err);
}

/// With the keyboard alone, an administrator sets up a backup and undoes an attack. No page violates a rule of `axe-core`.
#[test]
fn a_tenant_helps_itself_in_a_browser() {
    run(&["browser.French"]);
}

/// The same holds for the English pages.
#[test]
#[ignore = "nightly: only the texts differ from the French pages"]
fn a_tenant_helps_itself_in_english() {
    run(&["browser.English"]);
}

/// Each page links to the guide, which needs no sign-in and no cluster, passes `axe-core`, and prints its attack sheet on one page.
#[test]
fn the_towns_have_a_guide() {
    run(&["guide"]);
}

/// Each page and form is tried with each role, with another tenant's identity, and with bad sessions and tokens.
#[test]
fn pages_admit_only_the_right_people() {
    run(&["rights", "forms", "sign_in", "development.Development"]);
}

/// Lost files come back without a freeze, and buckets get their settings.
#[test]
fn an_ordinary_day_needs_no_operator() {
    run(&["ordinary_day"]);
}

/// A restorer gets a file back, and an administrator undoes the changes of one key.
#[test]
fn members_see_and_undo_authors() {
    run(&["authors"]);
}

/// With `cadoled dev --vault`, the pages show the age of the copy.
#[test]
#[ignore = "nightly: it starts a second site, and waits for a recovery point"]
fn pages_show_the_vault() {
    run(&["development.Vault"]);
}

/// The gateways enforce the same rules, so a compromised portal gains nothing by calling them directly.
#[test]
fn gateways_do_not_trust_the_portal() {
    run(&["calls", "tokens"]);
}
