//! What is known of the copies of one call: lies in its slot, and outlives its actor.
//!
//! Its turns write states and ends, while a look at all calls sends what a new backup lacks. So whatever goes to a backup is put on its
//! way under the lock that this is under: nothing of a call leaves behind its end, and no older state behind a newer one.

use super::stream::Urgency;
use ::call::effect::Point;
use clock::Instant;
use placement::NodeId;
use std::time::Duration;

/// See the module.
#[derive(Default)]
pub(crate) struct Replica {
    /// The state that was written last, and when.
    number: u32,
    written: Option<Instant>,
    /// The backup, once anything was sent there, and the state that it has confirmed.
    backup: Option<NodeId>,
    kept: u32,
    /// Who keeps it a second time, and the state that this node has confirmed.
    second: Option<(NodeId, u32)>,
    /// The life of this node in which it was sent: should that end, the call may be another node's. Only [`Self::resume`] changes
    /// it. It stays when the backup is told that the call is over, since one that does not hear it may take the call all the same.
    life: Option<u64>,
    /// Effects are held back until this state is kept, or until then.
    hold: Option<(u32, Instant)>,
    /// It came from a node that is no more: when that last carried it, and the legs that have moved since.
    taken: Option<(Instant, u8)>,
    /// The same moment, and the sides that were heard since.
    silent: Option<(Instant, u8)>,
}

/// What is to be done with the newest state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wants {
    /// Nothing: the backup has it.
    Alive,
    /// To be sent again, with the number and time of its writing.
    State(u32, Instant),
    /// There is none.
    Nothing,
}

/// A state that was just written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Written {
    pub(super) number: u32,
    /// Who was sent the states before it, and is not any more.
    pub(super) former: Option<NodeId>,
    /// The backup has confirmed the state before.
    pub(super) is_known: bool,
}

/// Whether what happens at this point must not be seen outside before it is kept.
pub(super) const fn is_awaited(point: Point) -> bool {
    matches!(point, Point::C0 | Point::C2)
}

impl Replica {
    /// Whether the backup has confirmed the state before this one.
    fn has_before(&self, backup: NodeId, number: u32) -> bool {
        self.backup == Some(backup) && self.kept.wrapping_add(1) == number && self.kept > 0
    }

    /// States go to this node from now on; answers the one to which they went before.
    fn go_to(&mut self, backup: NodeId, life: u64) -> Option<NodeId> {
        self.life.get_or_insert(life);
        let former = self.backup.replace(backup).filter(|former| *former != backup);
        if former.is_some() {
            self.kept = 0;
        }
        former
    }

    /// A new state was written and goes to a node in a life of this one, on the way that `put` takes; answers its number. With `until`,
    /// effects are held back where the point asks for that.
    pub(super) fn write(
        &mut self,
        now: Instant,
        to: Option<(NodeId, u64)>,
        point: Point,
        until: Instant,
        put: impl FnOnce(Written),
    ) -> u32 {
        self.number += 1;
        self.written = Some(now);
        let number = self.number;
        let (mut former, mut is_known) = (None, false);
        if let Some((backup, life)) = to {
            is_known = self.has_before(backup, number);
            former = self.go_to(backup, life);
            if is_awaited(point) {
                self.hold = Some((number, until));
            }
        }
        put(Written { number, former, is_known });
        number
    }

    /// The state of this number goes to another backup, or to the same one again, on the way that `put` takes, who is told of the former
    /// one. Not if it is over by now, or a newer state was written: whoever wrote it has sent it.
    pub(super) fn send(&mut self, backup: NodeId, life: u64, number: u32, put: impl FnOnce(Option<NodeId>)) {
        if self.written.is_some() && self.number == number {
            let former = self.go_to(backup, life);
            put(former);
        }
    }

    /// The state of this number goes to a node, or to none, for the second time, on the way that `put` takes, who is told of the one that
    /// had it so before and has it no more. Not if it is over by now, or a newer state was written.
    pub(super) fn send_second(&mut self, to: Option<NodeId>, number: u32, put: impl FnOnce(Option<NodeId>)) {
        if self.written.is_none() || self.number != number {
            return;
        }
        let former = self.second.map(|(node, _)| node);
        if former != to {
            self.second = to.map(|node| (node, 0));
        }
        put(former.filter(|former| Some(*former) != to && Some(*former) != self.backup));
    }

    /// Whether the node that keeps it a second time has the newest state.
    pub(super) fn has_second(&self, at: NodeId) -> bool {
        self.second == Some((at, self.number))
    }

    /// The backup has a state, or who keeps it a second time; whether effects wait for that.
    pub(super) fn confirm(&mut self, at: NodeId, number: u32) -> bool {
        if let Some((_, kept)) = self.second.as_mut().filter(|(node, _)| *node == at) {
            *kept = (*kept).max(number);
            return false;
        }
        if self.backup != Some(at) {
            return false;
        }
        self.kept = self.kept.max(number);
        self.hold.take_if(|(awaited, _)| *awaited <= number).is_some()
    }

    /// Who kept it has lost it.
    pub(super) fn lost(&mut self, by: NodeId) {
        match self.second.as_mut().filter(|(node, _)| *node == by) {
            Some((_, kept)) => *kept = 0,
            None => self.kept = 0,
        }
    }

    /// The call is over, or nothing of it is worth keeping: `put` is called for each who is to be told.
    pub(super) fn release(&mut self, put: impl FnMut(NodeId)) {
        (self.hold, self.written) = (None, None);
        let known = [self.backup.take(), self.second.take().map(|(node, _)| node)];
        known.into_iter().flatten().for_each(put);
    }

    /// How soon a state must leave that is sent again: a message may still wait for the one that went to another backup.
    pub(super) fn urgency(&self) -> Urgency {
        if self.hold.is_some() { Urgency::Awaited } else { Urgency::Gathered }
    }

    /// Until when effects are held back.
    pub(crate) fn held_until(&self) -> Option<Instant> {
        self.hold.map(|(_, until)| until)
    }

    /// Lets effects go on if they have waited long enough; whether they had to go unprotected.
    pub(crate) fn lose_patience(&mut self, now: Instant) -> bool {
        self.hold.take_if(|(_, until)| *until <= now).is_some()
    }

    /// The life of this node in which the call was given to a backup, if it ever was.
    pub(crate) const fn life(&self) -> Option<u64> {
        self.life
    }

    /// No other node has taken the call, and none keeps a state of it: it belongs to this life of the node.
    pub(crate) fn resume(&mut self, life: u64) {
        (self.life, self.kept) = (Some(life), 0);
        self.second = self.second.map(|(node, _)| (node, 0));
    }

    /// What a look finds to be done, if `backup` is the one that should have the state.
    pub(super) fn wants(&self, backup: NodeId) -> Wants {
        match self.written {
            None => Wants::Nothing,
            Some(_) if self.backup == Some(backup) && self.kept == self.number => Wants::Alive,
            Some(written) => Wants::State(self.number, written),
        }
    }

    /// The newest state, wherever it is kept.
    pub(super) fn newest(&self) -> Wants {
        self.written.map_or(Wants::Nothing, |written| Wants::State(self.number, written))
    }

    /// The call came from a node that carried it last at `alive`.
    pub(crate) fn came(&mut self, alive: Instant) {
        (self.taken, self.silent) = (Some((alive, 0)), Some((alive, 0)));
    }

    /// Media of a side is heard; for how long it was not, if the call came from a node that is no more.
    pub(crate) fn heard(&mut self, now: Instant) -> Option<Duration> {
        let (alive, sides) = self.silent.as_mut()?;
        *sides += 1;
        let gap = now.since(*alive);
        if *sides == 2 {
            self.silent = None;
        }
        Some(gap)
    }

    /// A leg has moved here; how long the call was without its node, once both have.
    pub(crate) fn moved(&mut self, now: Instant) -> Option<Duration> {
        let (alive, legs) = self.taken.as_mut()?;
        *legs += 1;
        let took = now.since(*alive);
        let both = *legs == 2;
        if both {
            self.taken = None;
        }
        both.then_some(took)
    }

    /// Whether the call came from a node that is gone, and its parties have not said yet that it goes on.
    pub(crate) const fn is_unsure(&self) -> bool {
        self.taken.is_some()
    }

    /// The call could not be kept; whether that is news.
    pub(crate) fn gone(&mut self) -> bool {
        self.taken.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    /// Writes a state; what is said of it.
    fn written(
        replica: &mut Replica,
        now: Instant,
        to: Option<(NodeId, u64)>,
        point: Point,
        until: Instant,
    ) -> Written {
        let mut written = None;
        let number = replica.write(now, to, point, until, |what| written = Some(what));
        let written = written.expect("it goes on its way");
        assert_eq!(written.number, number);
        written
    }

    /// Sends the newest state.
    fn send(replica: &mut Replica, to: NodeId, life: u64) {
        let Wants::State(number, _) = replica.newest() else { panic!("there is none") };
        let mut is_sent = false;
        replica.send(to, life, number, |_| is_sent = true);
        assert!(is_sent);
    }

    #[test]
    fn only_the_awaited_state_or_time_lets_effects_go() {
        let mut replica = Replica::default();
        assert_eq!(written(&mut replica, ms(0), Some((2, 1)), Point::C1, ms(20)).number, 1);
        assert_eq!(replica.held_until(), None, "nobody waits for a ringing to be kept");
        assert_eq!(written(&mut replica, ms(1), Some((2, 1)), Point::C2, ms(21)).number, 2);
        assert!(!replica.confirm(2, 1) && !replica.confirm(3, 2), "an older state, and another node");
        assert_eq!(replica.held_until(), Some(ms(21)));
        assert!(replica.confirm(2, 2) && replica.held_until().is_none() && replica.wants(2) == Wants::Alive);
        written(&mut replica, ms(2), Some((2, 1)), Point::C0, ms(22));
        assert!(!replica.lose_patience(ms(21)) && replica.lose_patience(ms(22)) && !replica.lose_patience(ms(23)));
        assert_eq!(replica.wants(2), Wants::State(3, ms(2)));
        assert!(!replica.confirm(2, 3) && replica.wants(2) == Wants::Alive, "it came late");
    }

    #[test]
    fn a_state_that_is_sent_to_another_backup_is_in_a_hurry_as_long_as_a_message_waits_for_it() {
        let mut replica = Replica::default();
        written(&mut replica, ms(0), Some((2, 1)), Point::C1, ms(20));
        send(&mut replica, 3, 1);
        assert_eq!(replica.urgency(), Urgency::Gathered, "nobody waits for a ringing to be kept");
        written(&mut replica, ms(1), Some((3, 1)), Point::C2, ms(21));
        send(&mut replica, 2, 1);
        assert!(!replica.confirm(3, 2), "the former backup");
        assert_eq!(replica.urgency(), Urgency::Awaited);
        assert!(replica.confirm(2, 2));
        assert_eq!(replica.urgency(), Urgency::Gathered);
        written(&mut replica, ms(2), Some((2, 1)), Point::C0, ms(22));
        send(&mut replica, 3, 1);
        assert_eq!((replica.urgency(), replica.lose_patience(ms(22))), (Urgency::Awaited, true));
        assert_eq!(replica.urgency(), Urgency::Gathered, "it has gone without");
    }

    #[test]
    fn a_backup_has_the_state_before_once_it_has_said_so_and_until_it_has_lost_it() {
        let mut replica = Replica::default();
        let has_before = |replica: &mut Replica, to| written(replica, ms(0), Some((to, 1)), Point::C4, ms(0)).is_known;
        assert!(!has_before(&mut replica, 2), "there is none before the first");
        assert!(!has_before(&mut replica, 2));
        replica.confirm(2, 2);
        assert!(has_before(&mut replica, 2) && !has_before(&mut replica, 2));
        replica.confirm(2, 4);
        assert!(!has_before(&mut replica, 3));
        replica.confirm(3, 5);
        replica.lost(3);
        assert!(!has_before(&mut replica, 3));
    }

    #[test]
    fn without_a_backup_nothing_waits_and_the_next_one_gets_the_state() {
        let mut replica = Replica::default();
        written(&mut replica, ms(0), None, Point::C2, ms(20));
        assert!(replica.held_until().is_none() && replica.life().is_none());
        assert_eq!(replica.wants(2), Wants::State(1, ms(0)));
        send(&mut replica, 2, 7);
        replica.confirm(2, 1);
        assert_eq!(
            (replica.wants(2), replica.wants(3), replica.life()),
            (Wants::Alive, Wants::State(1, ms(0)), Some(7))
        );
        send(&mut replica, 3, 7);
        assert_eq!(replica.wants(3), Wants::State(1, ms(0)), "the new backup has not said so yet");
        assert_eq!(released(&mut replica), [3]);
        assert_eq!(
            (replica.wants(2), replica.backup, replica.life()),
            (Wants::Nothing, None, Some(7)),
            "it may not hear it"
        );
    }

    #[test]
    fn a_call_of_a_former_life_belongs_to_the_new_one_only_when_it_resumes() {
        let mut replica = Replica::default();
        written(&mut replica, ms(0), Some((2, 1)), Point::C0, ms(20));
        written(&mut replica, ms(1), Some((2, 2)), Point::C2, ms(20));
        replica.confirm(2, 2);
        assert_eq!(replica.life(), Some(1));
        replica.resume(2);
        assert_eq!((replica.life(), replica.wants(2)), (Some(2), Wants::State(2, ms(1))));
    }

    fn released(replica: &mut Replica) -> Vec<NodeId> {
        let mut told = Vec::new();
        replica.release(|node| told.push(node));
        told
    }

    #[test]
    fn who_has_a_state_and_is_backup_no_more_is_told_whoever_notices_it() {
        let mut replica = Replica::default();
        assert_eq!(written(&mut replica, ms(0), Some((2, 1)), Point::C0, ms(20)).former, None);
        assert_eq!(written(&mut replica, ms(1), Some((3, 1)), Point::C1, ms(20)).former, Some(2), "by the call itself");
        assert_eq!(
            written(&mut replica, ms(2), None, Point::C1, ms(20)).former,
            None,
            "nobody is there, and 3 has it still"
        );
        assert_eq!(written(&mut replica, ms(3), Some((3, 1)), Point::C1, ms(20)).former, None);
        let mut former = None;
        replica.send(2, 1, 4, |told| former = told);
        assert_eq!((former, replica.backup), (Some(3), Some(2)), "by a look at it");
        assert_eq!(released(&mut replica), [2]);
    }

    #[test]
    fn what_a_look_has_found_does_not_leave_behind_a_newer_state_or_the_end() {
        let mut replica = Replica::default();
        written(&mut replica, ms(0), Some((2, 1)), Point::C0, ms(20));
        let Wants::State(found, _) = replica.wants(3) else { panic!("3 lacks it") };
        written(&mut replica, ms(1), Some((2, 1)), Point::C2, ms(20));
        replica.send(3, 1, found, |_| panic!("an older state"));
        replica.send_second(Some(3), found, |_| panic!("an older state"));
        assert_eq!(replica.backup, Some(2));
        let Wants::State(found, _) = replica.wants(3) else { panic!("3 lacks it") };
        assert_eq!(released(&mut replica), [2]);
        replica.send(3, 1, found, |_| panic!("it is over"));
        replica.send_second(Some(3), found, |_| panic!("it is over"));
        assert_eq!((replica.backup, released(&mut replica)), (None, vec![]));
    }

    #[test]
    fn whoever_keeps_it_a_second_time_is_told_when_it_does_no_more() {
        let mut replica = Replica::default();
        written(&mut replica, ms(0), Some((2, 1)), Point::C1, ms(20));
        let mut second = |to| {
            let mut former = None;
            replica.send_second(to, 1, |told| former = told);
            former
        };
        assert_eq!([second(Some(3)), second(Some(3)), second(Some(4))], [None, None, Some(3)]);
        assert_eq!(second(Some(2)), Some(4));
        assert_eq!(second(None), None, "it is the backup");
        assert_eq!(second(Some(4)), None);
        assert_eq!(released(&mut replica), [2, 4]);
    }
}
