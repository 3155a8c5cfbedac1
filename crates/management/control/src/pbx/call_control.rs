//! Call control for the API and the portal: who may ask for what, and whether a request is valid. What depends on the
//! parties is checked by the call itself. The caller checks the scope `calls`.

use crate::logins::AuditedLoginEditor;
use crate::{ControlPlane, permissions::visibility};
use api::{CallActionKind as Kind, CallActions, CallParty, NewCall, NewCallAction};
use api::{Principal, Problem, Scope};
use proto::{ActionKind, CallAction, CallControlReply, ControlCallRequest, PlaceCallRequest};
use routing::View;
use schema::{CustomerRight, Destination};

/// The longest number or name, in bytes.
const MAX_CALL_TARGET_BYTES: usize = 128;

/// Places a call.
///
/// # Errors
/// 403 without the right, 422 for an invalid field, and 503 if no node takes calls.
pub async fn place(
    plane: &dyn ControlPlane,
    view: &View,
    (by, auditor): (&Principal, AuditedLoginEditor),
    call: &NewCall,
) -> Result<CallActions, Problem> {
    visibility::require(view, by, CustomerRight::CallControl)?;
    let (source, is_user) = source(view, by, &call.from)?;
    if call.actions.len() > call::MAX_QUEUED_API_ACTIONS {
        return Err(invalid(
            "actions",
            format!("there are more than {} actions", call::MAX_QUEUED_API_ACTIONS),
            "add the others later",
        ));
    }
    let called = target("to", &call.to)?;
    require_dialled(&called)?;
    // The first transfer is dialled by `from` too, and must not fail only after the callee has answered.
    call.actions.iter().find_map(|action| action.to.as_deref()).map_or(Ok(()), require_dialled)?;
    let caller = call.caller.as_deref().map(|caller| target("caller", caller)).transpose()?.unwrap_or_default();
    let mut actions = Vec::new();
    for asked in &call.actions {
        actions.push(checked(plane, view, by, asked).await?);
    }
    audit(auditor, &call.actions).await;
    let reply = plane.place_call(PlaceCallRequest { source, is_user, called, caller, actions }).await?;
    Ok(listed(by, &reply, true))
}

/// Adds an action to a live call.
///
/// # Errors
/// As [`actions`], 409 if the call takes no further action, and 422 for an invalid field.
pub async fn act(
    plane: &dyn ControlPlane,
    view: &View,
    (by, auditor): (&Principal, AuditedLoginEditor),
    id: &str,
    asked: &NewCallAction,
) -> Result<CallActions, Problem> {
    require_call(plane, view, by, id).await?;
    let action = checked(plane, view, by, asked).await?;
    audit(auditor, std::slice::from_ref(asked)).await;
    exchange(plane, by, id, Some(action)).await
}

/// The actions of a live call. An account sees only those that it has requested.
///
/// # Errors
/// 403 without the right, 404 if there is no such call, and 503 while it moves to another node.
pub async fn actions(plane: &dyn ControlPlane, view: &View, by: &Principal, id: &str) -> Result<CallActions, Problem> {
    require_call(plane, view, by, id).await?;
    exchange(plane, by, id, None).await
}

async fn require_call(plane: &dyn ControlPlane, view: &View, by: &Principal, id: &str) -> Result<(), Problem> {
    if by.account.is_some() {
        visibility::call(plane, view, by, id, false).await?;
    }
    visibility::require(view, by, CustomerRight::CallControl)
}

async fn exchange(
    plane: &dyn ControlPlane,
    by: &Principal,
    id: &str,
    action: Option<CallAction>,
) -> Result<CallActions, Problem> {
    let is_change = action.is_some();
    let reply = plane.control_call(ControlCallRequest { call: id.to_owned(), action }).await?.ok_or_else(|| {
        Problem::new(404, format!("there is no live call `{id}`"))
            .hint("the event `call.action` has the results of a call that has ended")
    })?;
    match &reply.refusal {
        Some(why) => Err(Problem::new(409, format!("call `{id}` takes no further action: {why}"))),
        None => Ok(listed(by, &reply, is_change)),
    }
}

/// Records who asks to hear a call, because its parties are not notified.
async fn audit(auditor: AuditedLoginEditor, actions: &[NewCallAction]) {
    let calls = Vec::from_iter(actions.iter().filter_map(|action| action.call.as_deref())).join(", ");
    if !calls.is_empty() {
        crate::pbx::recordings::audit(auditor, format!("Asked to join or listen to call {calls}")).await;
    }
}

fn invalid(field: &str, what: String, hint: &str) -> Problem {
    Problem::new(422, what).field(field).hint(hint)
}

/// The name of the party in `from`, and whether it is a SIP user. Another account's is reported as unknown.
fn source(view: &View, by: &Principal, from: &str) -> Result<(String, bool), Problem> {
    let party = from.parse::<Destination>().ok().filter(|it| by.sees(view.tables().owner_of(it).map(|name| &**name)));
    match party {
        Some(Destination::User(name)) if view.user(&name).is_some() => Ok((name.to_string(), true)),
        Some(Destination::Trunk(name)) if view.trunk(&name).is_some_and(|trunk| trunk.ingress.is_some()) => {
            Ok((name.to_string(), false))
        }
        _ => Err(invalid(
            "from",
            format!("`{from}` is no SIP user or trunk that can call"),
            "write user:NAME or trunk:NAME",
        )),
    }
}

/// Refuses a destination that only a DID can lead to.
fn require_dialled(to: &str) -> Result<(), Problem> {
    if to.split_once(':').is_none_or(|(kind, _)| ["user", "number"].contains(&kind)) {
        return Ok(());
    }
    Err(invalid("to", format!("`{to}` cannot be dialled"), "write its DID, an extension or user:NAME"))
}

/// A number or name without its spaces.
fn target(field: &str, text: &str) -> Result<String, Problem> {
    let target = text.replace(' ', "");
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "+*#-_.:@()".contains(sign);
    if !(1..=MAX_CALL_TARGET_BYTES).contains(&target.len())
        || !target.chars().all(is_allowed)
        || target.ends_with(':')
        || target.matches(':').count() > 1
    {
        return Err(invalid(field, format!("`{field}` is not a number or name"), "write for example +442071230100"));
    }
    Ok(target)
}

/// Checks that an action has the fields of its kind and no others.
fn check_fields(asked: &NewCallAction) -> Result<(), Problem> {
    let (required, optional): (&str, &[&str]) = match asked.action {
        Kind::Play => ("announcement", &["party"]),
        Kind::Collect => ("", &["party", "announcement", "max_digits", "timeout_seconds"]),
        Kind::Transfer => ("to", &["party", "timeout_seconds"]),
        Kind::Join | Kind::Listen => ("call", &[]),
        Kind::Hangup => ("", &[]),
    };
    let given = serde_json::json!(asked);
    let kind = given["action"].as_str().unwrap_or_default();
    if !required.is_empty() && given.get(required).is_none() {
        return Err(invalid(required, format!("the action `{kind}` needs `{required}`"), "add it"));
    }
    let mut fields = given.as_object().into_iter().flatten().map(|(field, _)| field.as_str());
    match fields.find(|field| !["action", required].contains(field) && !optional.contains(field)) {
        Some(field) => Err(invalid(field, format!("the action `{kind}` has no `{field}`"), "remove it")),
        None => Ok(()),
    }
}

async fn checked(
    plane: &dyn ControlPlane,
    view: &View,
    by: &Principal,
    asked: &NewCallAction,
) -> Result<CallAction, Problem> {
    check_fields(asked)?;
    if let Some(name) = &asked.announcement {
        let owner = view.tables().announcements().get(name.as_str()).and_then(|row| row.account.as_deref());
        // A name with a colon would be one of the phrases that the switch composes for itself.
        let is_name = name.len() <= MAX_CALL_TARGET_BYTES && !name.contains(':');
        if !is_name || view.tables().sound(name).is_none() || (owner.is_some() && !by.sees(owner)) {
            return Err(invalid("announcement", format!("there is no announcement `{name}`"), "upload it first"));
        }
    }
    if let Some(id) = &asked.call {
        by.require(Scope::Recordings)?;
        let call = visibility::call(plane, view, by, id, false).await.map_err(|problem| problem.field("call"))?;
        if call.ended.is_some() {
            return Err(invalid("call", format!("call `{id}` has ended"), "name a live call"));
        }
    }
    let bounded = |field: &str, value: u32, most: u32| match (1..=most).contains(&value) {
        true => Ok(value),
        false => Err(invalid(field, format!("`{field}` is {value}"), &format!("write 1 to {most}"))),
    };
    let kind = match asked.action {
        Kind::Play => ActionKind::Play,
        Kind::Collect => ActionKind::Collect,
        Kind::Transfer => ActionKind::Transfer,
        Kind::Join => ActionKind::Join,
        Kind::Listen => ActionKind::Listen,
        Kind::Hangup => ActionKind::Hangup,
    };
    let is_transfer = kind == ActionKind::Transfer;
    let timeout = asked
        .timeout_seconds
        .map(|seconds| bounded("timeout_seconds", seconds, if is_transfer { 600 } else { 60 }))
        .transpose()?;
    let to = asked.to.as_deref().map(|to| target("to", to)).transpose()?;
    Ok(CallAction {
        kind: kind.into(),
        is_for_caller: asked.party.map(|party| party == CallParty::Caller),
        argument: to.or_else(|| asked.announcement.clone()).or_else(|| asked.call.clone()).unwrap_or_default(),
        max_digits: bounded("max_digits", asked.max_digits.unwrap_or(1), 32)?,
        timeout_seconds: timeout.unwrap_or(5),
        ring_seconds: timeout.filter(|_| is_transfer).unwrap_or(0),
        account: by.account.clone(),
        ..CallAction::default()
    })
}

fn listed(by: &Principal, reply: &CallControlReply, is_change: bool) -> CallActions {
    let actions = reply.actions.iter().filter(|action| by.sees(action.account.as_deref())).map(Into::into).collect();
    CallActions { call_id: reply.call.clone(), actions, replicated: is_change.then_some(reply.is_replicated) }
}
