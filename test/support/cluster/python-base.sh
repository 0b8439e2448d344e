#!/usr/bin/env bash
# Writes the files of a stand-in for Docker Hub's Python image: the Python of a virtual environment with its packages,
# since the node has no network.
#   python-base.sh <virtual environment> <folder>
set -euo pipefail
python=$(realpath "$1/bin/python")
path_of() { "$1" -c "import sysconfig; print(sysconfig.get_path('$2'))"; }
library=$(path_of "$python" stdlib) packages=$(path_of "$python" purelib)
mkdir -p "$2"/{usr/{bin,lib},tmp} "$2$packages"
tar -cC / --exclude="${library#/}/"{test,site-packages,'config-*'} --exclude='*.opt-?.pyc' "${python#/}" "${library#/}" |
  tar -xC "$2"
cp -R "$(path_of "$1/bin/python" purelib)/." "$2$packages"
rm -rf "$2$packages"/grpc*_tools*
ln -s "$python" "$2/usr/bin/python3"
# The loader has a fixed path, and looks for all other libraries in /usr/lib too.
ldd "$python" | grep -oP '^\s+\K/\S+' | xargs cp -L --parents -t "$2"
find "$library/lib-dynload" "$2$packages" -name '*.so' -exec ldd "$python" {} + | grep -oP '=> \K/\S+' | sort -u |
  xargs -n1 cp -L -t "$2/usr/lib"
chmod -R a+rX "$2"
