"""HTTPS proxy before Pebble that fails as Let's Encrypt does during an outage. A program, for use in network namespaces.

    python failing_front.py HOST PORT PEBBLE_PORT CERTIFICATE_FILE OUTAGE_FILE

Requests whose path starts with the content of OUTAGE_FILE get status 500. Pebble builds its URLs from the header Host, so all
requests of an order pass this proxy.
"""

import json
import ssl
import sys
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

PROBLEM = json.dumps({"type": "urn:ietf:params:acme:error:serverInternal", "detail": "outage"}).encode()


class Front(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if (failing := Path(outage_file).read_text()) and self.path.startswith(failing):
            print("Failed request", self.path, flush=True)
            status, headers, body = 500, [("Content-Type", "application/problem+json")], PROBLEM
        else:
            pebble = HTTPSConnection(host, int(pebble_port), context=client_context)
            pebble.request(self.command, self.path, body, dict(self.headers))
            response = pebble.getresponse()
            status, headers, body = response.status, response.getheaders(), response.read()
            pebble.close()
        self.send_response_only(status)
        for name, value in headers:
            if name not in ("Content-Length", "Transfer-Encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.do_POST()


if __name__ == "__main__":
    host, port, pebble_port, certificate_file, outage_file = sys.argv[1:]
    client_context = ssl.create_default_context(cafile=Path(certificate_file).with_name("api-authority.pem"))
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.load_cert_chain(certificate_file)
    ThreadingTCPServer.allow_reuse_address = True
    server = ThreadingTCPServer((host, int(port)), Front)  # HTTPServer would ask a name server for its own name
    server.socket = server_context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print("Front is listening", flush=True)
    server.serve_forever()
