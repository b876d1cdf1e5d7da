#!/bin/sh
# Installs Chromium, and the programs that only some tests use. Without one of those, its tests are skipped and name it.
set -eu
cd "$(dirname "$0")/.."

PACKAGES="binutils busybox-static caddy chromium chromium-headless-shell firefox-esr haproxy nginx"
PACKAGES="$PACKAGES fonts-noto-color-emoji fonts-symbola ruby-gemojione"
PACKAGES="$PACKAGES runc strace systemd tini tuxpaint-stamps-default wine wine64 zsh"
if [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null; then
    apt-get update -q >/dev/null
    # The live upgrade runs the last release with the Python that it had, and fails without it.
    if apt-cache show python3.11 >/dev/null 2>&1; then
        PACKAGES="$PACKAGES python3.11"
    fi
    # At run level 1, Debian does not start the servers that it installs.
    # shellcheck disable=SC2086 - a list of words
    RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive \
        apt-get install -q -y --no-install-recommends --no-upgrade --no-remove $PACKAGES >/dev/null
else
    echo "note: only root on Debian can install: $PACKAGES" >&2
fi

sh .ci/wine.sh install

# Debian has no Traefik, actionlint or current Compose. The Makefile puts this folder on PATH.
has() { command -v "$1" >/dev/null || [ -x "build/programs/bin/$1" ]; }
if has traefik && has actionlint && has docker-compose; then
    exit 0
elif command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$PWD/build/programs" -c conda-forge actionlint docker-compose traefik
else
    echo "note: Traefik, actionlint and Compose come from conda-forge, and need micromamba." >&2
fi
