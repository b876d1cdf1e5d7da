"""Download the wheels of requirements.txt into a folder. pip does that, so its index, proxy and certificates apply."""

import os
import subprocess
import sys
from pathlib import Path

PYODIDE = ["--platform=pyemscripten_2026_0_wasm32", "--python-version=3.14", "--implementation=cp", "--abi=cp314"]
PINNED = ["--only-binary=:all:", "--no-deps", "--require-hashes", "-r", str(Path(__file__).parent / "requirements.txt")]
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input", "--quiet"]

# Nothing is installed, so the rules for this machine's environments do not apply.
environment = {**os.environ, "PIP_CONSTRAINT": os.devnull, "PIP_REQUIRE_VIRTUALENV": "0"}
sys.exit(subprocess.run([*PIP, "download", *PYODIDE, *PINNED, "--dest", sys.argv[1]], env=environment).returncode)
