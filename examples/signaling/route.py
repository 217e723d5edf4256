import asyncio
import json

import aiohttp

from palaver.app import embed
from palaver.gateway import ClientGateway


async def main() -> None:
    async with embed() as node, aiohttp.ClientSession() as http:
        server = ClientGateway()
        await server.start("127.0.0.1", 0)
        client = await http.ws_connect("ws://{}:{}/v1".format(*server.address))
        await client.send_json({"room": "garden", "token": node.make_token("ada", "garden", role="owner")})

        websocket = await server.accept()
        node.message_handler.connected(websocket)
        join = {"sender": websocket, "params": json.loads(await websocket.receive())}
        node.message_handler.handle_join(join)  # calls SessionHandler.join
        (session,) = node.sessions.get_active_sessions()
        print(session.client_id, "is in", session.room_id)

        lock = {"sender": session.session_id, "method": "lockRoom", "params": {"message": "back at two"}}
        result = node.router.route(lock)  # calls AdmissionController.validate, then RoomAdminHandler.lock_room
        websocket.send({"locked": result.changed})
        print(await client.receive_json())

        await client.close()
        node.message_handler.disconnected(websocket, 1000)
        await server.close()


asyncio.run(main())
