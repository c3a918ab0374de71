#!/usr/bin/env bash
# Writes the files of a release for this machine's architecture: a tarball of the binary, the Debian package, the container images
# and their checksums. Builds the binary unless one is given.
set -euo pipefail
if [ $# -lt 1 ] || [ $# -gt 2 ] || [[ $1 = -* ]]; then
    echo "usage: $0 FOLDER [BINARY]" >&2
    exit 2
fi
here=$(dirname "$(realpath "$0")")
project=$here/../..
out=$(realpath -m "$1")
binary=$(realpath -m "${2:-$project/target/dist/weir}")
cd "$project"
[ $# = 2 ] || CARGO_TARGET_DIR=target cargo build --locked --profile dist -p weir-broker --features sql

version=$("$binary" --version | awk 'NR == 1 { print $2 }')
name=weir-$version-linux-$(uname -m)
staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
mkdir -p "$out" "$staging/$name"
strip --strip-debug -o "$staging/$name/weir" "$binary"
cp LICENSE "$staging/$name"
python3 "$here/licences.py" "$staging/$name/THIRD-PARTY"

cd "$out"
tar -czf "$name.tar.gz" --owner=0 --group=0 --mode=go=rX -C "$staging" "$name"
"$here/deb.py" "$binary" "$name.deb"
"$here/image.py" "$binary" "$name.image.tar" --tag "weir:$version"
"$here/image.py" "$binary" "$name.testcontainers.tar" --testcontainers --tag "weir-testcontainers:$version"
sha256sum "$name".{tar.gz,deb,image.tar,testcontainers.tar} >"$name.sha256"
