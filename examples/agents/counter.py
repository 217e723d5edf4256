import palaver.worker


async def count(job):
    words = int(job.state or 0)
    async with job.connect() as client:
        await client.join(job.room)
        async for event in client.events():
            if event.name == "message":
                words += len(str(event["data"]).split())
                await job.save(str(words))
                await client.say(f"{words} words so far")


if __name__ == "__main__":
    palaver.worker.run("counter", count)
