//! The page of one call: its summary, ladder diagram, routing, price and audio.
//!
//! The SIP trace and the CDRs are kept for different times and on different nodes, so the page shows whichever it gets.

use super::recording;
use super::snapshots;
use super::snippets::{UNKNOWN_VALUE_DASH, account_url, call_url, counted, figure, trunk_link};
use super::summary;
use crate::change::ConfirmationPage;
use crate::chart::{float, ladder};
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply, url};
use api::{CallQuery, Problem, Scope};
use cdr::{Cdr, Column, Filter, Search};
use control::cdr_search;
use maud::{Markup, html};

/// The most attempts that are shown.
const MAX_SHOWN_CALL_ATTEMPTS: usize = 50;
/// For how long after its end a call's page waits for its CDR, in milliseconds.
const CALL_PAGE_CDR_WAIT_MS: u64 = 30_000;

/// The columns of a call's CDR that its trace knows.
pub(super) fn as_cdr(call: &api::Call) -> Cdr {
    fn text(value: Option<&String>) -> &str {
        value.map_or("", String::as_str)
    }
    let [code, cause] = [call.sip_code, call.q850].map(|code| code.map(|code| code.to_string()));
    Cdr::default().with(&[
        (Column::CallId, &call.id),
        (Column::Node, &call.node),
        (Column::Started, text(call.started.as_ref())),
        (Column::Answered, text(call.answered.as_ref())),
        (Column::Ended, text(call.ended.as_ref())),
        (Column::DurationMs, &(call.seconds * 1_000).to_string()),
        (Column::IngressTrunk, &call.ingress_trunk),
        (Column::EgressTrunk, &call.egress_trunk),
        (Column::IngressUser, text(call.ingress_user.as_ref())),
        (Column::EgressUser, text(call.egress_user.as_ref())),
        (Column::IngressAccount, text(call.ingress_account.as_ref())),
        (Column::CallerIn, &call.caller),
        (Column::CalledIn, &call.called),
        (Column::CalledOut, text(call.called_out.as_ref())),
        (Column::SipCode, text(code.as_ref())),
        (Column::Q850, text(cause.as_ref())),
        (Column::EndedBy, text(call.ended_by.as_ref())),
        (Column::Reason, text(call.reason.as_ref())),
        (Column::Codec, &call.codec),
        (Column::AudioDiagnosis, text(call.audio_diagnosis.as_ref())),
    ])
}

async fn trace(cx: &Cx) -> Result<Option<api::Call>, Problem> {
    cx.control().call(CallQuery { id: cx.param("id").to_owned(), messages: true }).await
}

/// The CDRs of the call's attempts, with the final one last.
fn attempts(cx: &Cx) -> Result<Vec<Cdr>, Problem> {
    let (store, id) = (snapshots::store(cx.control())?, cx.param("id"));
    let filter = Filter { call_id: Some(id.to_owned()), ..Filter::default() };
    let page = cx.blocking(|| store.search(&Search { filter, limit: MAX_SHOWN_CALL_ATTEMPTS, ..Search::default() }));
    let mut rows = page.map_err(cdr_search::problem)?.rows;
    // A caller can choose a SIP Call-ID that equals another call's ID.
    rows.retain(|row| row.get(Column::CallId) == id);
    rows.sort_by_key(|row| (row.is_final(), row.integer(Column::Attempt)));
    Ok(rows)
}

pub(super) async fn page(cx: Cx) -> Reply {
    let (id, traced, recorded) = (cx.param("id"), trace(&cx).await, attempts(&cx));
    let (call, rows) = (traced.as_ref().ok().and_then(Option::as_ref), recorded.as_deref().unwrap_or_default());
    let (earlier, last) = match (rows.split_last(), call) {
        (Some((last, earlier)), _) if last.is_final() || call.is_none() => (earlier, last.clone()),
        (_, Some(call)) => (rows, as_cdr(call)),
        (_, None) => {
            let unknown = || Problem::new(404, format!("there is no call `{id}`")).hint("search for it by number");
            return Err(traced.err().or(recorded.err()).unwrap_or_else(unknown).into());
        }
    };
    let live = call.filter(|call| call.ended.is_none() && !last.is_final());
    let (tone, line) =
        live.map_or_else(|| summary::of_ended(earlier, &last), |call| (StatusColour::Info, summary::of_live(call)));
    let steps = call.map_or(&[][..], |call| &call.ladder);
    // The page no longer refreshes once it has the final CDR, so the player is not interrupted.
    let is_recorded = last.is_final() && !last.get(Column::Recording).is_empty();
    let player = if is_recorded {
        recording::card(&cx, id).await
    } else {
        html! {}
    };
    let body = html! {
        div.verdict { (ui::notice(tone, line)) }
        div.split {
            div.stack {
                (ui::card("SIP trace", signalling(&traced)))
                (ui::card_with("Routing", test_link(&last), routing(&cx, steps, earlier, &last)))
            }
            div.stack {
                (ui::card("Call", facts(&cx, earlier.first().unwrap_or(&last), &last)))
                (player)
                (ui::card("Price", recorded.as_ref().map_or_else(ui::problem, |_| price(&last))))
                (ui::card("Audio", audio(call.map_or(&[], |call| &call.media), &last)))
            }
        }
    };
    let actions = html! {
        @if steps.iter().any(|step| step.message.is_some() || step.message_base64.is_some()) {
            (ui::link_button(format!("{}/pcap", call_url(id)), "Download pcap"))
        }
        @if live.is_some() && cx.may(Scope::Calls) {
            (ui::action(&cx, format!("{}/hangup", call_url(id)), "Hang up", StatusColour::Bad))
        }
    };
    let awaits_cdr = !last.is_final() && api::now().0.saturating_sub(last.ended().0) < CALL_PAGE_CDR_WAIT_MS;
    let title = format!("Call to {}", last.get(Column::CalledIn));
    // The region stays, so that its last refresh can show the result and end the refreshing.
    let seconds = (live.is_some() || awaits_cdr).then_some(2);
    cx.page_with(&title, actions, html! { div.live #call data-live=[seconds] { (body) } })
}

fn signalling(traced: &Result<Option<api::Call>, Problem>) -> Markup {
    match traced {
        Ok(Some(call)) if !call.ladder.is_empty() => html! {
            (ui::missing(&call.missing))
            (ladder::draw(call, "Tandem"))
            p.footnote {
                "Select a message to read it. Times are seconds since the first one."
                @if let Some(count) = call.left_out { " " (counted(count, "step")) " in the middle were not kept." }
            }
        },
        Ok(_) => ui::empty("The SIP trace is no longer stored", "[ladder] in node.toml sets how long traces are kept."),
        Err(problem) => ui::problem(problem),
    }
}

fn test_link(last: &Cdr) -> Markup {
    let (called, caller) = (last.get(Column::CalledIn), last.get(Column::CallerIn));
    let query = [("trunk", summary::caller(last)), ("called", called), ("caller", caller)];
    ui::link_button(url("/route", &query), "Test this route now")
}

/// The decisions in the trace or, once that has expired, the attempts in the CDRs.
fn routing(cx: &Cx, steps: &[api::TraceStep], earlier: &[Cdr], last: &Cdr) -> Markup {
    let notes = |leg: String| steps.iter().filter(move |step| step.way == "note" && step.leg == leg);
    let is_decision = |step: &&api::TraceStep| {
        matches!(step.kind.as_deref(), Some("source" | "plan" | "attempt" | "gateway" | "rule"))
    };
    let tried = earlier.iter().chain([last]).filter(|row| !summary::callee(row).is_empty());
    html! {
        ol.decisions {
            li {
                div { strong { "From " (trunk_link(cx, summary::caller(last))) } }
                @for step in notes("a".to_owned()).chain(notes(String::new())).filter(is_decision) {
                    p { (ui::capitalised(&step.what)) }
                }
            }
            @for (row, number) in tried.zip(1..) {
                @let (tone, outcome) = summary::outcome(row);
                li {
                    div {
                        strong { "To " (trunk_link(cx, summary::callee(row))) }
                        @if row.is_answered() || row.time(Column::Ended).is_some() { (ui::badge(tone, outcome)) }
                    }
                    @let leg = format!("b{}", row.integer(Column::Attempt).unwrap_or(number));
                    @for step in notes(leg).filter(is_decision) {
                        p { (ui::capitalised(&step.what)) }
                    }
                    @if !row.get(Column::CalledOut).is_empty() {
                        p { "Sent as " span.mono { (row.get(Column::CalledOut)) } }
                    }
                    @if !row.is_answered() && !control::findings::quality::GENERIC_CDR_REASONS.contains(&row.get(Column::Reason)) {
                        p { (ui::capitalised(row.get(Column::Reason))) }
                    }
                }
            }
            @if summary::callee(last).is_empty() && last.time(Column::Ended).is_some() {
                li { div { strong { "Not sent on" } } p { (ui::capitalised(last.get(Column::Reason))) } }
            }
        }
    }
}

/// A definition list without the facts that are unknown.
fn known_facts(facts: impl IntoIterator<Item = (&'static str, Markup)>) -> Markup {
    ui::facts(&facts.into_iter().filter(|(_, value)| !value.0.is_empty()).collect::<Vec<_>>())
}

fn facts(cx: &Cx, first: &Cdr, last: &Cdr) -> Markup {
    let mono = |column| html! { @if !last.get(column).is_empty() { span.mono { (last.get(column)) } } };
    let account = last.customer();
    known_facts([
        ("Caller", mono(Column::CallerIn)),
        ("Called", mono(Column::CalledIn)),
        ("Destination", html! { (last.get(Column::Destination)) }),
        ("Account", html! { @if !account.is_empty() { a href=(account_url(account)) { (account) } } }),
        ("Started", html! { @if let Some(at) = first.time(Column::Started) { (ui::time(cx, at)) } }),
        ("PDD", html! { @if let Some(ms) = last.integer(Column::PddMs) { (ui::count(ms)) " ms" } }),
        (
            "Duration",
            html! { @if last.is_answered() { (ui::duration(last.integer(Column::DurationMs).unwrap_or(0))) } },
        ),
        ("Q.850 cause", html! { (last.get(Column::Q850)) }),
        ("Node", html! { (last.get(Column::Node)) }),
        ("Takeovers", html! { @if let Some(count @ 1..) = last.integer(Column::Takeovers) { (count) } }),
        ("ID", mono(Column::CallId)),
        ("Call-ID in", mono(Column::IngressCallId)),
        ("Call-ID out", mono(Column::EgressCallId)),
        ("Attestation", html! { (last.get(Column::Attestation)) }),
        ("Verification", html! { (last.get(Column::Verstat)) }),
        ("Origination ID", mono(Column::Origid)),
        ("Signer's certificate", mono(Column::X5u)),
        ("Identity header", mono(Column::Identity)),
    ])
}

fn price(last: &Cdr) -> Markup {
    if last.charges().next().is_none() {
        let why = match (last.is_answered(), last.is_final()) {
            (false, _) => "An unanswered call costs nothing.",
            (true, false) => "The call is priced when it ends.",
            (true, true) => "No rate deck applies to this call.",
        };
        return html! { p.muted { (why) } };
    }
    let side = |[amount, currency, seconds, rate, increments]: [Column; 5]| {
        let [amount, currency, seconds, rate, increments] =
            [amount, currency, seconds, rate, increments].map(|column| last.get(column));
        html! {
            @if !amount.is_empty() {
                (amount) " " (currency) small.under { (seconds) " s at " (rate) " per minute, billed " (increments) }
            }
        }
    };
    let profit = html! {
        @if let Some(profit) = last.amount(Column::Profit) {
            strong { (profit.to_string()) " " (last.get(Column::Currency)) } " "
            @if profit.0 < 0 { (ui::badge(StatusColour::Bad, "Loss")) }
        }
    };
    let others = html! {
        @for charge in last.other_charges() {
            div {
                (charge.account) (if charge.pays() { " pays " } else { " is owed " })
                (charge.amount.to_string()) " " (charge.currency)
            }
        }
    };
    known_facts([
        (
            "Sold",
            side([
                Column::SellAmount,
                Column::Currency,
                Column::BilledSeconds,
                Column::SellRate,
                Column::SellIncrements,
            ]),
        ),
        (
            "Bought",
            side([
                Column::BuyAmount,
                Column::BuyCurrency,
                Column::BuyBilledSeconds,
                Column::BuyRate,
                Column::BuyIncrements,
            ]),
        ),
        ("Profit", profit),
        ("Also", others),
    ])
}

fn audio(media: &[api::MediaSide], last: &Cdr) -> Markup {
    if !last.is_answered() {
        return html! { p.muted { "Audio is measured in answered calls." } };
    }
    let rated = |mos: f64, rest: String| {
        let (tone, word) = match mos {
            ..1.0 => return html! { (rest) },
            ..3.1 => (StatusColour::Bad, "Poor"),
            ..3.8 => (StatusColour::Warn, "Fair"),
            _ => (StatusColour::Good, "Good"),
        };
        html! { "MOS " (figure(Some(mos), 1, " ")) (ui::badge(tone, word)) small.under { (rest) } }
    };
    let side = |side: &api::MediaSide| {
        let loss = 100.0 * float(side.lost) / float(side.lost + side.packets);
        let mut rest =
            format!("{}, {loss:.1} % lost, jitter {:.1}\u{a0}ms", counted(side.packets, "packet"), side.jitter_ms);
        rest.extend(side.downstream_loss_percent.map(|loss| format!(", {loss:.1} % lost towards it")));
        rest.extend(side.round_trip_ms.map(|ms| format!(", round trip {ms:.0}\u{a0}ms")));
        let value =
            if side.packets == 0 { ui::badge(StatusColour::Bad, "No audio received") } else { rated(side.mos, rest) };
        (if side.side == "caller" { "From the caller" } else { "From the callee" }, value)
    };
    let worse = match last.get(Column::Mos).parse() {
        Ok(mos) if media.is_empty() => Some(("Worse leg", rated(mos, describe_loss_and_jitter(last)))),
        _ => None,
    };
    let codec = Some(last.get(Column::Codec)).filter(|codec| !codec.is_empty()).unwrap_or(UNKNOWN_VALUE_DASH);
    let silent = html! {
        @if let Some(ms) = last.integer(Column::SilentMs) { (ui::duration(ms)) " (" (last.get(Column::SilentSide)) ")" }
    };
    known_facts(
        [("Codec", html! { (codec) }), ("Silent", silent)].into_iter().chain(media.iter().map(side)).chain(worse),
    )
}

/// A loaded CDR may lack either figure, and a call without jitter has none in its CDR.
fn describe_loss_and_jitter(cdr: &Cdr) -> String {
    let loss = cdr.get(Column::LossPercent);
    let jitter = cdr.get(Column::JitterMs);
    let mut figures = Vec::new();
    if !loss.is_empty() {
        figures.push(format!("{loss} % lost"));
    }
    if !jitter.is_empty() {
        figures.push(format!("jitter {jitter} ms"));
    }
    figures.join(", ")
}

pub(super) async fn pcap(cx: Cx) -> Reply {
    let call = trace(&cx).await?.unwrap_or_default();
    let (file, packets) = api::pcap::write(&call.ladder);
    if packets == 0 {
        return Err(Problem::new(404, "no SIP messages of this call are stored")
            .hint("see [ladder] in node.toml")
            .into());
    }
    cx.download(&format!("{}.pcap", call.id), "application/vnd.tcpdump.pcap", file)
}

pub(super) async fn hangup(cx: Cx) -> Reply {
    let id = cx.param("id");
    ConfirmationPage::new("Hang up this call")
        .lines(vec![format!("end call {id}")])
        .button("Hang up")
        .without_comment()
        .confirm(&cx)?;
    cx.audit(format!("hung up call {id}"));
    let was_live = cx.control().hangup(id.to_owned()).await?;
    cx.redirect(call_url(id), if was_live { "The call was ended." } else { "The call had already ended." })
}
