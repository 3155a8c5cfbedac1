"""The cluster and the Asterisks of one scenario, and the calls between them."""

import http.client
import itertools
import json
import re
import time
import wave
from contextlib import closing
from pathlib import Path

from audio import expect_tones
from checks import TIMEOUT_SECONDS, require, wait_for
from clock import now
from configuration import (
    ADDRESSES,
    SITE_ADDRESSES,
    Settings,
    build_asterisk_files,
    build_tables,
)
from manual import list_registrations
from network import SITES
from party import Party
from server import Server
from tones import PARTY_HZ, PROMPT_HZ, SAMPLE_RATE, synthesize_tone

from cluster import TOKEN, Cluster, ClusterError, Row


def read_metric(site: str, name: str) -> float | None:
    with closing(http.client.HTTPConnection(ADDRESSES[site], 8060, timeout=60)) as connection:
        connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {TOKEN}"})
        match = re.search(rf"^{name}(?:{{.*}})? (\S+)$", connection.getresponse().read().decode(), re.MULTILINE)
    return float(match[1]) if match else None


class Lab:
    def __init__(self, cluster: Cluster, root: Path, directory: Path, settings: Settings, direct_media: bool) -> None:
        self.cluster = cluster
        self.root = root
        self.directory = directory
        self.settings = settings
        self.direct_media = direct_media
        self.servers: dict[str, Server] = {}
        self.parties: list[Party] = []
        self.tones = itertools.cycle(PARTY_HZ)

    @property
    def pbx(self) -> Server:
        return self.servers["pbx"]

    @property
    def carrier(self) -> Server:
        return self.servers["carrier"]

    def start(self) -> None:
        self.directory.mkdir()
        self.apply_tables()
        self.restart_asterisks()

    def restart_asterisks(self) -> None:
        self.stop()
        for host, files in build_asterisk_files(self.settings, self.direct_media).items():
            self.servers[host] = Server(self.root, self.cluster.network, host, self.directory / host, files)
        for server in self.servers.values():
            server.connect()
        wait_for("the PBX to register", lambda: self.count_registrations() == len(list_registrations()))
        self.wait_for_sites(len(SITES))

    def stop(self) -> None:
        for server in self.servers.values():
            server.stop()

    def apply_tables(self) -> None:
        with wave.open(str(self.directory / "prompt.wav"), "wb") as prompt:
            prompt.setparams((1, 2, SAMPLE_RATE, 0, "NONE", ""))
            prompt.writeframes(synthesize_tone(PROMPT_HZ, seconds=30))
        path = self.directory / "tables.toml"
        path.write_text(build_tables(self.settings))
        revision = json.loads(self.cluster.command(SITES[0], "apply", "--json", "-f", str(path)))["revision"]
        wait_for(
            "the tables at all sites",
            lambda: all(read_metric(site, "tandem_table_revision") == revision for site in SITES),
        )

    def count_registrations(self) -> int:
        return self.pbx.run_command("pjsip show registrations").count(" Registered ")

    def wait_for_sites(self, count: int) -> None:
        """Waits until the PBX and the carrier have found, by OPTIONS, that this many sites are available."""
        wait_for(
            f"{count} available sites",
            lambda: all(
                switch.run_command("pjsip show contacts").count(" Avail ") == count
                for switch in (self.pbx, self.carrier)
            ),
        )

    def add_party(self, name: str, phone: Server, channel: str) -> Party:
        party = Party(name, phone, channel, next(self.tones))
        self.parties.append(party)
        return party

    def dial(self, host: str, caller_id: str, number: str) -> Party:
        """Places a call from the phone `desk` or `outside`. The party talks as soon as the call is answered."""
        phone = self.servers[host]
        unique_id = f"party-{len(self.parties)}"
        party = self.add_party(f"the caller {caller_id}", phone, channel="")
        phone.ami.send_action(
            "Originate",
            Channel=f"PJSIP/{number}@switch",
            ChannelId=unique_id,
            CallerID=caller_id,
            Context="actions",
            Exten="talk",
            Priority="1",
            Variable=f"TONE={party.tone_hz}",
            Timeout="300000",
            Async="true",
        )
        wait_for(f"the channel of {party.name}", lambda: bool(phone.ami.find_events("Newchannel", Uniqueid=unique_id)))
        party.channel = phone.ami.find_events("Newchannel", Uniqueid=unique_id)[0]["Channel"]
        return party

    def expect_ringing(self, host: str, number: str, caller_id: str | None = None) -> Party:
        """Waits for a new call to `number` at the phone `desk` or `outside`."""
        phone = self.servers[host]
        known = {party.channel for party in self.parties if party.phone is phone}

        def find_channels() -> list[str]:
            events = phone.ami.find_events("UserEvent", UserEvent="Ringing", Exten=number)
            matching = [event for event in events if caller_id in (None, event["CallerIDNum"])]
            return [event["Channel"] for event in matching if event["Channel"] not in known]

        wait_for(f"a call to {number} from {caller_id or 'any number'}", lambda: bool(find_channels()))
        return self.add_party(f"the callee {number}", phone, find_channels()[0])

    def expect_conversation(self, one: Party, other: Party) -> None:
        self.expect_conversations({one: other})

    def expect_conversations(self, pairs: dict[Party, Party]) -> None:
        """Waits until the parties of each pair receive only each other's tone."""
        partners = pairs | {other: one for one, other in pairs.items()}
        # Audio also flows before Asterisk moves it to the phones, which would hide a move that fails.
        for party in partners:
            self.wait_for_media_path(party)
        expect_tones({party: partner.tone_hz for party, partner in partners.items()})

    def wait_for_media_path(self, party: Party) -> None:
        """Waits until a phone sends its audio to Tandem if media is direct, and otherwise to its own Asterisk."""
        switch = self.pbx if party.phone.host == "desk" else self.carrier
        expected = set(SITE_ADDRESSES) if self.has_direct_media(switch) else {switch.address}

        def is_on_path() -> bool:
            require(not party.has_ended(), f"the call of {party.name} has ended")
            return party.read_variable("CHANNEL(rtp,dest)").partition(":")[0] in expected

        wait_for(f"{party.name} to send its audio to {' or '.join(sorted(expected))}", is_on_path)

    def has_direct_media(self, switch: Server) -> bool:
        return self.direct_media and not (switch is self.pbx and self.settings.pbx_anchors_media)

    def end_call(self, party: Party, other: Party) -> None:
        party.hang_up()
        wait_for(f"the BYE to {other.name}", other.has_ended)

    def find_refusals(self) -> list[str]:
        """Tandem's responses with 488 or 5xx. Asterisk does not repeat such a request, and no scenario deserves one."""
        refusals = []
        for switch in self.servers.values():
            for message in switch.read_messages():
                is_from_tandem = message.is_received and message.peer_address in SITE_ADDRESSES
                if is_from_tandem and message.text.startswith(("SIP/2.0 488", "SIP/2.0 5")):
                    status_line = message.text.splitlines()[0]
                    refusals.append(f"the {switch.host} got {status_line} for {message.read_header('CSeq')}")
        return refusals

    def wait_for_cdrs(self, count: int) -> list[Row]:
        """The rows of this scenario's answered legs, which must be `count`."""
        switches = (self.pbx, self.carrier)
        messages = [message for switch in switches for message in switch.read_messages()]
        call_ids = {message.read_header("Call-ID") for message in messages if message.starts_call()}
        deadline = now() + TIMEOUT_SECONDS
        while True:
            try:
                answered = [row for row in self.cluster.history_rows() if row["sip_code"] == "200"]
                rows = [row for row in answered if {row["ingress_call_id"], row["egress_call_id"]} & call_ids]
                if len(rows) == count:
                    return rows
                problem = f"there are {len(rows)} CDRs instead of {count}"
            except ClusterError as error:
                # The command fails until a restarted node has delivered its rows.
                problem = str(error)
            require(now() < deadline, problem)
            time.sleep(0.5)
