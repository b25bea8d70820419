//! Runtime support for a node: clocks, worker threads, tracked tasks, shutdown signals, certificate verification and
//! file limits.

pub mod certificates;
pub mod clock;
pub mod compute;
pub mod files;
pub mod machine;
pub mod stop;
pub mod tasks;
pub mod threads;
pub mod throttle;
pub mod ticks;
pub mod workers;
