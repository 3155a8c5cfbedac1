//! Executes what this node's calls ask of mailboxes.

use super::envelope_object;
use crate::live::Control;
use call::effect::voicemail::{VoicemailAction, VoicemailPin, VoicemailRecording, VoicemailReply, VoicemailRequest};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use mailboxes::{Mailbox, Operation, RecordingDestination};
use recordings::{ObjectName, StoredObject, voice};
use schema::Voicemail;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use switch::calls::voicemail::VoicemailJob;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

/// The longest that a party waits for a reply.
const MAILBOX_REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The silence that ends a recording.
pub(super) const VOICEMAIL_SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Audio that is over this soon is only the noise of a caller who hangs up at the tone.
const MIN_VOICEMAIL_AUDIO_MS: u64 = 800;

/// Runs each request in a task of its own. A call has at most a few at a time.
pub(super) async fn serve(control: &Arc<Control>) {
    let mut jobs = control.parts.calls.voicemail().jobs.lock().await;
    // By user and ID. Each is closed when its recording has been written.
    let mut writing = BTreeMap::<(String, String), oneshot::Sender<()>>::new();
    while let Some(mut job) = jobs.recv().await {
        let (control, (written, guard)) = (Arc::clone(control), oneshot::channel());
        let user = job.request.user.clone();
        let earlier = if let VoicemailAction::Save(id) = &job.request.action {
            writing.remove(&(user.clone(), id.clone()))
        } else {
            None
        };
        if let VoicemailAction::Record(take) = &job.request.action {
            writing.retain(|_, written| !written.is_closed());
            if !has_room(&control, &user, take, writing.keys().filter(|(of, _)| *of == user).count()) {
                job.reply = VoicemailReply::Nothing;
                continue;
            }
            writing.insert((user, take.id.clone()), written);
        }
        supervise::spawn(async move {
            let VoicemailJob { request, audio, reply, .. } = &mut job;
            let limit = MAILBOX_REPLY_TIMEOUT
                + Duration::from_secs(audio.as_ref().map_or(0, |_| Voicemail::MAX_SECONDS.into()));
            let work = async {
                if let Some(mut written) = earlier {
                    written.closed().await;
                }
                execute(&control, request, audio.take()).await
            };
            *reply = timeout(limit, work).await.ok().flatten().unwrap_or(VoicemailReply::Failed);
            drop((guard, job));
        });
    }
}

/// Whether a recording fits beside the `running` ones of this node. One that continues after a takeover always does.
fn has_room(control: &Control, user: &str, take: &VoicemailRecording, running: usize) -> bool {
    let (view, (new, heard)) =
        (control.parts.tables.view(), control.parts.tables.voicemail_counts(user).unwrap_or_default());
    let quota = view.user(user).and_then(|user| user.voicemail.as_ref()).map_or(0, |it| it.max_messages);
    let has_begun = supervise::now().wall.0.abs_diff(take.received.0) >= MIN_VOICEMAIL_AUDIO_MS;
    take.is_greeting || has_begun || running < quota.saturating_sub(new + heard) as usize
}

/// `None` if the request fails. The sweep delivers a recording that is not saved here.
async fn execute(
    control: &Control,
    request: &VoicemailRequest,
    audio: Option<mpsc::Receiver<StoredObject>>,
) -> Option<VoicemailReply> {
    let (tables, user) = (&control.parts.tables, &*request.user);
    let mailbox = tables.mailbox(user).filter(|mailbox| [0, mailbox.since].contains(&request.since))?;
    let settings = tables.view().user(user)?.voicemail.clone()?;
    let operation = match &request.action {
        VoicemailAction::Open => {
            return Some(VoicemailReply::Opened {
                since: mailbox.since,
                deletions: mailbox.deletions,
                new_messages: mailbox.counts().0,
                is_full: mailbox.messages.len() >= settings.max_messages as usize,
                greeting: mailbox.greeting.map(|greeting| greeting.id),
            });
        }
        VoicemailAction::Load(id) => {
            let objects = control.read_voicemail(mailbox.find(id)?).await.ok()?;
            return Some(VoicemailReply::Audio(prompts::Sound::from_ulaw(voice::join(&objects))));
        }
        VoicemailAction::Find { is_heard, after } => {
            let folder = mailbox.messages.into_iter().filter(|it| it.is_heard == *is_heard);
            let later = folder.map(|it| ((it.received, it.id), it.caller)).filter(|(key, _)| key > after);
            return Some(
                later.min().map_or(VoicemailReply::Nothing, |((at, id), caller)| VoicemailReply::Found(at, id, caller)),
            );
        }
        VoicemailAction::Record(take) => {
            let VoicemailRecording { id, received, caller, is_greeting, deletions } = take.clone();
            let envelope = RecordingDestination {
                user: user.to_owned(),
                is_greeting,
                received,
                caller,
                ..RecordingDestination::default()
            };
            let envelope = RecordingDestination { deletions, ..mailbox.address(&tables.cluster().id, envelope) };
            return record(control, (&id, &envelope), settings.max_seconds, audio?).await;
        }
        VoicemailAction::Save(id) => return save(control, id).await,
        VoicemailAction::Verify(pin) => return verify(control, (user, &mailbox), settings.pin.as_deref(), pin).await,
        VoicemailAction::Mark(id) => Operation::Mark(id.clone(), true),
        VoicemailAction::Delete(id) => Operation::Delete(vec![id.clone()]),
    };
    tables.change_mailbox(user, mailbox.since, operation).await.ok().map(|()| VoicemailReply::Done)
}

/// Stores audio as it arrives, so that another node has it if this one fails. No object waits for an earlier one.
async fn record(
    control: &Control,
    (id, envelope): (&str, &RecordingDestination),
    max_seconds: u32,
    mut audio: mpsc::Receiver<StoredObject>,
) -> Option<VoicemailReply> {
    let elapsed = Duration::from_millis(supervise::now().wall.0.saturating_sub(envelope.received.0));
    // The last segment arrives a moment after its end.
    let limit = Duration::from_millis(u64::from(max_seconds) * 1000 + 500);
    let (end, mut heard) = (Instant::now() + limit.saturating_sub(elapsed), Instant::now());
    let (mut first, mut writes, mut is_stored) = (Some(envelope_object(id, envelope)), FuturesUnordered::new(), true);
    while is_stored {
        tokio::select! {
            biased;
            Some(stored) = writes.next() => is_stored = stored,
            object = audio.recv() => {
                let Some(object) = object else { break };
                heard = Instant::now();
                if is_past_tone(&object.name, envelope) {
                    for object in first.take().into_iter().chain([object]) {
                        writes.push(control.voicemail_store().put(object));
                    }
                }
            }
            () = sleep_until(end.min(heard + VOICEMAIL_SILENCE_TIMEOUT)) => break,
        }
    }
    while let Some(stored) = writes.next().await {
        is_stored &= stored;
    }
    is_stored.then_some(VoicemailReply::Done)
}

fn is_past_tone(name: &ObjectName, envelope: &RecordingDestination) -> bool {
    matches!(name, ObjectName::Voice(at, ms) if at.0.abs_diff(envelope.received.0) + u64::from(*ms) >= MIN_VOICEMAIL_AUDIO_MS)
}

async fn save(control: &Control, id: &str) -> Option<VoicemailReply> {
    let (holders, _) = control.holders(id).await.ok()?;
    let duration_ms = voice::duration_ms(holders.keys());
    let envelope = control.fetch_envelope(id, &holders).await.ok()?;
    let Some(envelope) = envelope.filter(|_| duration_ms > 0) else { return Some(VoicemailReply::Nothing) };
    control.replicate_voicemail(id, holders).await.ok()?;
    control.deliver_voicemail(id, &envelope, duration_ms).await.ok().map(|()| VoicemailReply::Done)
}

/// Compares a PIN once the cluster has counted the attempt. A mailbox without a PIN answers like any other.
async fn verify(
    control: &Control,
    (user, mailbox): (&str, &Mailbox),
    pin: Option<&str>,
    entered: &VoicemailPin,
) -> Option<VoicemailReply> {
    let (tables, now) = (&control.parts.tables, supervise::now().wall);
    if mailbox.is_locked(now) {
        return Some(VoicemailReply::Locked);
    }
    // No two running tasks of a node have the same ID.
    let id = format!("{} {} {}", control.parts.cluster.own_node_id(), tokio::task::id(), now.0);
    tables.change_mailbox(user, mailbox.since, Operation::Guess(id.clone(), now)).await.ok()?;
    if !tables.mailbox(user)?.has_counted(&id) {
        return Some(VoicemailReply::Locked);
    }
    if pin != Some(entered.0.as_str()) {
        return Some(VoicemailReply::Nothing);
    }
    tables.change_mailbox(user, mailbox.since, Operation::Acquit(id)).await.ok().map(|()| VoicemailReply::Done)
}
