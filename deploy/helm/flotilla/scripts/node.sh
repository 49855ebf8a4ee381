# shellcheck shell=bash
# Reconciles this pod's volume with the cluster's members, and then becomes kvd.
#
# An empty pod bootstraps only while $BOOTSTRAP_HOST resolves, which it does while the bootstrap job
# runs. That permission is thus neither on a volume nor in the pod's template.

# Prints nothing if the volume has never belonged to a member.
stored_node_id() {
  [[ ! -f $FLOTILLA_DATA_DIR/IDENTITY ]] ||
    sed -n 's/^node \([1-9][0-9]*\)$/\1/p' "$FLOTILLA_DATA_DIR/IDENTITY"
}

# Succeeds only if the cluster responds and does not list node $1.
is_removed() {
  local listed
  listed=$(members 2>/dev/null) && [[ -n $listed ]] && ! grep -q "^$1"$'\t' <<<"$listed"
}

# Nothing is deleted, because the directory may have lost writes that no other node has.
set_data_aside() {
  [[ -e $FLOTILLA_DATA_DIR ]] || return 0
  local target
  target=$(dirname "$FLOTILLA_DATA_DIR")/removed-$(date -u +%Y%m%dT%H%M%SZ)
  log "moving the data of a former member to $target"
  mv -T "$FLOTILLA_DATA_DIR" "$target"
}

# Waits until an empty node can join or bootstrap.
prepare_empty_node() {
  local listed previous
  while true; do
    if listed=$(members); then
      previous=$(grep -F $'\t'"$FLOTILLA_ADVERTISE" <<<"$listed" | cut -f 1) || return 0
      log "node $previous had this address and has lost its data: removing it"
      set_data_aside
      kvctl member remove "$previous" && return 0
    elif resolves "$BOOTSTRAP_HOST"; then
      log "the bootstrap job is running: forming a cluster of $REPLICAS"
      export FLOTILLA_BOOTSTRAP_EXPECT=$REPLICAS
      return 0
    else
      log "this volume is empty: waiting for the cluster, or for a bootstrap job"
    fi
    pause
  done
}

[[ ! -e $FLOTILLA_DATA_DIR || -x $FLOTILLA_DATA_DIR ]] ||
  fail "cannot read $FLOTILLA_DATA_DIR: give it to user $UID"
node=$(stored_node_id)
# The second request outlasts a deposed leader, which may not know of a new member.
if [[ -n $node ]] && is_removed "$node" && pause && pause && is_removed "$node"; then
  set_data_aside
  node=
fi
[[ -n $node ]] || prepare_empty_node

if [[ -n $ZONE ]]; then
  export FLOTILLA_LABELS=zone=$ZONE${FLOTILLA_LABELS:+,$FLOTILLA_LABELS}
fi
exec kvd
