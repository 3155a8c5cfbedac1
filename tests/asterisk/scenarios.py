"""The scenarios. Each gets newly started Asterisks, and returns when its calls have ended."""

import json
import time
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote

import fax_page
from audio import SILENCE, expect_tones
from cdrs import check_quality
from checks import require, wait_for
from clock import now
from configuration import ADDRESSES, MAIN_NUMBER, MENU_NUMBER, SITE_ADDRESSES, Settings
from lab import Lab, read_metric
from party import Party
from server import Server
from tones import MUSIC_HZ, PROMPT_HZ

OUTSIDE_NUMBER = "4155550199"
TARGET_NUMBER = "4155550188"
ALL_KEYS = "1234567890*#"
# A hold must be longer than the shortest gap that a CDR reports, which is 2 s.
HOLD_SECONDS = 3


@dataclass(frozen=True)
class Scenario:
    run: Callable[[Lab], None]
    settings: Settings


@dataclass(frozen=True)
class Call:
    desk: Party
    outside: Party


SCENARIOS: dict[str, Scenario] = {}


def scenario(name: str, settings: Settings | None = None) -> Callable[[Callable[[Lab], None]], Callable[[Lab], None]]:
    def register(run: Callable[[Lab], None]) -> Callable[[Lab], None]:
        SCENARIOS[name] = Scenario(run, settings or Settings())
        return run

    return register


def call_out(lab: Lab, number: str = OUTSIDE_NUMBER) -> Call:
    desk = lab.dial("desk", MAIN_NUMBER, number)
    outside = lab.expect_ringing("outside", number, caller_id=f"+1{MAIN_NUMBER}")
    outside.answer()
    desk.wait_for_answer()
    lab.expect_conversation(desk, outside)
    return Call(desk, outside)


def call_in(lab: Lab) -> Call:
    outside = lab.dial("outside", OUTSIDE_NUMBER, MAIN_NUMBER)
    desk = lab.expect_ringing("desk", MAIN_NUMBER, caller_id=OUTSIDE_NUMBER)
    desk.answer()
    outside.wait_for_answer()
    lab.expect_conversation(desk, outside)
    return Call(desk, outside)


def expect_good_cdrs(lab: Lab, count: int) -> None:
    for row in lab.wait_for_cdrs(count):
        check_quality(row)


def find_trunk_channels(switch: Server) -> list[str]:
    """A switch's channels to Tandem, oldest first."""
    channels = [event["Channel"] for event in switch.ami.find_events("Newchannel")]
    return [channel for channel in channels if channel.startswith("PJSIP/tandem-")]


def build_replaces_uri(server: Server, channel: str, number: str, address: str) -> str:
    """The Refer-To of an attended transfer to the other end of `channel` (RFC 3891)."""
    call_id = server.read_variable(channel, "CHANNEL(pjsip,call-id)")
    to_tag = server.read_variable(channel, "CHANNEL(pjsip,remote_tag)").removeprefix(";tag=")
    from_tag = server.read_variable(channel, "CHANNEL(pjsip,local_tag)").removeprefix(";tag=")
    replaces = quote(f"{call_id};to-tag={to_tag};from-tag={from_tag}", safe="")
    return f"<sip:{number}@{address}?Replaces={replaces}>"


def hold_and_resume(lab: Lab, holder: Party, held: Party) -> None:
    holder.hold()
    for _ in range(HOLD_SECONDS):
        expect_tones({held: MUSIC_HZ, holder: SILENCE})
    holder.resume()
    # The second round leaves time for the RTCP reports that follow the hold.
    for _ in range(2):
        lab.expect_conversation(holder, held)


@scenario("registration")
def check_registration(lab: Lab) -> None:
    """Every site lists the PBX. After a restart, whose old Contact stays listed, a call rings only once."""
    for site in SITE_ADDRESSES.values():
        listing = lab.cluster.command(site, "registrations")
        require("smith-pbx" in listing and lab.pbx.address in listing, f"{site} does not list the PBX: {listing}")
    lab.restart_asterisks()
    call = call_in(lab)
    lab.end_call(call.outside, call.desk)
    require(len(find_trunk_channels(lab.pbx)) == 1, "the PBX got the call more than once")
    expect_good_cdrs(lab, 1)


@scenario("calls")
def call_in_both_directions(lab: Lab) -> None:
    outgoing = call_out(lab)
    incoming = call_in(lab)
    lab.expect_conversations({outgoing.desk: outgoing.outside, incoming.desk: incoming.outside})
    lab.end_call(outgoing.desk, outgoing.outside)
    lab.end_call(incoming.desk, incoming.outside)
    expect_good_cdrs(lab, 2)


@scenario("early-media", Settings(pbx_endpoint="100rel = required", pbx_trunk='prack = "local"'))
def play_early_media_with_prack(lab: Lab) -> None:
    desk = lab.dial("desk", MAIN_NUMBER, OUTSIDE_NUMBER)
    outside = lab.expect_ringing("outside", OUTSIDE_NUMBER)
    outside.run_action("announce")
    expect_tones({desk: outside.tone_hz})
    outside.answer()
    desk.wait_for_answer()
    lab.expect_conversation(desk, outside)
    lab.end_call(outside, desk)
    messages = lab.pbx.read_messages()
    require(any(message.is_response(200, "PRACK") for message in messages), "no PRACK of the PBX was accepted")
    expect_good_cdrs(lab, 1)


@scenario("menu")
def call_through_menu(lab: Lab) -> None:
    """The PBX's re-INVITE races with Tandem's to the caller, so twelve callers try it, four at a time."""
    for first in range(0, 12, 4):
        numbers = [f"41555501{index:02}" for index in range(first, first + 4)]
        callers = {number: lab.dial("outside", number, MENU_NUMBER) for number in numbers}
        for caller in callers.values():
            caller.wait_for_answer()
            lab.wait_for_media_path(caller)
        expect_tones(dict.fromkeys(callers.values(), PROMPT_HZ))
        pairs = {}
        for number, caller in callers.items():
            caller.press_key("1")
            pairs[caller] = lab.expect_ringing("desk", MAIN_NUMBER, caller_id=number)
            pairs[caller].answer()
        lab.expect_conversations(pairs)
        for caller, callee in pairs.items():
            lab.end_call(caller, callee)
    # The time in the menu has its own row.
    expect_good_cdrs(lab, 24)


@scenario("hold-with-music")
@scenario("hold-by-reinvite", Settings(pbx_endpoint="moh_passthrough = yes", carrier_endpoint="moh_passthrough = yes"))
def hold_from_both_sides(lab: Lab) -> None:
    """By default, the holder's Asterisk plays the music. With `moh_passthrough`, the other one does."""
    call = call_in(lab)
    hold_and_resume(lab, holder=call.desk, held=call.outside)
    hold_and_resume(lab, holder=call.outside, held=call.desk)
    lab.end_call(call.outside, call.desk)
    expect_good_cdrs(lab, 1)


def send_digit(sender: Party, receiver: Party, key: str) -> None:
    # Like a finger, leave a pause between two keys.
    time.sleep(0.1)
    sender.press_key(key)
    wait_for(f"the digit {key} of {sender.name}", lambda: key in receiver.read_received_digits())


def press_keys_on_both_sides(lab: Lab) -> None:
    call = call_out(lab)
    for key in ALL_KEYS:
        send_digit(call.desk, call.outside, key)
    for key in ALL_KEYS[::-1]:
        send_digit(call.outside, call.desk, key)
    lab.expect_conversation(call.desk, call.outside)
    for party, expected in ((call.outside, ALL_KEYS), (call.desk, ALL_KEYS[::-1])):
        received = party.read_received_digits()
        require(received == expected, f"{party.name} received the digits {received} instead of {expected}")
    lab.end_call(call.desk, call.outside)


@scenario("dtmf")
def send_digits_as_events(lab: Lab) -> None:
    press_keys_on_both_sides(lab)
    expect_good_cdrs(lab, 1)


@scenario(
    "dtmf-info",
    Settings(pbx_endpoint="dtmf_mode = info\ndirect_media = no", pbx_trunk='dtmf = "info"', pbx_anchors_media=True),
)
def convert_digits_to_info(lab: Lab) -> None:
    """The PBX skips the sequence numbers of its phone's events, which must not count as loss."""
    press_keys_on_both_sides(lab)
    expect_good_cdrs(lab, 1)


@scenario(
    "srtp", Settings(pbx_endpoint="media_encryption = sdes", pbx_trunk='srtp = "required"', pbx_anchors_media=True)
)
def encrypt_leg_of_pbx(lab: Lab) -> None:
    outgoing = call_out(lab)
    incoming = call_in(lab)
    for channel in find_trunk_channels(lab.pbx):
        require(lab.pbx.read_variable(channel, "CHANNEL(rtp,secure)") == "1", f"{channel} is not encrypted")
    hold_and_resume(lab, holder=incoming.desk, held=incoming.outside)
    lab.expect_conversation(outgoing.desk, outgoing.outside)
    lab.end_call(outgoing.outside, outgoing.desk)
    lab.end_call(incoming.outside, incoming.desk)
    expect_good_cdrs(lab, 2)


@scenario("fax", Settings(all_endpoints="t38_udptl = yes\nt38_udptl_ec = redundancy"))
def fax_in_both_directions(lab: Lab) -> None:
    outgoing = call_out(lab)
    incoming = call_in(lab)
    receivers = {outgoing.desk: outgoing.outside, incoming.outside: incoming.desk}
    for sender, receiver in receivers.items():
        (sender.phone.directory / "sent.tiff").write_bytes(fax_page.build_page())
        sender.run_action("send-fax")
        receiver.run_action("receive-fax")
    for party in (*receivers, *receivers.values()):
        expect_fax_result(party)
    for receiver in receivers.values():
        height = fax_page.read_height((receiver.phone.directory / "received.tiff").read_bytes())
        require(height == fax_page.HEIGHT, f"{receiver.name} received {height} of {fax_page.HEIGHT} rows")
    # An Asterisk that hangs up first disables the T.38 stream by re-INVITE. After a 488, its BYE would come 30 s late.
    for sender in receivers:
        sender.hang_up()
    wait_for("the BYEs to all parties", lambda: all(party.has_ended() for party in lab.parties))
    expect_good_cdrs(lab, 2)


def expect_fax_result(party: Party) -> None:
    wait_for(f"the fax of {party.name}", lambda: party.count_user_events("Faxed") > 0 or party.has_ended(), seconds=90)
    results = [event["Result"] for event in party.find_events("UserEvent", UserEvent="Faxed")]
    require(results == ["SUCCESS T38 1"], f"the fax of {party.name} ended with {results}, not one page by T.38")


@scenario("blind-transfer-in-pbx")
def transfer_blindly_in_pbx(lab: Lab) -> None:
    """The phone's REFER ends at the PBX, which places a second call and joins the two."""
    call = call_in(lab)
    call.desk.run_action("refer", TARGET=f"sip:{TARGET_NUMBER}@{lab.pbx.address}")
    target = lab.expect_ringing("outside", TARGET_NUMBER)
    target.answer()
    lab.expect_conversation(call.outside, target)
    lab.end_call(target, call.outside)
    expect_good_cdrs(lab, 2)


@scenario("attended-transfer-in-pbx")
def transfer_attended_in_pbx(lab: Lab) -> None:
    first = call_in(lab)
    first.desk.hold()
    second = call_out(lab, TARGET_NUMBER)
    expect_tones({first.outside: MUSIC_HZ})
    uri = build_replaces_uri(second.desk.phone, second.desk.channel, TARGET_NUMBER, lab.pbx.address)
    first.desk.run_action("refer", TARGET=uri)
    wait_for("the end of the transferor's calls", lambda: first.desk.has_ended() and second.desk.has_ended())
    lab.expect_conversation(first.outside, second.outside)
    lab.end_call(first.outside, second.outside)
    expect_good_cdrs(lab, 2)


def refer_blindly(lab: Lab) -> Party:
    """Lets the PBX transfer its only call by REFER, and returns the ringing target."""
    (channel,) = find_trunk_channels(lab.pbx)
    lab.pbx.redirect_channel(channel, "refer", TARGET=f"sip:{TARGET_NUMBER}@{ADDRESSES['fra']}")
    return lab.expect_ringing("outside", TARGET_NUMBER)


@scenario("blind-transfer-by-refer", Settings(pbx_trunk='refer = "follow"'))
def transfer_blindly_by_refer(lab: Lab) -> None:
    call = call_in(lab)
    target = refer_blindly(lab)
    target.answer()
    lab.expect_conversation(call.outside, target)
    lab.end_call(call.outside, target)
    expect_good_cdrs(lab, 2)


@scenario("hold-during-transfer", Settings(pbx_trunk='refer = "follow"', carrier_endpoint="moh_passthrough = yes"))
def hold_while_target_rings(lab: Lab) -> None:
    """The transferor has left, and the waiting party's hold must not wait for the target's answer."""
    call = call_in(lab)
    target = refer_blindly(lab)
    (channel,) = find_trunk_channels(lab.pbx)
    lab.pbx.ami.send_action("Hangup", Channel=channel)
    wait_for("the PBX's BYE", lambda: lab.pbx.count_responses(200, "BYE", SITE_ADDRESSES) > 0)
    accepted = lab.carrier.count_responses(200, "INVITE", SITE_ADDRESSES)
    call.outside.hold()
    wait_for(
        "the 200 for the hold while the target rings",
        lambda: lab.carrier.count_responses(200, "INVITE", SITE_ADDRESSES) > accepted,
    )
    target.answer()
    expect_tones({target: MUSIC_HZ, call.outside: SILENCE})
    call.outside.resume()
    lab.expect_conversation(call.outside, target)
    lab.end_call(target, call.outside)
    expect_good_cdrs(lab, 2)


@scenario("attended-transfer-by-refer")
def transfer_attended_by_refer(lab: Lab) -> None:
    first = call_in(lab)
    first.desk.hold()
    second = call_out(lab, TARGET_NUMBER)
    first_channel, second_channel = find_trunk_channels(lab.pbx)
    uri = build_replaces_uri(lab.pbx, second_channel, TARGET_NUMBER, ADDRESSES["fra"])
    lab.pbx.redirect_channel(first_channel, "refer", TARGET=uri)
    wait_for("the end of the transferor's calls", lambda: first.desk.has_ended() and second.desk.has_ended())
    lab.expect_conversation(first.outside, second.outside)
    lab.end_call(second.outside, first.outside)
    expect_good_cdrs(lab, 2)


def expect_renewed_registration(lab: Lab) -> None:
    """Without a renewal, incoming calls would fail two minutes after the site."""
    started = now()

    def is_renewed() -> bool:
        elapsed = now() - started
        listing = json.loads(lab.cluster.command("lon", "registrations", "--json"))
        # The ages are rounded down.
        return any(contact["age_seconds"] + 1 < elapsed for contact in listing["registrations"])

    # The command spares the wait for Asterisk's timer.
    lab.pbx.run_command("pjsip send register *all")
    wait_for("a renewed registration", is_renewed, interval=0.5)


@scenario("killed-site")
def kill_first_site(lab: Lab) -> None:
    """Both Asterisks prefer the first site. Its calls continue, new ones work, and the registration is renewed."""
    calls = [call_out(lab), call_in(lab)]
    # A request to a dead node times out, after which its sender ends the call (RFC 3261 §12.2.1.2).
    wait_for("the last re-INVITEs", lambda: not lab.pbx.has_open_invite() and not lab.carrier.has_open_invite())
    wait_for("the replicas of the calls", lambda: read_metric("fra", "tandem_calls_unprotected") == 0)
    lab.cluster.kill("fra")
    lab.expect_conversations({call.desk: call.outside for call in calls})
    lab.wait_for_sites(2)
    expect_renewed_registration(lab)
    calls += [call_out(lab), call_in(lab)]
    for call in calls:
        lab.end_call(call.desk, call.outside)
    lab.cluster.start("fra")
    lab.cluster.wait_ready("fra")
    rows = lab.wait_for_cdrs(len(calls))
    require(any(int(row["takeovers"]) > 0 for row in rows), "the killed site had no call")
    for row in rows:
        require(row["audio_fault"] in ("", "tandem"), f"a CDR blames a peer: {row['audio_diagnosis']}")
