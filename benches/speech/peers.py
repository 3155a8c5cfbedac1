"""Third-party user agents that play a speech sample in one call and record what they receive."""

import json
import os
import socket
import subprocess
import threading
import time
import wave
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

Samples = NDArray[np.float64]

NODE = "127.0.1.1"
# The rate of the reference and of the scored recordings, in hertz.
RATE = 8000
SAMPLE_RATES = {"PCMA": 8000, "PCMU": 8000, "G722": 16000, "opus": 48000, "AMR": 8000, "AMR-WB": 16000}
# The silence before the speech covers call setup. That after it keeps baresip from hanging up at the end of the file.
LEAD_SECONDS, TAIL_SECONDS = 2, 30
PJSUA = Path(os.environ.get("TANDEM_VENV", Path.home() / ".cache/tandem-venv")) / "bin/pjsua-dtls"
NODE_MODULES = Path(os.environ.get("TANDEM_WEB", Path.home() / ".cache/tandem-web")) / "node_modules"


def holds_within(seconds: float, condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True


def is_bound(address: str, port: int) -> bool:
    return f" {socket.inet_aton(address)[::-1].hex().upper()}:{port:04X} " in Path("/proc/net/udp").read_text()


def resampled(samples: Samples, rate: int, target: int) -> Samples:
    length = len(samples) * target // rate
    return np.fft.irfft(np.fft.rfft(samples), length) * length / len(samples)


def read_recording(path: Path) -> Samples:
    """Reads a 16-bit WAV file that may still be open, so that the lengths in its header are wrong."""
    data = path.read_bytes() if path.exists() else b""
    if len(data) < 1000:
        return np.zeros(0)
    channels, rate = int.from_bytes(data[22:24], "little"), int.from_bytes(data[24:28], "little")
    body = data[data.index(b"data") + 8 :]
    return resampled(np.frombuffer(body, "<i2", len(body) // 2)[::channels].astype(np.float64), rate, RATE)


@dataclass
class Peer:
    """One end of a call. It has an address, a number and a directory of its own."""

    codec: str
    address: str
    folder: Path

    def __post_init__(self) -> None:
        self.folder.mkdir(parents=True)
        self.number = "+4420" + "".join(f"{int(part):03}" for part in self.address.split(".")[2:])
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, speech: Samples, target: str | None) -> None:
        """Calls the URI `target`, or waits for a call."""
        raise NotImplementedError

    def heard(self) -> Samples:
        """What it has received so far."""
        return read_recording(self.folder / "heard.wav")

    def stop(self) -> None:
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait()

    def run(self, *command: str | Path) -> None:
        with (self.folder / "log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.processes.append(subprocess.Popen(command, cwd=self.folder, **streams))

    def write_speech(self, speech: Samples, rate: int) -> None:
        padded = np.pad(resampled(speech, RATE, rate), (LEAD_SECONDS * rate, TAIL_SECONDS * rate))
        with wave.open(str(self.folder / "spoken.wav"), "wb") as file:
            file.setparams((1, 2, rate, 0, "NONE", ""))
            file.writeframes(padded.clip(-32768, 32767).astype("<i2").tobytes())


class Baresip(Peer):
    """baresip without a player, which records each packet as it decodes it."""

    def start(self, speech: Samples, target: str | None) -> None:
        self.launch(speech, target, self.codec, 5060)

    def launch(self, speech: Samples, target: str | None, codec: str, port: int) -> None:
        rate = SAMPLE_RATES[codec]
        self.write_speech(speech, rate)
        modules = "".join(f"module {name}.so\n" for name in ("g711", "g722", "opus", "amr", "aufile", "sndfile"))
        (self.folder / "config").write_text(
            f"sip_listen {self.address}:{port}\nnet_interface {self.address}\nrtp_ports 10000-19999\n"
            f"audio_source aufile,spoken.wav\nausrc_srate {rate}\nausrc_channels 1\nsnd_path .\n"
            "opus_stereo no\nopus_sprop_stereo no\nopus_bitrate 32000\nopus_inbandfec yes\nopus_packet_loss 5\n"
            "opus_application voip\nopus_complexity 5\nstatmode_default off\n"
            f"module_path /usr/lib/baresip/modules\n{modules}module_tmp account.so\nmodule_app menu.so\n"
        )
        account = f"<sip:{self.number}@{self.address}>;answermode=auto;regint=0;audio_codecs={codec}/{rate}/1\n"
        (self.folder / "accounts").write_text(account)
        self.run("baresip", "-4", "-f", self.folder, *(["-e", f"/dial {target}"] if target else []))

    def heard(self) -> Samples:
        return read_recording(max(self.folder.glob("*-dec.wav"), default=self.folder / "none"))


class Rtpengine(Baresip):
    """A gateway of Kamailio and rtpengine in front of baresip with PCMA. It provides G.729, and only answers calls."""

    def start(self, speech: Samples, target: str | None) -> None:
        control = f"{self.address}:2223"
        (self.folder / "kamailio.cfg").write_text(f"""
            children=1
            disable_tcp=yes
            auto_aliases=no
            listen=udp:{self.address}:5060
            loadmodule "tm.so"
            loadmodule "pv.so"
            loadmodule "rtpengine.so"
            modparam("rtpengine", "rtpengine_sock", "udp:{control}")
            modparam("rtpengine", "rtpengine_disable_tout", 0)
            request_route {{
                rtpengine_manage("codec-transcode-PCMA");
                $ru = "sip:{self.number}@{self.address}:5070";
                t_relay();
            }}
            onreply_route {{ rtpengine_manage(); }}
        """)
        self.run("rtpengine", "--config-file=none", "-fE", "--table=-1", "-i", self.address, "-n", control)
        holds_within(10, lambda: is_bound(self.address, 2223))
        self.run("kamailio", "-DD", "-E", "-f", self.folder / "kamailio.cfg", "-Y", self.folder)
        self.launch(speech, target, "PCMA", 5070)


class Pjsua(Peer):
    """pjsua, which records behind its jitter buffer."""

    def start(self, speech: Samples, target: str | None) -> None:
        rate = SAMPLE_RATES[self.codec]
        self.write_speech(speech, rate)
        self.run(
            PJSUA,
            *("--use-cli", "--no-cli-console", "--null-audio", "--no-vad", "--ec-tail=0", "--no-tcp"),
            *(f"--clock-rate={rate}", f"--snd-clock-rate={rate}", f"--add-codec={self.codec}", "--auto-answer=200"),
            *("--play-file=spoken.wav", "--auto-play", "--rec-file=heard.wav", "--auto-rec"),
            *(f"--id=sip:{self.number}@{self.address}", f"--bound-addr={self.address}", f"--ip-addr={self.address}"),
            *([target] if target else []),
        )


class Pages(SimpleHTTPRequestHandler):
    """Serves a browser's directory, and appends what the page posts to its recording."""

    def do_POST(self) -> None:
        with (Path(self.directory) / "heard.raw").open("ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


class Chromium(Peer):
    """Chromium with SIP.js and Opus over DTLS-SRTP. It records behind its jitter buffer, and only places calls."""

    def start(self, speech: Samples, target: str | None) -> None:
        self.write_speech(speech, 48000)
        (self.folder / "index.html").symlink_to(Path(__file__).resolve().with_name("phone.html"))
        (self.folder / "sip.js").symlink_to(NODE_MODULES / "sip.js")
        (self.folder / "call.json").write_text(json.dumps({"node": NODE, "target": target}))
        self.server = ThreadingHTTPServer((self.address, 8000), partial(Pages, directory=str(self.folder)))
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.run(
            "chromium",
            *("--headless", "--no-sandbox", "--no-first-run", "--disable-gpu", "--disable-dev-shm-usage"),
            *("--disable-background-networking", "--disable-component-update", "--enable-logging=stderr"),
            *("--autoplay-policy=no-user-gesture-required", "--allow-loopback-in-peer-connection"),
            *("--use-fake-device-for-media-stream", "--use-fake-ui-for-media-stream"),
            f"--user-data-dir={self.folder}/profile",
            f"http://{self.address}:8000/",
        )

    def heard(self) -> Samples:
        path = self.folder / "heard.raw"
        samples = np.fromfile(path, "<f4").astype(np.float64) if path.exists() else np.zeros(0)
        return resampled(samples * 32768, 48000, RATE) if len(samples) else samples

    def stop(self) -> None:
        super().stop()
        self.server.shutdown()
        self.server.server_close()
