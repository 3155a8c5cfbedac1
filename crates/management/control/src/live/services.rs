//! Starts and stops a node's supervision tree, for the executable and the simulation alike, and declares the control
//! plane's services in it.

use super::{Control, backup, copies, events, fraud, history, outages, publish, settings, traces};
use crate::ControlPlane as _;
use crate::{
    EventStorage, HistoryOptions, HostMonitor, NodeAdmissionSettings, NodeStorageSettings, billing::fees,
    billing::vendors, changes::schedules, invoices, live::balances, mail,
};
use cdr_sinks::{SearchSinkOptions, SinkConfig, Sinks};
use std::io;
use std::sync::Arc;
use supervise::{ServiceGroup, ServiceSpec, Tree};
use switch::Node;

/// The settings of the services that [`switch::NodeOptions`] lacks.
pub struct ServiceOptions<'c> {
    /// The host's resources and checks.
    pub machine: Arc<HostMonitor>,
    /// The storage of the CDR history.
    pub history: HistoryOptions,
    /// The storage of the event log.
    pub events: EventStorage,
    /// The settings that must agree with those of the other nodes.
    pub settings: NodeStorageSettings,
    /// Lets new hosts join through this node.
    pub admission: Option<NodeAdmissionSettings>,
    /// The storage of recordings.
    pub recording: &'c recordings::Config,
    /// The external destinations of CDRs.
    pub sinks: &'c [SinkConfig],
    /// The sink that answers searches and reports instead of the embedded store.
    pub search_sink: Option<&'c str>,
    /// The destination and schedule of complete backups.
    pub backup: Option<&'c backups::Config>,
    /// The storage of SIP traces.
    pub traces: switch::trace::disk::DiskOptions,
}

/// The running services of a node's control plane.
pub struct Services {
    control: Arc<Control>,
    /// These need the other nodes for their last work, and so stop before the call path.
    replicating: ServiceGroup,
    /// These stop after the call path, and so get the CDRs and traces of the calls that it ends.
    local: ServiceGroup,
}

impl Services {
    /// Starts the call path in `tree`, waits until the node is a member of its cluster, and starts the services.
    /// Returns `None` if `cancel` completes during that wait.
    ///
    /// # Errors
    /// As [`Node::start`]; or a store cannot be opened, or the settings of recordings, backups or a sink are invalid.
    /// The errors keep their types, by which the caller decides whether another attempt may succeed.
    pub async fn start_node<E: From<switch::Error> + From<::events::Error> + From<io::Error>>(
        tree: Tree,
        call_path: switch::NodeOptions,
        options: ServiceOptions<'_>,
        cancel: impl Future<Output = ()>,
    ) -> Result<Option<(Node, Self)>, E> {
        let node = tokio::select! {
            biased;
            started = Node::start_in_tree(tree, call_path) => started?,
            () = cancel => return Ok(None),
        };
        let control = Control::new(&node, options.machine, options.history, options.events, options.settings)?;
        let control = &Arc::new(Control { admission: options.admission, ..control });
        control.local.policy.publish_listeners();
        control.local.control.get_or_init(|| Arc::downgrade(control));
        let recordings = control.open_recordings(options.recording, &node.options().data_dir);
        let recordings = recordings.map_err(|(key, what)| io::Error::other(format!("{key}: {what}")))?;
        let voicemail = super::voicemail::services(control, options.recording, &node.options().data_dir);
        let mut replicating = history::services(control, node.options().file_every).map_err(io::Error::other)?;
        replicating.extend(events::services(control));
        replicating.push(super::doctor::monitor::service(control));
        replicating.extend(copies::services(control, &node.options().data_dir));
        let backup = backup::service(control, options.backup);
        replicating.push(backup.map_err(|(key, what)| io::Error::other(format!("{key}: {what}")))?);

        let parts = || Arc::clone(&control.parts);
        let mut local = vec![
            recordings,
            ServiceSpec::new("gauges", Arc::clone(control), |control| async move { publish(&control).await }),
            ServiceSpec::new("schedules", Arc::clone(&control.local), |local| async move {
                schedules::run(&local.parts.tables, &local.policy.clock).await;
            }),
            ServiceSpec::new("fees", Arc::clone(&control.local), |local| async move {
                fees::post(&local.parts.tables, &local.policy.clock).await;
            }),
            ServiceSpec::new("opening_balances", parts(), |parts| async move { balances::open(&parts.tables).await }),
            ServiceSpec::new("low_balances", Arc::clone(control), |control| async move {
                balances::warn(&control.parts.tables, &control).await;
            }),
            ServiceSpec::new("monthly_close", Arc::clone(control), |control| async move {
                invoices::automatic::run(
                    &control.parts.tables,
                    &**control,
                    &control.local.policy.clock,
                    &control.local.unclosed_period,
                )
                .await;
            }),
            ServiceSpec::new("tax_reserves", Arc::clone(control), |control| async move {
                invoices::tax_reserves::run(&control.parts.tables, &**control).await;
            }),
            ServiceSpec::new("mail", Arc::clone(control), |control| async move {
                let control: &Control = &control;
                mail::sender::run(&control.parts.tables, &|message| control.voicemail_audio(message)).await;
            }),
            ServiceSpec::new("vendor_volumes", Arc::clone(control), |control| async move {
                let control: &Control = &control;
                crate::routes::volumes::watch(control, &control.parts.tables).await;
            }),
            ServiceSpec::new("essential_calls", Arc::clone(control), |control| async move {
                control.essential_calls.watch(&control.parts.tables).await;
            }),
            ServiceSpec::new("vendor_credit", parts(), |parts| async move {
                vendors::watch(&parts.tables, &parts.trunks.quality.exhausted).await;
            }),
        ];
        local.extend(voicemail);
        local.extend(fraud::services(control));
        local.push(route_health_service(control, &node.options().data_dir));
        local.push(outages::service(control, &node.options().data_dir));
        local.extend(sinks(control, options.sinks, options.search_sink).map_err(io::Error::other)?);
        local.extend(settings::services(control));
        local.push(traces::service(Arc::clone(&control.local), options.traces));

        let (local, replicating) = (node.tree().start(local).await, node.tree().start(replicating).await);
        Ok(Some((node, Self { control: Arc::clone(control), replicating, local })))
    }

    /// The node's control plane.
    #[must_use]
    pub const fn control(&self) -> &Arc<Control> {
        &self.control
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
fn sinks(control: &Control, sinks: &[SinkConfig], search_sink: Option<&str>) -> Result<Vec<ServiceSpec>, String> {
    let (cluster, own) = (Arc::clone(&control.parts.cluster), control.local.name.clone());
    let members = Box::new(move || {
        let cluster = cluster.replicated_state();
        let writers = cluster.members().values().filter(|member| !member.witness);
        let names: Vec<String> = writers.map(|member| member.name.to_string()).collect();
        if names.is_empty() { vec![own.clone()] } else { names }
    });
    let node = control.local.name.clone();
    let searched = search_sink.map(|sink| SearchSinkOptions { sink: sink.to_owned(), node, members });
    let Sinks { services, store } = Sinks::open(&control.parts.cdr, sinks, searched, &control.eraser())?;
    control.local.own_sinks.get_or_init(|| sinks.to_vec());
    if let Some(store) = store {
        control.external_store.get_or_init(|| store);
    }
    Ok(services)
}

fn route_health_service(control: &Control, data_dir: &std::path::Path) -> ServiceSpec {
    let health = Arc::clone(&control.parts.trunks.quality.health);
    crate::routes::health_file::restore(&health, data_dir);
    ServiceSpec::new("route_health", (health, data_dir.to_owned()), |state| async move {
        let (health, data_dir) = &*state;
        crate::routes::health_file::save_periodically(health, data_dir).await;
    })
}
