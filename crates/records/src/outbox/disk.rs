//! How changes reach the disk: synced in groups, with room that is taken before it is needed, and segments that go when nobody needs them.

use super::Outbox;
use super::files::Pace;
use crate::error::{Error, failed};
use crate::folder::File;
use crate::log::{HEADER, Segment};
use std::sync::atomic::Ordering;

/// With less space than this the disk counts as full: files of records could not be written.
const LEAST_FREE: u64 = 8 << 20;
/// Room that a segment is given beyond what it must have: for a few seconds of a busy node.
const EXTRA: u64 = 4 << 20;
/// Bytes that are written together to a segment that is being begun: the last of them while every call waits.
const PIECE: usize = 256 << 10;

impl Outbox {
    /// What is due many times a second. A disk that has refused something is asked again once a second.
    pub(crate) fn tick(&self) -> Result<(), Error> {
        let is_behind = self.state().log.is_behind();
        let is_due = self.beaten.load(Ordering::Relaxed) != self.steady().0 / 1_000;
        if is_due || !is_behind { self.sync() } else { Ok(()) }
    }

    /// Forces everything to the disk, and notes once a second that we live: that is what calls are charged by after the machine died.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let now = self.steady();
        let was_behind = self.state().log.is_behind();
        if self.beaten.swap(now.0 / 1_000, Ordering::Relaxed) != now.0 / 1_000 {
            self.look_for_room();
            self.state().beat(now)?;
        }
        self.force()?;
        if was_behind {
            self.look_for_room();
        }
        Ok(())
    }

    /// Forces what was written before this was asked for to the disk: one at a time, and for all who have asked meanwhile.
    ///
    /// A second sync of the file would wait for the first one with the last page of it locked, which the next change is written to: a call
    /// would wait for a disk that is busy with something else.
    pub(crate) fn force(&self) -> Result<(), Error> {
        let (_, wanted) = self.state().log.present();
        let _one_at_a_time = self.forcing.lock();
        let (file, next) = {
            let state = self.state();
            if state.log.synced() >= wanted && !state.log.is_behind() {
                return Ok(());
            }
            state.log.present()
        };
        match file {
            Some(file) => self.force_file(&file, next),
            None => self.begin(true),
        }
    }

    /// Entries before `next` are in this file.
    fn force_file(&self, file: &File, next: u64) -> Result<(), Error> {
        let forced = file.sync();
        let mut state = self.state();
        match forced {
            Ok(()) => state.log.note_synced(next),
            Err(error) => {
                state.log.refuse(&error);
                return Err(failed(error));
            }
        }
        Ok(())
    }

    /// Begins the first segment of this process. A disk that is almost full lets the node begin; it takes no calls then.
    pub(crate) fn begin_first(&self) -> Result<(), Error> {
        let _one_at_a_time = self.forcing.lock();
        self.begin(true).or_else(|_| self.begin(false))
    }

    /// Begins a segment with all that is not known to be on the disk. Only by whoever has `forcing`.
    fn begin(&self, keeps_room: bool) -> Result<(), Error> {
        let (number, room) = {
            let mut state = self.state();
            let (number, soon) = state.log.next_segment();
            (number, state.wanted_room() + soon + EXTRA)
        };
        let room = if keeps_room { room } else { 0 };
        let file = self.disk().create(number, room).map_err(failed)?;
        let begun = self.fill(number, &file, room).and_then(|next| self.force_file(&file, next));
        if begun.is_err() {
            self.state().log.give_up(number);
            if self.disk().remove(number).is_ok() {
                self.state().log.forget(number);
            }
        }
        begun
    }

    /// Writes what is not known to be on the disk, and has what follows written behind it. Answers the number of the next entry.
    fn fill(&self, number: u64, file: &File, room: u64) -> Result<u64, Error> {
        let (mut bytes, mut next) = (HEADER.len(), self.state().log.synced());
        file.write(HEADER).map_err(failed)?;
        loop {
            let (piece, behind) = self.state().log.recent(next, PIECE);
            file.write(&piece).map_err(failed)?;
            (bytes, next) = (bytes + piece.len(), behind);
            // What has come meanwhile: nothing may come between it and what follows.
            let mut state = self.state();
            let (rest, behind) = state.log.recent(next, PIECE);
            if behind == state.log.present().1 {
                file.write(&rest).map_err(failed)?;
                let segment = Segment::new((bytes + rest.len()) as u64, room);
                state.log.begin(number, file.clone(), segment);
                return Ok(behind);
            }
        }
    }

    /// Looks whether there is room for the ends of all calls that are up.
    pub(crate) fn look_for_room(&self) {
        let found = self.make_room();
        let had = self.has_room.swap(found.is_ok(), Ordering::Relaxed);
        match found {
            Err(error) if had => tracing::error!(
                %error,
                "cdr: the disk is almost full; rejecting new calls and keeping the reserve for active ones"
            ),
            Ok(()) if !had => tracing::info!("cdr: disk space is available again"),
            Ok(()) | Err(_) => {}
        }
    }

    /// Sees that what must be written can be written whatever becomes of the disk, and that there is room for files of records.
    fn make_room(&self) -> Result<(), Error> {
        if self.disk().free().map_err(failed)? < LEAST_FREE {
            return Err(failed("the disk is full"));
        }
        let (file, last, wanted) = {
            let state = self.state();
            (state.log.present().0, state.log.last_segment(), state.wanted_room())
        };
        let (Some(file), Some((number, segment))) = (file, last) else { return Ok(()) };
        if segment.room >= segment.bytes + wanted {
            return Ok(());
        }
        // Not under the lock, which every change waits for: what is written meanwhile goes into the same room.
        file.keep_room(segment.bytes, wanted + EXTRA).map_err(failed)?;
        self.state().log.has_room_to(number, segment.bytes + wanted + EXTRA);
        Ok(())
    }

    /// Lets go of what nobody needs any more. What cannot be done now is done the next time.
    pub(crate) fn settle(&self, pace: &mut Pace) {
        if let Err(error) = self.shorten(pace) {
            tracing::error!(%error, "cdr: failed to truncate the log; retrying");
        }
    }

    fn shorten(&self, pace: &mut Pace) -> Result<(), Error> {
        let is_long = self.state().log.is_long();
        // A full disk lets none begin, and what goes below may be what fills it.
        let begun = if is_long { self.begin_next() } else { Ok(()) };
        while self.has_room.load(Ordering::Relaxed) && self.state().log.carry()? {
            pace.rest();
        }
        self.force()?;
        let passed = self.state().log.passed_segments();
        for number in passed {
            self.disk().remove(number).map_err(failed)?;
            self.state().log.forget(number);
        }
        begun
    }

    /// Begins another segment behind one that is long enough.
    fn begin_next(&self) -> Result<(), Error> {
        // So what the table holds of the past is bounded as well.
        self.forget_taken(supervise::now().wall)?;
        let _one_at_a_time = self.forcing.lock();
        self.begin(true)
    }
}

#[cfg(test)]
impl Outbox {
    /// From now on the disk refuses whatever is written, until the answer is called.
    pub(crate) fn break_disk(&self) -> impl Fn() + use<> {
        use crate::folder::Folder;
        let Folder::Disk(folder) = self.disk() else { panic!("it is in memory") };
        let full = std::fs::File::open("/dev/full").expect("there");
        self.state().log.write_to(File::Disk(std::sync::Arc::new(full)));
        let (folder, away) = (folder.clone(), folder.with_extension("away"));
        std::fs::rename(&folder, &away).expect("renamed");
        move || std::fs::rename(&away, &folder).expect("renamed")
    }
}
