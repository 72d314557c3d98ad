//! The message and place of a panic, and panics that cross from the blocking pool into a supervised task.

use std::any::Any;
use std::cell::RefCell;

use tokio::task::JoinError;

thread_local! {
    /// Message and place of this thread's last panic; the payload has no place.
    static LAST_PANIC: RefCell<Option<(String, String)>> = const { RefCell::new(None) };
}

tokio::task_local! {
    /// Set while a supervised task is polled.
    pub(crate) static SUPERVISED: ();
}

/// Logs each panic, and keeps its place for the supervisor. Install it once, at the start of the program.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        let message = message(info.payload());
        let place = info.location().map_or_else(|| "unknown place".to_owned(), ToString::to_string);
        tracing::error!("panic at {place}: {message}");
        LAST_PANIC.with_borrow_mut(|last| *last = Some((message, place)));
    }));
}

/// In a supervised task, continues a panic of [`crate::blocking`] work so that it counts as a failure of the task.
/// Elsewhere it does nothing.
pub fn rethrow(error: JoinError) {
    if error.is_panic() && SUPERVISED.try_with(|()| ()).is_ok() {
        std::panic::resume_unwind(error.into_panic());
    }
}

pub(crate) fn describe(payload: &(dyn Any + Send)) -> String {
    let message = message(payload);
    match LAST_PANIC.with_borrow_mut(Option::take) {
        Some((seen, place)) if seen == message => format!("{message} ({place})"),
        Some(_) | None => message,
    }
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("panic without a message").to_owned()
}
