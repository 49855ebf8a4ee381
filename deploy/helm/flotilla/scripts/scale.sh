# shellcheck shell=bash
# Removes the members whose pods a release of $REPLICAS nodes does not have.
#
# It runs before every upgrade and rollback, and again afterwards for a pod that rejoined between
# its removal and its deletion. $SHRINKING is true if Helm saw a larger StatefulSet.

if ! listed=$(members || members); then
  if [[ $SHRINKING == true ]] || resolves "$NAME-$REPLICAS.$DOMAIN"; then
    fail "the cluster does not respond, so no member can be removed: repair it before scaling down"
  fi
  log "the cluster does not respond; continuing, because this release removes no pod"
  exit 0
fi

# Each element is "ID ADDRESS". Members that are not pods of this release are left alone.
surplus=()
kept=0
while read -r id address; do
  if [[ $address =~ ^$NAME-([0-9]+)\."$DOMAIN": ]] && ((BASH_REMATCH[1] >= REPLICAS)); then
    surplus+=("$id $address")
  else
    kept=$((kept + 1))
  fi
done <<<"$listed"
((${#surplus[@]})) || exit 0

((kept >= 3)) || fail "only $kept members would remain, and a cluster does not shrink below 3"
keyspaces=$(kvctl keyspace list -o plain)
while IFS=$'\t' read -r keyspace _ _ copies _; do
  ((copies <= kept)) ||
    fail "keyspace $keyspace has $copies replicas, and only $kept members would remain:" \
      "first run \`kvctl keyspace alter $keyspace --replicas 3\`"
done <<<"$keyspaces"

nodes=$(kvctl node list -o plain)
while read -r id address state _; do
  [[ $state == alive || " ${surplus[*]} " == *" $id $address "* ]] ||
    fail "$address would remain, but is $state: repair it before scaling down"
done <<<"$nodes"

for member in "${surplus[@]}"; do
  id=${member% *}
  plan=$(kvctl node decommission "$id" --dry-run -o plain)
  # The plan also lists the wait before a dead node is replaced, which does not delay its removal.
  obstacles=$(sed -e '/^cannot (/,$!d' -e '/^cannot (/d' -e '/ has been dead for /d' <<<"$plan")
  [[ -z $obstacles ]] || fail "the replicas of node $member fit nowhere else: $plan"
done

# Removing the nodes that are down first keeps the largest margin for the quorums.
for pass in down alive; do
  for member in "${surplus[@]}"; do
    state=down
    ! grep -qF "${member/ /$'\t'}"$'\talive' <<<"$nodes" || state=alive
    [[ $state == "$pass" ]] || continue
    log "removing node $member, which is $state"
    if [[ $state == alive ]]; then
      kvctl node decommission "${member% *}"
    else
      kvctl member remove "${member% *}" --timeout 1h
    fi
  done
done
