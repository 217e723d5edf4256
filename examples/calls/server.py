from hashlib import sha256
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from palaver.server import make_token

SECRET = Path("secret").read_text().strip()


class App(SimpleHTTPRequestHandler):
    def __init__(self, *request):
        super().__init__(*request, directory="page")

    def do_GET(self):
        url = urlsplit(self.path)
        if url.path != "/token":
            return super().do_GET()
        query = dict(parse_qsl(url.query))
        name, page = query.get("name", "somebody"), query.get("page", "")
        # Others see the identity. With the id itself they could take the seat.
        identity = f"{name}-{sha256(page.encode()).hexdigest()[:16]}"
        token = make_token("app", SECRET, identity, room="garden", name=name).encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(token)))
        self.end_headers()
        self.wfile.write(token)


server = ThreadingHTTPServer(("127.0.0.1", 8000), App)
print("http://localhost:8000")
server.serve_forever()
