#!/bin/sh
# Does `make scenario`: checks its variables, key, photos and classes, announces what the job needs, sets up, and runs it.
# ARGS has options of `fedbus demo`. Quotes group its words, and a $ stays as it is.
# TYPED_VARIABLES has the names of the variables on make's command line, and TYPED_GOALS its other words.
set -eu
photos=${PHOTOS:-} classes=${CLASSES:-} labeller=${LABELLER:-} users=${USERS:-100} options=${ARGS:-}
# Python is not set up yet, so photos are recognised by their names.
PHOTO_ENDINGS='jpe?g|jpe|jfif|a?png|webp|hei[cf]|hif|avif|gif|bmp|tiff?|p[bgnp]m|jp2|j2k|tga|pcx|psd|qoi'
# As MAX_CLASS_NAME in bus/schemas/values.py, and MOST_TRAINED with the held-out photos in scenario/own_photos.py.
LONGEST_NAME=200
MOST_PHOTOS=20500
SIGLIP=model:google/siglip2-base-patch16-224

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
    found=$(cd -- "$photos" && find -L . -type f ! -path '*/.*' 2>/dev/null | grep -ciE "\.($PHOTO_ENDINGS)\$") || true
    [ "${found:-0}" -ge "$needed" ] ||
        refuse "PHOTOS=$photos is not enough: a user needs $needed photos, and the folder has ${found:-0}."
}

# check_names TEXT: refuses the commonest mistakes in names, one on each line. The demo checks them in full.
check_names() {
    names=$(printf '%s\n' "$1" | LC_ALL=C sed 's/^[[:space:]]*//; s/[[:space:]]*$//; /^$/d')
    [ "$(printf '%s\n' "$names" | wc -l)" -ge 2 ] ||
        refuse "CLASSES=$classes is neither two or more names with commas between them, nor a file with one on each line."
    repeated=$(printf '%s\n' "$names" | LC_ALL=C awk 'seen[tolower($0)]++ { print; exit }')
    [ -z "$repeated" ] || refuse "CLASSES=$classes is not a list of different names: it has $repeated twice."
}

check_class_file() {
    [ -r "$classes" ] || refuse "CLASSES=$classes is not readable."
    # Only Python can judge JSON, tables and UTF-16, which have quotes, separators or zero bytes.
    if [ "$(LC_ALL=C tr -cd '"|\000' <"$classes" | wc -c)" -eq 0 ]; then
        check_names "$(LC_ALL=C tr '\r' '\n' <"$classes" | LC_ALL=C sed '/^[,;`]*$/d')"
    fi
}

check_class_list() {
    check_names "$(printf '%s' "$classes" | LC_ALL=C tr ',' '\n')"
    # Without the further bytes of UTF-8, each character is one byte.
    if printf '%s\n' "$names" | LC_ALL=C tr -d '\200-\277' | LC_ALL=C grep -qE "^.{$LONGEST_NAME}."; then
        refuse "CLASSES=$classes is not usable: a name has more than $LONGEST_NAME characters."
    fi
}

check_classes() {
    if [ -f "$classes" ]; then
        check_class_file
    else
        # A JSON object has descriptions, whose commas separate no names.
        case $classes in "{"*) ;; *) check_class_list ;; esac
    fi
    [ -n "$photos" ] || refuse "CLASSES=$classes is not enough: add PHOTOS=folder, with photos of these classes."
}

# After CLASSES=apple,bell pepper, make would run the whole job with "bell", and only then fail to make "pepper".
set -f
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
*) refuse "LABELLER=$labeller is neither openai nor model:NAME. Without it, a model labels on this machine." ;;
esac
# Some shells leave the ~ after = as it is.
case $photos in "~/"*) photos=$HOME/${photos#"~/"} ;; esac
case $classes in "~/"*) classes=$HOME/${classes#"~/"} ;; esac
[ -z "$classes" ] || check_classes
if [ -n "$photos" ]; then
    check_photos
elif ! command -v apt-get >/dev/null; then
    refuse "The example photos come from Debian's packages, and there is no apt-get. Use your own: PHOTOS=folder"
fi

has_classes=false used=$((25 * users))
case "${classes:+--classes} $options" in *--classes*)
    has_classes=true
    [ -n "${USERS:-}" ] || used=$MOST_PHOTOS
    ;;
esac
# These options change the number of photos, and only Python parses them.
case $options in *--users* | *--examples* | *--images*) used=${found:-$used} ;; esac
[ "${found:-$used}" -ge "$used" ] || used=$found

if $has_classes; then
    model="SigLIP 2" downloads="SigLIP 2 (1.5 GB)" models_gb=2 setup=setup
else
    model=ViT-base downloads="ViT-base (350 MB)" models_gb=1 setup=setup-export
fi
case $options in *--model*) model="your model" downloads="your model" setup=setup-export ;; esac
case $options in *--labeller*model:* | *--label-model*) setup=setup-export ;; esac
if $has_classes || [ -z "$photos" ]; then teacher=${labeller:-$SIGLIP}; else teacher=$labeller; fi
case $teacher in
"") downloads="$downloads, ConvNeXt-tiny (115 MB)" ;;
"$SIGLIP") [ "$model" = "SigLIP 2" ] || downloads="$downloads, SigLIP 2 (1.5 GB)" models_gb=3 ;;
model:*) setup=setup-export ;;
esac
[ -n "$photos" ] || downloads="$downloads, pictures from Debian (16 MB)"

# Only SigLIP is built without PyTorch.
packages="packages (400 MB)" packages_gb=2 with_cuda=""
if [ "$setup" = setup-export ]; then
    packages="PyTorch and other packages (1 GB, or 4 GB with CUDA)" packages_gb=5
    with_cuda="; 5 GB more with CUDA (docs/start/install.md#pytorch)"
fi

echo "Distillation: $model learns ${classes:+your classes }from the photos of simulated users."
echo "  downloads, once: $packages, $downloads"
echo "  disk: about $((packages_gb + models_gb + used / 1250)) GB, here and in ${XDG_CACHE_HOME:-~/.cache}$with_cuda"
echo "  time: some minutes to set up and to build the model; a long run then estimates the rest on this machine"
[ "$labeller" != openai ] || echo "  the API receives up to $used photos${options:+, unless ARGS asks for more}; OpenAI charges for them (docs/browsers/labels.md)"
[ "$used" -le 500 ] || echo "USERS=10 is shorter. After Ctrl-C, the same command continues."

sh .ci/needs.sh demo "$options"
sh .ci/needs.sh chromium demo "$options"
# MAKEFLAGS would pass the variables on, and this make would expand them.
MAKEFLAGS= "${MAKE:-make}" --silent "$setup"
exec .venv/bin/python -m fedbus.tools.scenario --from-folder="$photos" --labeller="$labeller" \
    ${USERS:+"--users=$users"} ${classes:+"--classes=$classes"} --options="$options" "$@"
