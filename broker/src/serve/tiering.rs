//! Gives the node its remote store, its keys, and threads for tiered storage.
//!
//! The threads start on first use and are dedicated, so a hung store or disk blocks no other request.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use node::metadata::image::Image;
use node::tiering::{RemoteStorage, owner_of};
use node::{Node, Partition, TopicObserver};
use object_storage::{Location, Options, RemoteStore};
use storage::disk::encrypted::Entropy;
use tiered_storage::encryption::MasterKeys;
use tiered_storage::{BoxFuture, Keys, Lane, Runtime, Store};
use tokio::runtime::{Builder, Handle};
use uuid::Uuid;
use weir_config::{BrokerConfig, RemoteConfig};
use weir_kafka::live_config::LiveConfig;

use super::ServeError;

/// Time limits for store requests. They are short because the node backs off and retries by itself, and should report
/// an outage soon.
const REQUEST_OPTIONS: Options = Options {
    retry_for: Duration::from_secs(3),
    stall_timeout: Duration::from_secs(15),
};
/// Maximum threads in each runtime. One thread transfers about a gigabyte per second.
const MAX_THREADS: usize = 8;

/// The store and its keys, which are checked before the data directory is opened.
pub(super) struct Tiering {
    remote: RemoteConfig,
    location: Location,
    keys: Option<Arc<dyn Keys>>,
}

/// Applies changed settings.
struct SettingsObserver {
    node: std::sync::Weak<Node>,
    static_config: Arc<BrokerConfig>,
}

struct TieringRuntimes {
    started: Instant,
    /// The runtime for store requests and downloads.
    read: OnceLock<Handle>,
    background: OnceLock<Handle>,
}

impl Tiering {
    /// Returns `None` if tiering is disabled. Does not contact the store, so a broker can start while it is down.
    pub(super) fn open(config: &BrokerConfig) -> Result<Option<Self>, ServeError> {
        let Some(remote) = config.remote.clone() else {
            return Ok(None);
        };
        let location = Location::open(&remote.store, REQUEST_OPTIONS)
            .map_err(|error| ServeError::RemoteStore(error.to_string()))?;
        let mut dirs = std::iter::once(&config.data_dir)
            .chain(&config.secondary_dirs)
            .map(|dir| node::dirs::whole(dir));
        if let Some(folder) = &location.local
            && let Some(dir) = dirs.find(|dir| folder.starts_with(dir) || dir.starts_with(folder))
        {
            let problem = format!(
                "it overlaps the data directory {}: choose a folder outside of it",
                dir.display()
            );
            return Err(ServeError::RemoteStore(problem));
        }
        if let Some(folder) = &location.local {
            super::file_permissions::restrict_remote_store(folder.clone());
        }
        let keys = remote
            .key
            .as_ref()
            .map(weir_config::encryption::read_keys)
            .transpose()?;
        let keys = keys.map(|mut keys| Arc::new(MasterKeys::new(keys.remove(0), keys, Entropy::of_the_system())) as _);
        Ok(Some(Tiering { remote, location, keys }))
    }

    pub(super) fn start(self, node: &Arc<Node>, config: &Arc<BrokerConfig>) -> Arc<dyn TopicObserver> {
        // Create the directory only on first use: later, a missing directory means a missing mount. A hung mount must
        // not block startup.
        if let (Some(folder), Ok(None)) = (self.location.local.clone(), owner_of(&node.image())) {
            tokio::task::spawn_blocking(move || {
                if let Err(error) = std::fs::create_dir_all(&folder) {
                    tracing::warn!(folder = %folder.display(), %error, "cannot create the folder of weir.remote.store");
                }
            });
        }
        let threads = Arc::new(TieringRuntimes {
            started: Instant::now(),
            read: OnceLock::new(),
            background: OnceLock::new(),
        });
        let for_requests = threads.clone();
        let store: Arc<dyn Store> = Arc::new(RemoteStore::new(self.location, move || {
            for_requests.runtime_for(Lane::Read).clone()
        }));
        node.start_tiering(RemoteStorage {
            store,
            runtime: threads,
            keys: self.keys,
            settings: self.remote.settings,
        });
        Arc::new(SettingsObserver {
            node: Arc::downgrade(node),
            static_config: config.clone(),
        })
    }
}

impl TopicObserver for SettingsObserver {
    fn opened(&self, _: &Arc<Partition>) {}

    fn removed(&self, _: &str, _: Uuid) {}

    fn configured(&self, image: &Image) {
        if let (Some(node), Some(remote)) = (self.node.upgrade(), &LiveConfig::of(&self.static_config, image).remote) {
            node.set_remote_settings(remote.settings);
        }
    }
}

impl TieringRuntimes {
    fn runtime_for(&self, lane: Lane) -> &Handle {
        let (handle, name) = match lane {
            Lane::Read => (&self.read, "weir-remote"),
            Lane::Background => (&self.background, "weir-tiering"),
        };
        handle.get_or_init(|| {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            let runtime = Builder::new_multi_thread()
                .worker_threads((cores / 4).clamp(2, MAX_THREADS))
                .enable_all()
                .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
                .thread_name(name)
                .build()
                .expect("cannot start the threads of tiered storage");
            // Leak the runtime, so that shutdown never waits for the store.
            Box::leak(Box::new(runtime)).handle().clone()
        })
    }
}

impl Runtime for TieringRuntimes {
    fn spawn(&self, lane: Lane, task: BoxFuture<()>) {
        self.runtime_for(lane).spawn(task);
    }

    fn sleep(&self, ms: u64) -> BoxFuture<()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn monotonic_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn random(&self) -> u64 {
        rand::random()
    }
}
