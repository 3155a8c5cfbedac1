//! The main loop of a run: call scheduling, sockets, timers and message dispatch.

use rustc_hash::FxHashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant, SystemTime};

use crate::audio::AudioLegs;
use crate::call::{Call, CallContext, CallState};
use crate::caller::micros;
use crate::counters::RunCounters;
use crate::net::{DatagramReceiveBatch, DatagramSendBatch, Poller, bind};
use crate::options::{Options, Scenario};
use crate::progress::{Progress, ProgressSnapshot};
use crate::wheel::TimerWheel;
use crate::wire::{self, StartLine};
use crate::{Error, Report, callee, caller, in_dialog};

/// The most calls started before the sockets are polled again, when catching up after a stall.
const MAX_BURST_CALLS: u64 = 64;
/// The extra time allowed after the last call's planned end: the 32 s of timers B and F plus a margin.
const DRAIN_TIMEOUT_US: u64 = 36_000_000;
/// How often the progress is published, in microseconds.
const PROGRESS_PUBLISH_INTERVAL_US: u64 = 50_000;
/// After an iteration with this many messages, the loop sleeps for [`BATCHING_SLEEP`] to batch the next ones.
const BATCHING_SLEEP_MIN_MESSAGES: usize = 8;
const BATCHING_SLEEP: Duration = Duration::from_micros(200);
/// The sleep per iteration with audio. It is short so that packets are sent in small groups.
const AUDIO_LOOP_SLEEP: Duration = Duration::from_micros(100);

/// The calling or the answering side of the load generator: one SIP socket and its calls.
struct SipEndpoint {
    socket: UdpSocket,
    own: SocketAddr,
    out: DatagramSendBatch,
    calls: FxHashMap<u64, Call>,
    wheel: TimerWheel<u64>,
}

/// The state of one run of the load generator.
pub(crate) struct Engine<'a> {
    options: &'a Options,
    caller: Option<SipEndpoint>,
    callee: Option<SipEndpoint>,
    tally: RunCounters,
    audio: Option<AudioLegs>,
    poller: Poller,
    inbox: DatagramReceiveBatch,
    /// Distinguishes this run's identifiers from those of other runs.
    run: u64,
    next_serial: u64,
    started: Instant,
    now: u64,
    /// When the last call was started.
    offered_until: Option<u64>,
}

impl<'a> Engine<'a> {
    pub(crate) fn new(options: &'a Options, calls: bool) -> Result<Self, Error> {
        let side = |address| -> Result<SipEndpoint, Error> {
            let socket = bind(address)?;
            let own = socket.local_addr()?;
            Ok(SipEndpoint {
                socket,
                own,
                out: DatagramSendBatch::default(),
                calls: FxHashMap::default(),
                wheel: TimerWheel::new(),
            })
        };
        let caller = calls.then(|| side(options.caller_bind)).transpose()?;
        let callee = options.callee_bind.map(side).transpose()?;
        let poller = Poller::new(2)?;
        for (token, side) in [&caller, &callee].into_iter().flatten().enumerate() {
            poller.add(&side.socket, token as u64)?;
        }
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Ok(Self {
            options,
            caller,
            callee,
            tally: RunCounters::default(),
            audio: options.audio.then(AudioLegs::new).transpose()?,
            poller,
            inbox: DatagramReceiveBatch::new(),
            run: micros(since_epoch),
            next_serial: 0,
            started: Instant::now(),
            now: 0,
            offered_until: None,
        })
    }

    pub(crate) fn run(mut self, progress: &Progress) -> Result<Report, Error> {
        let (mut published, mut tokens) = (0, Vec::new());
        self.started = Instant::now();
        loop {
            self.now = micros(self.started.elapsed());
            if progress.stopped() && !self.tally.stopping {
                self.hang_up_all();
            }
            self.offer(progress.poll_pause(|| self.all_have_rung()));
            let handled = self.turn();
            if self.now >= published + PROGRESS_PUBLISH_INTERVAL_US {
                published = self.now;
                progress.publish(&self.snapshot());
            }
            if self.finished() {
                break;
            }
            tokens.clear();
            match (handled >= BATCHING_SLEEP_MIN_MESSAGES, &self.audio) {
                (_, Some(_)) => std::thread::sleep(AUDIO_LOOP_SLEEP),
                (true, None) => std::thread::sleep(BATCHING_SLEEP),
                (false, None) => {
                    self.poller.wait(Duration::from_millis(1), &mut tokens);
                }
            }
        }
        Ok(self.report(progress))
    }

    fn report(mut self, progress: &Progress) -> Report {
        progress.publish(&self.snapshot());
        let audio = self.audio.take().map(|audio| audio.report());
        Report { audio, ..self.tally.into_report(self.now) }
    }

    fn all_have_rung(&self) -> bool {
        let mut calls = self.caller.iter().flat_map(|side| side.calls.values());
        calls.all(|call| call.rang || !matches!(call.state, CallState::Calling | CallState::Proceeding))
    }

    /// Starts the calls that are due by the schedule.
    fn offer(&mut self, is_paused: bool) {
        let Some(side) = &mut self.caller else { return };
        if self.offered_until.is_some() {
            return;
        }
        let elapsed = self.now.min(micros(self.options.duration));
        let scheduled = (elapsed as f64 * self.options.rate / 1e6) as u64 + 1;
        let wanted = scheduled.min(self.options.calls.unwrap_or(u64::MAX));
        for _ in 0..MAX_BURST_CALLS {
            if self.next_serial >= wanted {
                break;
            }
            let serial = self.next_serial;
            self.next_serial += 1;
            if is_paused || self.tally.open_callers >= self.options.max_in_flight {
                self.tally.held_back += 1;
                continue;
            }
            self.tally.offered += 1;
            self.tally.target(self.options, serial).offered += 1;
            self.tally.open_callers += 1;
            self.tally.max_in_flight = self.tally.max_in_flight.max(self.tally.open_callers);
            let mut cx = side.context(self.now, self.options, &mut self.tally, &mut self.audio);
            let call = caller::start(serial, self.run, &mut cx);
            side.keep(key(&call.dialog.call_id), call);
        }
        let all = self.options.calls.is_some_and(|calls| self.next_serial >= calls);
        let over = self.now >= micros(self.options.duration) && self.next_serial >= wanted;
        if all || over {
            self.offered_until = Some(self.now);
        }
    }

    /// Processes messages, timers and audio once, and returns the number of messages.
    ///
    /// Both sockets are drained before any timer fires. After a stall of this thread, a timer may have expired although
    /// its response is already queued, and the retransmission would be blamed on the switch.
    fn turn(&mut self) -> usize {
        let mut handled = 0;
        for _ in 0..2 {
            handled += self.receive(true) + self.receive(false);
        }
        for side in [&mut self.caller, &mut self.callee].into_iter().flatten() {
            side.fire(self.now, self.options, &mut self.tally, &mut self.audio);
            side.out.flush(&side.socket);
        }
        if let Some(audio) = &mut self.audio {
            audio.step(self.now);
        }
        handled
    }

    /// Handles the messages queued at one side. Bounded, so that it starves neither the other side nor the schedule.
    fn receive(&mut self, caller_side: bool) -> usize {
        let side = if caller_side { &mut self.caller } else { &mut self.callee };
        let Some(side) = side else { return 0 };
        let handling = IterationContext { now: self.now, run: self.run, options: self.options };
        let mut handled = 0;
        for _ in 0..16 {
            let count = self.inbox.receive(&side.socket);
            for index in 0..count {
                let (bytes, source) = self.inbox.datagram(index);
                side.take(&handling, &mut self.tally, &mut self.audio, bytes, source, !caller_side);
            }
            handled += count;
            if count == 0 {
                break;
            }
        }
        side.out.flush(&side.socket);
        handled
    }

    /// Stops starting calls and hangs up the open ones.
    fn hang_up_all(&mut self) {
        self.tally.stopping = true;
        self.offered_until = Some(self.now);
        // If we run both sides, only the callers hang up and the callees follow.
        for side in [&mut self.caller, &mut self.callee].into_iter().flatten().take(1) {
            for (&key, call) in &mut side.calls {
                if matches!(call.state, CallState::Established | CallState::Proceeding) {
                    if call.state == CallState::Proceeding {
                        call.scenario = Scenario::Cancelled;
                    }
                    call.due = Some(self.now);
                    side.wheel.set(self.now, key);
                }
            }
        }
    }

    fn finished(&self) -> bool {
        let open = self.tally.open_callers + self.tally.open_callees;
        if self.caller.is_none() {
            let end = micros(self.options.duration);
            return self.now >= end || (self.offered_until.is_some() && open == 0);
        }
        let Some(last) = self.offered_until else { return false };
        // After a stop, a callee whose BYE was lost must not be awaited for the whole hold time.
        let hold = if self.tally.stopping && self.tally.open_callers == 0 { 0 } else { micros(self.options.hold) };
        open == 0 || self.now > last + hold + micros(self.options.ring) + DRAIN_TIMEOUT_US
    }

    fn snapshot(&self) -> ProgressSnapshot {
        let tally = &self.tally;
        let audio = self.audio.as_ref().map(AudioLegs::report).unwrap_or_default();
        ProgressSnapshot {
            offered: if self.caller.is_some() { tally.offered } else { tally.callee.offered },
            answered: if self.caller.is_some() { tally.answered } else { tally.callee.answered },
            completed: if self.caller.is_some() { tally.completed } else { tally.callee.completed },
            refused: tally.refused(),
            failed: tally.failed,
            in_flight: if self.caller.is_some() { tally.open_callers } else { tally.open_callees },
            retransmissions: tally.sent_again,
            packets_sent: audio.packets_sent,
            packets_received: audio.packets_received,
            packets_lost: audio.packets_lost,
            bad_samples: audio.bad_samples,
            legs_hearing: self.audio.as_ref().map_or(0, |audio| audio.legs_hearing(self.now)),
            longest_gap_ms: audio.longest_gap_ms.max,
            moved: tally.moved,
            elapsed_ms: self.now / 1000,
        }
    }
}

/// The values common to all messages of one iteration.
struct IterationContext<'a> {
    now: u64,
    run: u64,
    options: &'a Options,
}

impl SipEndpoint {
    fn context<'a>(
        &'a mut self,
        now: u64,
        options: &'a Options,
        tally: &'a mut RunCounters,
        audio: &'a mut Option<AudioLegs>,
    ) -> CallContext<'a> {
        CallContext { now, own: self.own, options, out: &mut self.out, tally, audio }
    }

    /// Stores a call and sets its timer.
    fn keep(&mut self, key: u64, mut call: Call) {
        if let Some(at) = call.wakes_at().filter(|&at| call.timer.is_none_or(|timer| at < timer)) {
            call.timer = Some(at);
            self.wheel.set(at, key);
        }
        self.calls.insert(key, call);
    }

    fn fire(&mut self, now: u64, options: &Options, tally: &mut RunCounters, audio: &mut Option<AudioLegs>) {
        let mut due = Vec::new();
        self.wheel.take_due(now, &mut due);
        for key in due {
            let Some(mut call) = self.calls.remove(&key) else { continue };
            call.timer = None;
            if call.on_time(&mut self.context(now, options, tally, audio)) {
                self.keep(key, call);
            }
        }
    }

    fn take(
        &mut self,
        handling: &IterationContext<'_>,
        tally: &mut RunCounters,
        audio: &mut Option<AudioLegs>,
        bytes: &[u8],
        source: SocketAddr,
        answers: bool,
    ) {
        let Some(message) = wire::read(bytes) else {
            // A bare line ending is a NAT keep-alive (RFC 5626 §3.5.1).
            tally.stray += u64::from(!bytes.iter().all(u8::is_ascii_whitespace));
            return;
        };
        tally.log(handling.options, message.call_id, |log| {
            let wire::SipMessage { start, cseq, cseq_method, .. } = &message;
            let (ms, branch, tag) = (handling.now / 1000, message.branch(), message.to_tag().unwrap_or("-"));
            log.received
                .push(format!("{ms} ms from {source}: {start:?}, {cseq} {cseq_method}, {branch}, To tag {tag}"));
        });
        let key = key(message.call_id);
        let found = self.calls.remove(&key);
        let mut cx = self.context(handling.now, handling.options, tally, audio);
        let kept = match (found, &message.start) {
            (Some(mut call), &StartLine::Response { code }) => {
                if message.cseq_method == "BYE" {
                    call.on_bye_response(&mut cx, code);
                } else {
                    caller::on_response(&mut call, &mut cx, code, &message, source);
                }
                Some(call)
            }
            (Some(mut call), &StartLine::Request { method, .. }) => {
                in_dialog::on_request(&mut call, &mut cx, method, &message, source);
                Some(call)
            }
            (None, StartLine::Request { method: "INVITE", .. }) if answers && message.to_tag().is_none() => {
                let serial = cx.tally.callee.offered;
                Some(callee::start(serial, handling.run, &mut cx, &message, source))
            }
            (None, &StartLine::Request { method, .. }) => {
                out_of_call(&mut cx, method, &message, source);
                None
            }
            (None, StartLine::Response { .. }) => {
                cx.tally.stray += 1;
                None
            }
        };
        if let Some(call) = kept {
            self.keep(key, call);
        }
    }
}

/// Handles requests that belong to no call. OPTIONS pings are answered and the rest are rejected.
fn out_of_call(cx: &mut CallContext<'_>, method: &str, message: &wire::SipMessage<'_>, source: SocketAddr) {
    match method {
        "OPTIONS" => {
            let code = if message.to_tag().is_some() { 481 } else { 200 };
            in_dialog::respond(cx, message, source, code);
        }
        "ACK" => cx.tally.stray += 1,
        _ if message.to_tag().is_some() || method == "CANCEL" => {
            cx.tally.stray += 1;
            in_dialog::respond(cx, message, source, 481);
        }
        _ => in_dialog::respond(cx, message, source, 405),
    }
}

fn key(call_id: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    call_id.hash(&mut hasher);
    hasher.finish()
}
