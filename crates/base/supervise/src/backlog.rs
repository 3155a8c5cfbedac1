//! A batch of queued work that survives a panic of the service that processes it.

/// The items that a service has taken from its queue and not processed yet. Keep it in the service's state.
///
/// A panic loses only the item that caused it, which would otherwise fail every later run too.
pub struct PanicSafeBatch<T>(std::vec::IntoIter<T>);

impl<T> Default for PanicSafeBatch<T> {
    fn default() -> Self {
        Self(Vec::new().into_iter())
    }
}

impl<T> PanicSafeBatch<T> {
    /// Processes the items that a panic has left, and then the batch that `take` returns.
    pub fn process(&mut self, take: impl FnOnce() -> Vec<T>, mut each: impl FnMut(T)) {
        self.0.by_ref().for_each(&mut each);
        self.0 = take().into_iter();
        self.0.by_ref().for_each(each);
    }
}
