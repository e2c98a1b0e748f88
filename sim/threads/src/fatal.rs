//! Stands in for the end of the process, which fails a check.

use std::any::Any;

pub(crate) fn end(why: &str) -> ! {
    panic!("the process ends: {why}");
}

pub(crate) fn panic_message(_panic: &(dyn Any + Send)) -> &str {
    unreachable!("the hook of a check ends the process before a panic is caught");
}
