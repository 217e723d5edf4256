import asyncio

from livekit import api


async def main():
    async with api.LiveKitAPI() as livekit:
        await livekit.room.create_room(api.CreateRoomRequest(name="garden", metadata="Roses"))
        token = api.AccessToken().with_identity("ada").with_grants(api.VideoGrants(room_join=True, room="garden"))
        print(token.to_jwt())
        for room in (await livekit.room.list_rooms(api.ListRoomsRequest())).rooms:
            print(room.name, room.metadata)


asyncio.run(main())
