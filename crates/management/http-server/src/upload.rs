//! Streams a request body to the importer.

use api::Problem;
use axum::body::{Body, Bytes, HttpBody as _};
use control::{ImportProgress, Upload};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Creates the chunk queue for a file, and the pump that fills it from a body.
pub(crate) fn upload(body: Body, most: usize, progress: Arc<ImportProgress>) -> (Upload, UploadPump) {
    let (to, upload) = Upload::channel();
    (upload, UploadPump { body, to, most, progress })
}

/// Moves a body into an [`Upload`].
pub(crate) struct UploadPump {
    body: Body,
    to: mpsc::Sender<Option<Bytes>>,
    most: usize,
    progress: Arc<ImportProgress>,
}

impl UploadPump {
    /// Pumps the whole body. If the reader stops early, the rest is read and discarded, because a client that is
    /// disconnected while sending would never see the response.
    pub(crate) async fn run(mut self) -> Result<(), Problem> {
        let mut left = self.most;
        loop {
            match poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx)).await {
                None => break,
                Some(Err(error)) => return Err(Problem::new(400, error.to_string()).at("the body")),
                Some(Ok(frame)) => {
                    let Ok(bytes) = frame.into_data() else { continue };
                    left = left.checked_sub(bytes.len()).ok_or_else(|| too_long(self.most))?;
                    self.progress.received(bytes.len());
                    let _ = self.to.send(Some(bytes)).await;
                }
            }
        }
        let _ = self.to.send(None).await;
        Ok(())
    }
}

fn too_long(most: usize) -> Problem {
    Problem::new(413, format!("the file is larger than {most} bytes"))
        .hint("split it into several files; each becomes a separate revision")
}
