#!/bin/sh
# Fills a new .venv faster than `make setup-dev` does, which then finds the packages installed.
#
#   environment.sh python     creates .venv, with uv in it
#   environment.sh packages   installs the packages of `make setup-dev`
#
# Both only save time. After a failure, `make` does what is left in its usual way.
set -eu
cd "$(dirname "$0")/.."

EXTRAS="arrow cluster dev docs export mlflow otel parquet release tensorboard wandb"

# conda-forge's Python is built with profile-guided optimisation. It needs 15 % less time than one that is not.
create_venv() {
    if [ ! -d .venv ] && [ -z "${PYTHON:-}" ] && command -v micromamba >/dev/null &&
        micromamba create -q -y -p "$PWD/build/python" -c conda-forge python=3.11; then
        export PYTHON="$PWD/build/python/bin/python"
    fi
    make -s .venv/bin/uv
}

install_packages() {
    .venv/bin/python .ci/cpu_torch.py
    # torch comes from pip, whose configuration may name a build for the CPU. uv would download CUDA, but keeps this one.
    .venv/bin/python -m pip install -q --disable-pip-version-check --no-deps -c constraints.txt torch
    # shellcheck disable=SC2086 - a list of words
    .venv/bin/python .ci/requirements.py $EXTRAS | .venv/bin/uv pip install -q --python .venv -c constraints.txt -r -
}

case "${1:-}" in
python) create_venv ;;
packages) [ -f .venv/installed ] || install_packages ;;
*)
    sed -n '2,7p' "$0" >&2
    exit 2
    ;;
esac
