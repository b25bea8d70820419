//! Compiles Envoy AI Gateway's `llmRequestCosts`. Each cost gives a name (`metadataKey`) to a measure of a request's
//! usage: a token count or a CEL expression. A route's costs override its Gateway's costs with the same key.

use std::sync::Arc;

use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{CostType, LlmRequestCost};
use crate::snapshot::{Cost, Expression, Measure};

/// Compiles the list of costs at `path` in a resource.
pub(super) fn compile(
    loaded: &Loaded,
    path: &str,
    costs: &[LlmRequestCost],
    problems: &mut Vec<Problem>,
) -> Vec<Cost> {
    let mut compiled: Vec<Cost> = Vec::new();
    for (index, cost) in costs.iter().enumerate() {
        let LlmRequestCost { metadata_key, cost_type, cel } = cost;
        let path = format!("{path}[{index}]");
        if compiled.iter().any(|earlier| earlier.metadata_key == *metadata_key) {
            let field = format!("{path}.metadataKey");
            let problem = loaded.ignored(&field, "a unique metadataKey (the first entry applies)");
            problems.push(Problem { value: excerpt(metadata_key), ..problem });
            continue;
        }
        let measure = match cost_type {
            CostType::InputToken => Measure::Input,
            CostType::CachedInputToken => Measure::CachedInput,
            CostType::CacheCreationInputToken => Measure::CacheCreationInput,
            CostType::OutputToken => Measure::Output,
            CostType::TotalToken => Measure::Total,
            CostType::ReasoningToken => Measure::Reasoning,
            CostType::Cel => {
                let text = cel.as_deref().unwrap_or_default();
                match Expression::compile(text) {
                    Ok(expression) => Measure::Cel(Arc::new(expression)),
                    Err(error) => {
                        let expected = format!("a CEL expression that returns an integer ({error})");
                        problems.push(loaded.problem(&format!("{path}.cel"), excerpt(text), expected));
                        continue;
                    }
                }
            }
        };
        if *cost_type != CostType::Cel && cel.is_some() {
            let expected = "no expression (cel is only used with type CEL)";
            problems.push(loaded.ignored(&format!("{path}.cel"), expected));
        }
        compiled.push(Cost { metadata_key: metadata_key.clone(), measure });
    }
    compiled
}

/// Returns the route's costs, plus the Gateway's costs whose keys the route does not define.
pub(super) fn merge(route_costs: &[Cost], gateway_costs: &[Cost]) -> Vec<Cost> {
    let is_other =
        |cost: &&Cost| route_costs.iter().all(|existing| existing.metadata_key != cost.metadata_key);
    route_costs.iter().chain(gateway_costs.iter().filter(is_other)).cloned().collect()
}
