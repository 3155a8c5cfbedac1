# A real Asterisk as the PBX of the manual and as a carrier, judged by the audio that arrives
scripts/install asterisk
root=$(scripts/debian-root unstable asterisk)
use_release_build
# The suite shares the network and the cluster of tests/partitions. Its priority keeps the machine's other work from
# delaying the audio, which the CDRs would rightly report.
limited nice -n -10 env PYTHONPATH=tests/partitions python3 -B tests/asterisk/main.py --root "$root" "$@"
