//! Shortens the paths of other libraries' types.
//!
//! Rustdoc names such a type by the module that defines it, which is often private. A move between private modules breaks no
//! program, so it must not change the listing.

use public_api::tokens::Token;

/// The text of an item of `library`.
pub(crate) fn render<'a>(tokens: impl Iterator<Item = &'a Token>, library: &str) -> String {
    let mut text = String::new();
    // The names of the path that is being read, up to the name of its type.
    let mut modules: Vec<&str> = Vec::new();
    let mut tokens = tokens.peekable();
    while let Some(token) = tokens.next() {
        if let Token::Identifier(name) = token
            && tokens.next_if(|next| next.text() == "::").is_some()
        {
            modules.push(name);
            continue;
        }
        for module in stable_part(&modules, library) {
            text += module;
            text += "::";
        }
        modules.clear();
        text += token.text();
    }
    text
}

fn stable_part<'a>(modules: &[&'a str], library: &str) -> Vec<&'a str> {
    match *modules {
        [] => Vec::new(),
        // The library's own types have their public paths already.
        [first, ..] if first == library => modules.to_vec(),
        // Types move between these three crates. The first module tells `io::Error` from `fmt::Error`.
        ["core" | "alloc" | "std", module, ..] => vec!["std", module],
        // Many messages have the name of another type of `proto`.
        ["proto", "wire", ..] => modules.to_vec(),
        [first, ..] => vec![first],
    }
}
