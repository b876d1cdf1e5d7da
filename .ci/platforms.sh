#!/bin/sh
# Resolves what `make` installs, with all tests and torch, for every platform that it is for. It needs the network and
# installs nothing; exits 1 when a platform lacks a package.
set -eu
cd "$(dirname "$0")/.."

# onnxruntime's wheels for macOS begin there.
export MACOSX_DEPLOYMENT_TARGET=14.0
failed=0

# resolve PLATFORM REQUIREMENTS
resolve() {
    # nkeys alone has no wheel; it is Python only.
    if echo "$2" | .venv/bin/uv pip compile - -c constraints.txt --only-binary :all: --no-binary nkeys \
        --python-platform "$1" --quiet >/dev/null; then
        echo "$1 has all packages"
    else
        failed=1
    fi
}

wanted=$(.venv/bin/python .ci/requirements.py cluster dev docs export mlflow otel parquet release tensorboard wandb)
for platform in x86_64-manylinux_2_28 aarch64-manylinux_2_28 aarch64-apple-darwin; do
    resolve "$platform" "$wanted"
done

# Windows gets only the packages of sites.
resolve windows "$(.venv/bin/python -c '
from fedbus.bus.process.site_packages import ACCELERATOR, SITE_EXTRAS, SITE_PACKAGES
print(*set(SITE_PACKAGES).union(*SITE_EXTRAS.values()) - {ACCELERATOR}, sep="\n")')"
exit $failed
