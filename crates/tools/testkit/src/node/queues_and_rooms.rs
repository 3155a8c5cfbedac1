//! Connects the calls to the real coordinator of queues and rooms. Every agent counts as registered.

use super::Node;
use call::{Call, CallId, Effect, Input};
use coordinator::{PhoneState, VisitVerdictsWithNode};
use primitives::clock::Now;
use schema::Name;

impl Node {
    pub(super) fn coordinate(&mut self, now: Now, effect: &Effect) {
        let Effect::Visit(report) = effect else { return };
        let verdicts = self.coordinator.handle_report(now.mono, self.view.tables(), (1, (**report).clone()), true);
        self.queue_verdicts(now, verdicts);
    }

    pub(super) fn distribute(&mut self, now: Now) {
        let tables = self.view.tables();
        if self.coordinator.expire(now.mono, tables, |_| false) {
            let busy: Vec<Name> = self.calls.iter().flat_map(Call::blf_users).map(|line| line.user).collect();
            let line =
                |user: Name| (user.clone(), if busy.contains(&user) { PhoneState::Busy } else { PhoneState::Idle });
            let lines = self.coordinator.watched(tables).into_iter().map(line).collect();
            let verdicts = self.coordinator.distribute(now.mono, tables, (now.mono, &lines));
            self.queue_verdicts(now, verdicts);
        }
    }

    fn queue_verdicts(&mut self, now: Now, verdicts: VisitVerdictsWithNode) {
        for (_, verdict) in verdicts {
            let call = CallId::parse(verdict.call.as_bytes()).expect("a call ID");
            self.reports.push((now.mono, call, Input::Visit(Box::new(verdict))));
        }
    }
}
