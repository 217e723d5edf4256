import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from palaver.server import Admin, AdminError, BadSignature, make_token, read_webhook

SECRET = os.environ["SECRET"]
USERS = {"u1": {"name": "Anna", "role": "moderator"}, "u2": {"name": "Ben"}}  # your accounts, by a unique id
admin = Admin("http://127.0.0.1:7881", os.environ["ADMIN_TOKEN"])


def handle(event):
    participant = event.get("participant", {})
    print(event["event"], participant.get("name", ""))
    if event["event"] == "participant_left" and participant["role"] == "moderator":
        try:
            admin.close(event["room"]["name"])
        except AdminError as error:
            if error.reason != "not_found":  # the room has ended already
                raise


class Backend(BaseHTTPRequestHandler):
    def do_GET(self):
        user = self.path.removeprefix("/token/")  # in a real app, take the user of the login session
        if user in USERS:
            self.answer(make_token("app", SECRET, user, room="lesson", **USERS[user]))
        else:
            self.send_error(404)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        try:
            handle(read_webhook(body, self.headers["Authorization"], {"app": SECRET}))
        except BadSignature as error:
            self.send_error(401, str(error))
        else:
            self.answer("")

    def answer(self, text):
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("127.0.0.1", 8000), Backend).serve_forever()
