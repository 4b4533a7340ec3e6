#!/bin/bash
# Tests the service. It runs in a virtual machine, whose /package holds the installed .deb or the unpacked tar archive.
set -euxo pipefail
trap 'journalctl --no-pager -u "capstan*"; cat /var/log/capstan/capstan.log' ERR
main_pid() { systemctl show --value --property MainPID capstan; }
wait_for_reply() { until [[ $(redis-cli "${@:2}") == "$1" ]]; do sleep 1; done; }

[[ $(main_pid) == 0 ]]
printf '%s\n' 'journal-segment-size 4mb' 'cluster me n1' 'cluster node n1 localhost:6379' >>/etc/capstan/capstan.conf
touch /var/lib/capstan/new-cluster
systemctl enable --now capstan
[[ $(stat -c %U "/proc/$(main_pid)") == capstan ]]
grep -P '^Seccomp:\t2' "/proc/$(main_pid)/status"
wait_for_reply OK EVAL 'return redis.call("SET", KEYS[1], "kept")' 1 key
redis-cli -e CONFIG SET timeout 77
systemctl reload capstan
redis-cli -e CONFIG REWRITE
[[ $(stat -c %U:%a /etc/capstan/capstan.conf) == capstan:640 ]]

[[ $(stat -c %U:%a /etc/default/capstan-admin) == root:600 ]]
capstan-server --port 6381 --dir /tmp/standby --journal-segment-size 4mb &
wait_for_reply PONG -p 6381 PING
echo STANDBY=localhost:6381 >>/etc/default/capstan-admin
systemctl start capstan-backup
systemctl enable --now capstan-backup.timer capstan-archive capstan-standby
wait_for_reply kept -p 6381 GET key
redis-cli -e -p 6381 CAPSTAN PROMOTE
until [[ $(systemctl is-active capstan-standby || true) == inactive ]]; do sleep 1; done
until compgen -G '/var/backups/capstan/archive-*.data'; do sleep 1; done
capstan-admin verify /var/backups/capstan

logrotate --force /etc/logrotate.d/capstan
capstan-server --port 6380 --dir /tmp/n2 --journal-segment-size 4mb --cluster 'me n2' --cluster 'join localhost:6379' &
wait_for_reply kept -p 6380 GET key
grep 'n2 has joined' /var/log/capstan/capstan.log
grep 'ready to accept' /var/log/capstan/capstan.log.1

kill -KILL "$(main_pid)"
wait_for_reply kept GET key
[[ $(redis-cli CONFIG GET timeout) == *77 ]]

pid=$(main_pid)
if [[ -e /package/install.sh ]]; then
  /package/install.sh
  [[ $(main_pid) == "$pid" ]]
  /package/install.sh --remove
  grep bye /var/log/capstan/capstan.log
  [[ -z $(find /usr -name 'capstan*') ]]
else
  dpkg --install /package/capstan_*.deb
  [[ $(main_pid) == "$pid" ]]
  dpkg --remove capstan
  grep bye /var/log/capstan/capstan.log
  [[ $(dpkg --purge capstan) == *'/var/lib/capstan is kept'* ]]
  [[ ! -e /etc/capstan && ! -e /var/log/capstan && ! -e /etc/default/capstan-admin ]]
fi
[[ -s /var/lib/capstan/shards/0/data.mdb && -d /var/backups/capstan && -z $(find /etc/systemd -name 'capstan*') ]]
echo 'the service works'
