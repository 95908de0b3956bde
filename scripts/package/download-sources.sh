#!/bin/sh
# Usage: download-sources.sh ARCHIVE
#
# Downloads the Debian source packages that a release archive lists in licences/SOURCES, and writes
# them to NAME-sources.tar beside NAME.tar.gz. The GPL and the LGPL require the source code to be
# distributed with the programs. Run this on the machine that built the archive. It does not need root.
set -eu
archive=${1:?"usage: ${0##*/} gossipd-VERSION-linux-ARCH.tar.gz"}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/parts" "$work/sources"
tar -xzOf "$archive" lib/gossipd/licences/SOURCES > "$work/sources/SOURCES"
packages=$(sed -n 's/.*(source package \(.*\) \(.*\))$/\1=\2/p' "$work/sources/SOURCES" | sort -u)

# Use the system's mirrors, with source packages in place of binary ones.
for file in /etc/apt/sources.list /etc/apt/sources.list.d/*; do
  [ ! -f "$file" ] || sed 's/^deb /deb-src /; s/^Types:.*/Types: deb-src/' "$file" > "$work/parts/${file##*/}"
done
apt_get() {
  apt-get -qq -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$work/parts" \
    -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" "$@" >&2
}
apt_get update
# shellcheck disable=SC2086 # one argument for each package
if ! (cd "$work/sources" && apt_get source --download-only --only-source $packages); then
  echo "${0##*/}: the download failed; if a version is no longer on the mirror, run \"apt-get upgrade\" and rebuild the archive" >&2
  exit 1
fi
tar -C "$work" --sort=name --owner=0 --group=0 -cf "${archive%.tar.gz}-sources.tar" sources
echo "${archive%.tar.gz}-sources.tar"
