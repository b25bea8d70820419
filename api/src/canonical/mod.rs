//! The canonical model of requests, responses and stream events, through which all dialects are translated.
//!
//! Only `Usage` is public.

mod event;
mod extension;
mod image;
mod json;
mod logprobs;
mod reply;
mod request;
mod retained;
mod search;

pub(crate) use event::Event;
pub(crate) use extension::{ExtensionKind, Vendor, VendorExtension};
pub(crate) use image::{Image, ImageOutput};
pub(crate) use json::{Json, JsonPath};
pub(crate) use logprobs::{ChosenToken, LogprobsRequest, TokenLogprob};
pub(crate) use reply::{Block, Extras, Reply, Stop, StopReason, ToolsCalled};
pub(crate) use request::{
    Audio, Content, Document, ImageDetail, JsonSchema, OutputFormat, Part, Reasoning, ReasoningMode, Request,
    Role, Sampling, Source, TextConstraint, TextRule, Tier, Tool, ToolChoice, Turn,
};
pub(crate) use retained::{ClientTool, ExpectedCall, Retained, ToolKind};
pub(crate) use search::{Citation, Location, Page, Search, WebSearch};
pub(crate) use tollgate_api_types::canonical::Effort;
pub use tollgate_api_types::canonical::{Usage, usage};
