"""Name the folders with the product's Python code, for tests that read it."""

from pathlib import Path

_ROOT = Path(__file__).resolve().parents[2]
# Four packages of fedbus are links to folders at the top.
_FOLDERS = sorted(file.resolve().parent for file in _ROOT.glob("fedbus/*/__init__.py"))
PACKAGES = tuple(str(folder.relative_to(_ROOT)) for folder in _FOLDERS)
