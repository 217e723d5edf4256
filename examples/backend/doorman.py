import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from palaver.server import BadSignature, read_question

KEYS = {"prod": os.environ["SECRET"]}


def decide(question):
    if question["identity"] == "mallory":
        return {"admit": False, "reason": "You are not on the list."}
    if question["room"] == "lecture":
        return {"admit": True, "role": "observer"}
    return {"admit": True}


class Doorman(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        try:
            question = read_question(body, self.headers["Authorization"], KEYS)
        except BadSignature as error:
            self.send_error(401, str(error))
            return
        answer = json.dumps(decide(question)).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


ThreadingHTTPServer(("127.0.0.1", 8000), Doorman).serve_forever()
