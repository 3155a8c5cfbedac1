"""One phone of pjsua2: bob answers, alice calls him as people in London dial, and changes her address in the middle of the call.

moves.py NAME ADDRESS FOLDER; without an address the phone has whatever its machine has. See moves.sh.
"""

import json
import os
import subprocess
import sys
import time

import pjsua2 as pj
from phones import Call, Phone

NODE = "10.9.0.1:5060"
LIMIT_S = 20


class Line:
    """The endpoint with its one phone."""

    def __init__(self, name, address, folder):
        self.folder = folder
        self.endpoint = pj.Endpoint()
        self.endpoint.libCreate()
        config = pj.EpConfig()
        config.uaConfig.threadCnt = 0
        config.uaConfig.mainThreadOnly = True
        config.medConfig.clockRate = 8000
        config.medConfig.sndClockRate = 8000
        config.medConfig.noVad = True
        config.logConfig.consoleLevel = 0
        config.logConfig.filename = os.path.join(folder, "moves-%s.log" % name)
        self.endpoint.libInit(config)
        self.endpoint.audDevManager().setNullDev()
        transport = pj.TransportConfig()
        transport.port = 5060
        transport.boundAddress = address
        self.endpoint.transportCreate(pj.PJSIP_TRANSPORT_UDP, transport)
        self.endpoint.libStart()
        account = pj.AccountConfig()
        account.idUri = "sip:%s@%s" % (name, NODE)
        account.regConfig.registrarUri = "sip:" + NODE
        account.mediaConfig.transportConfig.boundAddress = address
        account.sipConfig.authCreds.append(pj.AuthCredInfo("digest", "*", name, 0, name + "-secret"))
        self.phone = Phone(name)
        self.phone.create(account)
        self.until("registered", lambda: self.phone.registered)

    def run(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.endpoint.libHandleEvents(10)

    def until(self, what, condition):
        end = time.monotonic() + LIMIT_S
        while not condition():
            if time.monotonic() > end:
                raise TimeoutError("waited %d s for: %s" % (LIMIT_S, what))
            self.endpoint.libHandleEvents(10)

    def speak(self, name, call):
        self.until("audio", lambda: call.confirmed() and call.media_status() == pj.PJSUA_CALL_MEDIA_ACTIVE)
        call.player = pj.AudioMediaPlayer()
        call.player.createPlayer(os.path.join(self.folder, name))
        call.player.startTransmit(call.audio())

    def hear(self, call):
        """Waits for two seconds of RTP packets."""
        before = call.packets_heard()
        self.until("RTP arrives", lambda: call.packets_heard() >= before + 100)


def main():
    name, address, folder = sys.argv[1:]
    line = Line(name, address, folder)
    if name == "bob":
        line.until("called", lambda: line.phone.calls)
        line.speak("spoken-by-callee.wav", line.phone.calls[0])
        while not line.phone.calls[0].ended():
            line.endpoint.libHandleEvents(10)
        os._exit(0)
    call = Call(line.phone)
    call.makeCall("sip:02071230002@" + NODE, pj.CallOpParam(True))
    line.speak("spoken-by-caller.wav", call)
    line.hear(call)
    subprocess.run("ip address del 10.9.0.2/24 dev wlan; ip address add 10.9.0.3/24 dev wlan", shell=True, check=True)
    line.endpoint.handleIpChange(pj.IpChangeParam())
    line.run(4)
    line.hear(call)
    seen = {"ended": call.ended(), "registration": line.phone.codes}
    call.hangup(pj.CallOpParam())
    line.until("ended", call.ended)
    print(json.dumps(seen))
    sys.stdout.flush()
    os._exit(0)


main()
