//! The listeners of each core, and the tasks that run next to its shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use model::config::ServeConfig;
use net::{
    Auth, ContextSockets, CoreLinks, CoreListeners, Exposition, Links, ListenerConfig, NodeChanges,
    Operator, ServerTls, Webhooks,
};
use node::ListenerTask;
use runtime::rt;

use crate::archiving::Archiving;
use crate::disk_watch::DiskWatch;
use crate::serve::Audience;

/// How often a core checks whether it may begin to serve.
const SERVING_POLL: Duration = Duration::from_millis(1);

/// The services that the listeners of all cores share.
pub(crate) struct Services {
    pub(crate) tls: Option<ServerTls>,
    pub(crate) auth: Auth,
    pub(crate) exposition: Exposition,
    pub(crate) operator: Operator,
    pub(crate) links: Option<Links>,
    pub(crate) archiving: Option<Archiving>,
    pub(crate) disk_watch: Option<DiskWatch>,
    pub(crate) webhooks: Webhooks,
}

/// The listeners of a configured server. The receiver gets one message for each core: whether it
/// listens. No core serves before the flag is set, since the startup listener must close first.
pub(crate) fn of(
    config: &ServeConfig,
    audience: Audience,
    cores: u32,
    services: Services,
) -> (ListenerTask, Receiver<bool>, Arc<AtomicBool>) {
    let Services { tls, auth, exposition, operator, links, archiving, disk_watch, webhooks } =
        services;
    let cores = usize::try_from(cores).expect("a number of 32 bits");
    let (sender, receiver) = sync_channel(cores);
    let listener_config = ListenerConfig {
        listen: config.listen,
        ops_listen: config.ops_listen,
        tls,
        connections_max: usize::try_from(config.connections_max).expect("a number of 32 bits"),
        idle: Duration::from_millis(config.idle_timeout_ms),
        local_only: audience != Audience::Everyone,
        allowed_origins: config.allowed_origins.clone(),
        drain: Duration::from_millis(config.shutdown_timeout_ms),
        context_sockets: ContextSockets::new(config.contexts.sockets_max),
        contexts: config.contexts.clone(),
        changes: NodeChanges::new(cores),
        auth: auth.clone(),
        exposition,
        operator: Some(operator.clone()),
        webhooks,
    };
    let serving = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&serving);
    let task: ListenerTask = Arc::new(move |gateway| {
        let (listener_config, links, sender) =
            (listener_config.clone(), links.clone(), sender.clone());
        let archiving = archiving.clone();
        let operator = operator.clone();
        let auth = auth.clone();
        let disk_watch = disk_watch.clone().filter(|_| gateway.core() == 0);
        let serving = Arc::clone(&flag);
        Box::pin(async move {
            let opened = open(listener_config, links);
            // The channel has room for every core. The receiver is gone if another core has failed.
            let _ = sender.try_send(opened.is_ok());
            let (listeners, links) = opened?;
            // These tasks run until the core ends.
            if let Some(links) = links {
                links.start(gateway.clone());
            }
            if let Some(archiving) = archiving {
                rt::spawn_local(archiving.run(gateway.clone(), operator, auth));
            }
            if let Some(disk_watch) = disk_watch {
                rt::spawn_local(disk_watch.run(gateway.clone()));
            }
            while !serving.load(Ordering::Acquire) && !gateway.stopping() {
                rt::sleep(SERVING_POLL).await;
            }
            listeners.serve(gateway).await;
            Ok(())
        })
    });
    (task, receiver, serving)
}

fn open(
    config: ListenerConfig,
    links: Option<Links>,
) -> Result<(CoreListeners, Option<CoreLinks>), String> {
    let listeners = CoreListeners::open(config).map_err(|error| error.to_string())?;
    let links = links.map(|links| links.open()).transpose().map_err(|error| error.to_string())?;
    Ok((listeners, links))
}
