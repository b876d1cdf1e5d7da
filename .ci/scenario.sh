#!/bin/sh
# Begins `make scenario`: refuses mistyped words, and installs enough for fedbus/scenario, which does the rest.
# TYPED_VARIABLES has the names of the variables on make's command line, and TYPED_GOALS its other words.
set -euf

refuse() {
    printf '%s\n' "$1" >&2
    exit 2
}

# After CLASSES=apple,bell pepper, make would run the whole job with "bell", and only then fail to make "pepper".
for goal in ${TYPED_GOALS:-}; do
    case "$(grep '^\.PHONY:' Makefile) " in
    *" $goal "*) ;;
    *) refuse "$goal is not a target of make. Put quotes around a value with spaces: CLASSES=\"apple,bell pepper\"" ;;
    esac
done
for name in ${TYPED_VARIABLES:-}; do
    case $name in
    PHOTOS | CLASSES | LABELLER | USERS | ARGS | PYTHON | MAKE | TORCH_INDEX) ;;
    OPENAI_API_KEY | OPENAI_BASE_URL | FEDBUS_* | HF_* | PIP_* | XDG_* | *_PROXY | *_proxy | NATS_URL | TMPDIR) ;;
    *) refuse "$name is not a variable of make scenario, which takes PHOTOS, CLASSES, LABELLER, USERS, ARGS and PYTHON." ;;
    esac
done

[ -e .venv/installed ] || echo "The first step downloads packages (400 MB). Then fedbus checks your values, and lists what else it needs."
sh .ci/needs.sh demo "${ARGS:-}"
# MAKEFLAGS would pass the variables on, and a further make would expand them.
export MAKEFLAGS= MAKE="${MAKE:-make}"
"$MAKE" --silent .venv/installed
exec .venv/bin/python -m fedbus.scenario
