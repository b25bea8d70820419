//! The table of RPC handlers. Other modules register their handlers here, so the transport does not depend on them.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::Mutex;

use super::Method;
use super::progress::Progress;
use super::refusal::Refusal;

/// The calling node, authenticated by its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The caller's node id.
    pub node: u64,
}

/// Returns whether a node is still a member of the cluster.
pub type MembershipCheck = Arc<dyn Fn(u64) -> bool + Send + Sync>;
/// The future that a handler returns.
pub type HandlerFuture<T> = Pin<Box<dyn Future<Output = Result<T, Refusal>> + Send>>;
/// A stream of messages that ends after the first refusal.
pub type Messages<T = Bytes> = Pin<Box<dyn Stream<Item = Result<T, Refusal>> + Send>>;

pub(crate) type UnaryHandler = Arc<dyn Fn(Caller, Bytes) -> HandlerFuture<Bytes> + Send + Sync>;
pub(crate) type StreamingHandler = Arc<dyn Fn(Caller, Messages) -> HandlerFuture<Messages> + Send + Sync>;

/// The handler of one RPC method.
#[derive(Clone)]
pub(crate) enum Handler {
    /// One request and one response.
    Unary(UnaryHandler),
    /// A bidirectional stream.
    Streaming(StreamingHandler),
}

/// The handlers by method. A call to a method without a handler is refused.
#[derive(Clone, Default)]
pub struct Handlers {
    by_method: BTreeMap<Method, Handler>,
    groups: GroupHandlers,
    /// Where the server records the progress of incoming log entries. See `Peers::replication`.
    pub(crate) replication: Progress,
}

/// The handlers of regional groups, which are added and removed while the server runs. Clones share the table.
pub(crate) type GroupHandlers = Arc<Mutex<BTreeMap<u32, Handlers>>>;

impl Handlers {
    /// Registers a unary handler.
    pub(crate) fn unary<F, L>(&mut self, method: Method, handler: F)
    where
        F: Fn(Caller, Bytes) -> L + Send + Sync + 'static,
        L: Future<Output = Result<Bytes, Refusal>> + Send + 'static,
    {
        let boxed = move |caller, message| Box::pin(handler(caller, message)) as HandlerFuture<Bytes>;
        self.by_method.insert(method, Handler::Unary(Arc::new(boxed)));
    }

    /// Registers a bidirectional streaming handler.
    pub(crate) fn streaming<F, L>(&mut self, method: Method, handler: F)
    where
        F: Fn(Caller, Messages) -> L + Send + Sync + 'static,
        L: Future<Output = Result<Messages, Refusal>> + Send + 'static,
    {
        let boxed = move |caller, messages| Box::pin(handler(caller, messages)) as HandlerFuture<Messages>;
        self.by_method.insert(method, Handler::Streaming(Arc::new(boxed)));
    }

    /// Like `unary`, and passes a clone of `state` to each call.
    pub(crate) fn unary_with<S, F, L>(&mut self, method: Method, state: S, handler: F)
    where
        S: Clone + Send + Sync + 'static,
        F: Fn(S, Caller, Bytes) -> L + Send + Sync + 'static,
        L: Future<Output = Result<Bytes, Refusal>> + Send + 'static,
    {
        self.unary(method, move |caller, message| handler(state.clone(), caller, message));
    }

    /// Like `streaming`, and passes a clone of `state` to each call.
    pub(crate) fn streaming_with<S, F, L>(&mut self, method: Method, state: S, handler: F)
    where
        S: Clone + Send + Sync + 'static,
        F: Fn(S, Caller, Messages) -> L + Send + Sync + 'static,
        L: Future<Output = Result<Messages, Refusal>> + Send + 'static,
    {
        self.streaming(method, move |caller, messages| handler(state.clone(), caller, messages));
    }

    pub(crate) const fn groups(&self) -> &GroupHandlers {
        &self.groups
    }

    pub(crate) fn get(&self, method: Method) -> Option<&Handler> {
        self.by_method.get(&method)
    }
}
