//! The DTMF test: sends digits as RFC 4733 events, and collects those that come back.

/// The digits. `#` and `*` are left out, because they end many echo tests.
pub(crate) const TEST_DIGITS: &str = "1590";
/// The packets from one digit to the next, and those for which its key is pressed.
const DIGIT_PERIOD_PACKETS: u32 = 12;
const KEY_PRESS_PACKETS: u32 = 5;
/// The packets after which the test ends without all digits.
const DTMF_TEST_TIMEOUT_PACKETS: u32 = 150;
/// The level of the events, in -dBm0.
const DTMF_VOLUME: u8 = 10;

/// The digits that have come back, each with its RTP timestamp or CSeq number.
#[derive(Default)]
pub(crate) struct ReceivedDigits(Vec<(u32, u8)>);

impl ReceivedDigits {
    /// The payload of the test's packet with this index, and its index within the event; `None` between digits.
    pub(crate) fn event(index: u32) -> Option<([u8; 4], u32)> {
        let (code, age) =
            (TEST_DIGITS.as_bytes().get((index / DIGIT_PERIOD_PACKETS) as usize)? - b'0', index % DIGIT_PERIOD_PACKETS);
        let [high, low] = (((age + 1).min(KEY_PRESS_PACKETS) * 160) as u16).to_be_bytes();
        // The final packet is sent three times (RFC 4733 §2.5.1.4).
        let end = if age + 1 >= KEY_PRESS_PACKETS { 0x80 } else { 0 };
        (age < KEY_PRESS_PACKETS + 2).then_some(([code, end | DTMF_VOLUME, high, low], age))
    }

    /// Records a digit, unless one with this `id` is known.
    pub(crate) fn receive(&mut self, id: u32, code: u8) {
        if self.0.len() < 4 * TEST_DIGITS.len() && !self.0.contains(&(id, code)) {
            self.0.push((id, code));
        }
    }

    /// Whether the test is over after this many packets.
    pub(crate) const fn is_finished(&self, packets: u32) -> bool {
        packets
            >= if self.0.len() < TEST_DIGITS.len() {
                DTMF_TEST_TIMEOUT_PACKETS
            } else {
                DIGIT_PERIOD_PACKETS * TEST_DIGITS.len() as u32
            }
    }

    pub(crate) fn returned(&self) -> String {
        self.0.iter().map(|(_, code)| "0123456789*#ABCD".chars().nth((*code).into()).unwrap_or('?')).collect()
    }
}
