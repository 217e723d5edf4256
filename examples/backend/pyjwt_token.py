import os
import time

import jwt

now, video = int(time.time()), {"room": "demo", "roomJoin": True}
claims = {"iss": "prod", "sub": "alice", "iat": now, "exp": now + 3600, "video": video}
print(jwt.encode(claims, jwt.Key.load(os.environ["SECRET"], "HS256")))
