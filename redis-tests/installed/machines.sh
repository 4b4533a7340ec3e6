#!/bin/bash
# usage: machines.sh ADDRESS...    as process 1 of new network, mount and process namespaces, in an empty folder
# Creates a machine for each address (testbed/machines/machines.py), and keeps them until its input ends.
set -euo pipefail
stand_ins=$(dirname "$0")/stand_ins

if [[ $1 == --machine ]]; then
  mkdir "$2" "$2"/{layers,root,disk}
  cd "$2"
  mount -t tmpfs tmpfs layers
  mkdir layers/{upper,work}
  mount -t overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work overlay root
  for folder in root run dev var/log usr/local; do mount -t tmpfs -o mode=755 tmpfs root/$folder; done
  for device in null urandom; do touch root/dev/$device && mount --bind /dev/$device root/dev/$device; done
  ln -s /proc/self/fd root/dev/fd
  mount -t proc proc root/proc
  echo "$2" >boot_id
  mount --bind boot_id root/proc/sys/kernel/random/boot_id
  mkdir -p root/run/machines root/var/lib/capstan
  mount --bind ../machines root/run/machines
  mkdir -m 700 disk/lost+found
  mount --bind disk root/var/lib/capstan
  cp -r "$stand_ins" root/usr/local/bin
  ip link add eth0 type veth peer name "port$$" netns 1
  ip address add "$2/24" dev eth0
  ip link set eth0 up
  ip link set lo up
  exec chroot root sh -c 'echo $$; exec sleep infinity'
fi

umask 022
mkdir machines
ip link add switch up type bridge
for address; do
  read -r pid < <(exec unshare --net --mount "$0" --machine "$address")
  ip link set "port$pid" master switch up
  echo "$pid" >"machines/$address"
done
echo ready
cat
