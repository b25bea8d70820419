//! The AWS keys of one credential source: either static, or temporary and refreshed in the background.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tollgate_crds::{Aws, AwsKeys, AwsSource, Egress};
use tollgate_runtime::clock;

use super::sts;
use super::surroundings::{Found, Surroundings};
use crate::renewal::{Lent, Renewal};

/// One source of AWS keys, shared by all backends that use it.
pub enum Keyring {
    /// Keys from the configuration.
    Given(Arc<AwsKeys>),
    /// Keys that are refreshed periodically.
    Lent(Renewal<Arc<AwsKeys>>),
}

impl Keyring {
    /// Creates the source that the backend's policy specifies.
    pub fn new(aws: &Aws, way: Egress, runtime: &Handle) -> Self {
        let around = Surroundings::of_this_process(&aws.region, way);
        Self::Lent(match &aws.source {
            AwsSource::Keys(keys) => return Self::Given(Arc::new(keys.clone())),
            AwsSource::Surroundings => Renewal::start("AWS default chain".to_owned(), runtime, move || {
                let around = around.clone();
                async move { lent(around.find().await?) }
            }),
            AwsSource::Federated(federation) => {
                let federation = Arc::new((**federation).clone());
                Renewal::start(federation.role_arn.clone(), runtime, move || {
                    let (around, federation) = (around.clone(), Arc::clone(&federation));
                    async move { lent(sts::federated(&around, &federation).await?) }
                })
            }
        })
    }

    /// Returns keys that are currently valid.
    pub async fn keys(&self) -> Result<Arc<AwsKeys>, String> {
        match self {
            Self::Given(keys) => Ok(Arc::clone(keys)),
            Self::Lent(keys) => keys.current().await,
        }
    }
}

fn lent(found: Found) -> Result<Lent<Arc<AwsKeys>>, String> {
    let Found { keys, until_s } = found;
    let life = until_s.map(|until_s| Duration::from_secs(until_s.saturating_sub(clock::unix_ms() / 1_000)));
    if life.is_some_and(|life| life.is_zero()) {
        return Err("the AWS credentials have already expired".to_owned());
    }
    Ok(Lent { value: Arc::new(keys), life })
}
