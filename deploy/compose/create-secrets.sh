#!/bin/sh
# Creates the random secrets that compose.yaml needs, and keeps those that exist.
set -eu
cd "$(dirname "$0")"
# Compose mounts the files with their modes, for several users. The directory keeps them private on the host.
install -d -m 700 secrets
umask 022
for name in password cluster-secret grafana-password; do
  [ -s "secrets/$name" ] || od -An -N24 -tx1 /dev/urandom | tr -d ' \n' >"secrets/$name"
done
