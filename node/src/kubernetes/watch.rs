//! Runs one watcher per kind, and starts and stops watchers as periodic discovery finds and loses kinds.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use kube::api::{Api, DynamicObject};
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use kube::{Client, Error};
use metrics::Counter;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::Kind;
use tollgate_runtime::clock;

use super::client::{Pulses, said};
use super::discover::{Found, discover};
use super::mirror::Event;
use super::object::Read;
use crate::config::entry::Held;
use crate::telemetry::kubernetes::{OfKind, OfKubernetes};

const BAD_REQUEST: u16 = 400;
const FORBIDDEN: u16 = 403;
/// The resource version from which a watch started has expired.
const GONE: u16 = 410;

const LOOK: Duration = Duration::from_secs(30);
/// Used instead of `DISCOVERY_INTERVAL` after discovery fails.
const AGAIN: Duration = Duration::from_secs(2);
/// Each watch request is renewed after this many seconds.
const WATCH_S: u32 = 60;
/// Field selector that excludes unrelated Secrets that can be large or numerous, such as Helm releases and tokens.
const NOT_THESE_SECRETS: &str = "type!=helm.sh/release.v1,type!=kubernetes.io/service-account-token,type!=kubernetes.io/dockerconfigjson,type!=bootstrap.kubernetes.io/token";

/// The only kind that selects pods.
const POOL: &str = "InferencePool";

/// An event and the kind that it concerns.
pub(super) type Told = (&'static str, Event);

/// Watches all kinds and sends their events to the session.
#[derive(Clone)]
pub(super) struct Following {
    pub(super) client: Client,
    pub(super) kinds: Arc<[Kind]>,
    pub(super) pulses: Pulses,
    pub(super) metrics: Arc<OfKubernetes>,
    /// The discovered API resource of each kind.
    pub(super) resources: Arc<Mutex<BTreeMap<&'static str, ApiResource>>>,
    pub(super) tell: mpsc::Sender<Told>,
}

struct Running {
    resource: ApiResource,
    task: AbortHandle,
}

impl Following {
    /// Watches every kind until the future is dropped.
    pub(super) async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<&'static str, Running> = BTreeMap::new();
        let mut look = interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A separate task, so that the metric is still updated while the API server hangs.
        tasks.spawn(self.clone().show_ages());
        loop {
            tokio::select! {
                _ = look.tick() => {
                    for (kind, found) in only_needed(discover(&self.client, &self.kinds).await) {
                        if found == Found::Unanswered {
                            look.reset_after(AGAIN);
                        }
                        self.follow(kind.kind, found, (&mut tasks, &mut running)).await;
                    }
                }
                // A watcher ended and logged the reason. The next discovery restarts it.
                Some(_) = tasks.join_next() => running.retain(|_, one| !one.task.is_finished()),
            }
        }
    }

    async fn follow(
        &self,
        kind: &'static str,
        found: Found,
        (tasks, running): (&mut JoinSet<()>, &mut BTreeMap<&'static str, Running>),
    ) {
        match found {
            Found::Unanswered => {}
            Found::Missing => {
                if let Some(old) = running.remove(kind) {
                    old.task.abort();
                }
                let _the_session_is_over = self.tell.send((kind, Event::Missing)).await;
            }
            Found::Installed(resource) => {
                if running.get(kind).is_some_and(|old| old.resource == resource) {
                    return;
                }
                if let Some(old) = running.remove(kind) {
                    old.task.abort();
                }
                let (following, of_kind) = (self.clone(), resource.clone());
                let task = tasks.spawn(async move { following.watch(kind, &of_kind).await });
                let mut resources = self.resources.lock().unwrap_or_else(PoisonError::into_inner);
                resources.insert(kind, resource.clone());
                running.insert(kind, Running { resource, task });
            }
        }
    }

    /// Watches one kind until the session ends.
    async fn watch(&self, kind: &'static str, resource: &ApiResource) {
        let all = watcher::Config::default().timeout(WATCH_S);
        if kind == "Secret" {
            self.watch_with(kind, resource, all.clone().fields(NOT_THESE_SECRETS)).await;
            tracing::info!(kind, "the API server cannot filter by type; watching all Secrets");
        }
        self.watch_with(kind, resource, all).await;
    }

    /// Runs until the session ends or the API server rejects the field selector.
    async fn watch_with(&self, kind: &'static str, resource: &ApiResource, config: watcher::Config) {
        let api = Api::<DynamicObject>::all_with(self.client.clone(), resource);
        let selects = config.field_selector.is_some();
        let mut events = pin!(watcher(api, config).default_backoff());
        let (mut is_failing, mut known) = (false, Known::default());
        while let Some(event) = events.next().await {
            let event = match event {
                Ok(event) => {
                    is_failing = false;
                    read(resource, event, &mut known)
                }
                Err(error) => {
                    let failure = Failure::of(&error);
                    if selects && failure.code == BAD_REQUEST {
                        return;
                    }
                    if !is_failing {
                        tracing::warn!(kind, "Kubernetes watch failed: {}", failure.why);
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
                && self.tell.send((kind, event)).await.is_err()
            {
                return;
            }
        }
    }

    fn count(&self, kind: &str, counter: impl Fn(&OfKind) -> &Counter) {
        if let Some(of_kind) = self.metrics.kinds.get(kind) {
            counter(of_kind).increment(1);
        }
    }

    async fn show_ages(self) {
        let mut second = interval(Duration::from_secs(1));
        loop {
            second.tick().await;
            let resources = self.resources.lock().unwrap_or_else(PoisonError::into_inner).clone();
            for (kind, resource) in &resources {
                let api = Api::<DynamicObject>::all_with(self.client.clone(), resource);
                let age = self.pulses.age(api.resource_url());
                if let (Some(age), Some(of_kind)) = (age, self.metrics.kinds.get(kind)) {
                    of_kind.event_age_s.set(age.as_secs_f64());
                }
            }
        }
    }
}

/// Skips Pods unless the InferencePool CRD is installed, because pods are numerous and change often.
fn only_needed(mut found: Vec<(Kind, Found)>) -> Vec<(Kind, Found)> {
    let has_no_pools = found.iter().any(|(kind, found)| kind.kind == POOL && *found == Found::Missing);
    for (_, found) in found.iter_mut().filter(|(kind, _)| has_no_pools && kind.kind == "Pod") {
        *found = Found::Missing;
    }
    found
}

/// The parsed objects of one kind, cached to avoid parsing unchanged manifests again.
#[derive(Default)]
struct Known {
    now: BTreeMap<ResourceKey, Arc<Held>>,
    /// The objects from before the list in progress.
    before: BTreeMap<ResourceKey, Arc<Held>>,
}

fn read(resource: &ApiResource, event: watcher::Event<DynamicObject>, known: &mut Known) -> Option<Event> {
    let read =
        Read { api_version: &resource.api_version, kind: &resource.kind, at_s: clock::unix_ms() / 1_000 };
    let Known { now, before } = known;
    let mut object = |object: DynamicObject| {
        let value = serde_json::to_value(object).ok()?;
        let object = read.object(value, |key| now.remove(key).or_else(|| before.remove(key)))?;
        now.extend(object.held.as_ref().map(|held| (object.key.clone(), Arc::clone(held))));
        Some(Box::new(object))
    };
    // An object that waits for a finalizer counts as deleted. Terminating pods are marked as not ready instead.
    let ends = |one: &DynamicObject| one.metadata.deletion_timestamp.is_some() && resource.kind != "Pod";
    match event {
        watcher::Event::InitApply(one) if ends(&one) => None,
        watcher::Event::Apply(one) if ends(&one) => {
            let object = object(one)?;
            now.remove(&object.key);
            Some(Event::Deleted(object))
        }
        watcher::Event::Init => {
            *before = std::mem::take(now);
            Some(Event::Init)
        }
        watcher::Event::InitApply(one) => object(one).map(Event::Listed),
        watcher::Event::InitDone => {
            before.clear();
            Some(Event::InitDone)
        }
        watcher::Event::Apply(one) => object(one).map(Event::Applied),
        watcher::Event::Delete(one) => {
            let object = object(one)?;
            now.remove(&object.key);
            Some(Event::Deleted(object))
        }
    }
}

/// The reason a list or watch request failed.
struct Failure {
    /// The HTTP status, or 0 if there was no response.
    code: u16,
    why: String,
}

impl Failure {
    fn of(error: &watcher::Error) -> Self {
        match error {
            watcher::Error::WatchError(status) => Self { code: status.code, why: said(status) },
            watcher::Error::InitialListFailed(Error::Api(status))
            | watcher::Error::WatchStartFailed(Error::Api(status))
            | watcher::Error::WatchFailed(Error::Api(status)) => {
                Self { code: status.code, why: said(status) }
            }
            watcher::Error::InitialListFailed(_)
            | watcher::Error::WatchStartFailed(_)
            | watcher::Error::WatchFailed(_)
            | watcher::Error::NoResourceVersion => Self { code: 0, why: error.to_string() },
        }
    }

    fn counter<'a>(&self, of_kind: &'a OfKind) -> &'a Counter {
        if self.code == GONE { &of_kind.expired } else { &of_kind.errors }
    }
}
