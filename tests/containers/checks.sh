# shellcheck shell=bash
# The checks that the suites share. Each prints the output of its command only if it fails.
set -euo pipefail

step() { echo "containers: $*"; }
fail() { printf 'FAILED: %s\n' "$*" >&2; return 1; }

# exits CODE TEXT COMMAND...: the command ends with this code, and has printed this text.
exits() {
    local output code=0
    output=$("${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output == *"$2"* ]] || fail "expected exit code $1 and \"$2\" of ${*:3}, got $code and: $output"
}
prints() { exits 0 "$@"; }
quietly() { exits 0 '' "$@"; }

eventually() {
    local deadline=$((SECONDS + 90))
    while ((SECONDS < deadline)); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.5
    done
    "$@" || fail "waited in vain for $*"
}

PAGE=$PWD/docs/operate/containers.md

# as_printed TEXT [SED]: runs the page's block of commands that has this text, in this shell. Each command has to succeed.
as_printed() {
    local block
    block=$(awk -v RS='```' -v wanted="$1" 'sub(/^sh\n/, "") && index($0, wanted) { print; exit }' "$PAGE" | sed "${2:-}")
    [ -n "$block" ] || fail "the page has no commands with: $1"
    eval "$block" >/dev/null
}

# A loopback address that nothing else uses, so that the usual ports are free.
new_host() { echo "127.253.$((RANDOM % 256)).$((RANDOM % 254 + 1))"; }

# The last job stops first, because it may need the earlier ones to do so.
stop_jobs() {
    local job
    for job in $(jobs -p | tac); do
        kill "$job" 2>/dev/null || true
        wait "$job" || true
    done
}
