//! The form that creates or changes a Budget.

use serde_json::{Value, json};
use tollgate_admin_types::budgets::BudgetForm;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::limits::Period;
use tollgate_config::entry::ResourceMap;
use tollgate_crds::Snapshot;
use tollgate_ratelimit::money::format_usd;

use super::admin_request::AdminRequest;
use super::forms::{self, Written};
use super::keys::personal_consumer;
use super::limit_budgets::{read_dollars, window_of};
use super::names::{self, Kind};
use super::reply::{Json, JsonResult};

pub(super) async fn set(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let form: BudgetForm = body.json().await?;
    let name = forms::resource_name(None, &names::clean(&form.name));
    let window = match (form.period, &form.rolling) {
        (Some(_), Some(_)) => {
            return Err(ApiError::bad_request("expected either period or rolling, not both"));
        }
        (Some(period), None) => Some(window_of(period)),
        (None, rolling) => rolling.as_ref().map(|duration| json!({"rolling": duration.trim()})),
    };
    let (conditions, warnings) = conditions(&form, &admin.gateway.config.latest().snapshot);

    let write = |resources: &ResourceMap, _: &Snapshot| {
        let stored = resources.get(&forms::key("Budget", &name.namespace, &name.name));
        let mut object = stored.and_then(|stored| stored.entry.written.to_raw_json()).unwrap_or_else(|| {
            let spec = json!({"window": window_of(Period::Month)});
            json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "Budget", "metadata": forms::metadata(&name), "spec": spec})
        });
        let spec = &mut object["spec"];
        if let Some(unit) = &form.unit {
            spec["unit"] = unit.trim().into();
        }
        spec["limit"] = limit(&form, spec)?;
        if let Some(Value::Object(window)) = &window {
            // The same window keeps its other fields, such as the time zone.
            if window.iter().any(|(field, value)| spec["window"].get(field) != Some(value)) {
                spec["window"] = json!(window);
            }
        }
        if let Some(per) = &form.per {
            spec["per"] =
                per.iter().map(|dimension| dimension.trim()).filter(|one| !one.is_empty()).collect();
        }
        for (field, value) in &conditions {
            spec["match"][field] = value.clone();
        }
        Ok(Written { apply: vec![object], delete: Vec::new() })
    };
    let Json(mut result) = forms::submit(&admin, uri.query(), &operator, &write).await?;
    result.change.warnings.extend(warnings);
    Ok(Json(result))
}

/// The limit as a manifest has it. A Budget without a unit counts money.
fn limit(form: &BudgetForm, spec: &Value) -> Result<Value, ApiError> {
    let text = form.limit.to_text();
    if spec.get("unit").is_some_and(|unit| unit != "cost") {
        return Ok(names::clean(&text).into());
    }
    let limit =
        read_dollars("limit", &text)?.ok_or_else(|| ApiError::bad_request("limit: expected an amount"))?;
    Ok(format_usd(limit).into())
}

/// The fields of `match` that the form sets, and the warnings about their spelling.
fn conditions(form: &BudgetForm, snapshot: &Snapshot) -> (Vec<(&'static str, Value)>, Vec<String>) {
    let mut conditions = Vec::new();
    let mut warnings = Vec::new();
    for (field, kind, typed) in [("team", Kind::Team, &form.team), ("user", Kind::User, &form.user)] {
        let Some(typed) = typed else { continue };
        let resolved = names::resolve_in(snapshot, kind, typed);
        warnings.extend(resolved.spelling_warning());
        conditions.push((field, resolved.name.into()));
    }
    if let Some(typed) = &form.consumer {
        let consumer = if typed.contains('@') {
            personal_consumer(&names::resolve_in(snapshot, Kind::User, typed).name, snapshot).to_string()
        } else {
            names::clean(typed)
        };
        conditions.push(("consumer", consumer.into()));
    }
    if let Some(models) = &form.models {
        conditions.push(("models", models.iter().map(|model| names::clean(model)).collect()));
    }
    (conditions, warnings)
}
