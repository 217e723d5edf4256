#!/bin/bash
# Serves podman's API at FOLDER/podman.sock. container_engine.py runs this script as process 1 of new namespaces.
# Arguments: the engine's folder, and the cgroup hierarchies as TYPE:TARGET:OPTIONS.
set -eu
[ $$ = 1 ]

# In a cgroup namespace, a new mount shows only the engine's own cgroup.
mount -t tmpfs tmpfs /sys/fs/cgroup
for entry in "${@:2}"; do
    IFS=: read -r type target options <<<"$entry"
    mkdir -p "$target"
    mount -t "$type" -o "$options" cgroup "$target"
done

# The engine must not change the settings of the shared kernel. Those in /proc/sys/net belong to its own network.
for folder in /proc/sys/{fs,kernel,vm} /sys/module; do
    mount --bind -o ro $folder $folder
done
# Lets a container reach a published port of its own network, as under Docker.
[ ! -e /proc/sys/net/bridge ] || echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables

for folder in /run /dev/shm /var/tmp /var/lib/containers; do
    mount -t tmpfs tmpfs $folder
done
mount --bind "$1/hosts" /etc/hosts
mount --bind "$1/resolv.conf" /etc/resolv.conf
mount --make-rshared /
exec catatonit -- podman system service --time 0 "unix://$1/podman.sock"
