"""A client of the Asterisk Manager Interface (AMI)."""

import itertools
import queue
import socket
import threading

from checks import TIMEOUT_SECONDS, Failure, require

Fields = dict[str, str]
PORT = 5038
USER = "suite"
SECRET = "secret-of-the-asterisk-suite"


class Ami:
    """One connection. Any thread may send actions."""

    def __init__(self, address: str) -> None:
        self.socket = socket.create_connection((address, PORT), TIMEOUT_SECONDS)
        self.socket.settimeout(None)
        self.events: list[Fields] = []
        self.responses: dict[str, queue.Queue[Fields]] = {}
        self.action_ids = itertools.count()
        threading.Thread(target=self.read_messages, daemon=True).start()
        self.send_action("Login", Username=USER, Secret=SECRET)

    def read_messages(self) -> None:
        fields: Fields = {}
        with self.socket, self.socket.makefile(encoding="utf-8", errors="replace") as lines:
            try:
                for line in lines:
                    if line.strip():
                        name, _, value = line.rstrip("\n").partition(": ")
                        # The output of a command repeats one field for each line.
                        fields[name] = f"{fields[name]}\n{value}" if name in fields else value
                    else:
                        self.deliver_message(fields)
                        fields = {}
            except ConnectionResetError:
                # Asterisk was stopped. If that was not intended, the next action fails.
                return

    def deliver_message(self, fields: Fields) -> None:
        if "Event" in fields:
            self.events.append(fields)
        elif fields.get("ActionID") in self.responses:
            self.responses[fields["ActionID"]].put(fields)

    def send_action(self, action: str, **arguments: str) -> Fields:
        action_id = str(next(self.action_ids))
        self.responses[action_id] = queue.Queue()
        fields = {"Action": action, "ActionID": action_id, **arguments}
        text = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        try:
            self.socket.sendall(f"{text}\r\n".encode())
            response = self.responses[action_id].get(timeout=TIMEOUT_SECONDS)
        except (OSError, queue.Empty) as error:
            raise Failure(f"Asterisk did not respond to {action}") from error
        require(response["Response"] == "Success", f"{action} {arguments} failed: {response.get('Message')}")
        return response

    def find_events(self, event: str, **wanted: str) -> list[Fields]:
        """All events since the login that have this name and these fields."""
        return [fields for fields in self.events if fields["Event"] == event and wanted.items() <= fields.items()]
