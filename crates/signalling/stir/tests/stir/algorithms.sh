#!/bin/sh
# Prints algorithms.pem: one chain from OpenSSL, root first, in which each CA signs with another key type or hash.
set -eu
directory=$(mktemp -d)
trap 'rm -r "$directory"' EXIT
cd "$directory"
count=0
issuer=

# Makes the next certificate with the key $1, which in turn signs with the options $2.
issue() {
    count=$((count + 1))
    # shellcheck disable=SC2086
    openssl req -x509 -nodes -days 36500 -subj "/CN=$count" -newkey $1 -keyout $count.key -out $count.pem $issuer 2>/dev/null
    cat $count.pem
    issuer="-CA $count.pem -CAkey $count.key $2"
}

for options in -sha256 -sha384 -sha512 "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"; do
    issue rsa:2048 "$options"
done
issue ed25519 ""
for hash in sha256 sha384 sha512; do
    for curve in P-256 P-384 P-521; do
        issue "ec -pkeyopt ec_paramgen_curve:$curve" -$hash
    done
done
issuer="$issuer -addext basicConstraints=CA:FALSE -addext 1.3.6.1.5.5.7.1.26=DER:3008a006160431323334"
issue "ec -pkeyopt ec_paramgen_curve:P-256" ""
