"""Peers with other WebRTC libraries that follow docs/writing-a-client.md, and use nothing of Palaver.

Each program takes the arguments `URL ROOM TOKEN ROLE`. With the role `call`, it offers to the participant who is already there;
with `answer`, it only answers. It sends a tone and a picture, and prints `joined`, `audio` and `video` when these have happened.
"""
