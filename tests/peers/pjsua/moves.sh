#!/usr/bin/env bash
# A phone with a network of its own changes its address in the middle of a call, as from WLAN to mobile. Prints what it saw as one JSON
# object. The network that this shell has must be its own, too: tests/peers/long_hold.rs sees to that.
#
#   TANDEM=… PYTHON=… moves.sh FOLDER [HELD]     FOLDER: for files; it has spoken-by-caller.wav and spoken-by-callee.wav
#
# With HELD the phones are three of Linphone, and one holds the other for so many seconds before: ../linphone/day.py.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$1"

# The phone's end of a cable, and the node's; behind the node's end is the other phone.
ip link add lan type veth peer name wlan
unshare --net sleep infinity &
away=$!
# Until unshare has run, the child is still in this shell's namespace.
while [[ /proc/$away/ns/net -ef /proc/$$/ns/net ]]; do sleep 0.1; done
ip link set wlan netns "$away"
ip address add 10.9.0.1/24 dev lan
ip address add 10.9.0.9/24 dev lan
ip link set lan up
nsenter --net="/proc/$away/ns/net" sh -ec 'ip link set lo up; ip address add 10.9.0.2/24 dev wlan; ip link set wlan up'

"$TANDEM" cluster certs --out certs one >certs.out
cat >node.toml <<TOML
[node]
name = "one"
site = "lab"
data_dir = "$1/moves-data"
[sip]
udp = ["10.9.0.1:5060"]
tcp = ["10.9.0.1:5060"]
[media]
address = "10.9.0.1"
ports = [20000, 20999]
[cluster]
listen = "10.9.0.1:7060"
join = []
[cluster.tls]
ca = "$1/certs/ca.pem"
cert = "$1/certs/one.pem"
key = "$1/certs/one.key"
[http]
listen = "127.0.0.1:8060"
TOML
# Both dial as people in London do.
cat >tables.toml <<TOML
[[account]]
name = "acme"
currency = "GBP"
plan = "retail"
numbering = { country = "GB", area_code = "20" }
[[plan]]
name = "retail"
TOML
for line in alice:+442071230001 bob:+442071230002 carol:+442071230003; do
    name=${line%%:*}
    printf '[[user]]\nname = "%s"\naccount = "acme"\npassword = "%s-secret"\n' "$name" "$name" >>tables.toml
    printf '[[number]]\nnumber = "%s"\naccount = "acme"\nto = "user:%s"\n' "${line#*:}" "$name" >>tables.toml
done
"$TANDEM" node -c node.toml >moves-node.out 2>&1 &
until "$TANDEM" apply -f tables.toml >apply.out 2>&1; do sleep 0.2; done
if [ $# -gt 1 ]; then
    exec "$PYTHON" "$here/../linphone/day.py" "$1" "$away" "$2"
fi
"$PYTHON" "$here/moves.py" bob 10.9.0.9 "$1" >bob.out 2>&1 &
bob=$!
# Whoever calls him before he has registered hears that he is not there.
until [[ $("$TANDEM" registrations) == *bob* ]]; do
    kill -0 "$bob"
    sleep 0.2
done
nsenter --net="/proc/$away/ns/net" "$PYTHON" "$here/moves.py" alice "" "$1"
