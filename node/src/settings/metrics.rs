//! The arguments of `tollgate run` that shape its metrics.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use tollgate_telemetry::extra_labels::IdentityLabel;
use tollgate_telemetry::metric_names::MetricNames;

#[derive(Debug, Args)]
pub(crate) struct MetricArgs {
    /// Whose names to export for the histograms that Envoy AI Gateway names differently.
    #[arg(long, value_name = "SET", default_value = "both", value_parser = names())]
    pub(crate) metric_names: MetricNames,

    /// Labels to add to request metrics.
    #[arg(long, value_name = "LABEL", value_delimiter = ',', value_parser = labels())]
    pub(crate) metric_labels: Vec<IdentityLabel>,
}

fn names() -> impl TypedValueParser<Value = MetricNames> {
    PossibleValuesParser::new(["both", "tollgate", "envoy"]).map(|name| match &*name {
        "tollgate" => MetricNames::Tollgate,
        "envoy" => MetricNames::Envoy,
        _ => MetricNames::Both,
    })
}

fn labels() -> impl TypedValueParser<Value = IdentityLabel> {
    PossibleValuesParser::new(["team", "consumer"])
        .map(|name| if name == "team" { IdentityLabel::Team } else { IdentityLabel::Consumer })
}
