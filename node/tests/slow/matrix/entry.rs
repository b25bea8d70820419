//! The rows of the matrix. They are derived from the gateway's own enums, so a new variant there needs a row here.

use tollgate_api::endpoint::Endpoint;
use tollgate_api::objects::routes::Action;
use tollgate_pipeline::call::kind::Kind;
use tollgate_protocols::websocket::Api;

/// A way for a client to make the gateway do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Model(Endpoint),
    Cloud(Sdk),
    ResponsesHandshake,
    ResponsesTurn,
    /// A turn with `generate: false`.
    WarmUp,
    RealtimeHandshake,
    /// `response.create`
    RealtimeResponse,
    /// Audio to which the provider responds by itself.
    RealtimeAudio,
    /// An event that starts no response.
    RealtimeEvent,
    BatchCreation,
    BatchLine(Batch),
    Upload,
    UploadPart,
    ObjectWrite(Write),
    ObjectRead(Read),
    HttpRequest,
    HttpStream,
    TunnelHandshake,
    /// What a client sends after an HTTPRoute's upgrade.
    TunnelBytes,
    McpMessage,
    McpStream,
    ToolCall,
    /// A JSON-RPC batch with one tool call.
    McpBatch,
    ModelList,
    KeyInfo,
    DryRun,
}

/// A path of a cloud provider's SDK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sdk {
    AzureChat,
    AzureForm,
    VertexMessages,
    BedrockInvoke,
    BedrockEmbedding,
    BedrockConverse,
    GeminiEmbedding,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Batch {
    OpenAiFile,
    AnthropicInline,
    GeminiInline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Create,
    Update,
    AddItems,
    Search,
    StartUpload,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Retrieve,
    Items,
    Download,
    List,
    Delete,
    Batch,
    CancelBatch,
}

impl Entry {
    pub(super) fn all() -> Vec<Self> {
        #[rustfmt::skip]
        let kinds = [
            Kind::BatchLine(Endpoint::ChatCompletions), Kind::Realtime, Kind::Http, Kind::McpMessage, Kind::ToolCall,
            Kind::ObjectWrite, Kind::ObjectRead, Kind::NewBatch, Kind::UploadPart, Kind::Lookup,
        ];
        let kinds = Endpoint::ALL.map(Kind::Model).into_iter().chain(kinds);
        let mut all: Vec<Self> = kinds.flat_map(Self::of_kind).collect();
        #[rustfmt::skip]
        let actions = [
            Action::Object, Action::Items, Action::Named, Action::Upload, Action::StartUpload, Action::ContinueUpload,
            Action::Download, Action::List(1), Action::CreateBatch, Action::Batch,
        ];
        all.extend(actions.into_iter().flat_map(Self::of_action));
        all.extend([Api::Responses, Api::Realtime].into_iter().flat_map(Self::of_websocket));
        #[rustfmt::skip]
        all.extend([
            Sdk::AzureChat, Sdk::AzureForm, Sdk::VertexMessages, Sdk::BedrockInvoke, Sdk::BedrockEmbedding,
            Sdk::BedrockConverse, Sdk::GeminiEmbedding,
        ].map(Self::Cloud));
        all.push(Self::DryRun);
        all
    }

    fn of_kind(kind: Kind) -> Vec<Self> {
        match kind {
            Kind::Model(endpoint) => vec![Self::Model(endpoint)],
            Kind::BatchLine(_) => {
                [Batch::OpenAiFile, Batch::AnthropicInline, Batch::GeminiInline].map(Self::BatchLine).into()
            }
            Kind::Http => vec![Self::HttpRequest, Self::HttpStream, Self::TunnelHandshake, Self::TunnelBytes],
            Kind::McpMessage => vec![Self::McpMessage, Self::McpStream],
            Kind::ToolCall => vec![Self::ToolCall, Self::McpBatch],
            Kind::Lookup => vec![Self::ModelList, Self::KeyInfo],
            // It has a column.
            Kind::CacheHit => Vec::new(),
            // These have their rows by WebSocket API and by action.
            Kind::Realtime | Kind::ObjectWrite | Kind::ObjectRead | Kind::NewBatch | Kind::UploadPart => {
                Vec::new()
            }
        }
    }

    fn of_action(action: Action) -> Vec<Self> {
        let read = Self::ObjectRead;
        let write = Self::ObjectWrite;
        match action {
            Action::Object => vec![write(Write::Search), read(Read::Retrieve), read(Read::Delete)],
            Action::Items => vec![write(Write::AddItems), read(Read::Items)],
            Action::Named => vec![write(Write::Create), write(Write::Update)],
            Action::Upload => vec![Self::Upload],
            Action::StartUpload => vec![write(Write::StartUpload)],
            Action::ContinueUpload => vec![Self::UploadPart],
            Action::Download => vec![read(Read::Download)],
            Action::List(_) => vec![read(Read::List)],
            Action::CreateBatch => vec![Self::BatchCreation],
            Action::Batch => vec![read(Read::Batch), read(Read::CancelBatch)],
        }
    }

    fn of_websocket(api: Api) -> Vec<Self> {
        match api {
            Api::Responses => vec![Self::ResponsesHandshake, Self::ResponsesTurn, Self::WarmUp],
            Api::Realtime => {
                vec![
                    Self::RealtimeHandshake,
                    Self::RealtimeResponse,
                    Self::RealtimeAudio,
                    Self::RealtimeEvent,
                ]
            }
        }
    }
}
