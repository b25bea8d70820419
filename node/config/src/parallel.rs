//! Spreads the parsing of many resources over all cores. It takes most of the time of a start.

use std::num::NonZero;
use std::thread;

/// Fewer items are not worth a thread.
const MIN_ITEMS_PER_THREAD: usize = 10_000;

/// Like `items.iter().map(convert)`.
pub(crate) fn map_in_parallel<T: Sync, U: Send>(items: &[T], convert: impl Fn(&T) -> U + Sync) -> Vec<U> {
    let convert_all = |items: &[T]| items.iter().map(&convert).collect::<Vec<_>>();
    if items.len() < 2 * MIN_ITEMS_PER_THREAD {
        return convert_all(items);
    }
    let per_thread = items.len().div_ceil(thread::available_parallelism().map_or(1, NonZero::get));
    thread::scope(|scope| {
        let threads: Vec<_> = items
            .chunks(per_thread.max(MIN_ITEMS_PER_THREAD))
            .map(|chunk| scope.spawn(|| convert_all(chunk)))
            .collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}
