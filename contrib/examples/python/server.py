"""Counts visits in the state directory, which survives deployments."""
import os
import signal
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

counter = Path(os.environ.get("STATE_DIRECTORY", ".")) / "visits"
lock = threading.Lock()


def count_visit():
    with lock:
        visits = int(counter.read_text()) + 1 if counter.exists() else 1
        fresh = counter.with_suffix(".new")
        fresh.write_text(str(visits))
        fresh.replace(counter)
        return visits


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def do_GET(self):
        body = b"ok\n" if self.path == "/healthz" else f"visit {count_visit()}\n".encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code="-", size="-"):
        if getattr(self, "path", "") != "/healthz":
            super().log_request(code, size)


def create_server():
    address = (os.environ.get("HOST", ""), int(os.environ.get("PORT", 8000)))
    inherits = "LISTEN_FDS" in os.environ  # With `socket: true` the port is already open, as descriptor 3.
    server = ThreadingHTTPServer(address, Handler, bind_and_activate=not inherits)
    if inherits:
        server.socket.close()
        server.socket = socket.socket(fileno=3)
    return server


# The handler speaks HTTP/1.0, so each connection closes after its response.
with create_server() as server:
    server.daemon_threads = False  # Finish open requests before the exit.
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
    print(f"visits listens on port {server.socket.getsockname()[1]}")
    server.serve_forever()
