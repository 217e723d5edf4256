#!/bin/sh
# Builds the container image without pulling another one: build.sh FOLDER [ARGUMENT OF buildah build …]. FOLDER has a wheel of palaver.
# The build uses this machine's micromamba. The base image is made of Debian's packages, which takes some minutes. REUSE_BASE=1 keeps the
# base image of an earlier build, without Debian's updates since then, so that the argument --layers can reuse that build's layers.
set -e
cd "$(dirname "$0")/../.."
wheel=$(realpath "$1")
shift
micromamba=$(command -v micromamba) || { echo "build.sh: needs micromamba, see docs/installing.md#python-on-a-server" >&2; exit 1; }
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
install -D -p "$micromamba" "$folder/micromamba/bin/micromamba"
if [ -z "$REUSE_BASE" ] || ! buildah inspect --type image localhost/debian:bookworm > /dev/null 2>&1; then
    # Leaves out documentation and translations but keeps the copyright files, like the image debian:bookworm-slim.
    mmdebstrap --variant=minbase --include=usr-is-merged --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
        --dpkgopt='path-include=/usr/share/doc/*/copyright' bookworm "$folder/base.tar"
    container=$(buildah from scratch)
    buildah add --quiet "$container" "$folder/base.tar" /
    buildah commit --quiet --rm "$container" localhost/debian:bookworm
fi
buildah build --isolation chroot --network host --format docker --pull-never --file deploy/Containerfile \
    --build-arg BASE=localhost/debian:bookworm --build-context wheel="$wheel" --build-context micromamba="$folder/micromamba" \
    --tag palaver "$@" .
