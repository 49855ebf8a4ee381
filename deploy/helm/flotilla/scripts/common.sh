# shellcheck shell=bash
# The start of every script of the chart. The templates put it in front of one of the other files.
set -euo pipefail
# As process 1, the shell would ignore SIGTERM.
trap 'exit 143' TERM

log() { echo "chart: $*" >&2; }
fail() { log "error: $*" && exit 1; }
pause() { sleep 1 & wait $!; }
resolves() { getent hosts "$1." >/dev/null; }

# Prints the id and the address of each member. Fails unless the directory has a leader.
members() { kvctl member list -o plain --timeout 3s | cut -f 1,2; }
