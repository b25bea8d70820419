//! Spawns named tasks and tracks them, so that shutdown can wait for all of them.

use std::future::Future;

use tokio::sync::mpsc;

/// Tracks tasks. Each task holds a clone of the sender, so the channel closes when the last task ends.
pub struct Tasks {
    ticket: mpsc::Sender<()>,
    returned: mpsc::Receiver<()>,
}

/// Spawns tasks that shutdown waits for.
#[derive(Clone)]
pub struct Spawner {
    ticket: mpsc::Sender<()>,
}

impl Default for Tasks {
    fn default() -> Self {
        let (ticket, returned) = mpsc::channel(1);
        Self { ticket, returned }
    }
}

impl Tasks {
    /// Returns a handle for spawning tracked tasks.
    pub fn spawner(&self) -> Spawner {
        Spawner { ticket: self.ticket.clone() }
    }

    /// Waits until all tasks have ended and all spawners are dropped.
    pub async fn ended(self) {
        let Self { ticket, mut returned } = self;
        drop(ticket);
        let _nobody_sends = returned.recv().await;
    }
}

impl Spawner {
    /// Spawns a task. A panic is logged and ends only that task.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(&tokio::runtime::Handle::current(), name, task);
    }

    /// Like [`Self::spawn`], but on the runtime of `handle`.
    pub fn spawn_on(
        &self,
        handle: &tokio::runtime::Handle,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let ticket = self.ticket.clone();
        handle.spawn(async move {
            task.await;
            tracing::trace!(name, "task ended");
            drop(ticket);
        });
    }
}
