//! The implicit subscription of a REFER (RFC 3515 §2.4.4): reports the new call's progress to the transferor by NOTIFY.

use crate::context::Env;
use crate::core::pending::Subscription;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::effect::{Effect, Point};
use sip::Name;

impl Subscription {
    /// Reports a provisional response, unless it repeats the last one.
    pub(crate) fn progress(&mut self, core: &mut Core, env: &Env<'_>, code: u16) {
        if self.notified != code {
            self.notified = code;
            let seconds = env.settings.max_ring.as_secs();
            self.notify(core, env, code, &format!("active;expires={seconds}"));
        }
    }

    /// Reports the final status and terminates the subscription.
    pub(crate) fn finish(self, core: &mut Core, env: &Env<'_>, code: u16) {
        self.notify(core, env, code, "terminated;reason=noresource");
    }

    fn notify(self, core: &mut Core, env: &Env<'_>, code: u16, state: &str) {
        let body = format!("SIP/2.0 {code} {}\r\n", sip::status::reason(code));
        let request = Request::new(env, "NOTIFY", Purpose::Notify, body.as_bytes());
        core.request(env, self.side, Request { content_type: "message/sipfrag;version=2.0", ..request }, |builder| {
            builder.add(Name::Event, format_args!("refer;id={}", self.id));
            builder.add(Name::SubscriptionState, state);
            builder.add(Name::Allow, crate::capabilities::ALLOW);
        });
        // A restored call must use higher CSeq numbers than this request.
        core.out.push_back(Effect::Checkpoint(Point::C4));
    }
}
