#!/bin/sh
# Runs quick tests in two new environments without torch, and needs the network to install them:
#
#   oldest   the lower bounds of the dependencies in pyproject.toml
#   newest   the newest versions that pyproject.toml allows
#
# Arguments replace the selection of tests: sh .ci/versions.sh tests/unit/data
set -eu
cd "$(dirname "$0")/.."

# These tests use nearly each dependency, and the private parts of nats-py, uvicorn, websockets and typer.
[ $# -gt 0 ] || set -- \
    tests/commands/test_simulate.py::test_a_simulation_and_a_live_run_end_with_the_same_model \
    tests/unit/cli/shared/test_options.py::test_the_help_names_every_command \
    tests/unit/cli/shared/test_options.py::test_a_wrong_argument_gets_a_clear_line_and_a_hint \
    tests/replay/test_replay.py::test_fedbus_replay_ends_with_the_recorded_models_digest \
    tests/broker/bus/test_server_check.py \
    tests/broker/gateway/test_http.py::test_health_and_metrics \
    tests/broker/gateway/test_message_bounds.py \
    tests/broker/gateway/test_socket_bounds.py::test_unusual_requests_are_refused_without_a_traceback \
    tests/broker/gateway/test_tls_bounds.py \
    tests/unit/agents/core/privacy/test_protected_rounds.py \
    tests/unit/agents/labeller/test_openai_answers.py \
    tests/unit/reports/test_confusion_plot.py \
    tests/unit/data/tables/test_formats.py \
    tests/unit/data/images/test_duplicates.py \
    tests/unit/data/test_image_files.py::test_photos_of_phones_are_read \
    tests/unit/data/formats/test_published_formats.py::test_arrays_are_read_from_npy_matlab_and_pickle_files \
    tests/unit/data/formats/test_published_formats.py::test_hdf5_is_read_or_converted

uv="$PWD/.venv/bin/uv --quiet"
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

# install NAME REQUIREMENTS
install() {
    name=$1 programs=$folder/$1/bin
    $uv venv --python .venv/bin/python "$folder/$name"
    $uv pip install --python "$programs/python" -r "$2" -r "$folder/tools.txt"
    $uv pip install --python "$programs/python" --no-deps -e .
}

# check NAME [ARGUMENTS OF PYTEST]
check() {
    name=$1 programs=$folder/$1/bin
    echo "== $name versions on $("$programs/python" --version)"
    $uv pip freeze --python "$programs/python" --exclude-editable | paste -sd ' '
    shift
    # Packages warn of each other's deprecations, which Python does not show to users.
    PATH="$programs:$PATH" "$programs/python" -m pytest -q -W ignore::DeprecationWarning "$@"
}

grep -iE '^(hypothesis|pytest|polars==)' constraints.txt >"$folder/tools.txt"
.venv/bin/python .ci/requirements.py --oldest >"$folder/oldest.txt"
install oldest "$folder/oldest.txt"
install newest pyproject.toml

# Each environment gets one process, because a second one would compile and import the same modules again.
check oldest "$@" >"$folder/oldest.log" 2>&1 &
oldest=$!
check newest "$@" >"$folder/newest.log" 2>&1 &
newest=$!
code=0
wait "$oldest" || code=$?
wait "$newest" || code=$?
cat "$folder/oldest.log" "$folder/newest.log"
exit "$code"
