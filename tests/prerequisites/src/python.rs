//! Narrows the Python tests that a Rust test runs to those of `cargo xtask test FILTER`. Names are those of `unittest`:
//! `module`, `module.Class` or `module.Class.method`.

/// The variable with the wanted names, separated by spaces. If it is empty, all tests are wanted.
pub const PYTHON_TESTS: &str = "CADOLE_PYTHON_TESTS";

/// The wanted tests among `names`.
pub fn selected(names: &[&str]) -> Vec<String> {
    among(names, &std::env::var(PYTHON_TESTS).unwrap_or_default())
}

/// The narrower of two names, if one includes the other.
pub fn narrower<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    let is_related = one.split('.').zip(other.split('.')).all(|(one, other)| one == other);
    is_related.then_some(one.max(other))
}

fn among(names: &[&str], wanted: &str) -> Vec<String> {
    if wanted.is_empty() {
        return names.iter().copied().map(str::to_owned).collect();
    }
    let found = names.iter().flat_map(|name| wanted.split(' ').filter_map(|wanted| narrower(name, wanted)));
    let mut found: Vec<_> = found.map(str::to_owned).collect();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_narrower_name_runs() {
        let names = ["log", "limits.Limits"];
        assert_eq!(among(&names, ""), names);
        assert_eq!(among(&names, "limits limits"), ["limits.Limits"]);
        assert_eq!(among(&names, "log.Log.test_a limits.Deadlines logs"), ["log.Log.test_a"]);
    }
}
