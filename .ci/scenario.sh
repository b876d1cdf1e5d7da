#!/bin/sh
# Does `make scenario`: checks its variables, key and photos, announces what the job needs, sets up, and runs it.
# ARGS has options of `fedbus demo`. Quotes group its words, and a $ stays as it is.
# TYPED_VARIABLES has the names of the variables on make's command line.
set -eu
photos=${PHOTOS:-} labeller=${LABELLER:-} users=${USERS:-100} options=${ARGS:-}
# Python is not set up yet, so photos are recognised by their names.
PHOTO_ENDINGS='jpe?g|jpe|jfif|a?png|webp|hei[cf]|hif|avif|gif|bmp|tiff?|p[bgnp]m|jp2|j2k|tga|pcx|psd|qoi'

refuse() {
    printf '%s\n' "$1" >&2
    exit 2
}

check_key() {
    [ -n "${OPENAI_API_KEY:-}" ] ||
        refuse "LABELLER=openai needs a key: set OPENAI_API_KEY (any text for a local server at OPENAI_BASE_URL)."
    unusable=$(printf '%s' "$OPENAI_API_KEY" | LC_ALL=C tr -d '!-~' | wc -c)
    [ "$unusable" -eq 0 ] ||
        refuse "OPENAI_API_KEY has spaces, line breaks or characters that are not ASCII. Copy the key again."
    case ${OPENAI_BASE_URL:-} in
    "" | http://?* | https://?*) ;;
    *) refuse "OPENAI_BASE_URL is not a complete URL. Write it as in http://127.0.0.1:11434/v1" ;;
    esac
}

check_photos() {
    [ -d "$photos" ] || refuse "PHOTOS=$photos is not a folder. Without PHOTOS=, you get example photos."
    # A user gets 20 photos, and 5 more are held out. With --examples, one of each can do.
    needed=25
    case $options in *--examples* | *--images*) needed=2 ;; esac
    found=$(cd -- "$photos" && find . ! -type d ! -path '*/.*' | grep -ciE "\.($PHOTO_ENDINGS)\$") || true
    [ "${found:-0}" -ge "$needed" ] ||
        refuse "PHOTOS=$photos is not enough: a user needs $needed photos, and the folder has ${found:-0}."
}

for name in ${TYPED_VARIABLES:-}; do
    case $name in
    PHOTOS | LABELLER | USERS | ARGS | PYTHON | MAKE) ;;
    OPENAI_API_KEY | OPENAI_BASE_URL | FEDBUS_* | HF_* | PIP_* | XDG_* | *_PROXY | *_proxy | NATS_URL | TMPDIR) ;;
    *) refuse "$name is not a variable of make scenario, which takes PHOTOS, LABELLER, USERS, ARGS and PYTHON." ;;
    esac
done
printf '%s\n' "$options" | xargs true 2>/dev/null ||
    refuse "ARGS=$options is not complete: a quote is not closed. Write an apostrophe as \\'."
case $users in
[1-9] | [1-9][0-9] | [1-9][0-9][0-9] | 1000) ;;
*) refuse "USERS=$users is not a number from 1 to 1000." ;;
esac
case $labeller in
openai) check_key ;;
model:[./]*) [ -d "${labeller#model:}" ] || refuse "LABELLER=$labeller is not a folder with a model." ;;
"" | model:?*) ;;
*) refuse "LABELLER=$labeller is neither openai nor model:NAME. Without it, ConvNeXt-tiny labels on this machine." ;;
esac
# Some shells leave the ~ after PHOTOS= as it is.
case $photos in "~/"*) photos=$HOME/${photos#"~/"} ;; esac
if [ -n "$photos" ]; then
    check_photos
elif ! command -v apt-get >/dev/null; then
    refuse "The example photos come from Debian's packages, and there is no apt-get. Use your own: PHOTOS=folder"
fi

# A small folder has photos for fewer users than were asked for.
served=$users
[ "${needed:-}" != 25 ] || [ $((found / needed)) -ge "$users" ] || served=$((found / needed))
echo "The main job: ViT-base learns from the photos of $served simulated user$([ "$served" = 1 ] || echo s)."
printf '  downloads, once: PyTorch and other packages (1 GB, or 4 GB if pip chooses CUDA), ViT-base (350 MB)'
[ -n "$labeller" ] || printf ', ConvNeXt-tiny (115 MB)'
[ -n "$photos" ] || printf ', pictures from Debian (335 MB)'
echo
echo "  disk: about $((7 + served / 50)) GB, here and in ${XDG_CACHE_HOME:-~/.cache}"
echo "  time on two cores: about $((1 + (served * 5 + 99) / 100)) minutes, after up to 10 for the first setup"
[ "$labeller" != openai ] || echo "  the API receives up to $((25 * served)) photos; OpenAI charges for them (docs/guides/labels.md)"
[ "$served" -le 10 ] || echo "make scenario USERS=10 is shorter. After Ctrl-C, the same command continues."

sh .ci/needs.sh demo "$options"
# MAKEFLAGS would pass the variables on, and this make would expand them.
MAKEFLAGS= "${MAKE:-make}" --silent setup-dev
exec .venv/bin/python -m fedbus.agents.tools.scenario --from-folder="$photos" --labeller="$labeller" --users="$users" \
    --options="$options" "$@"
