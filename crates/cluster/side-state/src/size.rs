//! Keeps commands small enough for the Raft log.

use serde::Serialize;
use std::io::{self, Write};

/// Maximum bytes per log entry. An inter-node message holds 4 MB.
pub const MAX_ENTRY_BYTES: usize = 3 << 20;

/// Splits items, in order, into groups of at most `most` bytes of JSON. A larger item forms its own group.
pub(crate) fn portions<T: Serialize>(items: Vec<T>, most: usize) -> Vec<Vec<T>> {
    let (mut portions, mut bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let length = length(&item) + 1;
        bytes += length;
        match portions.last_mut() {
            Some(last) if bytes <= most => last.push(item),
            _ => {
                bytes = length;
                portions.push(vec![item]);
            }
        }
    }
    portions
}

/// The length of a value as JSON. Serialisation errors surface later, when it is written.
pub fn length(what: &impl Serialize) -> usize {
    struct ByteCounter(usize);
    impl Write for ByteCounter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut count = ByteCounter(0);
    let _fails_again = serde_json::to_writer(&mut count, what);
    count.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portions_keep_item_order_and_have_the_requested_length() {
        let items: Vec<String> = (0..100).map(|at| "x".repeat(at)).collect();
        let cut = portions(items.clone(), 120);
        assert!(cut.iter().all(|some| some.len() == 1 || length(some) <= 121));
        assert!(cut.len() < 70, "{}", cut.len());
        assert_eq!(cut.concat(), items);
        assert!(portions(Vec::<u8>::new(), 1).is_empty());
    }
}
