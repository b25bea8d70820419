//! The kinds of call that the gateway serves, and the table of which processing steps each kind skips. The driver and
//! the steps consult that table through [`Kind::passes`].

use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_crds::{CachedOperation, Candidate};

use crate::state::objects;

/// A backend or API key is *paused*, for example after a rate limit, so that calls avoid it for a while. Pauses are
/// normally recorded per model name. Token counting uses this name, because it has its own rate limits and permissions.
/// <https://docs.anthropic.com/en/docs/build-with-claude/token-counting#pricing-and-rate-limits>
const COUNTING: &str = "token counting";
/// The name under which pauses of the Realtime API are recorded. A key may lack that API and still work for model
/// calls.
pub(crate) const REALTIME: &str = "realtime";

/// What a call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A request to a model API, or a turn of the Responses API over WebSocket.
    Model(Endpoint),
    /// A model request that the response cache answers. It has passed all steps before admission as a `Model`.
    CacheHit,
    /// One request of a batch.
    BatchLine(Endpoint),
    /// The handshake or an event of a Realtime session.
    Realtime,
    /// Any request that an HTTPRoute matches.
    Http,
    /// A request to the endpoint of an MCPRoute.
    McpMessage,
    /// An MCP message that has turned out to start a tool.
    ToolCall,
    /// Uploads, creates, changes or searches a stored object.
    ObjectWrite,
    /// Reads, lists, cancels or deletes stored objects.
    ObjectRead,
    /// Creates a batch.
    NewBatch,
    /// A part of a resumable upload.
    UploadPart,
    /// Asks the gateway itself, for example for the model list.
    Lookup,
}

/// The steps that some kinds of call skip. Routing, external authorization and the memory limit apply to all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The call passes its external processors. It is refused if they cannot get its kind.
    Processors,
    /// The model is checked against `limitedTo`.
    ModelLimit,
    /// The IDs of stored objects are checked and replaced.
    ObjectIds,
    /// The call's content passes its Guardrails.
    Guardrails,
    /// The call's content is stored by its ContentLogs.
    ContentLog,
    /// The call may be answered by the response cache.
    Cache,
    /// The call counts toward `--max-concurrent-requests`.
    Slot,
    /// The call reserves from its budgets, and gets a ledger row.
    Budgets,
    /// The call waits for its turn at the Capacities of its backend.
    Capacity,
}

impl Kind {
    /// The model API whose prices and token estimates apply. A Realtime response is billed like one of the Responses
    /// API.
    pub(crate) const fn endpoint(self) -> Option<Endpoint> {
        match self {
            Self::Model(endpoint) | Self::BatchLine(endpoint) => Some(endpoint),
            Self::Realtime => Some(Endpoint::Responses),
            Self::CacheHit
            | Self::Http
            | Self::McpMessage
            | Self::ToolCall
            | Self::ObjectWrite
            | Self::ObjectRead
            | Self::NewBatch
            | Self::UploadPart
            | Self::Lookup => None,
        }
    }

    /// Whether the candidate has the API. Model calls are translated, so only the Realtime API can be missing.
    pub(crate) fn is_served_by(self, candidate: &Candidate) -> bool {
        self != Self::Realtime || objects::api(&candidate.backend).serves(Dialect::OpenAi)
    }

    /// The name under which a backend's pauses are recorded, if it is not the model's.
    pub(crate) fn health_name(self) -> Option<&'static str> {
        if self == Self::Realtime {
            Some(REALTIME)
        } else if self.endpoint().is_some_and(Endpoint::only_counts) {
            Some(COUNTING)
        } else {
            None
        }
    }

    /// If external processors cannot get this kind of call, its name for the client's error. They can get only one
    /// HTTP request whose body they may replace.
    pub(crate) const fn unprocessable(self) -> Option<&'static str> {
        match self {
            Self::Model(_)
            | Self::CacheHit
            | Self::Http
            | Self::McpMessage
            | Self::ToolCall
            | Self::Lookup => None,
            Self::BatchLine(_) | Self::NewBatch => Some("batches"),
            Self::Realtime => Some("Realtime sessions"),
            Self::ObjectWrite | Self::ObjectRead | Self::UploadPart => Some("files and other stored objects"),
        }
    }

    /// Whether this kind of call goes through `step`.
    pub(crate) const fn passes(self, step: Step) -> bool {
        self.exemption(step).is_none()
    }

    /// The reason why `step` does not apply to this kind, or `None` if it applies. The texts only document the table.
    /// No arm has a wildcard, so a new kind needs a decision for each step.
    #[rustfmt::skip]
    const fn exemption(self, step: Step) -> Option<&'static str> {
        use Kind::{BatchLine, CacheHit, Http, Lookup, McpMessage, Model, NewBatch, ObjectRead, ObjectWrite, Realtime, ToolCall, UploadPart};
        Some(match step {
            Step::Processors => match self {
                Model(_) | CacheHit | BatchLine(_) | Realtime | Http | McpMessage | ObjectWrite | ObjectRead | NewBatch
                | UploadPart => return None,
                ToolCall => "it has passed them as an MCP message",
                Lookup => "it reaches no backend",
            },
            Step::ModelLimit => match self {
                Model(_) | CacheHit | BatchLine(_) | Realtime | Http => return None,
                McpMessage | ToolCall => "each tool is checked under its own name, once its server is known",
                ObjectWrite | ObjectRead | NewBatch | Lookup => "it gets only the rules that serve a model of the caller",
                UploadPart => "the request that started the upload was checked",
            },
            Step::ObjectIds => match self {
                Model(_) | CacheHit => return None,
                BatchLine(_) | ObjectWrite | ObjectRead | NewBatch | UploadPart => "its IDs choose the account, so they are resolved with it",
                Realtime => "only a stored prompt can name objects, and it is resolved on its own",
                Http | McpMessage | ToolCall | Lookup => "it reaches no provider account",
            },
            Step::Guardrails => match self {
                Model(_) | CacheHit | BatchLine(_) | Realtime | Http | McpMessage | ToolCall | ObjectWrite | ObjectRead
                | NewBatch | UploadPart => return None,
                Lookup => "it reaches no backend",
            },
            Step::ContentLog => match self {
                Model(_) | CacheHit | BatchLine(_) | Realtime | ToolCall | ObjectRead => return None,
                NewBatch => "each of its lines is a call",
                ObjectWrite | UploadPart => "a file is no prompt until a call names it",
                Http | McpMessage | Lookup => "it has no prompt",
            },
            Step::Cache => match self {
                Model(endpoint) if CachedOperation::of(endpoint).is_none() => "it is free, makes media, or creates a stored object",
                Model(_) | CacheHit => return None,
                BatchLine(_) | NewBatch => "the provider writes the results of a batch",
                Realtime => "the provider keeps the conversation",
                Http | McpMessage | ToolCall | ObjectWrite | ObjectRead | UploadPart => "it may have effects, or read what changes",
                Lookup => "it reaches no backend",
            },
            Step::Slot => match self {
                Model(_) | CacheHit | Realtime | Http | ToolCall | ObjectWrite | ObjectRead | NewBatch | UploadPart => return None,
                BatchLine(_) => "the request that creates the batch has one",
                McpMessage => "a stream stays open for hours, and streams have a limit of their own",
                Lookup => "it is answered at once",
            },
            Step::Budgets => match self {
                Model(_) | CacheHit | BatchLine(_) | Realtime | Http | ToolCall | ObjectWrite => return None,
                ObjectRead => "a caller must be able to fetch, stop and delete what it has paid for",
                NewBatch => "each of its lines is a call",
                UploadPart => "the request that started the upload was counted",
                McpMessage => "lists and handshakes cost nothing, and a client cannot connect without them",
                Lookup => "it reaches no backend",
            },
            Step::Capacity => match self {
                Model(endpoint) if endpoint.only_counts() => "token counting has rate limits of its own",
                Model(_) | Http => return None,
                BatchLine(_) | NewBatch => "batches have limits of their own, and the provider queues them",
                Realtime => "the provider starts responses by itself, and a live conversation cannot wait",
                CacheHit | ObjectWrite | ObjectRead | UploadPart | McpMessage | ToolCall | Lookup => "it runs no model",
            },
        })
    }
}
