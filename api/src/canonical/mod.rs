//! The canonical model of requests, responses and stream events, through which all dialects are translated.
//!
//! Only `Usage` is public.

mod echo;
mod event;
mod image;
mod json;
mod likelihood;
mod own;
mod reply;
mod request;
pub mod usage;

pub(crate) use echo::{Echo, OwnTool, ToolKind};
pub(crate) use event::Event;
pub(crate) use image::{Image, ImageOutput};
pub(crate) use json::{Json, Place};
pub(crate) use likelihood::{Chosen, Likelihoods, Likely};
pub(crate) use own::{Own, OwnKind, Vendor};
pub(crate) use reply::{Block, Reply, Stop, StopReason, ToolsAsked};
pub(crate) use request::{
    Content, Document, Effort, JsonSchema, OutputFormat, Part, Reasoning, ReasoningMode, Request, Role,
    Sampling, Sound, Source, Tier, Tool, ToolChoice, Turn,
};
pub use usage::Usage;
