//! A panic that was not injected is a fault, also where the runtime would have caught it.

use std::sync::{Mutex, PoisonError};

static RECORDED_PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Notes every panic from now on.
pub(crate) fn watch() {
    std::panic::set_hook(Box::new(|panic| {
        let panic = panic.to_string();
        if !panic.ends_with("injected panic") {
            RECORDED_PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(panic);
        }
    }));
}

/// Those since the last look.
pub(crate) fn take() -> Vec<String> {
    std::mem::take(&mut *RECORDED_PANICS.lock().unwrap_or_else(PoisonError::into_inner))
}
