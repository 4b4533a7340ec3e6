"""An OTLP collector on loopback, and the spans that it has received."""

import contextlib
import http.server
import json
import threading

CALLER = "00f067aa0ba902b7"


@contextlib.contextmanager
def collector(path, address="127.0.0.1"):
    """Yields its URL, and the list of the bodies that are posted to the path."""
    bodies = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            assert (self.path, self.headers["Content-Type"]) == (path, "application/json")
            bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response_only(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield "http://%s:%d" % (address, server.server_port), bodies
        finally:
            server.shutdown()


def traceparent(trace, flags="01"):
    return "00-%032x-%s-%s" % (trace, CALLER, flags)


def span_paths(bodies, trace):
    """Maps "root > child > …" to the node of the last span, for the OTLP spans that descend from the caller's."""
    spans = [(span, resource["resource"]["attributes"][1]["value"]["stringValue"])
             for body in bodies for resource in body["resourceSpans"] for span in resource["scopeSpans"][0]["spans"]
             if int(span["traceId"], 16) == trace]

    def below(parent, prefix):
        for span, node in spans:
            if span.get("parentSpanId") == parent:
                yield prefix + span["name"], node
                yield from below(span["spanId"], prefix + span["name"] + " > ")

    return dict(below(CALLER, ""))
