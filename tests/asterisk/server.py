"""Runs one Asterisk, in the minimal Debian system and in its host's network namespace."""

import re
import subprocess
from collections.abc import Container
from dataclasses import dataclass
from pathlib import Path

from ami import SECRET, USER, Ami
from checks import require, wait_for
from network import Network
from tones import MUSIC_HZ, synthesize_tone

# The server's directory, as Asterisk sees it.
MOUNT_POINT = "/mnt"
MODULES = """
    app_bridgewait app_dial app_mixmonitor app_playtones app_senddtmf app_stack app_transfer app_userevent
    bridge_builtin_features bridge_holding bridge_native_rtp bridge_simple bridge_softmix chan_pjsip codec_a_mu
    codec_alaw codec_ulaw format_pcm format_sln func_callerid func_channel func_pjsip_endpoint pbx_config res_fax
    res_fax_spandsp res_geolocation res_http_websocket res_musiconhold res_pjproject res_pjsip
    res_pjsip_authenticator_digest res_pjsip_caller_id res_pjsip_diversion res_pjsip_dlg_options res_pjsip_dtmf_info
    res_pjsip_endpoint_identifier_ip res_pjsip_endpoint_identifier_user res_pjsip_logger res_pjsip_nat
    res_pjsip_outbound_authenticator_digest res_pjsip_outbound_registration res_pjsip_pubsub res_pjsip_refer
    res_pjsip_rfc3326 res_pjsip_sdp_rtp res_pjsip_session res_pjsip_t38 res_rtp_asterisk res_sorcery_astdb
    res_sorcery_config res_sorcery_memory res_srtp res_timing_timerfd
"""
WRITABLE_DIRECTORIES = ("cache", "etc", "varlib", "db", "key", "spool", "run", "log")
COMMON_FILES = {
    "asterisk.conf": "[directories]\n"
    + "".join(f"ast{name}dir = {MOUNT_POINT}\n" for name in WRITABLE_DIRECTORIES)
    + "[options]\nverbose = 3\n",
    "modules.conf": "[modules]\n" + "".join(f"require = {name}.so\n" for name in MODULES.split()),
    "logger.conf": "[general]\ndateformat = %T.%3q\n[logfiles]\nasterisk.log = notice,warning,error,dtmf,verbose(3)\n",
    "manager.conf": f"[general]\nenabled = yes\n[{USER}]\nsecret = {SECRET}\nread = call,user\nwrite = all\n",
    "musiconhold.conf": f"[default]\nmode = files\ndirectory = {MOUNT_POINT}/music\n",
    "indications.conf": "[general]\ncountry = us\n[us]\ndescription = US\nringcadence = 2000,4000\nring = 440+480\n",
    # The default of 5 s would leave a short call without reports.
    "rtp.conf": "[general]\nrtpstart = 10000\nrtpend = 20000\nrtcpinterval = 1000\n",
    "udptl.conf": "[general]\nudptlstart = 4000\nudptlend = 4999\n",
}
LOGGED_MESSAGE = re.compile(
    r"<--- (Received|Transmitting) SIP \w+ \(\d+ bytes\) \w+ \w+:([\d.]+):\d+ --->\n(.*?)\n(?=\[\d\d:|\Z)", re.DOTALL
)


@dataclass(frozen=True)
class SipMessage:
    is_received: bool
    peer_address: str
    text: str

    def starts_call(self) -> bool:
        return self.text.startswith("INVITE ") and ";tag=" not in self.read_header("To")

    def is_response(self, status: int, method: str) -> bool:
        return self.text.startswith(f"SIP/2.0 {status}") and self.read_header("CSeq").endswith(method)

    def read_header(self, name: str) -> str:
        match = re.search(rf"^{name}: *(.*)$", self.text, re.MULTILINE)
        return match[1] if match else ""


class Server:
    def __init__(self, root: Path, network: Network, host: str, directory: Path, files: dict[str, str]) -> None:
        """Starts Asterisk with `files` as its configuration. Call `connect` before anything but `stop`."""
        self.host = host
        self.address = network.addresses[host]
        self.directory = directory
        self.ami: Ami
        # The log of an earlier start would show this one as complete.
        if directory.exists():
            directory.rename(directory.with_name(f"{host}-before-restart"))
        (directory / "music").mkdir(parents=True)
        (directory / "music/tone.sln").write_bytes(synthesize_tone(MUSIC_HZ, seconds=10))
        for name, text in (COMMON_FILES | files).items():
            (directory / name).write_text(text)
        # Asterisk must not outlive a run that is itself killed. The mount ends with its namespace.
        script = f'mount --bind "$1" "$2{MOUNT_POINT}" && exec chroot "$2" asterisk -f -C {MOUNT_POINT}/asterisk.conf'
        command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "sh", "-c", script, "sh"]
        with (directory / "output.log").open("wb") as log:
            self.process = subprocess.Popen(
                network.command_at(host, *command, str(directory), str(root)),
                env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def connect(self) -> None:
        wait_for(f"the start of the {self.host}", self.is_booted, seconds=120)
        self.ami = Ami(self.address)
        self.run_command("pjsip set logger on")

    def is_booted(self) -> bool:
        require(self.process.poll() is None, f"the {self.host} has exited; see {self.directory}/output.log")
        return "Asterisk Ready" in self.read_log()

    def read_log(self) -> str:
        path = self.directory / "asterisk.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def run_command(self, command: str) -> str:
        return self.ami.send_action("Command", Command=command).get("Output", "")

    def read_messages(self) -> list[SipMessage]:
        """The SIP messages that this server has sent and received."""
        logged = LOGGED_MESSAGE.findall(self.read_log())
        return [SipMessage(verb == "Received", peer, text) for verb, peer, text in logged]

    def count_responses(self, status: int, method: str, peer_addresses: Container[str]) -> int:
        """The number of requests to these peers that got this response."""
        transactions = {
            (message.read_header("Call-ID"), message.read_header("CSeq"))
            for message in self.read_messages()
            if message.is_received and message.peer_address in peer_addresses and message.is_response(status, method)
        }
        return len(transactions)

    def has_open_invite(self) -> bool:
        """Whether the last INVITE that this server sent in any call still lacks a 200, as after a 491."""
        open_calls = set()
        for message in self.read_messages():
            if not message.is_received and message.text.startswith("INVITE "):
                open_calls.add(message.read_header("Call-ID"))
            elif message.is_received and message.is_response(200, "INVITE"):
                open_calls.discard(message.read_header("Call-ID"))
        return bool(open_calls)

    def read_variable(self, channel: str, name: str) -> str:
        return self.ami.send_action("Getvar", Channel=channel, Variable=name).get("Value", "")

    def redirect_channel(self, channel: str, extension: str, **variables: str) -> None:
        """Lets a channel continue at an extension of the context `actions`."""
        for name, value in variables.items():
            self.ami.send_action("Setvar", Channel=channel, Variable=name, Value=value)
        self.ami.send_action("Redirect", Channel=channel, Context="actions", Exten=extension, Priority="1")
