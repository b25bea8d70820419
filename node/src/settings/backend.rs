//! The arguments of `tollgate backend`.

use clap::{ArgGroup, Args, Subcommand};
use tollgate_admin_types::routing::RoutingTarget;

use super::{AdminArgs, FormArgs, QueryArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum BackendCommand {
    /// Show the health of each backend, and of its models and addresses, as one node sees it.
    List(QueryArgs),
    /// Send no new requests to a backend, on all nodes. Running requests finish.
    Disable {
        /// The AIServiceBackend, as NAME or NAMESPACE/NAME. For an InferencePool, inferencepool/NAME.
        backend: String,
        /// Also if a route has no other backend, so that its requests are refused.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Send requests to a disabled backend again.
    Enable {
        /// The backend, as for `backend disable`.
        backend: String,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// List the presets for `backend add`, with their fields. Optional fields are in brackets.
    Presets(QueryArgs),
    /// Test a provider's connection, add it, and serve its models.
    Add(Box<AddBackendArgs>),
    /// Test the address and the credential of a backend or a preset, and list its models.
    Test {
        /// A backend that exists, as NAME or NAMESPACE/NAME.
        #[arg(required_unless_present_any = ["preset", "url"])]
        backend: Option<String>,
        /// The kind of provider, as `backend presets` lists it [default: url, if --url is set].
        #[arg(long, value_name = "NAME")]
        preset: Option<String>,
        #[command(flatten)]
        fields: FieldArgs,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Test a new credential, and replace a backend's credential with it.
    Rotate(Box<RotateBackendArgs>),
    /// Remove a backend with its credential, and take it out of the routes.
    Remove {
        /// The backend, as NAME or NAMESPACE/NAME.
        backend: String,
        #[command(flatten)]
        form: FormArgs,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Show or set the backends that serve a model name: an alias, fallbacks or a canary.
    Route(Box<RouteArgs>),
}

/// Arguments of `tollgate backend add`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("served").required(true).args(["models", "all_models"])))]
pub(crate) struct AddBackendArgs {
    /// The name of the new backend, as NAME or NAMESPACE/NAME.
    pub(crate) backend: String,
    /// The kind of provider, such as openai, azure, bedrock, vertex or url. `backend presets` lists all [default:
    /// url, if --url is set].
    #[arg(long, value_name = "NAME", required_unless_present_any = ["update", "url"])]
    pub(crate) preset: Option<String>,
    #[command(flatten)]
    pub(crate) fields: FieldArgs,
    /// A model to serve. Can be repeated.
    #[arg(long = "model", value_name = "NAME")]
    pub(crate) models: Vec<String>,
    /// Serve all models that the provider lists.
    #[arg(long, conflicts_with = "no_test")]
    pub(crate) all_models: bool,
    /// Change a backend that exists. The models replace its current ones, and omitted fields keep their values.
    #[arg(long)]
    pub(crate) update: bool,
    /// Skip the connection test.
    #[arg(long)]
    pub(crate) no_test: bool,
    #[command(flatten)]
    pub(crate) form: FormArgs,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate backend rotate`.
#[derive(Debug, Args)]
pub(crate) struct RotateBackendArgs {
    /// The backend, as NAME or NAMESPACE/NAME.
    pub(crate) backend: String,
    #[command(flatten)]
    pub(crate) fields: FieldArgs,
    /// Skip the connection test.
    #[arg(long)]
    pub(crate) no_test: bool,
    #[command(flatten)]
    pub(crate) form: FormArgs,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// The values of a preset's fields.
#[derive(Debug, Args)]
pub(crate) struct FieldArgs {
    /// The provider's base URL.
    #[arg(long, value_name = "URL")]
    pub(crate) url: Option<String>,
    /// A field that is not secret, such as region=us-east-1. Can be repeated.
    #[arg(long, value_name = "FIELD=VALUE")]
    pub(crate) set: Vec<String>,
    /// Read a secret from an environment variable. The default field is `api_key`. Can be repeated.
    #[arg(long, value_name = "[FIELD=]VARIABLE")]
    pub(crate) secret_env: Vec<String>,
    /// Read a secret from a file, or from standard input for `-`. The default field is `api_key`. Can be repeated.
    #[arg(long, value_name = "[FIELD=]PATH")]
    pub(crate) secret_file: Vec<String>,
}

/// Arguments of `tollgate backend route`.
#[derive(Debug, Args)]
pub(crate) struct RouteArgs {
    /// The name that clients request. Without --to or --remove, the names that contain it are listed.
    pub(crate) model: Option<String>,
    /// A backend that serves it, as `BACKEND[,model=NAME][,weight=N]`. Several share the requests by weight.
    #[arg(long, value_name = "TARGET", requires = "model", value_parser = routing_target)]
    pub(crate) to: Vec<RoutingTarget>,
    /// A backend to try if the earlier ones fail, written like --to. Can be repeated.
    #[arg(long, value_name = "TARGET", requires = "to", value_parser = routing_target)]
    pub(crate) fallback: Vec<RoutingTarget>,
    /// Stop serving the name.
    #[arg(long, requires = "model", conflicts_with_all = ["to", "fallback"])]
    pub(crate) remove: bool,
    #[command(flatten)]
    pub(crate) form: FormArgs,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

fn routing_target(text: &str) -> Result<RoutingTarget, String> {
    let mut parts = text.split(',');
    let backend = parts.next().unwrap_or_default().to_owned();
    let mut target = RoutingTarget { backend, ..RoutingTarget::default() };
    for part in parts {
        match part.trim().split_once('=') {
            Some(("model", model)) => target.model = Some(model.to_owned()),
            Some(("weight", weight)) => {
                target.weight = Some(weight.parse().map_err(|_| "expected a whole number as the weight")?);
            }
            Some(_) | None => return Err("expected BACKEND[,model=NAME][,weight=N]".to_owned()),
        }
    }
    Ok(target)
}
