"""A collector of traces on loopback, which takes OTLP over HTTP as Jaeger and Tempo do."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)


class Collector:
    """``spans`` are all that came, as the protocol has them; while it ``refuses`` it takes none."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.spans: list[Any] = []
        self.refuses = False
        self.refused = 0

    def traces(self) -> dict[bytes, list[Any]]:
        """The spans of each trace."""
        found: dict[bytes, list[Any]] = {}
        for one in self.spans:
            found.setdefault(one.trace_id, []).append(one)
        return found


@contextlib.contextmanager
def collecting() -> Iterator[Collector]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            assert self.path == "/v1/traces"
            if collector.refuses:
                collector.refused += 1
                self.send_error(400)
                return
            request = ExportTraceServiceRequest.FromString(body)
            collector.spans += [one for part in request.resource_spans for all in part.scope_spans for one in all.spans]
            answer = ExportTraceServiceResponse().SerializeToString()
            self.send_response(200)
            self.send_header("Content-Type", "application/x-protobuf")
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        collector = Collector(f"http://127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield collector
        finally:
            server.shutdown()
            thread.join()


def attributes(span: Any) -> dict[str, str | int]:
    """What a span says of itself, without the prefix."""
    return {
        one.key.removeprefix("fedbus."): getattr(one.value, one.value.WhichOneof("value")) for one in span.attributes
    }


def tree(spans: list[Any]) -> dict[str, list[str]]:
    """The names of what hangs below each span, by its name and user; fails unless all hang below one root."""
    by_id = {one.span_id: one for one in spans}
    assert len(by_id) == len(spans), "two spans of one id"
    (root,) = [one for one in spans if not one.parent_span_id]
    assert {one.parent_span_id for one in spans if one is not root} <= by_id.keys(), "an orphan"
    found: dict[str, list[str]] = {root.name: []}
    for one in spans:
        assert (
            root.start_time_unix_nano <= one.start_time_unix_nano <= one.end_time_unix_nano <= root.end_time_unix_nano
        )
        if one is not root:
            above = by_id[one.parent_span_id]
            assert above.start_time_unix_nano <= one.start_time_unix_nano
            assert one.end_time_unix_nano <= above.end_time_unix_nano
            name = above.name if above is root else f"{above.name} {attributes(above)['user']}"
            found.setdefault(name, []).append(one.name)
    return found
