"""Clients for the rows that measure a server, and a server for the row that measures a client. Their CPU time does not count."""
import http.server
import json  # for the rows' clients
import socket
import ssl
import struct
import threading
import time
import zlib


def wait_for_port(port):
    for _ in range(500):
        try:
            return socket.create_connection(("127.0.0.1", port)).close()
        except OSError:
            time.sleep(0.01)


TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE  # the row has made its own certificate
TLS.set_ecdh_curve("X25519")  # as browsers do; the machine's OpenSSL settings might prefer a much slower group


class Connection:
    def __init__(self, port, tls=False):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = TLS.wrap_socket(self.socket)
        self.send, self.file = self.socket.sendall, self.socket.makefile("rb")

    def close(self):
        self.file.close()
        self.socket.close()

    def head(self, status):
        line, headers = self.file.readline(), {}
        assert line.split()[1:2] == [status], f"the response begins with {line}"
        while (line := self.file.readline().strip()):
            name, value = line.lower().split(b":", 1)
            headers[name] = value.strip()
        return headers

    def response(self):
        headers = self.head(b"200")
        if b"content-length" in headers:
            return self.file.read(int(headers[b"content-length"]))
        return b"".join(iter(self.chunk, b""))

    def chunk(self):
        return self.file.read(int(self.file.readline(), 16) + 2)[:-2]

    def subscribe(self, path):
        self.send(request(path))
        self.head(b"200")
        return self

    def event(self):
        """Both servers send each event as one chunk. A chunk that begins with a colon is a heartbeat."""
        return next(chunk for chunk in iter(self.chunk, None) if not chunk.startswith(b":"))

    def upgrade(self):
        self.send(request("/", headers="Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                                       "Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\n"))
        self.head(b"101")
        return self

    def message(self):
        length = self.file.read(2)[1]
        if length > 125:
            length = int.from_bytes(self.file.read(2 if length == 126 else 8), "big")
        return self.file.read(length)

    def line(self):
        return self.file.readline()


def request(path, body=None, headers="", kind="application/json"):
    if body is not None:
        headers += f"Content-Type: {kind}\r\nContent-Length: {len(body)}\r\n"
    method = "GET" if body is None else "POST"
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nUser-Agent: bench\r\n{headers}\r\n".encode() + (body or b"")


def frame(text):
    n, mask = len(text), b"\x5a\x17\xc3\x88"
    length = bytes([128 | n]) if n < 126 else struct.pack(">BH", 254, n) if n < 65536 else struct.pack(">BQ", 255, n)
    masked = int.from_bytes(text, "big") ^ int.from_bytes((mask * (n // 4 + 1))[:n], "big")
    return b"\x81" + length + mask + masked.to_bytes(n, "big")


def exchange(connections, data, read):
    """Sends data on each connection, and then reads each reply. All replies must be the same. Returns the reply."""
    for connection in connections:
        connection.send(data)
    first, *others = [read(connection) for connection in connections]
    assert all(other == first for other in others), "the replies differ"
    return first


def checksum(data):
    return zlib.crc32(data) % 100000 + 1


class Upstream(http.server.ThreadingHTTPServer):
    """Answers GET /N with the Nth input."""

    def __init__(self, inputs):
        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                body = inputs[int(self.path[1:]) - 1]
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(body) + body)

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, *_):
        pass  # a side has been stopped
