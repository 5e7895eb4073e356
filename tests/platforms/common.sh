# shellcheck shell=bash disable=SC2034 # The suites use these variables.
# What the suites share beside the checks of the containers' tests.
cd "$(dirname "$0")/../.." || exit
ROOT=$PWD
TARGET=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# shellcheck source=tests/containers/checks.sh
. tests/containers/checks.sh

step() { echo "${0##*/}: $*"; }

# Continues in a new directory. It is removed at the end with all jobs, unless a check has failed.
in_scratch() {
    SCRATCH=$(mktemp -d)
    HOST=$(new_host)
    trap 'leave $?' EXIT
    cd "$SCRATCH" || exit
    export CONCLAVE_TIMEOUT=60s no_proxy='*'
    unset CONCLAVE_HOME
}

leave() {
    stop_jobs
    if [ "$1" = 0 ]; then rm -rf "$SCRATCH"; else step "the homes and logs are in $SCRATCH"; fi
}

# Lets cargo use the Rust in this directory. Each compiler has its own build, so none replaces another's.
use_rust() {
    export PATH=$1:$PATH CARGO_TARGET_DIR=$TARGET/platforms/${0##*/} CARGO_INCREMENTAL=0
}
