//! A blind transfer that the switch performs itself: the paying account, the offer to the new leg, and the replacement
//! of the transferor.
//!
//! The new party is offered the remaining party's last SDP rather than an offerless INVITE, because every user agent
//! accepts an offer and many gateways refuse to make one. The remaining party then gets the answer in a re-INVITE.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::core::leg::Leg;
use crate::core::onward::Origin;
use crate::core::pending::{Subscription, TransferReinvite, Transferor};
use crate::dialog::bye::ByeReason;
use crate::dialog::{abandoned_invite, ack};
use crate::effect::{Effect, MediaSide, Point, Wanted};
use crate::identity::asserted::{AddressRewrite, CallerDetails, at_host};
use crate::identity::numbers;
use crate::identity::source::Source;
use crate::media::{Handover, Ports};
use crate::records::answered::Connected;
use crate::records::charging::{Callee, Ending, Payer};
use crate::setup::dialling::{Answer, Dialler};
use crate::setup::gate;
use crate::setup::write_invite::{self, Content};
use crate::transfer::onward::{self, Continued};
use crate::transfer::refer::Asked;
use crate::transfer::reinvite;
use bytes::Bytes;
use schema::E164;
use sip::addr::NameAddr;
use sip::sdp::Error;
use sip::{Message, Name};
use std::sync::Arc;
use transcoder::Codec;
use trunk::Failure;
use trunk::caller::Presented;

/// A transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    /// The transferor's side, which will be replaced.
    pub(crate) by: MediaSide,
    /// The transferor as the caller of the new leg, which uses its routing plan, identity and account.
    pub(crate) payer: Box<Caller>,
    /// Set if a local party sends the call onward. `payer` is then the party that had called it.
    continued: Option<Box<Continued>>,
    pub(crate) subscription: Option<Subscription>,
    referred_by: Option<Box<str>>,
    pub(crate) handover: Handover,
}

impl Transfer {
    /// Creates the transfer for a REFER, or returns the status for rejecting it.
    pub(crate) fn new(
        core: &mut Core,
        env: &Env<'_>,
        by: MediaSide,
        asked: &Asked,
        message: &Message,
    ) -> Result<Self, u16> {
        let seed = core.rng.next();
        let handover = core.media.hand_over(by, seed).ok_or(488_u16)?;
        let payer = payer(core, env, by, asked, message).ok_or(403_u16)?;
        let id = message.cseq().map_or(0, |cseq| cseq.number);
        let subscription = asked.subscribes.then(|| Subscription::new(by, id));
        Ok(Self {
            by,
            payer: Box::new(payer),
            continued: None,
            subscription,
            referred_by: asked.referred_by.clone(),
            handover,
        })
    }

    /// Routes and creates the transfer that replaces a local party; `None` if its destination cannot be called.
    pub(crate) fn onward(core: &mut Core, env: &Env<'_>, call: &Connected) -> Option<Self> {
        let (by, payer, continued) = onward::plan(core, env, call)?;
        let seed = core.rng.next();
        Some(Self {
            by,
            payer: Box::new(payer),
            continued: Some(Box::new(continued)),
            subscription: None,
            referred_by: None,
            handover: core.media.hand_over(by, seed)?,
        })
    }

    /// Whether a local party sends the call onward, rather than a party that sent REFER.
    pub(crate) const fn is_onward(&self) -> bool {
        self.continued.is_some()
    }

    /// The ingress fields of the new leg's CDR rows; `None` for those of the caller.
    fn cdr_payer(&self) -> Option<Payer> {
        self.continued.as_ref().map_or_else(|| Some(Payer::of(&self.payer)), |continued| continued.payer.clone())
    }

    /// The ports that the call needs once the new party has joined it.
    fn ports(&self, core: &Core, attempt: &Try) -> Wanted {
        let stays = core.paths.first().map(|path| path.leg(self.by.other()).flow.remote.ip());
        let Some((stays, hop)) = stays.zip(attempt.hops.front()) else { return Wanted::new() };
        let comes = hop.media_peer(stays);
        self.handover.wanted(if self.by == MediaSide::A { [comes, stays] } else { [stays, comes] })
    }

    /// After the transferor has hung up, blocks the new party's early media if it may be encrypted.
    pub(crate) fn await_keys(&self, core: &mut Core) {
        if !self.handover.media.offers_plain(self.by) {
            core.media.block_early_media();
        }
    }

    /// Notifies the transferor of a provisional response.
    pub(crate) fn progress(&mut self, core: &mut Core, env: &Env<'_>, code: u16) {
        if let Some(subscription) = &mut self.subscription {
            subscription.progress(core, env, code);
        }
    }

    /// The media state for an answer to the attempt's INVITE. Parallel phones may each have had a different offer.
    pub(crate) fn offered(&self, core: &mut Core, env: &Env<'_>, attempt: &Try) -> Handover {
        let mut handover = self.handover.clone();
        attempt.secure_hop(env, &mut handover.media, self.by);
        if let Some(offer) = core.offered(attempt.client).filter(|_| handover.media.is_secured()) {
            handover.media.recall(self.by, &offer);
        }
        handover
    }

    /// Replaces the transferor with the new party, which has answered. On error the call is unchanged, and the new leg
    /// gets ACK and BYE.
    pub(crate) fn join(
        &self,
        core: &mut Core,
        env: &Env<'_>,
        call: &mut Connected,
        answer: &Answer<Self>,
    ) -> Result<(), Error> {
        let (attempt, message) = (&*answer.attempt, &*answer.message);
        let handover = answer.dialler.offered(core, env, attempt);
        let stays = self.by.other();
        let sent_sdp = if self.is_onward() && core.reinvite.is_none() { core.media.last(stays) } else { None };
        let former_codec = sent_sdp.as_ref().and_then(|_| core.media.codec_of(stays));
        let path = core.paths.swap_remove(answer.path);
        let answer = Some(path.leg(self.by).clone()).zip(message.sdp().or(path.early));
        core.paths.truncate(1);
        let old = core.take_place(env, &handover, (attempt.client, message), answer, self.subscription)?;
        core.count_end(&call.end_of(self.by, env), &old, self.by, call);
        *call = Connected::join(core, env, attempt, (&self.payer.source, self.cdr_payer()), Some((&*call, self.by)));
        // The CDR comes first, because a callee without an ACK hangs up by itself if this node fails.
        ack::acknowledge(core, env, attempt.client, 0, b"");
        if self.is_onward() || attempt.plan.target.is_local_party() {
            let origin =
                self.continued.clone().map_or_else(|| Origin::of(env, &self.payer, None), |continued| continued.origin);
            onward::begin(core, env, self.by, attempt, origin);
        }
        let keeps_audio = |core: &Core| sent_sdp.clone().is_some_and(|sdp| core.media.keeps_audio(stays, sdp));
        let may_be_rejected = keeps_audio(core);
        // Some phones accept a change from G.722 but then lose their audio, and transcoding it is cheap.
        let is_transcoded = !may_be_rejected
            && former_codec == Some(Codec::G722)
            && core.media.keep_codec(&mut core.out, env, stays, Codec::G722).is_some();
        if is_transcoded && keeps_audio(core) {
            return Ok(());
        }
        core.reinvite =
            Some(TransferReinvite { may_be_rejected, former_codec, ..TransferReinvite::new(stays, env.now.mono) });
        reinvite::on_timer(core, env);
        Ok(())
    }
}

impl Dialler for Transfer {
    fn payer(&self) -> Option<&Caller> {
        Some(&self.payer)
    }

    fn prepare(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Option<Wanted> {
        write_invite::prepare_for(core, env, &self.payer, self.by, attempt);
        let seed = core.rng.next();
        if let Some(handover) = core.media.hand_over(self.by, seed) {
            self.handover.renew(handover);
        }
        let stays = core.party(self.by.other());
        let stays = stays.as_ref().and_then(Source::trunk);
        let dialled = E164::dialled(&self.payer.called);
        write_invite::prepare_media(core, env, dialled, attempt, Some(&mut self.handover));
        if self.is_onward() && core.media.has_only_answered(self.by.other()) {
            // Its other codecs are unknown, so the destination need not share the one that it chose for the menu.
            self.handover.media.allow_transcoding(env);
        }
        (write_invite::is_relayed(stays, attempt) && !core.resources.is_anchored()).then(|| self.ports(core, attempt))
    }

    fn anchor(&mut self, _: &mut Core, ports: Ports) {
        self.handover.media.anchor(ports);
    }

    fn invite(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Result<(), Failure> {
        attempt.secure_hop(env, &mut self.handover.media, self.by);
        if attempt.unfit(env, self.handover.media.is_secured()).is_some() {
            return Err(Failure::Unfit);
        }
        let offer = self.handover.offer().map_err(|error| write_invite::failure_of(&error))?;
        if core.paths.first().is_some_and(|path| path.leg(self.by).gone) {
            core.media.make_way(self.by);
            self.await_keys(core);
        }
        let call = self.continued.as_ref().map(|continued| &continued.origin);
        let name = call.map_or("", |call| &call.name);
        let details = CallerDetails {
            from: name,
            asserted: if self.payer.hidden { "" } else { name },
            ..CallerDetails::default()
        };
        let content = Content {
            side: self.by,
            forwards: call.map_or(env.settings.max_forwards, |call| call.forwards),
            content_type: "application/sdp",
            body: &offer,
        };
        let target = attempt.plan.target.clone();
        write_invite::send(core, env, &self.payer, &details, attempt, &content, |builder, host| {
            let referred_by = self.referred_by.as_deref().and_then(NameAddr::parse);
            let from = numbers::notation(env, &self.payer.source);
            let address_rewrite = AddressRewrite { host, from, to: env.view.notation(target.as_origin()) };
            if let Some(referred_by) = referred_by.and_then(|by| at_host(&by, &address_rewrite)) {
                builder.add(Name::ReferredBy, referred_by);
            }
        })
    }

    fn close_row(&self, core: &mut Core, env: &Env<'_>, attempt: &Try, ending: &Ending) {
        let callee = Callee::paid_by(attempt, self.cdr_payer()).unanswered(core, env, Some(attempt));
        // Checkpoint first, so that this row's attempt number is never reused.
        core.out.push_back(Effect::Checkpoint(Point::C4));
        core.close_row(env, &callee, ending);
    }
}

/// Builds the `Caller` for the new leg of a transfer from the transferor, which pays for that leg. The caller ID is the
/// remaining party's number, if the transferor's policy allows it.
fn payer(core: &Core, env: &Env<'_>, by: MediaSide, asked: &Asked, message: &Message) -> Option<Caller> {
    let source = core.party(by)?;
    let caller = core.caller.as_ref()?;
    let stays = core.paths.first()?.leg(by.other());
    let hidden = stays.attempt == 0 && caller.hidden;
    let shown = number_of(core, env, by.other())?;
    let party = core.party(by.other());
    let notation = party.as_ref().map(|party| numbers::notation(env, party)).unwrap_or_default();
    let presented = Presented { from: &shown, asserted: None, privacy: hidden, notation };
    let mut identity = trunk::caller::of_origin(env.view, numbers::origin(&source), &presented);
    // The extension is the transferor's, so do not present it.
    identity.extension = None;
    Some(Caller {
        called: gate::target(env, &source, &asked.number).unwrap_or_default().into(),
        source,
        flow: stays.flow,
        started: env.now.wall,
        caller_in: shown.into(),
        called_in: asked.number.as_str().into(),
        identity,
        lrn: Arc::default(),
        is_late_offer: false,
        stir: None,
        findings: None,
        call_id: message.call_id().into(),
        emergency: false,
        hidden,
        ..Caller::clone(caller)
    })
}

/// The phone number of the party on `side`, as the other party knows it.
pub(crate) fn number_of(core: &Core, env: &Env<'_>, side: MediaSide) -> Option<String> {
    let leg = core.paths.first()?.leg(side);
    if leg.attempt == 0 { Some(core.caller.as_ref()?.caller_in.to_string()) } else { called_number(core, env, leg) }
}

/// A called party's number, converted back from the notation in its dialog's remote address.
fn called_number(core: &Core, env: &Env<'_>, leg: &Leg) -> Option<String> {
    let to = sip::addr::NameAddr::parse(leg.dialog.remote())?;
    let number = to.parsed_uri()?.number()?;
    let target = core.resources.acquired_target(leg.attempt);
    let prefix = target.and_then(|target| Some(&*target.trunk()?.egress.as_ref()?.tech_prefix)).unwrap_or("");
    let notation = target.map(|target| env.view.notation(target.as_origin())).unwrap_or_default();
    Some(trunk::translate::sent(&number, prefix, &notation))
}

impl Core {
    /// Replaces the transferor with the leg and SDP of an `answer`, and returns the transferor's old leg. The transferor
    /// is notified, unless it suppressed the subscription, and its dialog is ended. If the answer is unusable, the call
    /// is unchanged and `message`, the 2xx of transaction `client`, gets ACK and BYE.
    pub(crate) fn take_place(
        &mut self,
        env: &Env<'_>,
        handover: &Handover,
        (client, message): (u32, &Message),
        answer: Option<(Leg, Bytes)>,
        subscription: Option<Subscription>,
    ) -> Result<Leg, Error> {
        let adopted = answer
            .ok_or(Error::NoOffer)
            .and_then(|(leg, sdp)| self.media.adopt(&mut self.out, handover, &sdp).map(|()| leg));
        let leg = adopted.inspect_err(|_| abandoned_invite::end_fork(self, env, client, message))?;
        let side = handover.side;
        (self.codecs_to, self.route) = (handover.codecs.clone(), None);
        self.drop_pending(env);
        match subscription {
            Some(subscription) => subscription.finish(self, env, 200),
            None => self.bye(env, side, &ByeReason::Unspecified),
        }
        if let Some(client) = self.tx.client(client) {
            client.won = Some(leg.dialog.remote_tag().into());
        }
        let credentials = self.credentials_for(self.paths[0].leg(side));
        let old = self.join(env, side, leg, None);
        if subscription.is_some() && !old.gone {
            self.transferor = Some(Box::new(Transferor { side, leg: old.clone(), credentials }));
        }
        Ok(old)
    }
}
