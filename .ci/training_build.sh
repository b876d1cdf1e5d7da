#!/bin/sh
# Installs onnxruntime's training build into .venv/ort-training, if this machine has a Python for it.
set -eu
cd "$(dirname "$0")/.."
folder=.venv/ort-training

[ "$(uname -sm)" = "Linux x86_64" ] || exit 0
for python in python3.12 python3.11; do
    if "$python" -m venv --clear --without-pip "$folder" 2>/dev/null; then
        # Of the build's dependencies, fedbus needs only numpy.
        exec .venv/bin/pip --python "$folder" install --no-deps --no-compile numpy onnxruntime-training-cpu
    fi
done
echo "note: the engine ort-training needs Python 3.11 or 3.12 too. Other engines train the same models."
