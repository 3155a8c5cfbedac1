"""One phone of pjsua2 that prints its texts, MWI and presence, and runs the commands that are appended to a file.

messenger.py NAME ADDRESS NODE subscribed|unsolicited COMMANDS
"""

import sys

import pjsua2 as pj


class Phone(pj.Account):
    def onRegState(self, event: pj.OnRegStateParam) -> None:
        print("registration", event.code)

    def onInstantMessage(self, event: pj.OnInstantMessageParam) -> None:
        print("text", event.msgBody)

    def onInstantMessageStatus(self, event: pj.OnInstantMessageStatusParam) -> None:
        print("sent", event.msgBody, event.code)

    def onMwiInfo(self, event: pj.OnMwiInfoParam) -> None:
        kind = "subscribed" if event.state == pj.PJSIP_EVSUB_STATE_ACTIVE else "unsolicited"
        print(kind, event.rdata.wholeMsg.partition("Voice-Message: ")[2].strip())


class Colleague(pj.Buddy):
    def onBuddyState(self) -> None:
        info = self.getInfo()
        status = {pj.PJSUA_BUDDY_STATUS_ONLINE: "online", pj.PJSUA_BUDDY_STATUS_OFFLINE: "offline"}.get(info.presStatus.status)
        if info.presStatus.activity == pj.PJRPID_ACTIVITY_AWAY:
            status = f"away {info.presStatus.note}"
        print(info.uri.removeprefix("sip:").partition("@")[0], status)


def main() -> None:
    name, address, node, mwi, path = sys.argv[1:]
    endpoint, config = pj.Endpoint(), pj.EpConfig()
    endpoint.libCreate()
    config.uaConfig.threadCnt = 0
    config.uaConfig.mainThreadOnly = True
    config.uaConfig.mwiUnsolicitedEnabled = mwi == "unsolicited"
    config.logConfig.consoleLevel = 0
    config.logConfig.filename = f"{path}.log"
    endpoint.libInit(config)
    endpoint.audDevManager().setNullDev()
    transport = pj.TransportConfig()
    transport.port, transport.boundAddress = 5060, address
    endpoint.transportCreate(pj.PJSIP_TRANSPORT_UDP, transport)
    endpoint.libStart()
    account, phone = pj.AccountConfig(), Phone()
    account.idUri, account.regConfig.registrarUri = f"sip:{name}@{node}", f"sip:{node}"
    account.sipConfig.authCreds.append(pj.AuthCredInfo("digest", "*", name, 0, f"{name}-secret"))
    account.mwiConfig.enabled = account.presConfig.publishEnabled = mwi == "subscribed"
    phone.create(account)
    colleagues: dict[str, Colleague] = {}
    with open(path, encoding="utf-8") as commands:
        while True:
            endpoint.libHandleEvents(20)
            match commands.readline().split():
                case ["watch", user]:
                    buddy, colleagues[user] = pj.BuddyConfig(), Colleague()
                    buddy.uri, buddy.subscribe = f"sip:{user}@{node}", True
                    colleagues[user].create(phone, buddy)
                case ["text", user, word]:
                    message = pj.SendInstantMessageParam()
                    message.content = word
                    colleagues[user].sendInstantMessage(message)
                case ["away", note]:
                    status = pj.PresenceStatus()
                    status.status, status.activity, status.note = pj.PJSUA_BUDDY_STATUS_ONLINE, pj.PJRPID_ACTIVITY_AWAY, note
                    phone.setOnlineStatus(status)
                case ["unregister"]:
                    phone.setRegistration(False)


main()
