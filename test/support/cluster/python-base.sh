#!/usr/bin/env bash
# Writes the files of a stand-in for Docker Hub's Python image: Debian's Python with the packages of a virtual environment,
# since the node has no network.
#   python-base.sh <virtual environment> <folder>
set -euo pipefail
version=$(basename "$(realpath /usr/bin/python3)")
mkdir -p "$2/usr/local/lib/$version" "$2/tmp"
cp -R "$1/lib/$version/site-packages" "$2/usr/local/lib/$version/dist-packages"
cp -R --parents /usr/bin/{python3,"$version"} "/usr/lib/$version" "$2"
rm -rf "$2/usr/lib/$version"/{EXTERNALLY-MANAGED,config-*} "$2/usr/local/lib/$version"/dist-packages/grpc*_tools*
find "$2" -name '*.so' -exec ldd /usr/bin/python3 {} + | grep -oP '\s\K/(usr/)?lib\S+' | sort -u | xargs cp -L --parents -t "$2"
