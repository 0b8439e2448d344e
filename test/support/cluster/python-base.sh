#!/usr/bin/env bash
# Writes the files of a stand-in for Docker Hub's Python image: the Python of a virtual environment with its packages,
# since the node has no network.
#   python-base.sh <virtual environment> <folder>
set -euo pipefail
python=$(realpath "$1/bin/python")
path_of() { "$1" -c "import sysconfig; print(sysconfig.get_path('$2'))"; }
library=$(path_of "$python" stdlib) packages=$(path_of "$python" purelib)
mkdir -p "$2"/{usr/bin,tmp} "$2$packages"
tar -cP --exclude="$library/"{test,site-packages,'config-*'} --exclude='*.opt-?.pyc' "$python" "$library" | tar -xC "$2"
cp -R "$(path_of "$1/bin/python" purelib)/." "$2$packages"
rm -rf "$2$packages"/grpc*_tools*
ln -s "$python" "$2/usr/bin/python3"
find "$library/lib-dynload" "$2$packages" -name '*.so' -exec ldd "$python" {} + | grep -oP '\s\K/\S+' | sort -u |
  xargs cp -L --parents -t "$2"
chmod -R a+rX "$2"
