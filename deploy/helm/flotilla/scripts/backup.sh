# shellcheck shell=bash
# Takes a backup and prunes the old ones. The arguments are options for both commands.
kvctl backup create "$LOCATION" "$@"
[[ -z $KEEP ]] || kvctl backup prune "$LOCATION" --keep "$KEEP" "$@"
