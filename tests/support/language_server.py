"""Ask pyright what an editor would ask it, over the Language Server Protocol."""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import unquote, urlsplit

PYRIGHT = Path(__file__).parents[2] / "browser_client/node_modules/.bin/pyright-langserver"


class Editor:
    def __init__(self, server, root):
        self.server = server
        self.root = root

    def send(self, method, params, **fields):
        body = json.dumps({"jsonrpc": "2.0", "method": method, "params": params, **fields}).encode()
        self.server.stdin.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
        self.server.stdin.flush()

    def messages(self):
        while header := self.server.stdout.readline():
            self.server.stdout.readline()
            yield json.loads(self.server.stdout.read(int(header.split(b":")[1])))

    def ask(self, method, params):
        self.send(method, params, id=method)
        return next(message for message in self.messages() if message.get("id") == method)["result"]

    def start(self):
        """Return when pyright has listed the files of the project."""
        folders = [{"uri": self.root.as_uri(), "name": "fedbus"}]
        self.ask("initialize", {"capabilities": {}, "workspaceFolders": folders})
        self.send("initialized", {})
        self.send("workspace/didChangeConfiguration", {"settings": {}})
        next(message for message in self.messages() if " source file" in str(message))

    def place(self, file, text):
        """Return the position of the first occurrence of this text in the file."""
        source = (self.root / file).read_text()
        lines_before = source[: source.index(text)].split("\n")
        position = {"line": len(lines_before) - 1, "character": len(lines_before[-1])}
        return {"textDocument": {"uri": (self.root / file).as_uri()}, "position": position}

    def file_of(self, uri):
        return str(Path(unquote(urlsplit(uri).path)).relative_to(self.root))

    def definitions(self, file, text):
        found = self.ask("textDocument/definition", self.place(file, text))
        return [self.file_of(location["uri"]) for location in found]

    def completions(self, file, text):
        """Return what the editor offers at the start of this text."""
        found = self.ask("textDocument/completion", self.place(file, text))
        return {item["label"] for item in found["items"]}

    def renamed(self, file, text):
        """Return how many places a rename would change in each file."""
        edit = self.ask("textDocument/rename", {**self.place(file, text), "newName": "renamed"})
        return {self.file_of(change["textDocument"]["uri"]): len(change["edits"]) for change in edit["documentChanges"]}


@contextmanager
def editor_in(root, env=None):
    command = [PYRIGHT, "--stdio"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=root, env=env) as server:
        try:
            editor = Editor(server, root)
            editor.start()
            yield editor
        finally:
            server.kill()
