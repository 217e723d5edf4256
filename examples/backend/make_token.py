import os

from palaver.server import make_token

print(make_token("prod", os.environ["SECRET"], "alice", room="demo"))
