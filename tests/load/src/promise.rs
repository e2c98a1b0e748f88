//! The promises that the tests check.

/// A promise of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promise {
    /// Its name in reports.
    pub name: &'static str,
    /// Its meaning, in a sentence.
    pub text: &'static str,
    /// The exit status if the promise is broken, as in the simulator.
    pub status: u8,
}

#[expect(missing_docs, reason = "each promise has its text")]
impl Promise {
    pub const DURABLE: Self =
        Self::new(4, "durable", "Every acknowledged version can be read at the end, also without a rack.");
    pub const BYTES: Self =
        Self::new(4, "never wrong bytes", "A read returns the bytes of its put, or an error.");
    pub const ORDER: Self =
        Self::new(4, "linearizable", "Each key is an atomic register, for the library and for S3 together.");
    pub const RULES: Self =
        Self::new(4, "right answers", "Locks hold, and no valid request is refused as the client's mistake.");
    pub const HEALS: Self =
        Self::new(3, "heals by itself", "After the faults, all shards are intact and in legal places.");
    pub const AVAILABLE: Self =
        Self::new(3, "available", "Puts and gets succeed during a tolerated fault, and after each round.");
    pub const PROCEDURES: Self =
        Self::new(3, "procedures end", "The manual's commands succeed, if an operator repeats them.");
    pub const NO_CRASH: Self =
        Self::new(101, "no crash", "No daemon panics, ends without a cause, or ignores SIGTERM.");
    pub const COMMAND: Self = Self::new(5, "your command", "The command ends with the status 0.");
    /// All promises but that of the user's command.
    pub const OF_CLUSTER: [Self; 8] = [
        Self::DURABLE,
        Self::BYTES,
        Self::ORDER,
        Self::HEALS,
        Self::AVAILABLE,
        Self::RULES,
        Self::PROCEDURES,
        Self::NO_CRASH,
    ];

    const fn new(status: u8, name: &'static str, text: &'static str) -> Self {
        Self { name, text, status }
    }

    /// The finding that this promise is broken.
    pub fn broken(self, text: impl Into<String>) -> Finding {
        Finding { promise: self, text: text.into() }
    }
}

/// A broken promise.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Finding {
    /// The promise.
    pub promise: Promise,
    /// The evidence.
    pub text: String,
}
