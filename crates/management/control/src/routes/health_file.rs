//! Keeps route health in a file, so that a restarted node goes on avoiding faulty vendors.

use routing::health::{ChangeCounts, RouteHealth};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const FILE_NAME: &str = "route-health";
/// A demotion is saved at the next check.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Other results are saved at this interval.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// Reads the file, if there is one. Blocks.
pub(crate) fn restore(health: &RouteHealth, data_dir: &Path) {
    let path = data_dir.join(FILE_NAME);
    let reason = match std::fs::read(&path) {
        Ok(saved) if health.restore(&saved) => return,
        Ok(_) => "it is damaged, or from another release".to_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        Err(error) => error.to_string(),
    };
    tracing::warn!(path = %path.display(), reason, "routing: cannot read the saved route health; learning it again");
}

/// Saves the state whenever it has changed.
pub(crate) async fn save_periodically(health: &Arc<RouteHealth>, data_dir: &Path) {
    let mut saved = ChangeCounts::default();
    let mut saved_at = Instant::now();
    let mut is_failing = false;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let changes = health.advance(supervise::now().wall);
        let is_due = changes != saved && saved_at.elapsed() >= SAVE_INTERVAL;
        if !is_due && changes.demotions == saved.demotions {
            continue;
        }
        let result = save(Arc::clone(health), data_dir.join(FILE_NAME)).await;
        if let Err(error) = &result
            && !is_failing
        {
            tracing::warn!(%error, "routing: cannot save the route health");
        }
        is_failing = result.is_err();
        saved = changes;
        saved_at = Instant::now();
    }
}

async fn save(health: Arc<RouteHealth>, path: PathBuf) -> std::io::Result<()> {
    tokio::task::spawn_blocking(move || state_file::replace(&path, health.save())).await?
}
