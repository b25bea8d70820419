//! Synchronization primitives: those of `std`, or those of `loom` when model checking.

#[cfg(not(loom))]
pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

#[cfg(loom)]
pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU64, Ordering};

pub use swap::Swap;

#[cfg(not(loom))]
mod swap {
    use std::sync::Arc;

    use arc_swap::ArcSwap;

    /// A shared value that is replaced atomically, while readers keep the version that they loaded.
    #[derive(Debug)]
    pub struct Swap<T>(ArcSwap<T>);

    impl<T> Swap<T> {
        /// Creates a cell that holds `value`.
        pub fn new(value: Arc<T>) -> Self {
            Self(ArcSwap::new(value))
        }

        /// Returns the current value.
        pub fn load(&self) -> Arc<T> {
            self.0.load_full()
        }

        /// Replaces the value.
        pub fn store(&self, value: Arc<T>) {
            self.0.store(value);
        }
    }
}

#[cfg(loom)]
mod swap {
    use std::sync::Arc;

    use loom::sync::Mutex;

    /// A replacement for the model checker, which does not support `arc-swap`.
    #[derive(Debug)]
    pub struct Swap<T>(Mutex<Arc<T>>);

    impl<T> Swap<T> {
        /// Creates a cell that holds `value`.
        pub fn new(value: Arc<T>) -> Self {
            Self(Mutex::new(value))
        }

        /// Returns the current value.
        pub fn load(&self) -> Arc<T> {
            Arc::clone(&self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner))
        }

        /// Replaces the value.
        pub fn store(&self, value: Arc<T>) {
            *self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = value;
        }
    }
}
