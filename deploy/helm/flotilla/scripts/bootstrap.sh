# shellcheck shell=bash
# Empty pods may form a cluster while this script runs. It ends once the cluster is healthy.
until members; do pause; done

# On volumes of an earlier installation, a wiped pod may have started before the cluster responded.
# It waits for the removal of its former member, which the status names.
until report=$(kvctl status); do
  log "$report"
  if [[ $report =~ 'has lost the data of node '([0-9]+) ]]; then
    kvctl member remove "${BASH_REMATCH[1]}" || true
  fi
  pause
done
log "the cluster has formed: from now on, empty pods only join"
