"""Set up a headless Chromium whose tabs train without user input, for ``--clients browser:N``.

``find_chromium`` tries the installed browsers with the flags that clients need, so that a broken one gives a clear
error before a run. The browser keeps its files in its own profile, apart from those of the user's own Chromium.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from fedbus.agents.runtime.bundled_files import PAGE, missing_page_hint
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_private
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.system.browser_features import ORIGIN, LastingDatabases
from fedbus.system.browser_joining import until_joined
from fedbus.system.client_mix import ClientMix
from fedbus.system.processes import Command, last_line
from fedbus.system.settings import SystemSettings
from fedbus.system.snaps import snap_folder

START_PAGE = "start.html"
MOST_TABS = 16
"""Most clients in one browser. Its tabs share cached results, but compete for six HTTP connections to the gateway."""
PROGRAMS = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")
MAC_PROGRAMS = tuple(
    f"{folder}/{name}.app/Contents/MacOS/{name}"
    for folder in ("/Applications", "~/Applications")
    for name in ("Chromium", "Google Chrome")
)
"""Browsers of macOS, which are not on ``PATH``."""
UNUSED_FEATURES = ("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "SpareRendererForSitePerProcess")
"""Features that start processes for each window: two hidden pages for the address bar, and a renderer in reserve."""
WIDE_VECTORS = "--js-flags=--wasm-revectorize"
"""Lets Chromium join pairs of WebAssembly's 128-bit instructions, on processors with AVX2. No result changes."""
FLAGS = (
    "--headless=new",
    f"--disable-features={','.join(UNUSED_FEATURES)}",
    "--disable-gpu",
    WIDE_VECTORS,
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-background-timer-throttling",
    "--disable-renderer-backgrounding",
    "--disable-backgrounding-occluded-windows",
    "--disable-popup-blocking",
    "--disable-extensions",
    "--no-first-run",
    "--no-default-browser-check",
    "--disable-quic",
    "--mute-audio",
    # On macOS, a new profile would otherwise ask for the keychain's password.
    "--use-mock-keychain",
    "--enable-logging=stderr",
)
START_S = 30.0
"""Seconds in which a browser must load an empty page. It takes one to three, and much longer on a busy machine."""
NO_SANDBOX = "finds no usable sandbox"
"""Result of ``start_problem`` if Chromium cannot isolate its processes on this machine."""
CONFINED = "cannot read the files that fedbus writes for it"
"""Result of ``start_problem`` for a browser with its own ``/tmp``, such as a Flatpak."""
_DATABASES = Path("Default", "IndexedDB")
"""Where a profile has the databases of pages."""
_FEATURES_OF_SNAP = "fedbus-browser-features"
_PROOF = "fedbus-start-page"
"""Text of the page that a browser has to load. Its own page for a missing file is HTML too."""
_LOG_PREFIX = re.compile(r"^\[[\d:/.]+:[A-Z]+:\S+\] ")
"""Matches what Chromium writes before each message: process, thread, time, level and source file."""
_SOCKET = "org.chromium.Chromium.XXXXXX/SingletonSocket"
"""Path below ``TMPDIR`` of Chromium's socket. The socket's folder remains when Chromium is stopped."""
_SOCKET_PATH_BYTES = 107
"""Maximum length of a socket's path on Linux, in bytes."""


class ChromiumMissingError(FedbusError):
    """Install Chromium, set `FEDBUS_CHROMIUM`, or train with `--clients native:2`."""

    code = "chromium_missing"


class ChromiumUnusableError(ChromiumMissingError):
    """Chromium does not start, for the reason in the message.

    Often its sandbox is missing: install `chromium-sandbox` on Debian. Or train with `--clients native:2`.
    """

    code = "chromium_unusable"


class PageMissingError(FedbusError):
    """The dashboard was not built.

    In a checkout, run `make setup` (Node 26 or later), and otherwise install fedbus again. Or
    train with `--clients native:2`.
    """

    code = "page_missing"


def find_chromium() -> Path:
    """Return a Chromium that starts: ``FEDBUS_CHROMIUM`` if it is set, else the first installed one that works.

    The first call in a process starts the browser to check it, which usually takes one to three seconds.

    Raises:
        ChromiumMissingError: no Chromium is installed, or ``FEDBUS_CHROMIUM`` is not a file.
        ChromiumUnusableError: Chromium is installed, but does not start.
    """
    if chosen := SystemSettings().chromium:
        if not chosen.is_file():
            raise ChromiumMissingError(f"FEDBUS_CHROMIUM is set to {chosen}, which is not a file")
        installed = [chosen]
    else:
        candidates = [*PROGRAMS, *map(os.path.expanduser, MAC_PROGRAMS)]
        installed = [Path(path) for path in map(shutil.which, candidates) if path]
    if not installed:
        raise ChromiumMissingError(
            "no Chromium found",
            hint="install it (Debian: apt-get install -y chromium), set FEDBUS_CHROMIUM, or train with "
            "--clients native:2",
        )
    for program in installed:
        if not _problem_of(program):
            return program
    raise _unusable(installed[0])


def _problem_of(program: Path) -> str:
    return start_problem(program, (*FLAGS, *network_flags("http://localhost"), *_sandbox_flags()))


def _unusable(program: Path) -> ChromiumUnusableError:
    problem = _problem_of(program)
    if problem == NO_SANDBOX:
        fix = "on Debian, apt-get install -y chromium-sandbox"
    elif problem == CONFINED:
        fix = "set FEDBUS_CHROMIUM to another browser, or TMPDIR to a folder that this one can read"
    else:
        fix = "install it again, or set FEDBUS_CHROMIUM to another browser"
    return ChromiumUnusableError(f"{program} {problem}", hint=f"{fix}; or train with --clients native:2")


def check_clients(mix: ClientMix) -> None:
    """Check that this machine can run the browser clients of ``mix``, if it has any.

    Raises:
        ChromiumMissingError, ChromiumUnusableError: see ``find_chromium``.
        PageMissingError: the browser client was not built.
    """
    if mix.browser:
        check_page()
        find_chromium()


def check_page() -> str:
    """Return the path of the built browser client's main page.

    Raises:
        PageMissingError: the browser client was not built.
    """
    page = PAGE / "index.html"
    if not page.is_file():
        raise PageMissingError(
            "the browser client is not built",
            hint=f"{missing_page_hint()}; or train with --clients native:2",
        )
    return str(page)


def browser_clients(
    names: Sequence[str],
    gateway: str,
    token: str,
    *,
    profile: Path,
    log_path: Path,
    threads: int | None = None,
    engine: str = "",
    features: Path | None = None,
) -> Command:
    """Return the command of a headless browser that opens the gateway's page once for each client, and trains at once.

    The browser first opens a file that only this account can read, and that redirects to the gateway. The gateway's URL
    contains the token, so it must not be on the command line, which every account of the machine can read.

    Args:
        names: names of the clients. The command is named after the first.
        gateway: URL of the gateway.
        token: token that lets the browser join.
        profile: folder for the browser's files. It is emptied at every start, except for the page's IndexedDB
            databases. These cache the outputs of a model's frozen layers, which are slow to compute again. A snap
            gets a temporary folder that it can read instead.
        threads: number of threads that train in each tab. By default, the page measures which number is fastest.
        engine: name of the training engine. By default, the page chooses one.
        features: folder for these databases that outlasts the profile and the gateway's port. It is used if the
            gateway has no HTTPS, and no other browser has it. A snap gets another one.

    Raises:
        ChromiumMissingError, ChromiumUnusableError: see ``find_chromium``.
    """
    # A headless page loads no dashboard.
    parameters = {"autostart": "1", "headless": "1", "threads": threads, "engine": engine}
    query = {key: value for key, value in parameters.items() if value}
    program = find_chromium()
    if shared := snap_folder(program):
        profile = Path(tempfile.mkdtemp(dir=_folder_of_this_process(shared)))
        features = features and shared / _FEATURES_OF_SNAP
    # A certificate is for the gateway's own name.
    lasting = LastingDatabases(features) if features and urlsplit(gateway).scheme == "http" else None
    origin = ORIGIN if lasting else gateway
    pages = [f"{origin}/?{urlencode({'client': name} | query)}#token={token}" for name in names]
    return Command(
        name=names[0],
        env=_environment_of(program, profile),
        argv=(
            str(program),
            *FLAGS,
            *network_flags(gateway, origin),
            *_sandbox_flags(),
            f"--user-data-dir={profile}",
            "--window-size=1280,900",
            (profile / START_PAGE).as_uri(),
        ),
        log_path=log_path,
        prepare=lambda: _create_profile(profile, origin, pages, lasting),
        release=lasting.take_back if lasting else None,
        is_client=True,
        check=functools.partial(until_joined, names[0], gateway, log_path),
    )


def network_flags(gateway: str, origin: str | None = None) -> tuple[str, ...]:
    """Return flags that block Chromium's connections to all hosts except the gateway.

    Otherwise, Chromium contacts Google's servers at every start for updates, time and accounts, in spite of ``FLAGS``.
    A proxy would resolve these names in spite of the block, so Chromium uses none.

    Args:
        origin: the address under which pages reach the gateway, if it is not the gateway's own.
    """
    url = urlsplit(gateway)
    if origin in (None, gateway):
        rules = f"MAP * ~NOTFOUND, EXCLUDE {url.hostname or ''}"
    else:
        rules = f"MAP {urlsplit(origin).netloc} {url.netloc}, MAP * ~NOTFOUND"
    return (f"--host-resolver-rules={rules}", "--no-proxy-server")


def _sandbox_flags() -> tuple[str, ...]:
    # Chromium refuses to start with a sandbox as root.
    return ("--no-sandbox",) if os.geteuid() == 0 else ()


def _create_profile(profile: Path, origin: str, pages: Sequence[str], lasting: LastingDatabases | None) -> None:
    """Create a profile with a start page that opens these pages of the gateway.

    Of an earlier profile, only the databases of the gateway's page remain.
    """
    earlier = profile.with_name(f"{profile.name}.earlier")
    if profile.exists():
        shutil.rmtree(earlier, ignore_errors=True)
        profile.rename(earlier)
    databases = profile / _DATABASES
    databases.parent.mkdir(parents=True)
    profile.chmod(0o700)
    if lasting is None or not lasting.lend(databases):
        _move_databases(earlier / _DATABASES, databases, origin)
    shutil.rmtree(earlier, ignore_errors=True)
    # Headless Chromium takes only one address. Further tabs get their own windows, so that none is in the background.
    addresses = json.dumps(pages).replace("<", "\\u003c")
    script = f"const [first, ...others] = {addresses}; for (const page of others) open(page, '', 'noopener,popup');"
    write_private(profile / START_PAGE, f"<!doctype html><script>{script} location.replace(first);</script>")


def _move_databases(earlier: Path, databases: Path, origin: str) -> None:
    """Create a profile's folder of databases, with those of an origin from an earlier profile."""
    databases.mkdir(mode=0o700)
    # A command that was killed has left its link to the lasting databases, which another browser may have now.
    if earlier.is_symlink():
        return
    url = urlsplit(origin)
    # Chromium names the folders of a page's databases after its origin, with port 0 for the scheme's default.
    for folder in earlier.glob(f"{url.scheme}_{url.hostname}_{url.port or 0}.indexeddb.*"):
        folder.rename(databases / folder.name)


@functools.cache
def start_problem(program: Path, flags: Sequence[str]) -> str:
    """Start ``program`` headless, and return why it cannot load a start page, or an empty string if it can.

    The result continues a sentence that begins with the program's name. It is cached for the life of this process.
    """
    with temporary_folder("browser", snap_folder(program)) as folder:
        start_page = folder / START_PAGE
        start_page.write_text(_PROOF)
        argv = (str(program), *flags, f"--user-data-dir={folder / 'profile'}", "--dump-dom", start_page.as_uri())
        page = folder / "page"
        messages = folder / "messages"
        # Use files, because a helper process that outlives the browser would keep a pipe open.
        with page.open("wb") as stdout, messages.open("wb") as stderr:
            try:
                process = subprocess.Popen(
                    argv,
                    stdin=subprocess.DEVNULL,
                    stdout=stdout,
                    stderr=stderr,
                    env={**os.environ, **_environment_of(program, folder / "profile")},
                    start_new_session=True,
                )
            except OSError as error:
                return f"cannot be started: {error.strerror}"
            try:
                code = process.wait(START_S)
            except subprocess.TimeoutExpired:
                return f"loaded no page within {START_S:g} s"
            finally:
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        shown = page.read_text(errors="replace")
        if _PROOF in shown:
            return ""
        return _reason(f"{shown}\n{messages.read_text(errors='replace')}", code)


def _reason(output: str, code: int) -> str:
    """Return the result of ``start_problem`` for a browser that has failed with this output and exit code."""
    if "No usable sandbox" in output:
        return NO_SANDBOX
    if "ERR_FILE_NOT_FOUND" in output or "ERR_ACCESS_DENIED" in output:
        return CONFINED
    if not output.strip():
        return f"ended with code {code} and no message"
    return f'does not start and prints "{_LOG_PREFIX.sub("", last_line(output))}"'


def _environment_of(program: Path, profile: Path) -> dict[str, str]:
    # A snap keeps these files in its own folders, and cannot read a TMPDIR below /tmp.
    return {} if snap_folder(program) else browser_environment(profile)


def browser_environment(profile: Path) -> dict[str, str]:
    """Return environment variables that make Chromium write crash reports, caches and temporary files to ``profile``.

    With ``--user-data-dir`` alone, Chromium writes crash reports and caches into the home folder. Chromium also
    creates a socket in ``TMPDIR``, and Linux limits the length of its path. So a profile with a long path gets a
    shorter ``TMPDIR``, which this process deletes when it ends. If even that is too long, ``TMPDIR`` stays unchanged.
    """
    folders = {"XDG_CONFIG_HOME": str(profile / "config"), "XDG_CACHE_HOME": str(profile / "cache")}
    folder = profile if _holds_socket(profile) else _folder_of_this_process()
    return folders | {"TMPDIR": str(folder)} if _holds_socket(folder) else folders


def _holds_socket(folder: Path) -> bool:
    return len(os.fsencode(folder / _SOCKET)) <= _SOCKET_PATH_BYTES


@functools.cache
def _folder_of_this_process(parent: Path | None = None) -> Path:
    """Return a temporary folder that is created at the first call, and deleted when this process exits."""
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(temporary_folder("tabs", parent))
