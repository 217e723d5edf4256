from selectors import EVENT_READ, DefaultSelector

from palaver_core import BroadcastReceived, ClusterDriver, KeyManager

with ClusterDriver(KeyManager()) as reader, DefaultSelector() as selector:
    reader.start("127.0.0.1:0")
    selector.register(reader.fd, EVENT_READ)

    with ClusterDriver(KeyManager()) as sender:
        sender.start("127.0.0.1:0", seeds=[reader.address])
        sender.broadcast(b"hello")
        assert sender.leave()

    payloads = []
    while not payloads and selector.select():
        payloads = [event.payload for event in reader.drain() if isinstance(event, BroadcastReceived)]
    assert payloads == [b"hello"]
