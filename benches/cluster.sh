# shellcheck shell=bash
# Runs four PBFT replicas in a scratch directory, for the scripts beside this file. Its argument is the directory of the programs.

PATH=$(realpath "$1"):$PATH
MODULES=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../examples/modules")
scratch=$(mktemp -d)
trap 'stop; rm -rf "$scratch"' EXIT
cd "$scratch" || exit
export CONCLAVE_HOME=net/client0
# A loopback address that nothing else uses.
HOST=127.251.$(($$ / 250 % 256)).$(($$ % 250 + 1))

# Replaces the cluster with an empty one.
found() {
    stop
    rm -rf net
    conclave-node testnet --out net --hosts "$HOST" >/dev/null 2>&1
}

start() {
    local id
    for id in 0 1 2 3; do conclave-node start --home "net/node$id" >"net/node$id.log" 2>&1 & done
    for id in 0 1 2 3; do
        until conclave --home "net/node$id/owner" applications >/dev/null 2>&1; do sleep 0.2; done
    done
}

deploy() {
    local id owner module=(--module "$MODULES/$1.wasm")
    id=$(conclave --home net/node0/owner propose deploy "$1" 1 --setup "$2" "${module[@]}")
    for owner in 1 2 3; do conclave --home "net/node$owner/owner" approve "$id" "${module[@]}"; done
}

# Prints the URL in this file, once a server has written it there.
url_in() {
    until grep -om 1 'http://[^ ]*' "$1"; do sleep 0.2; done
}

stop() {
    jobs -p | xargs -r kill 2>/dev/null || true
    wait
}
