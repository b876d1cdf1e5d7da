#!/bin/sh
# Does `make scenario`: checks PHOTOS, LABELLER and USERS, announces what the job needs, sets up, and runs it.
# Arguments go to `fedbus demo`.
set -eu
photos=${PHOTOS:-} labeller=${LABELLER:-} users=${USERS:-100}

refuse() {
    printf '%s\n' "$1" >&2
    exit 2
}

case $users in
[1-9] | [1-9][0-9] | [1-9][0-9][0-9] | 1000) ;;
*) refuse "USERS=$users is not a number from 1 to 1000." ;;
esac
case $labeller in
"" | openai | model:?*) ;;
*) refuse "LABELLER=$labeller is neither openai nor model:NAME. Without it, ResNet-50 labels on this machine." ;;
esac
# Some shells leave the ~ after PHOTOS= as it is.
case $photos in "~/"*) photos=$HOME/${photos#"~/"} ;; esac
if [ -n "$photos" ]; then
    [ -d "$photos" ] || refuse "PHOTOS=$photos is not a folder. Without PHOTOS=, you get example photos."
elif ! command -v apt-get >/dev/null; then
    refuse "The example photos come from Debian's packages, and there is no apt-get. Use your own: PHOTOS=folder"
fi

echo "The main job: ViT-base learns from the photos of $users simulated user$([ "$users" = 1 ] || echo s)."
printf '  downloads, once: PyTorch and other packages (1 GB, or 4 GB if pip chooses CUDA), ViT-base (350 MB)'
[ -n "$labeller" ] || printf ', ResNet-50 (100 MB)'
[ -n "$photos" ] || printf ', pictures from Debian (335 MB)'
echo
echo "  disk: about $((7 + users / 50)) GB, here and in ${XDG_CACHE_HOME:-~/.cache}"
echo "  time on two cores: about $((3 + users * 12 / 100)) minutes, after up to 10 for the first setup"
[ "$labeller" != openai ] || echo "  OpenAI receives up to $((25 * users)) photos, and charges for them (docs/guides/labels.md)"
[ "$users" -le 10 ] || echo "make scenario USERS=10 is shorter. After Ctrl-C, the same command continues."

sh .ci/needs.sh demo "$*"
"${MAKE:-make}" --silent setup-dev
exec .venv/bin/python -m benchmarks.scenario.run --from-folder="$photos" --labeller="$labeller" --users="$users" "$@"
