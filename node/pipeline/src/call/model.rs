//! The model of a call. It is read once, when the call enters the driver.
//!
//! Steps may replace the body, which still has the name that the client wrote. They only borrow the call, so they
//! cannot use [`Call::read_model`] to read that name again.

use http::HeaderValue;
use smol_str::SmolStr;
use tollgate_api::error::Malformed;
use tollgate_crds::Consumer;

use super::kind::Kind;
use super::{Call, MAX_MODEL_BYTES, MODEL_HEADER};
use crate::refusal::Refusal;

/// The model by which a call is routed, authorized, guarded and charged. It is empty if the call names none.
#[derive(Clone, Debug, Default)]
pub struct Model {
    name: SmolStr,
    /// The name that the client wrote, if it is an alias for `name`.
    alias: Option<SmolStr>,
}

impl Model {
    /// The name, after the consumer's aliases.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name that the client wrote.
    pub fn written(&self) -> &str {
        self.alias.as_deref().unwrap_or(&self.name)
    }
}

impl Call {
    /// Takes the model from the body of a call to a model, and copies it into [`MODEL_HEADER`] for routing.
    pub(crate) fn read_model(mut self) -> Result<Self, Refusal> {
        if self.kind.endpoint().is_some() {
            self.set_model(Model { name: SmolStr::new(&self.peek.written_model), alias: None })?;
        }
        Ok(self)
    }

    /// Starts again with the model that an external processor has chosen. It may be an alias.
    pub(crate) fn choose_model(&mut self, name: &str) -> Result<(), Refusal> {
        self.set_model(Model { name: SmolStr::new(name), alias: None })
    }

    /// If the call's model is one of the consumer's aliases, replaces it with the real model. Returns whether it did.
    pub(crate) fn resolve_alias(&mut self, consumer: &Consumer) -> Result<bool, Refusal> {
        let Some(target) = self.alias_target(consumer) else { return Ok(false) };
        self.set_model(Model { name: SmolStr::new(target), alias: Some(self.model.name.clone()) })?;
        Ok(true)
    }

    /// The model that the call's model stands for, if that is one of the consumer's aliases. An alias is resolved only
    /// once, and only for a call to a model.
    pub(crate) fn alias_target<'c>(&self, consumer: &'c Consumer) -> Option<&'c String> {
        if self.kind.endpoint().is_none() || self.model.alias.is_some() {
            return None;
        }
        consumer.model_aliases.get(self.model.name())
    }

    /// Turns an MCP message into a call of `tool`. Budgets and prices match a tool's name as they match a model's.
    pub(crate) fn select_tool(&mut self, tool: &str) {
        self.kind = Kind::ToolCall;
        self.model = Model { name: SmolStr::new(tool), alias: None };
    }

    fn set_model(&mut self, model: Model) -> Result<(), Refusal> {
        check_name(&model.name)?;
        let value = HeaderValue::from_bytes(model.name.as_bytes()).map_err(|_| unknown(&model.name))?;
        self.headers.insert(MODEL_HEADER, value);
        self.model = model;
        Ok(())
    }
}

/// Fails if a name is too long, or has a character that no header can hold.
pub(super) fn check_name(model: &str) -> Result<(), Refusal> {
    if model.len() > MAX_MODEL_BYTES {
        let message = format!("`model` has {} bytes; the limit is {MAX_MODEL_BYTES}", model.len());
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }
    if model.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        return Err(unknown(model));
    }
    Ok(())
}

fn unknown(model: &str) -> Refusal {
    Refusal::UnknownModel { model: model.escape_default().to_string() }
}
