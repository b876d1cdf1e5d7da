#!/bin/sh
# step.sh NAME COMMAND ...: runs a step of `make`, and prints its name and its time.
#
# Steps run at the same time, so their output appears only after a failure. Lines that begin with "note: " always appear.
set -eu
name=$1
shift
log=$(mktemp)
trap 'rm -f "$log"' EXIT
trap 'exit 130' INT TERM

echo "$name ..."
began=$(date +%s)
code=0
"$@" >"$log" 2>&1 || code=$?
seconds=$(($(date +%s) - began))

if [ "$code" -eq 0 ]; then
    grep '^note: ' "$log" || true
    echo "$name: done in $seconds s"
else
    cat "$log" >&2
    echo "$name: failed after $seconds s" >&2
fi
exit "$code"
