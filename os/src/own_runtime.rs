//! The runtime of a host that serves a library.
//!
//! A program of other authors may have several runtimes, leave one idle, build one without sockets, or drop a handle outside of any.
//! Connections and timers would stall or panic then. So such a host keeps them on one runtime that lives as long as the process.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::OnceLock;

use tokio::runtime::{Handle, Runtime};

static RUNTIME: OnceLock<Runtime> = OnceLock::new();

/// Starts the runtime unless it runs.
#[cfg(feature = "net")]
pub(crate) fn start() -> std::io::Result<&'static Handle> {
    if let Some(handle) = handle() {
        return Ok(handle);
    }
    let mut runtime =
        Some(tokio::runtime::Builder::new_multi_thread().thread_name("cadole").enable_all().build()?);
    let kept =
        RUNTIME.get_or_init(|| runtime.take().unwrap_or_else(|| unreachable!("this closure runs once")));
    // Another thread was faster. Dropping a runtime would panic within an async function.
    if let Some(spare) = runtime {
        spare.shutdown_background();
    }
    Ok(kept.handle())
}

/// `None` until a host for a library has started.
pub(crate) fn handle() -> Option<&'static Handle> {
    RUNTIME.get().map(Runtime::handle)
}

/// Makes the timers, sockets and tasks that `work` creates belong to the library's runtime. `work` runs on the caller's thread.
pub fn enter<T>(work: impl FnOnce() -> T) -> T {
    let _entered = handle().map(Handle::enter);
    work()
}

/// Like [`enter`], for each poll of a future.
pub async fn inside<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| enter(|| future.as_mut().poll(context))).await
}
