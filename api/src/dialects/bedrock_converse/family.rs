//! Groups Bedrock's models by vendor. Converse serves them all, but the vendor-specific request fields that a model
//! accepts depend on its family.

use crate::model_rules::{self, CachePoints, ModelRules};

/// A group of models that accept the same request fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    /// Anthropic models.
    Claude,
    /// Amazon models.
    Nova,
    /// OpenAI models.
    OpenAi,
    /// Models of any other vendor.
    Other,
    /// An application inference profile or an imported model, whose ID does not name the vendor. Anthropic fields are
    /// passed on, because only a client that knows the model would send them.
    Unknown,
}

impl Family {
    /// The family that the model's rules name. Without one, the ID decides between `Unknown` and `Other`: an ID that
    /// names a vendor has a dot, as in `vendor.model-version`, also after a region prefix or at the end of an ARN.
    pub(super) fn of(rules: &ModelRules, model: &str) -> Self {
        match rules.family {
            Some(model_rules::Family::Claude) => Self::Claude,
            Some(model_rules::Family::Nova) => Self::Nova,
            Some(model_rules::Family::OpenAi | model_rules::Family::GptOss) => Self::OpenAi,
            None if !model.contains('.') => Self::Unknown,
            Some(model_rules::Family::Gemini | model_rules::Family::Other) | None => Self::Other,
        }
    }

    /// Whether the models accept Anthropic fields in addition to the Converse fields.
    pub(super) const fn accepts_anthropic_fields(self) -> bool {
        match self {
            Self::Claude | Self::Unknown => true,
            Self::Nova | Self::OpenAi | Self::Other => false,
        }
    }

    /// Where a model of this family accepts cache points.
    pub(super) fn cache_points(self, rules: &ModelRules) -> CachePoints {
        let default = if self.accepts_anthropic_fields() {
            CachePoints::MessagesAndTools
        } else {
            CachePoints::Nowhere
        };
        rules.cache_points.unwrap_or(default)
    }
}

#[cfg(test)]
mod tests {
    use super::Family::{self, Claude, Nova, OpenAi, Other, Unknown};
    use crate::endpoint::Schema;
    use crate::model_rules::ModelRules;

    #[test]
    fn detects_family_from_model_id() {
        #[rustfmt::skip]
        let cases = [
            ("anthropic.claude-3-haiku-20240307-v1:0",                           Claude),
            ("amazon.nova-pro-v1:0",                                             Nova),
            ("openai.gpt-oss-120b-1:0",                                          OpenAi),
            ("meta.llama3-3-70b-instruct-v1:0",                                  Other),
            ("arn:aws:bedrock:us-east-1:1:application-inference-profile/a1b2c3", Unknown),
            ("arn:aws:bedrock:us-east-1:1:imported-model/a1b2c3",                Unknown),
        ];
        for (model, family) in cases {
            assert_eq!(
                Family::of(&ModelRules::built_in(Schema::AwsBedrock, model), model),
                family,
                "{model}"
            );
        }
    }
}
