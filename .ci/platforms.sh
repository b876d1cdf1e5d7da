#!/bin/sh
# Resolves what `make` installs, with all tests and torch, for every Python and platform that it is for, and prints which
# onnxruntime each gets. It needs the network and installs nothing; exits 1 when one of them gets none, or two.
set -eu
cd "$(dirname "$0")/.."

# onnxruntime's wheels for macOS begin there.
export MACOSX_DEPLOYMENT_TARGET=14.0
wanted=$(.venv/bin/python .ci/requirements.py cluster dev docs export mlflow otel parquet release tensorboard wandb)
failed=0
for platform in x86_64-manylinux_2_28 aarch64-manylinux_2_28 aarch64-apple-darwin; do
    for python in 3.11 3.12 3.13 3.14; do
        # nkeys alone has no wheel; it is Python only.
        if found=$(echo "$wanted" | .venv/bin/uv pip compile - -c constraints.txt \
            --only-binary :all: --no-binary nkeys --python-platform "$platform" --python-version "$python" \
            --quiet --no-header --no-annotate 2>&1); then
            found=$(echo "$found" | grep '^onnxruntime' || true)
        fi
        printf '%-24s %-5s %s\n' "$platform" "$python" "$found"
        [ "$(echo "$found" | grep -c '^onnxruntime')" = 1 ] || failed=1
    done
done

# Windows gets only the packages of sites.
wanted=$(.venv/bin/python -c '
from fedbus.bus.process.site_packages import SITE_EXTRAS, SITE_PACKAGES
print(*set(SITE_PACKAGES).union(*SITE_EXTRAS.values()), sep="\n")')
for python in 3.11 3.12 3.13 3.14; do
    found=$(echo "$wanted" | .venv/bin/uv pip compile - -c constraints.txt --only-binary :all: \
        --python-platform windows --python-version "$python" --quiet --no-header --no-annotate) || failed=1
    printf '%-24s %-5s %s\n' "windows, a site" "$python" "$(echo "$found" | grep '^onnxruntime')"
done
exit $failed
