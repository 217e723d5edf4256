#!/bin/bash
# Boots systemd on an empty Debian that exists only in memory. machine.py runs this script as process 1 of new namespaces.
# Arguments: an empty folder, a folder whose files are copied over the system, and mounts as SOURCE:TARGET:ro or SOURCE:TARGET:rw.
set -eu
[ $$ = 1 ]
umask 022
mount -t tmpfs -o mode=755 root "$1"
cd "$1"
mkdir -p dev/shm proc sys run root home old var/{lib,log}/nginx
mkdir -m 1777 tmp var/tmp
for folder in etc usr; do
    mkdir -p $folder layers/$folder/{upper,work}
    mount -t overlay -o "lowerdir=/$folder,upperdir=layers/$folder/upper,workdir=layers/$folder/work" overlay $folder
done
ln -s usr/{bin,sbin,lib,lib64} .
for device in null zero full random urandom tty; do
    cp -a /dev/$device dev
done
ln -s pts/ptmx dev/ptmx

# systemd must not change the settings of the shared kernel.
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup

# Of the host's services, only nginx remains. A file replaces the journal.
units=usr/lib/systemd/system
for folder in $units $units-generators etc/systemd etc/nginx/conf.d etc/ssl/private usr/local; do
    mount -t tmpfs -o mode=755 empty $folder
done
rm -rf etc/palaver
mkdir etc/systemd/system $units/service.d
cp /$units/nginx.service $units
for target in sysinit basic sockets multi-user; do
    echo '[Unit]' >$units/$target.target
done
printf '[Service]\nStandardOutput=append:/root/services.log\n' >$units/service.d/log.conf

cp -r --remove-destination "$2"/. .
for entry in "${@:3}"; do
    IFS=: read -r source target mode <<<"$entry"
    mkdir -p ".$target"
    mount --bind -o "$mode" "$source" ".$target"
done
pivot_root . old
umount --lazy /old
mount --make-rshared /
exec setpriv --bounding-set -sys_time,-sys_module,-sys_boot,-sys_rawio,-syslog,-audit_control,-audit_write \
    env -i container=test /lib/systemd/systemd --unit=multi-user.target
