//! The thread of one disk, which delays each answer until the [`Drive`] would give it.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use drive::{Counters, Drive, Request};

/// Sends the answer to a request.
pub(crate) type Answer = Box<dyn FnOnce() + Send>;

enum Message {
    Request(Request, Answer),
    Count(Sender<Counters>),
    Slowdown(f64),
}

/// A handle of the thread, which ends with the last handle.
#[derive(Clone)]
pub(crate) struct Pace(Sender<Message>);

impl Pace {
    /// The disk begins without a slowdown.
    pub(crate) fn start(capacity: u64) -> Self {
        let (sender, messages) = mpsc::channel();
        std::thread::spawn(move || serve(Drive::new(capacity), &messages));
        Self(sender)
    }

    pub(crate) fn submit(&self, request: Request, answer: Answer) {
        self.send(Message::Request(request, answer));
    }

    /// From now on, each modelled second takes this many real ones. With 0, all requests are answered at once, and are not counted.
    pub(crate) fn set_slowdown(&self, slowdown: f64) {
        self.send(Message::Slowdown(slowdown));
    }

    pub(crate) fn counters(&self) -> Counters {
        let (sender, counters) = mpsc::channel();
        self.send(Message::Count(sender));
        counters.recv().unwrap_or_default()
    }

    /// If the thread has panicked, the dropped answer tells the kernel of an error.
    fn send(&self, message: Message) {
        self.0.send(message).ok();
    }
}

fn serve(mut drive: Drive<Answer>, messages: &Receiver<Message>) {
    let mut slowdown = 0.0;
    let mut now = 0.0;
    let mut looked = Instant::now();
    let mut done = Vec::new();
    loop {
        let next = drive.advance(now, &mut done);
        done.drain(..).for_each(|answer| answer());
        let wait =
            next.map_or(Duration::MAX, |next| Duration::from_secs_f64((next - now).max(0.0) * slowdown));
        let message = messages.recv_timeout(wait.saturating_sub(looked.elapsed()));

        let before = std::mem::replace(&mut looked, Instant::now());
        if slowdown > 0.0 {
            now += (looked - before).as_secs_f64() / slowdown;
        } else if let Some(next) = next {
            now = next.max(now);
        }
        drive.advance(now, &mut done);
        match message {
            Ok(Message::Request(request, answer)) if slowdown > 0.0 => drive.submit(request, answer),
            Ok(Message::Request(_, answer)) => answer(),
            Ok(Message::Count(sender)) => drop(sender.send(drive.counters)),
            Ok(Message::Slowdown(wanted)) => slowdown = wanted,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
