#!/bin/sh
# Runs programs of Windows under Wine, for tests/windows.
#
#   wine.sh install           creates build/windows, with Windows' Python. It needs wine, ld and micromamba.
#   wine.sh run PROGRAM ...   runs a program there. Its output must not be a file.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)
folder=$root/build/windows

export WINEPREFIX="$folder/prefix" WINEDEBUG=-all LC_ALL=C.UTF-8
export WINEPATH="Z:$folder/python;Z:$folder/python/Library/bin"
# Use no .NET, browser, debugger or desktop menu, and take Microsoft's C library, which comes with this Python.
export WINEDLLOVERRIDES='mscoree,mshtml,winedbg.exe,winemenubuilder.exe=;ucrtbase=n,b'

install() {
    if [ "$(uname -m)" != x86_64 ]; then
        echo "note: the tests of Windows need an x86-64 machine." >&2
        return
    fi
    for program in wine ld micromamba; do
        if ! command -v "$program" >/dev/null; then
            echo "note: the tests of Windows need $program." >&2
            return
        fi
    done
    rm -rf "$folder"
    micromamba create -q -y -p "$folder/python" --platform win-64 -c conda-forge "python=$(cat "$root/.python-version")"
    # For Windows, lib is the same folder as Lib. The module _wmi crashes Wine 8.
    rm -rf "$folder/python/lib" "$folder/python/DLLs/_wmi.pyd"
    # Wine 8 lacks this function, without which shutil copies files itself.
    echo 'import _winapi; del _winapi.CopyFile2' >"$folder/python/Lib/sitecustomize.py"
    wine winecfg -v win10 </dev/null

    # Wine 8 lacks the library from which packages in Rust take random numbers. This one forwards to an older function.
    library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
    if [ ! -f "$library" ]; then
        printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$folder/random.def"
        ld -m i386pep --shared -e 0 -o "$library" "$folder/random.def"
    fi
    touch "$folder/installed"
}

case "${1:-}" in
install) [ -f "$folder/installed" ] || install ;;
run)
    shift
    # onnxruntime would start the desktop, which outlives it and keeps its output open.
    WINEDLLOVERRIDES="$WINEDLLOVERRIDES;explorer.exe="
    # Each stat() would ask the mount manager for its volume, which doubles the time of Python's imports.
    WINEDLLOVERRIDES="$WINEDLLOVERRIDES;mountmgr.sys="
    exec wine "$@"
    ;;
*)
    sed -n '2,5p' "$0" >&2
    exit 2
    ;;
esac
