//! `cargo xtask manual` renders `docs` as a site with search, and checks the links of the manual.
//!
//! Operators need the manual most when nothing else works. So the site needs no server and no network, and the package has it.

mod contents;
mod links;
mod pages;
mod site;

use std::path::Path;

use support::{run, tree};

/// Renders the site into the target directory, checks all links, and prints the address of the first page.
///
/// The working directory is the root of the checkout.
pub(crate) fn run() -> anyhow::Result<()> {
    contents::check(Path::new("docs"))?;
    links::check_checkout()?;
    let manual = run::target_directory()?.join("manual");
    tree::clear(&manual)?;
    install(&manual)?;
    links::check_installed(&manual)?;
    println!("file://{}", manual.join("html/index.html").display());
    Ok(())
}

/// Writes the manual as the package has it: the pages as Markdown in `manual`, and the site in its folder `html`.
///
/// This removes all other files from `manual`, so a caller adds its own files afterwards.
pub(crate) fn install(manual: &Path) -> anyhow::Result<()> {
    pages::copy(manual)?;
    site::render(manual, &manual.join("html"))
}
