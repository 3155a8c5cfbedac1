//! Checks every order of events in a [`Cluster`] with a bounded number of faults. The number of other events is not
//! bounded: the search ends when it finds no new state.

use crate::cluster::Cluster;
use crate::events::Event;
use ownership::State;
use stateright::{Checker, Model, Property};

struct Failures {
    size: usize,
    faults: u8,
    events: Vec<Event>,
}

impl Failures {
    /// Whether nothing but a further fault can happen: all is repaired, and both parties have hung up.
    fn is_at_rest(&self, cluster: &Cluster) -> bool {
        let is_enabled =
            |index| self.events.iter().any(|event| !event.is_fault() && cluster.after(index, *event).is_some());
        cluster.parties.iter().all(|party| party.has_left) && !(0..self.size).any(is_enabled)
    }
}

fn has_state(cluster: &Cluster, state: State) -> bool {
    cluster.nodes.iter().any(|node| node.call == state)
}

impl Model for Failures {
    type State = Cluster;
    type Action = (usize, Event);

    fn init_states(&self) -> Vec<Cluster> {
        let mut clusters = vec![Cluster::new(self.size, self.faults, false)];
        if self.size > 2 {
            clusters.push(Cluster::new(self.size, self.faults, true));
        }
        clusters
    }

    fn actions(&self, _: &Cluster, actions: &mut Vec<Self::Action>) {
        for index in 0..self.size {
            actions.extend(self.events.iter().map(|event| (index, *event)));
        }
    }

    fn next_state(&self, cluster: &Cluster, (index, event): Self::Action) -> Option<Cluster> {
        cluster.after(index, event)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always("at most one final CDR", |_, cluster| cluster.final_cdrs <= 1),
            Property::<Self>::always("a final CDR in the end", |model, cluster| {
                cluster.final_cdrs > 0 || !model.is_at_rest(cluster)
            }),
            Property::<Self>::always("nothing is left in the end", |model, cluster| {
                let is_idle = |state| matches!(state, State::Absent | State::Finished);
                cluster.nodes.iter().all(|node| is_idle(node.call) && is_idle(node.teardown))
                    || !model.is_at_rest(cluster)
            }),
            Property::<Self>::always("no working call is ended", |_, cluster| !cluster.has_cut_working_call),
            Property::<Self>::sometimes("a call moves", |_, cluster| cluster.serving_node == Some(1)),
        ];
        if self.faults > 1 {
            properties.extend([
                Property::<Self>::sometimes("a call is given back", |_, cluster| has_state(cluster, State::GivenBack)),
                Property::<Self>::sometimes("a drain keeps a call", |_, cluster| has_state(cluster, State::Kept)),
                Property::<Self>::sometimes("a drained call returns", |_, cluster| has_state(cluster, State::Pinned)),
            ]);
        }
        properties
    }
}

#[allow(clippy::print_stdout, reason = "the documented figures come from here")]
fn check(size: usize, faults: u8) {
    let checker = Failures { size, faults, events: Event::list(size) }.checker().spawn_bfs().join();
    println!(
        "{size} nodes, {faults} faults: {} states, up to {} events",
        checker.unique_state_count(),
        checker.max_depth()
    );
    let mut counterexamples = Vec::new();
    for property in checker.model().properties().iter().filter(|it| it.expectation == stateright::Expectation::Always) {
        if let Some(path) = checker.discovery(property.name) {
            counterexamples.push(format!("{} fails after {:?}", property.name, path.into_actions()));
        }
    }
    assert!(counterexamples.is_empty(), "{}", counterexamples.join("\n"));
    checker.assert_properties();
}

#[test]
fn two_nodes_with_two_faults() {
    check(2, 2);
}

#[test]
fn three_nodes_with_one_fault() {
    check(3, 1);
}

#[test]
#[ignore = "takes a minute"]
fn three_nodes_with_two_faults() {
    check(3, 2);
}
