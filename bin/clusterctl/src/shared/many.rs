//! The same operation on many files or objects. If one item fails, the others are still processed.

use std::process::ExitCode;

use client::{DeleteError, GetError, PutError};
use indicatif::ProgressBar;
use proto::ErrorCode;
use proto::text::with_causes;
use serde::Serialize;
use tokio::task::JoinSet;

use super::exit::code_of;
use super::json::ErrorJson;
use super::output::{Format, count, line, note};

/// After this many failures of the cluster in a row, no further operation begins: all others would probably fail, too, each
/// after its full timeout.
const HOPELESS: u32 = 16;

/// The result of all successful operations.
pub(crate) struct Outcome<'a, T> {
    /// The result as JSON.
    pub(crate) value: T,
    /// The result as text.
    pub(crate) text: String,
    /// Number of successful operations.
    pub(crate) done: u64,
    /// The kind of the items: `file`.
    pub(crate) noun: &'a str,
    /// The completed operation: `stored`.
    pub(crate) verb: &'a str,
    /// A further problem.
    pub(crate) problem: Option<String>,
}

/// The failures, and the number of items that were not tried.
pub(crate) struct Tally {
    bar: ProgressBar,
    failures: Vec<Failure>,
    cluster_failures_in_a_row: u32,
    /// Number of items that were not tried, because the cluster did not answer.
    not_tried: u64,
}

struct Failure {
    name: String,
    error: String,
    code: Option<ErrorCode>,
}

impl Tally {
    /// Creates an empty tally. Failures are printed above `bar`.
    pub(crate) fn new(bar: ProgressBar) -> Self {
        Self { bar, failures: Vec::new(), cluster_failures_in_a_row: 0, not_tried: 0 }
    }

    /// Processes all items, `jobs` of them at a time. `work` returns the name of an item and its operation. `done` receives
    /// the result of each successful operation. Dropping the future stops all operations.
    ///
    /// # Errors
    ///
    /// An error that all items would get: there is no such bucket, or access is forbidden.
    pub(crate) async fn run<I, T, F>(
        &mut self,
        jobs: u32,
        items: impl IntoIterator<Item = I>,
        mut work: impl FnMut(I) -> (String, F),
        mut done: impl FnMut(T),
    ) -> anyhow::Result<()>
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'static,
        T: Send + 'static,
    {
        let mut under_way = JoinSet::new();
        for item in items {
            if under_way.len() >= jobs as usize
                && let Some(ended) = under_way.join_next().await
            {
                let (name, outcome) = ended?;
                self.note(name, outcome, &mut done)?;
            }
            if self.is_hopeless() {
                self.not_tried += 1;
                continue;
            }
            let (name, work) = work(item);
            under_way.spawn(async move { (name, work.await) });
        }
        while let Some(ended) = under_way.join_next().await {
            let (name, outcome) = ended?;
            self.note(name, outcome, &mut done)?;
        }
        Ok(())
    }

    fn note<T>(
        &mut self,
        name: String,
        outcome: anyhow::Result<T>,
        done: &mut impl FnMut(T),
    ) -> anyhow::Result<()> {
        match outcome {
            Ok(value) => {
                self.cluster_failures_in_a_row = 0;
                done(value);
                Ok(())
            }
            Err(error) if concerns_all(&error) => Err(error),
            Err(error) => {
                let is_cluster = blames_cluster(&error);
                self.cluster_failures_in_a_row =
                    if is_cluster { self.cluster_failures_in_a_row + 1 } else { 0 };
                self.fail(name, &error);
                Ok(())
            }
        }
    }

    /// Prints a failure, and counts it.
    pub(crate) fn fail(&mut self, name: String, error: &anyhow::Error) {
        let text = with_causes(error.as_ref());
        self.bar.suspend(|| note(&format!("clusterctl: {name}: {text}")));
        self.failures.push(Failure { name, error: text, code: code_of(error) });
    }

    /// Ends the tally: `done` of `all` items succeeded. If the work ended early, the rest counts as not tried.
    pub(crate) fn expect_all(&mut self, all: u64, done: u64) {
        if self.is_hopeless() {
            self.not_tried = all.saturating_sub(done + self.failed());
        }
    }

    /// The progress bar.
    pub(crate) fn bar(&self) -> &ProgressBar {
        &self.bar
    }

    /// Whether the cluster has stopped answering.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.cluster_failures_in_a_row >= HOPELESS
    }

    /// Number of failures.
    pub(crate) fn failed(&self) -> u64 {
        self.failures.len() as u64
    }

    /// Prints the result. The exit status is 1 if an item failed; then the message says how many of how many.
    pub(crate) fn report(&self, format: Format, outcome: Outcome<'_, impl Serialize>) -> ExitCode {
        let error = self.error(&outcome);

        if format == Format::Json {
            let failure = |failure: &Failure| FailureJson {
                name: failure.name.clone(),
                error: failure.error.clone(),
                code: failure.code.map(ErrorCode::name),
            };
            let reply = TallyJson {
                result: &outcome.value,
                failed: self.failed(),
                failures: self.failures.iter().map(failure).collect(),
                not_tried: self.not_tried,
                error: error.clone().map(|error| ErrorJson { error, code: None }),
            };
            format.print(&reply, String::new);
        } else {
            line(&outcome.text);
            if let Some(error) = &error {
                note(&format!("clusterctl: {error}; the reasons are above"));
            }
        }
        if error.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    }

    fn error<T>(&self, outcome: &Outcome<'_, T>) -> Option<String> {
        let Outcome { done, noun, verb, problem, .. } = outcome;
        let all = done + self.failed() + self.not_tried;
        let failed = format!("{} of {} could not be {verb}", self.failed(), count(all, noun));
        let not_tried =
            format!("{} were not tried, because the cluster failed too often in a row", self.not_tried);
        let parts = [
            (self.failed() > 0).then_some(failed),
            (self.not_tried > 0).then_some(not_tried),
            problem.clone(),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

/// The reply of a command for many items.
#[derive(Serialize)]
struct TallyJson<T> {
    /// The fields of the command itself.
    #[serde(flatten)]
    result: T,
    failed: u64,
    failures: Vec<FailureJson>,
    not_tried: u64,
    #[serde(flatten)]
    error: Option<ErrorJson>,
}

/// An item that has failed.
#[derive(Serialize)]
struct FailureJson {
    name: String,
    error: String,
    code: Option<&'static str>,
}

/// Whether every other item would get the same error.
fn concerns_all(error: &anyhow::Error) -> bool {
    use ErrorCode::{Forbidden, NoSuchBucket, NoSuchTenant, NotBootstrapped, VersionMismatch, WrongCluster};
    let code = code_of(error);
    matches!(
        code,
        Some(Forbidden | NoSuchBucket | NoSuchTenant | NotBootstrapped | VersionMismatch | WrongCluster)
    )
}

/// Whether the cause is probably temporary and affects other items, too.
fn blames_cluster(error: &anyhow::Error) -> bool {
    let is_unavailable = |error: &client::Error| matches!(error, client::Error::Unavailable(_));
    let put = |error: &PutError| match error {
        PutError::Service(error) => is_unavailable(error),
        PutError::NotDurable { .. } | PutError::DeadlineExceeded(_) | PutError::Unknown(_) => true,
        _ => false,
    };
    let get = |error: &GetError| matches!(error, GetError::Service(error) if is_unavailable(error));
    let delete = |error: &DeleteError| matches!(error, DeleteError::Unknown(_));
    code_of(error) == Some(ErrorCode::ClusterFull)
        || error.downcast_ref().is_some_and(is_unavailable)
        || error.downcast_ref().is_some_and(put)
        || error.downcast_ref().is_some_and(get)
        || error.downcast_ref().is_some_and(delete)
}

#[cfg(test)]
mod tests {
    use proto::Failure;

    use super::*;

    async fn run(codes: Vec<Option<ErrorCode>>) -> (anyhow::Result<()>, Tally, Vec<usize>) {
        let mut tally = Tally::new(ProgressBar::hidden());
        let mut done = Vec::new();
        let work = |(number, code): (usize, Option<ErrorCode>)| {
            let outcome = code.map_or(Ok(number), |code| Err(Failure::new(code, "no").into()));
            (number.to_string(), std::future::ready(outcome))
        };
        let ended = tally.run(3, codes.into_iter().enumerate(), work, |number| done.push(number)).await;
        done.sort_unstable();
        (ended, tally, done)
    }

    /// After a failure, all other items are still processed. The failure is reported with its name and code.
    #[tokio::test]
    async fn failures_are_single() {
        let mut codes = vec![None; 9];
        codes[2] = Some(ErrorCode::NoSuchObject);
        codes[7] = Some(ErrorCode::PreconditionFailed);
        let (ended, tally, done) = run(codes).await;
        ended.expect("it went on");
        assert_eq!(done, [0, 1, 3, 4, 5, 6, 8]);
        let mut failed: Vec<_> =
            tally.failures.iter().map(|failure| (&*failure.name, failure.code)).collect();
        failed.sort_by_key(|(name, _)| *name);
        assert_eq!(
            failed,
            [("2", Some(ErrorCode::NoSuchObject)), ("7", Some(ErrorCode::PreconditionFailed))]
        );
        assert!(!tally.is_hopeless());
    }

    /// An error that every item would get ends the work at once. A full or unresponsive cluster ends it after some failures in
    /// a row, and the rest is counted as not tried.
    #[tokio::test]
    async fn hopeless_work_ends() {
        let (ended, ..) = run(vec![Some(ErrorCode::NoSuchBucket); 9]).await;
        assert_eq!(code_of(&ended.expect_err("no bucket")), Some(ErrorCode::NoSuchBucket));
        let (ended, tally, done) = run(vec![Some(ErrorCode::ClusterFull); 100]).await;
        ended.expect("the failures are reported at the end");
        assert_eq!((tally.failed() + tally.not_tried, done.len()), (100, 0));
        assert!((16..20).contains(&tally.failed()), "{}", tally.failed());
    }
}
