//! States the types of arguments and results, in code that never runs.

/// An argument of this type.
pub(crate) fn any<T>() -> T {
    unreachable!("signatures are only compiled")
}

/// The result has this type.
pub(crate) fn is<T>(_result: T) {}

/// The future can move to another thread.
pub(crate) fn send<F: Future + Send>(future: F) -> F {
    future
}
