# shellcheck shell=bash
# Runs the commands of a page of the manual, for the script that sources this.
#
# All `sh` blocks of the page run in this one shell, and must succeed. A `text` block is the output of the block before
# it, where … stands for anything. If it begins with "error:", the cluster has to refuse: exit code 4.

# shellcheck disable=SC2034 # That script uses these.
ROOT=$PWD
# The testnet gets a loopback address of its own, outside those of the other tests (tests/src/hosts.rs).
HOST=127.252.$(($$ / 250 % 256)).$(($$ % 250 + 1))
SCRATCH=$(mktemp -d)
LEFTOVERS=("$SCRATCH")

clean_up() {
    local status=$? replicas
    exec >&3 2>&3
    [ "$status" = 0 ] || tail -n 30 net/*.log "$SCRATCH"/printed || true
    replicas=$(jobs -p)
    # shellcheck disable=SC2086
    [ -z "$replicas" ] || kill -KILL $replicas 2>/dev/null || true
    wait 2>/dev/null
    rm -rf "${LEFTOVERS[@]}"
    exit "$status"
}
exec 3>&2
trap clean_up EXIT

# The page's loops wait with this, and would otherwise wait for ever for replicas that do not start.
sleep() {
    [ $((slept += $1)) -le 120 ] || exit 1
    command sleep "$1"
}
slept=0

# Runs a block, and compares its output with the page's, if that shows any.
run() {
    local script=$1 shown=$2 status=0 printed pattern
    printf '$ %s\n' "${script%%$'\n'*}"
    if [[ $shown == error:* ]]; then
        eval "$script" >"$SCRATCH/printed" 2>&1 || status=$?
        [ "$status" = 4 ] || { echo "the exit code is $status instead of 4"; exit 1; }
    else
        eval "$script" >"$SCRATCH/printed" 2>&1
    fi
    printed=$(cat "$SCRATCH/printed")
    pattern=$(printf %s "$shown" | sed 's/[][\\*?()]/\\&/g; s/…/*/g')
    # shellcheck disable=SC2053
    [[ -z $shown || $printed == $pattern ]] || { printf 'the page shows:\n%s' "$shown"; exit 1; }
}

run_page() {
    local languages=() blocks=() is_open='' line block expected
    while IFS= read -r line; do
        if [[ $line == '```'* && -z $is_open ]]; then
            languages+=("${line#'```'}") blocks+=("") is_open=yes
        elif [[ $line == '```' ]]; then
            is_open=
        elif [ -n "$is_open" ]; then
            blocks[-1]+=$line$'\n'
        fi
    done <"$1"
    for block in "${!blocks[@]}"; do
        [ "${languages[block]}" = sh ] || continue
        expected=
        [ "${languages[block + 1]:-}" != text ] || expected=${blocks[block + 1]}
        run "${blocks[block]}" "$expected"
    done
}
