#!/bin/bash
# Runs a command in a root of its own, which has this machine's programs. containers.py runs this script in new mount and UTS namespaces.
# Arguments: an empty folder, the root's mode (ro or rw), UID:GID, mounts as SOURCE:TARGET:MODE, `--`, and the command.
set -eu
umask 022
root=$1 root_mode=$2 user=$3
shift 3
hostname "$HOSTNAME"
mount -t tmpfs -o mode=755 root "$root"
cd "$root"
mkdir -p dev etc proc run sys var
mkdir -m 1777 tmp var/tmp
ln -s usr/{bin,sbin,lib,lib64} .
cp /etc/{group,ld.so.cache,passwd} etc
for folder in dev proc sys; do
    mount --rbind /$folder $folder
done
while [ "$1" != -- ]; do
    IFS=: read -r source target mode <<<"$1"
    if [ -d "$source" ]; then mkdir -p ".$target"; else touch ".$target"; fi
    mount --bind -o "$mode" "$source" ".$target"
    shift
done
mount -o "remount,$root_mode" "$root"
exec chroot --userspec="$user" --groups= . "${@:2}"
