"""The hosts, and the configuration of Tandem and of each Asterisk.

desk (the PBX's phones) - pbx - Tandem's three sites - carrier - outside (the carrier's subscribers)
"""

from dataclasses import dataclass

import manual
from checks import require
from network import SITES

# The addresses of the sites and of the carrier are those of the manual.
ADDRESSES = {
    "fra": "192.0.2.11",
    "lon": "198.51.100.11",
    "ams": "203.0.113.11",
    "carrier": "192.0.2.2",
    "outside": "192.0.2.3",
    "pbx": "198.51.100.20",
    "desk": "198.51.100.21",
}
SITE_ADDRESSES = {ADDRESSES[site]: site for site in SITES}
MAIN_NUMBER = "2025550100"
MENU_NUMBER = "2025550101"
MENU_TABLES = f"""
[[announcement]]
name = "prompt"
file = "prompt.wav"

[[menu]]
name = "main"
account = "smith"
prompt = "prompt"
options = [{{ digits = "1", to = "number:+1{MAIN_NUMBER}" }}]

[[number]]
number = "+1{MENU_NUMBER}"
account = "smith"
to = "menu:main"
"""
TRANSPORT = """
[udp]
type = transport
protocol = udp
bind = 0.0.0.0
"""
# Asterisk would spread its first OPTIONS and its first REGISTER over ten seconds.
QUICK_OPTIONS = """
[global]
type = global
max_initial_qualify_time = 1
"""
QUICK_REGISTER = """
[{name}](+type=registration)
max_random_initial_delay = 0
"""
# A peer that is known by its address. The PBX and the carrier reach their phones like this, and the reverse.
PEER = """
[{name}]
type = aor
{contacts}

[{name}]
type = endpoint
context = from-{name}
aors = {name}
allow = !all,ulaw,alaw
send_pai = yes
trust_id_inbound = yes
{options}

[{name}]
type = identify
endpoint = {name}
match = {addresses}
"""
REFER_ACTION = """
exten = refer,1,Transfer(${TARGET})
 same = n,UserEvent(Referred,Status: ${TRANSFERSTATUS})
 same = n,Hangup()
"""
PBX_DIALPLAN = f"""
[from-trunk]
exten = {MAIN_NUMBER},1,Dial(PJSIP/${{EXTEN}}@phones)
[from-phones]
exten = _1XX,1,Dial(PJSIP/${{EXTEN}}@phones)
exten = _NXXNXXXXXX,1,Dial(PJSIP/${{EXTEN}}@tandem)
[actions]
{REFER_ACTION}
"""
CARRIER_DIALPLAN = """
[from-tandem]
exten = _1NXXNXXXXXX,1,Dial(PJSIP/${EXTEN:1}@phones)
[from-phones]
exten = _X.,1,Dial(PJSIP/${EXTEN}@tandem)
"""
# A phone rings until the scenario moves its channel to one of the actions. `Wait` also bounds a forgotten call.
PHONE_DIALPLAN = f"""
[from-switch]
exten = _X.,1,Ringing()
 same = n,UserEvent(Ringing)
 same = n,Wait(300)
[actions]
exten = talk,1,Answer()
 same = n,Playtones(${{TONE}})
 same = n,UserEvent(Talking)
 same = n(listen),WaitDigit(300,0123456789*#)
 same = n,UserEvent(Digit,Digit: ${{WAITDIGITRESULT}})
 same = n,GotoIf($["${{WAITDIGITSTATUS}}" = "DTMF"]?listen)
exten = announce,1,Progress()
 same = n,Playtones(${{TONE}})
 same = n,Wait(300)
exten = hold,1,StopPlaytones()
 same = n,BridgeWait(${{UNIQUEID}},participant,e(h)S(300))
exten = send-fax,1,StopPlaytones()
 same = n,SendFAX(/mnt/sent.tiff)
 same = n,Goto(report-fax,1)
exten = receive-fax,1,StopPlaytones()
 same = n,ReceiveFAX(/mnt/received.tiff)
 same = n,Goto(report-fax,1)
exten = report-fax,1,UserEvent(Faxed,Result: ${{FAXSTATUS}} ${{FAXMODE}} ${{FAXPAGES}})
 same = n,Wait(300)
{REFER_ACTION}
"""


@dataclass(frozen=True)
class Settings:
    """The lines that a scenario adds to the manual's configuration."""

    # For the PBX's endpoint `tandem`.
    pbx_endpoint: str = ""
    # For the carrier's endpoint `tandem`.
    carrier_endpoint: str = ""
    # For every endpoint of every Asterisk.
    all_endpoints: str = ""
    # For the PBX's `[[trunk]]`.
    pbx_trunk: str = ""
    # Whether these lines keep the audio at the PBX in a run with `direct_media` on.
    pbx_anchors_media: bool = False


def build_peer(name: str, addresses: list[str], options: str, aor_options: str = "") -> str:
    contacts = "".join(f"contact = sip:{address}\n" for address in addresses)
    return PEER.format(name=name, contacts=contacts + aor_options, options=options, addresses=",".join(addresses))


def build_asterisk_files(settings: Settings, direct_media: bool) -> dict[str, dict[str, str]]:
    """The configuration files of each host."""
    # The manual keeps Asterisk's default, which is on.
    switch_options = settings.all_endpoints + ("" if direct_media else "\ndirect_media = no")
    # With `moh_passthrough`, a phone signals its hold by re-INVITE.
    phone_options = f"{settings.all_endpoints}\nmoh_passthrough = yes"
    pbx = (
        manual.read_pjsip_conf()
        + QUICK_OPTIONS
        + "".join(QUICK_REGISTER.format(name=name) for name in manual.list_registrations())
        + f"[tandem](+type=endpoint)\n{switch_options}\n{settings.pbx_endpoint}\n"
        + build_peer("phones", [ADDRESSES["desk"]], switch_options)
    )
    carrier = (
        TRANSPORT
        + QUICK_OPTIONS
        + build_peer(
            "tandem", list(SITE_ADDRESSES), f"{switch_options}\n{settings.carrier_endpoint}", "qualify_frequency = 10"
        )
        + build_peer("phones", [ADDRESSES["outside"]], switch_options)
    )
    desk = TRANSPORT + build_peer("switch", [ADDRESSES["pbx"]], phone_options)
    outside = TRANSPORT + build_peer("switch", [ADDRESSES["carrier"]], phone_options)
    return {
        "pbx": {"pjsip.conf": pbx, "extensions.conf": PBX_DIALPLAN},
        "carrier": {"pjsip.conf": carrier, "extensions.conf": CARRIER_DIALPLAN},
        "desk": {"pjsip.conf": desk, "extensions.conf": PHONE_DIALPLAN},
        "outside": {"pjsip.conf": outside, "extensions.conf": PHONE_DIALPLAN},
    }


def build_tables(settings: Settings) -> str:
    tables = manual.read_tables()
    trunk_header = '[[trunk]]\nname = "smith-pbx"\n'
    require(trunk_header in tables, "the manual's example has no trunk smith-pbx")
    return tables.replace(trunk_header, f"{trunk_header}{settings.pbx_trunk}\n") + MENU_TABLES
