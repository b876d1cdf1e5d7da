"""Do what `pip install ARGUMENTS` does in this environment, but with uv, which needs a fraction of the time.

uv does not read pip's settings, so this program translates them. pip does the work itself if it has a setting that uv
lacks, if uv cannot be installed, or if uv fails.
"""

import ast
import math
import os
import subprocess
import sys
from pathlib import Path

CONSTRAINTS = Path(__file__).parents[1] / "constraints.txt"
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input"]
UV = Path(sys.executable).with_name("uv")
SECTIONS = ("global", "install", ":env:")
"""Where `pip install` finds its settings. A later section overrides an earlier one."""
SYNONYMS = {"default-timeout": "timeout", "pypi-url": "index-url"}
VARIABLES = {
    "cert": ("SSL_CERT_FILE",),
    "client-cert": ("SSL_CLIENT_CERT",),
    "extra-index-url": ("UV_EXTRA_INDEX_URL",),
    "find-links": ("UV_FIND_LINKS",),
    "index-url": ("UV_INDEX_URL",),
    "no-cache-dir": ("UV_NO_CACHE",),
    "proxy": ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"),
    "retries": ("UV_HTTP_RETRIES",),
    "trusted-host": ("UV_INSECURE_HOST",),
}
"""uv's variables for each setting of pip. They are not options, because `ps` would show the passwords in URLs."""
OTHERWISE_PASSED = frozenset({"constraint", "timeout"})
"""Settings that uv gets too, but that need more than a copy into a variable."""
LISTS = {"extra-index-url": " ", "find-links": ",", "trusted-host": " "}
"""The separator that uv expects in each setting with several values."""
HARMLESS = frozenset(
    {
        "break-system-packages",
        "cache-dir",
        "compile",
        "config-file",
        "disable-pip-version-check",
        "no-color",
        "no-compile",
        "no-input",
        "no-python-version-warning",
        "no-warn-script-location",
        "progress-bar",
        "quiet",
        "require-virtualenv",
        "root-user-action",
        "verbose",
    }
)
"""Settings that change neither which packages are installed, nor where they come from."""
LIKE_PIP = (
    "--no-config",
    "--system-certs",
    # pip takes the best version of all indexes. That is also how uv finds torch's build for the CPU beside PyPI's.
    "--index-strategy=unsafe-best-match",
)


def pip_settings() -> dict[str, str]:
    """Return the settings of `pip install`, from pip's files and variables."""
    listed = subprocess.run([*PIP, "config", "list"], stdout=subprocess.PIPE, text=True)
    if listed.returncode:
        sys.exit(listed.stdout + "pip cannot read its settings. Correct them, and try again.")
    entries = dict(line.split("=", 1) for line in listed.stdout.splitlines())
    settings = {}
    for section in SECTIONS:
        for key, literal in entries.items():
            place, _, name = key.partition(".")
            if place == section and (value := ast.literal_eval(literal)):
                settings[SYNONYMS.get(name, name)] = value
    return settings


def uv_environment(settings: dict[str, str]) -> dict[str, str]:
    """Return this process's variables, with pip's settings in the place of uv's own."""
    environment = {name: value for name, value in os.environ.items() if name == "UV_CACHE_DIR" or name[:3] != "UV_"}
    for name in settings.keys() & VARIABLES.keys():
        value = LISTS[name].join(settings[name].split()) if name in LISTS else settings[name]
        environment |= dict.fromkeys(VARIABLES[name], value)
    if "proxy" in settings:
        # pip's own proxy has no exceptions.
        environment |= {"NO_PROXY": "", "no_proxy": ""}
    if "timeout" in settings:
        environment["UV_HTTP_TIMEOUT"] = str(math.ceil(float(settings["timeout"])))
    return environment


def pip_install(arguments: list[str]) -> bool:
    """Install with pip, and return whether that has worked. Python compiles each module at its first import."""
    command = [*PIP, "install", "--quiet", "--no-compile", "--no-warn-conflicts", "-c", str(CONSTRAINTS), *arguments]
    return subprocess.run(command).returncode == 0


def uv_install(arguments: list[str]) -> str:
    """Install with uv. Return an empty string, or why pip has to do it."""
    settings = pip_settings()
    if unknown := settings.keys() - VARIABLES.keys() - OTHERWISE_PASSED - HARMLESS:
        return f"uv does not know pip's setting {min(unknown)}"
    if not UV.exists() and not pip_install(["--only-binary=:all:", "uv"]):
        return "uv is not available"
    # uv ignores its variable for constraints if the command line has any.
    constraints = [f"--constraint={file}" for file in (CONSTRAINTS, *settings.get("constraint", "").split())]
    command = [str(UV), "pip", "install", "--python", sys.executable, *LIKE_PIP, *constraints, *arguments]
    if subprocess.run(command, env=uv_environment(settings)).returncode:
        return "uv has failed"
    return ""


def main(arguments: list[str]) -> int:
    """Install, and return the exit code."""
    obstacle = uv_install(arguments)
    if not obstacle:
        return 0
    print(f"note: {obstacle}, so pip installs the packages.", flush=True)
    return 0 if pip_install(arguments) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
