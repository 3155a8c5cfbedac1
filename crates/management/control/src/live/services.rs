//! Declares the control plane's services, and starts and stops them in a node's supervision tree.

use super::{Control, backup, copies, events, fraud, history, publish, settings, traces};
use crate::{balances, fees, invoices, mail, schedules, vendors};
use cdr_sinks::{SinkConfig, Sinks, StoreOptions};
use std::io;
use std::sync::Arc;
use supervise::{Group, Service};
use switch::Node;

/// The settings of the services that [`switch::Options`] lacks.
pub struct ServiceOptions<'c> {
    /// The storage of recordings.
    pub recording: &'c recordings::Config,
    /// The external destinations of CDRs.
    pub sinks: &'c [SinkConfig],
    /// The sink that answers searches and reports instead of the embedded store.
    pub search_sink: Option<&'c str>,
    /// The destination and schedule of complete backups.
    pub backup: Option<&'c backups::Config>,
    /// The storage of SIP traces.
    pub traces: switch::trace::disk::Options,
}

/// The running services of a node's control plane.
pub struct Services {
    control: Arc<Control>,
    /// These need the other nodes for their last work, and so stop before the call path.
    replicating: Group,
    /// These stop after the call path, and so get the CDRs and traces of the calls that it ends.
    local: Group,
}

impl Services {
    /// Opens the services' storage, and then starts them in the tree of `node`.
    ///
    /// # Errors
    /// The settings of recordings or of a sink are invalid, or the CDR log cannot be written. No service runs then.
    pub async fn start(node: &Node, control: &Arc<Control>, options: ServiceOptions<'_>) -> io::Result<Self> {
        let recordings = control.open_recordings(options.recording, &node.options().data_dir);
        let recordings = recordings.map_err(|(key, what)| io::Error::other(format!("{key}: {what}")))?;
        let mut replicating = history::services(control, node.options().file_every).map_err(io::Error::other)?;
        replicating.extend(events::services(control));
        replicating.extend(copies::services(control, &node.options().data_dir));
        let backup = options.backup.map(|config| backup::service(control, config)).transpose();
        replicating.extend(backup.map_err(|(key, what)| io::Error::other(format!("{key}: {what}")))?);

        let parts = || Arc::clone(&control.parts);
        let mut local = vec![
            recordings,
            Service::new("gauges", parts(), |parts| async move { publish(&parts).await }),
            Service::new("schedules", Arc::clone(&control.local), |local| async move {
                schedules::run(&local.parts.tables, &local.policy.clock).await;
            }),
            Service::new("fees", Arc::clone(&control.local), |local| async move {
                fees::post(&local.parts.tables, &local.policy.clock).await;
            }),
            Service::new("opening_balances", parts(), |parts| async move { balances::open(&parts.tables).await }),
            Service::new("low_balances", Arc::clone(control), |control| async move {
                balances::warn(&control.parts.tables, &control).await;
            }),
            Service::new("monthly_close", Arc::clone(control), |control| async move {
                invoices::monthly::run(&control.parts.tables, &**control, &control.local.policy.clock).await;
            }),
            Service::new("mail", parts(), |parts| async move { mail::sender::run(&parts.tables).await }),
            Service::new("vendor_credit", parts(), |parts| async move {
                vendors::watch(&parts.tables, &parts.trunks.quality.exhausted).await;
            }),
        ];
        local.extend(fraud::services(control));
        local.extend(sinks(control, &options).map_err(io::Error::other)?);
        local.extend(settings::services(control));
        local.push(traces::service(Arc::clone(&control.local), options.traces));

        let (local, replicating) = (node.tree().start(local).await, node.tree().start(replicating).await);
        Ok(Self { control: Arc::clone(control), replicating, local })
    }

    /// Stops the services, and awaits `stop_node` between those that need the cluster and the rest.
    pub async fn stop(self, stop_node: impl Future<Output = ()>) {
        self.control.events().stop().await;
        self.replicating.stop().await;
        stop_node.await;
        self.local.stop().await;
    }
}

/// Opens the CDR sinks, and points searches and reports at the one that `search_sink` names.
fn sinks(control: &Control, options: &ServiceOptions<'_>) -> Result<Vec<Service>, String> {
    let (cluster, own) = (Arc::clone(&control.parts.cluster), control.local.name.clone());
    let members = Box::new(move || {
        let cluster = cluster.replicated();
        let writers = cluster.members().values().filter(|member| !member.witness);
        let names: Vec<String> = writers.map(|member| member.name.to_string()).collect();
        if names.is_empty() { vec![own.clone()] } else { names }
    });
    let node = control.local.name.clone();
    let searched = options.search_sink.map(|sink| StoreOptions { sink: sink.to_owned(), node, members });
    let Sinks { services, store } = Sinks::open(&control.parts.cdr, options.sinks, searched)?;
    if let Some(store) = store {
        control.external_store.get_or_init(|| store);
    }
    Ok(services)
}
