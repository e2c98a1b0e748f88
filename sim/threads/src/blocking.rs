//! Stands in for the runtime's threads for blocking calls. Each call gets a new thread.

use tokio::sync::oneshot;

pub(crate) fn start<T: 'static>(work: impl FnOnce() -> T + 'static) -> oneshot::Receiver<T> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(work()))).unwrap();
    result
}

pub(crate) async fn join<T>(result: oneshot::Receiver<T>) -> Option<T> {
    result.await.ok()
}
