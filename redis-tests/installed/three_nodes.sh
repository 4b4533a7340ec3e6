#!/bin/bash
# Runs three nodes with the programs on the PATH, and tests all levels through each. The arguments are six free ports.
set -euo pipefail
ports=("$@") nodes=() pids=()
folder=$(mktemp -d)
cd "$folder"
trap 'kill "${pids[@]}"; wait; rm -r "$folder"' EXIT
for n in 0 1 2; do nodes+=(--cluster "node n$n 127.0.0.1:${ports[n]} cluster-port ${ports[n + 3]}"); done
for n in 0 1 2; do
  capstan-server --bind 127.0.0.1 --port "${ports[n]}" --dir "n$n" --journal-segment-size 4mb --cluster "me n$n" \
    "${nodes[@]}" &
  pids+=($!)
done
until capstan-admin -p "$1" self-test; do
  ((SECONDS < 180))
  sleep 0.2
done
