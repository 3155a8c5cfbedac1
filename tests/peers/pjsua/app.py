"""A mobile app on pjsua2: registers with push parameters (RFC 8599), and answers calls until it is killed.

Usage: app.py ADDRESS NODE PROVIDER. It prints the responses to its REGISTERs, and the Call-ID of each call.
"""

import sys

import pjsua2 as pj


class App(pj.Account):
    """The account of the user `app`."""

    def __init__(self) -> None:
        super().__init__()
        self.calls: list[pj.Call] = []

    def onRegState(self, prm: pj.OnRegStateParam) -> None:
        print(prm.rdata.wholeMsg, flush=True)

    def onIncomingCall(self, prm: pj.OnIncomingCallParam) -> None:
        call = pj.Call(self, prm.callId)
        self.calls.append(call)
        print("called", call.getInfo().callIdString, flush=True)
        answer = pj.CallOpParam()
        answer.statusCode = 200
        call.answer(answer)


def main() -> None:
    address, node, provider = sys.argv[1:]
    endpoint, config, transport = pj.Endpoint(), pj.EpConfig(), pj.TransportConfig()
    endpoint.libCreate()
    config.uaConfig.threadCnt = 0
    config.uaConfig.mainThreadOnly = True
    config.logConfig.consoleLevel = 0
    endpoint.libInit(config)
    endpoint.audDevManager().setNullDev()
    transport.boundAddress = address
    endpoint.transportCreate(pj.PJSIP_TRANSPORT_TCP, transport)
    endpoint.libStart()
    # Its defaults come from the initialised library.
    account = pj.AccountConfig()
    account.idUri = f"sip:app@{node}"
    account.regConfig.registrarUri = f"sip:{node};transport=tcp"
    account.regConfig.contactUriParams = f";pn-provider={provider};pn-param=test.app;pn-prid=secret%3Dtoken"
    account.sipConfig.authCreds.append(pj.AuthCredInfo("digest", "*", "app", 0, "app-secret"))
    account.mediaConfig.transportConfig.boundAddress = address
    app = App()
    app.create(account)
    while True:
        endpoint.libHandleEvents(20)


if __name__ == "__main__":
    main()
