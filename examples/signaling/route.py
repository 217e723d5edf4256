import asyncio

from palaver.app import embed
from palaver.client import connect


async def main() -> None:
    async with (
        embed() as node,
        connect(node.url, node.make_token("ada", "garden")) as ada,
        connect(node.url, node.make_token("ben", "garden")) as ben,
    ):
        await ada.join("garden")
        await ben.join("garden")
        sessions = {session.client_id: session for session in node.sessions.get_active_sessions()}
        message = node.message_handler.make_message(sessions["ada"], "updatePeer", {"attributes": {"hand": "raised"}})
        node.router.route(message)  # as if ada had sent the request
        async for event in ben.events():
            if event.name == "peerUpdated":
                print(event["attributes"])
                break


asyncio.run(main())
