//! Creates, updates and deletes the Services of Gateways, only while this node is the watcher.
//!
//! The *watcher* is the one node of a Kubernetes cluster that is appointed to watch its API server. `services` decides
//! which changes are needed, and this task sends them.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use kube::Error;
use kube::api::{Api, DeleteParams, Patch, PatchParams};
use tokio::sync::watch;

use super::Shared;
use super::appointment::Appointment;
use super::client::format_status;
use super::report::FIELD_MANAGER;
use super::services::ServiceChange;

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Runs until the sender is dropped. Each list replaces the previous one.
pub(super) async fn run(
    shared: Arc<Shared>,
    appointment: Appointment,
    mut pending: watch::Receiver<Vec<ServiceChange>>,
) {
    loop {
        let changes = pending.borrow_and_update().clone();
        let mut has_failed = false;
        for change in &changes {
            if pending.has_changed().unwrap_or(true) || !appointment.is_current(&shared) {
                break;
            }
            if let Err(error) = write(&shared, change).await {
                let reason =
                    if let Error::Api(status) = &error { format_status(status) } else { error.to_string() };
                tracing::warn!(service = change.name, "cannot write the Service of a Gateway: {reason}");
                has_failed = true;
            }
        }
        tokio::select! {
            result = pending.changed() => if result.is_err() { return },
            () = tokio::time::sleep(RETRY_DELAY), if has_failed => {}
        }
    }
}

async fn write(
    shared: &Shared,
    ServiceChange { namespace, name, manifest }: &ServiceChange,
) -> Result<(), Error> {
    let api: Api<Service> = Api::namespaced(shared.connection.client.clone(), namespace);
    let written = match manifest {
        Some(manifest) => api
            .patch(name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(manifest))
            .await
            .map(drop),
        None => api.delete(name, &DeleteParams::default()).await.map(drop),
    };
    match written {
        Err(Error::Api(status)) if status.code == 404 && manifest.is_none() => Ok(()),
        other => other,
    }
}
