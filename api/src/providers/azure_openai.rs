//! Azure OpenAI. Uses OpenAI's format, with the model (deployment) in the path and `api-version` in the query.

use super::{Address, Provider, encoded, openai};
use crate::error::Untranslatable;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "azure.openai",
    // Azure has no tokenize, image variations or moderations endpoint.
    wire: |endpoint| {
        let is_supported =
            |wire: &Wire| !matches!(wire, Wire::Tokenize | Wire::ImageVariations | Wire::Moderations);
        (openai::PROVIDER.wire)(endpoint).filter(is_supported)
    },
    path,
    ..openai::PROVIDER
};

/// The service has no configurable prefix.
fn path(address: &Address<'_>) -> Result<String, Untranslatable> {
    // This endpoint exists only in Azure's undated API.
    if address.wire == Wire::Decisions {
        return Ok(format!("/openai/v1{}", address.wire.path()));
    }
    let version = address.version.filter(|version| !version.is_empty()).ok_or_else(|| {
        Untranslatable::new(
            "a backend with schema AzureOpenAI must set `version`, which is sent as api-version",
        )
    })?;
    let endpoint = address.wire.path();
    let version = encoded(version);
    // These endpoints take the model from the body instead of the path.
    let deployment = if matches!(address.wire, Wire::Responses | Wire::InputTokens | Wire::Compact) {
        String::new()
    } else {
        format!("/deployments/{}", encoded(address.model))
    };
    Ok(format!("/openai{deployment}{endpoint}?api-version={version}"))
}
