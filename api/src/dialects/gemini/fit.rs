//! Fits an untranslated Gemini request to its model, by the rules in [`super::models`].

use super::models;
use crate::dialects::fitting::Fitting;
use crate::peek::gemini::{CONFIG, Spellings};

const PENALTIES: [Spellings; 2] =
    [["frequencyPenalty", "frequency_penalty"], ["presencePenalty", "presence_penalty"]];

/// Removes the penalties, in both spellings, if the model rejects them.
pub(crate) fn generate_content(body: &mut Fitting<'_>, model: &str) {
    if models::accepts_penalties(model) {
        return;
    }
    for config in CONFIG {
        for [camel_case, snake_case] in PENALTIES {
            body.remove(&[config, camel_case], snake_case);
            body.remove(&[config, snake_case], snake_case);
        }
    }
}
