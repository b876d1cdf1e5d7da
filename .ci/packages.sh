#!/bin/sh
# packages.sh [--only-extras] [EXTRA ...]: installs the dependencies of fedbus and these extras into .venv.
#
# Without arguments, it also installs fedbus.
set -eu
cd "$(dirname "$0")/.."
python=.venv/bin/python
wanted=$(mktemp)
trap 'rm -f "$wanted"' EXIT

version=$(cat .python-version)
if ! $python --version | grep -qF "Python $version."; then
    echo ".venv has another Python than $version. Run make clean, and try again." >&2
    exit 1
fi

case " $* " in *" export "*) $python .ci/cpu_torch.py ;; esac
$python .ci/requirements.py "$@" >"$wanted"
$python .ci/install.py -r "$wanted"
[ $# -gt 0 ] || $python .ci/install.py --no-deps -e .
