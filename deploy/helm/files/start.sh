#!/bin/bash
# Starts a node. All pods mount one ConfigMap, which changes before the manager has checked it. So a node keeps a copy of
# its configuration, and starts with that while the new one is refused. The copy's name tells the manager its checksum.
set -u
unset REDISCLI_AUTH  # the entry point took this script for a client
config=/etc/capstan/capstan.conf

# The same rule as the manager's check_config.
if result=$(RELOAD_ON_CHANGE='' capstan-entrypoint --check-config $config 2>&1) && [[ $result != *'no meaning here'* ]]; then
  copy=/data/config-$(sha256sum <$config | cut -c-64).conf
  # A full disk must not prevent the start.
  cat $config >/data/config.new && sync /data/config.new && mv /data/config.new "$copy" && sync /data &&
    find /data -maxdepth 1 -name 'config-*.conf' ! -path "$copy" -delete
else
  for copy in /data/config-*.conf; do
    [[ ! -e $copy ]] || config=$copy
  done
  [[ $config != /data/* ]] ||
    echo "Starting with the previous configuration, $config, because the new one is refused: ${result%the configuration is valid}" >&2
fi
exec capstan-entrypoint "$config"
