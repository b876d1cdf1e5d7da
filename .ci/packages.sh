#!/bin/sh
# packages.sh [--only-extras] [EXTRA ...]: installs the dependencies of fedbus and these extras into .venv.
#
# Without arguments, it also installs fedbus. `pip install -e .` alone would bring a second onnxruntime (ADR 36).
set -eu
cd "$(dirname "$0")/.."
python=.venv/bin/python
wanted=$(mktemp)
trap 'rm -f "$wanted"' EXIT

wrong=$($python .ci/requirements.py --wrong-builds)
# shellcheck disable=SC2086 - a list of words
[ -z "$wrong" ] || $python -m pip uninstall -q -y $wrong

case " $* " in *" export "*) $python .ci/cpu_torch.py ;; esac
$python .ci/requirements.py "$@" >"$wanted"
$python .ci/install.py -r "$wanted"
[ $# -gt 0 ] || $python .ci/install.py --no-deps -e .
