//! Whether the caller still waits for a call that another node has begun. A caller that gives up tells only the node that it knows (RFC 3261
//! §9.1), and hears 487 from there at best; where that node dies, the call would ring on for nobody. So the caller is asked now and then
//! within its early dialog, and whoever answers 481 knows the call no more (§12.2.1.2).

use crate::context::Env;
use crate::core::leg::Leg;
use crate::core::transactions::{Client, Purpose};
use crate::core::{Core, Request};
use crate::effect::MediaSide;
use crate::setup::fork;
use clock::Instant;
use sip::{Method, Name};
use std::time::Duration;

/// The first question, once the phone that is called again has had time to ring.
const FIRST: Duration = Duration::from_secs(1);

/// Between two questions. A caller whose CANCEL meets nobody gives its call up after 32 s, and says 481 only then. pjsip goes on knowing a dialog for
/// as long as it remembers a question within it, which are 32 s as well: whoever asked more often would never hear that it has gone.
const EVERY: Duration = Duration::from_secs(35);

/// How long a caller is given to acknowledge an answer before it is asked whether it knows the call: it was sent five times by then.
const UNACKNOWLEDGED: Duration = Duration::from_secs(8);

/// How long it is given before it gets a re-INVITE instead: the answer was sent twice by then.
const ACK_GRACE: Duration = Duration::from_secs(1);

/// Asks the caller.
#[derive(Clone, Debug)]
pub(crate) struct Vigil {
    /// When it is asked next; never where its answers say nothing.
    at: Option<Instant>,
    /// In how many early dialogs of the former node it was asked after it had denied the one that rings now.
    asked: usize,
}

impl Vigil {
    /// An INVITE is out; nothing where this node has had the call from its beginning, and would know.
    pub(crate) fn begin(core: &Core, env: &Env<'_>) -> Option<Box<Self>> {
        (core.takeovers > 0).then(|| Box::new(Self { at: Some(env.now.mono + FIRST), asked: 0 }))
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Asks, if it is time.
    pub(crate) fn on_alarm(&mut self, core: &mut Core, env: &Env<'_>) {
        if self.at.is_none_or(|at| env.now.mono < at) {
            return;
        }
        self.at = Some(env.now.mono + EVERY);
        let is_out = core.tx.clients.iter().any(|client| client.purpose == Purpose::StillWaits && client.is_needed());
        // Of several early dialogs a phone may know the last alone.
        let mut told = (0..core.paths.len()).filter(|path| core.paths[*path].is_told);
        let Some(path) = told.next() else {
            // It does not ring yet.
            self.at = Some(env.now.mono + FIRST);
            return;
        };
        if told.next().is_some() {
            return;
        }
        if is_out {
            return;
        }
        self.asked = 0;
        ask_in(core, env, path);
    }

    /// Takes the answer; whether the caller has gone. A phone may know nothing but the early dialog that it heard of first, so it has to deny
    /// those as well.
    pub(crate) fn has_gone(&mut self, core: &mut Core, env: &Env<'_>, code: u16) -> bool {
        if code != 481 {
            if code >= 200 && self.asked > 0 {
                self.at = None;
            }
            return false;
        }
        let former = former_dialog(core, env, self.asked);
        self.asked += 1;
        match former {
            Some(leg) => {
                ask(core, env, leg);
                false
            }
            None => true,
        }
    }
}

/// Whether a caller that does not acknowledge its answer knows the call at all. The last word of a node that is gone may have been that the
/// callee is busy: then the caller is through with the call, and who answers another node would listen to nobody for half a minute.
/// Or it was an answer, and the caller still sends there. A re-INVITE settles both; where the ACK has to bring the SDP answer
/// none can be sent, and the caller is only asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubt {
    at: Option<Instant>,
    question: Option<u32>,
    is_late_offer: bool,
}

impl Doubt {
    /// The answer has gone out; nothing where this node has had the call from its beginning.
    pub(crate) fn begin(core: &Core, env: &Env<'_>, is_late_offer: bool) -> Option<Box<Self>> {
        let at = Some(env.now.mono + if is_late_offer { UNACKNOWLEDGED } else { ACK_GRACE });
        (core.takeovers > 0).then(|| Box::new(Self { at, question: None, is_late_offer }))
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Asks, if it is time; returns whether the re-INVITE is due instead.
    pub(crate) fn on_alarm(&mut self, core: &mut Core, env: &Env<'_>) -> bool {
        let is_due = self.at.take_if(|at| env.now.mono >= *at).is_some();
        if is_due && self.is_late_offer {
            self.question = ask_in(core, env, 0);
        }
        is_due && !self.is_late_offer
    }

    /// Takes the answer to a request; whether it says that the caller knows no such call.
    pub(crate) fn is_confirmed(&self, client: u32, code: Option<u16>) -> bool {
        self.question == Some(client) && code == Some(481)
    }
}

/// Asks within the caller's dialog of a path.
fn ask_in(core: &mut Core, env: &Env<'_>, path: usize) -> Option<u32> {
    let request = Request {
        path,
        method: Method::Options.token(),
        purpose: Purpose::StillWaits,
        max_forwards: env.settings.max_forwards,
        content_type: "",
        body: b"",
    };
    core.request(env, MediaSide::A, request, |options| Core::sign(env, options, Name::UserAgent))
}

/// One of the early dialogs that a former node has told the caller of, beside that which rings now.
fn former_dialog(core: &Core, env: &Env<'_>, at: usize) -> Option<Leg> {
    let (caller, invite) = (core.caller.as_ref()?, core.invite.as_ref()?);
    let is_ours = |tag: &str| core.paths.iter().any(|path| path.leg(MediaSide::A).dialog.local_tag() == tag);
    let tag = caller.told.iter().filter(|tag| !is_ours(tag)).nth(at)?;
    let dialog = fork::with_caller(core, invite, tag)?;
    Some(Leg::new(dialog, caller.flow, caller.roams, invite, env.locals))
}

fn ask(core: &mut Core, env: &Env<'_>, mut leg: Leg) {
    let number = core.number();
    let flow = leg.flow;
    let mut options =
        leg.dialog.request(Method::Options, core.via(env, &flow, number), None, env.settings.max_forwards);
    Core::sign(env, &mut options, Name::UserAgent);
    let bytes = options.finish();
    let timers = &env.settings.timers;
    let mut client = Client::other(env.now.mono, number, Method::Options, MediaSide::A, flow, bytes.clone(), timers);
    client.purpose = Purpose::StillWaits;
    client.credentials = core.credentials_for(&leg);
    client.outline = client.outline.within();
    core.begin(client, bytes);
}
