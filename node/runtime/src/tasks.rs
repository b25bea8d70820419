//! Spawns named tasks and tracks them, so that shutdown can wait for all of them.

use tokio::sync::mpsc;

/// Tracks tasks. Each task holds a clone of the sender, so the channel closes when the last task ends.
pub struct Tasks {
    sender: mpsc::Sender<()>,
    receiver: mpsc::Receiver<()>,
}

/// Spawns tasks that shutdown waits for.
#[derive(Clone)]
pub struct Spawner {
    sender: mpsc::Sender<()>,
}

impl Default for Tasks {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(1);
        Self { sender, receiver }
    }
}

impl Tasks {
    /// Returns a handle for spawning tracked tasks.
    pub fn spawner(&self) -> Spawner {
        Spawner { sender: self.sender.clone() }
    }

    /// Waits until all tasks have ended and all spawners are dropped.
    pub async fn wait_for_all(self) {
        let Self { sender, mut receiver } = self;
        drop(sender);
        let _closed = receiver.recv().await;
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
        let sender = self.sender.clone();
        handle.spawn(async move {
            task.await;
            tracing::trace!(name, "task ended");
            drop(sender);
        });
    }
}
