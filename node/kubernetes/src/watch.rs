//! Runs one watcher per kind, and starts and stops watchers as periodic discovery finds and loses kinds.
//!
//! In this module, a watcher is kube's list-and-watch stream for one kind.
//!
//! The *session* is the task that receives the events of all kinds.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use kube::Error;
use kube::api::{Api, DynamicObject};
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use metrics::Counter;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::StoredResource;
use tollgate_crds::Kind;
use tollgate_runtime::clock;
use tollgate_telemetry::kubernetes::KindMetrics;

use super::Shared;
use super::client::format_status;
use super::discover::{Discovery, discover};
use super::mirror::Event;
use super::object::ObjectParser;

const BAD_REQUEST: u16 = 400;
const FORBIDDEN: u16 = 403;
/// The resource version from which a watch started has expired.
const GONE: u16 = 410;

const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// Used instead of `DISCOVERY_INTERVAL` after discovery fails.
const DISCOVERY_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Each watch request is renewed after this many seconds.
const WATCH_TIMEOUT_S: u32 = 60;
/// Field selector that excludes unrelated Secrets that can be large or numerous, such as Helm releases and tokens.
const SECRET_SELECTOR: &str = "type!=helm.sh/release.v1,type!=kubernetes.io/service-account-token,\
                               type!=kubernetes.io/dockerconfigjson,type!=bootstrap.kubernetes.io/token";

/// The only kind that selects pods.
const POOL_KIND: &str = "InferencePool";

/// An event and the kind that it concerns.
pub(super) type KindEvent = (&'static str, Event);

/// Watches all kinds and sends their events to the session.
#[derive(Clone)]
pub(super) struct Watchers {
    pub(super) shared: Arc<Shared>,
    pub(super) events: mpsc::Sender<KindEvent>,
}

struct RunningWatcher {
    resource: ApiResource,
    task: AbortHandle,
}

impl Watchers {
    /// Watches every kind until the future is dropped.
    pub(super) async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<&'static str, RunningWatcher> = BTreeMap::new();
        let mut discovery_timer = interval(DISCOVERY_INTERVAL);
        discovery_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A separate task, so that the metric is still updated while the API server hangs.
        tasks.spawn(self.clone().record_event_ages());
        loop {
            tokio::select! {
                _ = discovery_timer.tick() => {
                    let discovered = discover(&self.shared.connection.client, tollgate_crds::kinds()).await;
                    for (kind, found) in skip_unneeded_pods(discovered) {
                        if found == Discovery::Unknown {
                            discovery_timer.reset_after(DISCOVERY_RETRY_DELAY);
                        }
                        self.update_watcher(kind.kind, found, &mut tasks, &mut running).await;
                    }
                }
                // A watcher ended and logged the reason. The next discovery restarts it.
                Some(_) = tasks.join_next() => running.retain(|_, entry| !entry.task.is_finished()),
            }
        }
    }

    async fn update_watcher(
        &self,
        kind: &'static str,
        found: Discovery,
        tasks: &mut JoinSet<()>,
        running: &mut BTreeMap<&'static str, RunningWatcher>,
    ) {
        match found {
            Discovery::Unknown => {}
            Discovery::Missing => {
                if let Some(old) = running.remove(kind) {
                    old.task.abort();
                }
                let _session_ended = self.events.send((kind, Event::Missing)).await;
            }
            Discovery::Installed(resource) => {
                if running.get(kind).is_some_and(|old| old.resource == resource) {
                    return;
                }
                if let Some(old) = running.remove(kind) {
                    old.task.abort();
                }
                let watchers = self.clone();
                let of_kind = resource.clone();
                let task = tasks.spawn(async move { watchers.watch(kind, &of_kind).await });
                let mut resources = self.shared.resources.lock();
                resources.insert(kind, resource.clone());
                running.insert(kind, RunningWatcher { resource, task });
            }
        }
    }

    /// Watches one kind until the session ends.
    async fn watch(&self, kind: &'static str, resource: &ApiResource) {
        let all = watcher::Config::default().timeout(WATCH_TIMEOUT_S);
        if kind == "Secret" {
            // This call returns early if the API server rejects the selector.
            self.watch_with(kind, resource, all.clone().fields(SECRET_SELECTOR)).await;
            tracing::info!(kind, "the API server cannot filter by type; watching all Secrets");
        }
        self.watch_with(kind, resource, all).await;
    }

    /// Runs until the session ends or the API server rejects the field selector.
    async fn watch_with(&self, kind: &'static str, resource: &ApiResource, config: watcher::Config) {
        let api = Api::<DynamicObject>::all_with(self.shared.connection.client.clone(), resource);
        let has_selector = config.field_selector.is_some();
        let mut events = pin!(watcher(api, config).default_backoff());
        let mut is_failing = false;
        let mut cache = ParseCache::default();
        while let Some(event) = events.next().await {
            let event = match event {
                Ok(event) => {
                    is_failing = false;
                    convert_event(resource, event, &mut cache)
                }
                Err(error) => {
                    let failure = WatchFailure::from_error(&error);
                    if has_selector && failure.code == BAD_REQUEST {
                        return;
                    }
                    if !is_failing {
                        tracing::warn!(kind, "Kubernetes watch failed: {}", failure.message);
                    }
                    is_failing = true;
                    self.count(kind, |of_kind| failure.counter(of_kind));
                    (failure.code == FORBIDDEN).then_some(Event::Forbidden)
                }
            };
            if let Some(Event::Init) = &event {
                self.count(kind, |of_kind| &of_kind.lists);
            }
            if let Some(event) = event
                && self.events.send((kind, event)).await.is_err()
            {
                return;
            }
        }
    }

    fn count(&self, kind: &str, counter: impl Fn(&KindMetrics) -> &Counter) {
        if let Some(of_kind) = self.shared.metrics.kinds.get(kind) {
            counter(of_kind).increment(1);
        }
    }

    async fn record_event_ages(self) {
        let mut ticker = interval(Duration::from_secs(1));
        loop {
            ticker.tick().await;
            let resources = self.shared.resources.lock().clone();
            for (kind, resource) in &resources {
                let api = Api::<DynamicObject>::all_with(self.shared.connection.client.clone(), resource);
                let age = self.shared.activity.age(api.resource_url());
                if let (Some(age), Some(of_kind)) = (age, self.shared.metrics.kinds.get(kind)) {
                    of_kind.event_age_s.set(age.as_secs_f64());
                }
            }
        }
    }
}

/// Skips Pods unless the InferencePool CRD is installed, because pods are numerous and change often.
fn skip_unneeded_pods(mut found: Vec<(Kind, Discovery)>) -> Vec<(Kind, Discovery)> {
    let has_no_pools =
        found.iter().any(|(kind, found)| kind.kind == POOL_KIND && *found == Discovery::Missing);
    for (_, found) in found.iter_mut().filter(|(kind, _)| has_no_pools && kind.kind == "Pod") {
        *found = Discovery::Missing;
    }
    found
}

/// The parsed objects of one kind, cached to avoid parsing unchanged manifests again.
#[derive(Default)]
struct ParseCache {
    current: BTreeMap<ResourceKey, Arc<StoredResource>>,
    /// The objects from before the list in progress.
    previous: BTreeMap<ResourceKey, Arc<StoredResource>>,
}

/// Parses the object of one of kube's events, and updates the cache. Returns `None` for an event to ignore.
fn convert_event(
    resource: &ApiResource,
    event: watcher::Event<DynamicObject>,
    cache: &mut ParseCache,
) -> Option<Event> {
    let parser = ObjectParser {
        api_version: &resource.api_version,
        kind: &resource.kind,
        at_s: clock::unix_ms() / 1_000,
    };
    let ParseCache { current, previous } = cache;
    // Parses an object. The parser gets the cached version, so that it can reuse it if the manifest is unchanged.
    let mut parse = |item: DynamicObject| {
        let value = serde_json::to_value(item).ok()?;
        let object = parser.parse(value, |key| current.remove(key).or_else(|| previous.remove(key)))?;
        current.extend(object.resource.as_ref().map(|stored| (object.key.clone(), Arc::clone(stored))));
        Some(Box::new(object))
    };
    // An object that waits for a finalizer counts as deleted. Terminating pods are marked as not ready instead.
    let is_terminating =
        |item: &DynamicObject| item.metadata.deletion_timestamp.is_some() && resource.kind != "Pod";
    match event {
        watcher::Event::InitApply(item) if is_terminating(&item) => None,
        watcher::Event::Init => {
            *previous = std::mem::take(current);
            Some(Event::Init)
        }
        watcher::Event::InitApply(item) => parse(item).map(Event::Listed),
        watcher::Event::InitDone => {
            previous.clear();
            Some(Event::InitDone)
        }
        watcher::Event::Apply(item) if !is_terminating(&item) => parse(item).map(Event::Applied),
        watcher::Event::Apply(item) | watcher::Event::Delete(item) => {
            let object = parse(item)?;
            current.remove(&object.key);
            Some(Event::Deleted(object))
        }
    }
}

/// The reason a list or watch request failed.
struct WatchFailure {
    /// The HTTP status, or 0 if there was no response.
    code: u16,
    message: String,
}

impl WatchFailure {
    fn from_error(error: &watcher::Error) -> Self {
        match error {
            watcher::Error::WatchError(status)
            | watcher::Error::InitialListFailed(Error::Api(status))
            | watcher::Error::WatchStartFailed(Error::Api(status))
            | watcher::Error::WatchFailed(Error::Api(status)) => {
                Self { code: status.code, message: format_status(status) }
            }
            watcher::Error::InitialListFailed(_)
            | watcher::Error::WatchStartFailed(_)
            | watcher::Error::WatchFailed(_)
            | watcher::Error::NoResourceVersion => Self { code: 0, message: error.to_string() },
        }
    }

    fn counter<'a>(&self, of_kind: &'a KindMetrics) -> &'a Counter {
        if self.code == GONE { &of_kind.expired } else { &of_kind.errors }
    }
}
