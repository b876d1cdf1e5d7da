"""A server on loopback that answers what wandb asks when it opens a run online."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Server:
    """``config`` is that of the run it has already, if any; ``status`` is what it answers every request with.

    ``opened`` are the ids of the runs that were opened on it.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self.status = 200
        self.config: dict[str, Any] | None = None
        self.opened: list[str] = []

    def answer(self, query: str, variables: dict[str, Any]) -> dict[str, Any]:
        """The data of a GraphQL answer."""
        if "upsertBucket" in query:
            self.opened.append(variables["name"])
            project = {"id": "p", "name": "fedbus", "entity": {"id": "e", "name": "me"}}
            bucket = {"id": "r", "name": variables["name"], "displayName": "", "config": "{}", "project": project}
            return {"upsertBucket": {"bucket": bucket, "inserted": True}}
        if "createRunFiles" in query:
            files = [{"name": name, "uploadUrl": f"{self.url}/{name}"} for name in variables["files"]]
            return {"createRunFiles": {"runID": "r", "uploadHeaders": [], "files": files}}
        if "viewer" in query:
            return {"viewer": {"id": "u", "entity": "me", "username": "me", "flags": "{}", "teams": {"edges": []}}}
        if "run(name" in query and self.config is not None:
            config = json.dumps({name: {"value": value} for name, value in self.config.items()})
            run = {"id": "r", "name": "shop", "config": config, "state": "finished", "projectId": "1"}
            return {"project": {"run": run | {"summaryMetrics": "{}", "systemMetrics": "{}", "tags": []}}}
        return {"project": None, "model": None}


@contextlib.contextmanager
def serving() -> Iterator[Server]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_PUT(self) -> None:
            self.do_POST()

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            asked = json.loads(body) if self.path == "/graphql" else {}
            data = json.dumps({"data": one.answer(asked.get("query", ""), asked.get("variables") or {})}).encode()
            self.send_response(one.status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, format: str, *args: object) -> None:
            pass

    class Quiet(ThreadingHTTPServer):
        block_on_close = False

        def handle_error(self, request: Any, client_address: Any) -> None:
            """A client that ends resets its connections."""

    with Quiet(("127.0.0.1", 0), Handler) as server:
        one = Server(f"http://127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield one
        finally:
            server.shutdown()
            thread.join()
