import asyncio
import os
from tempfile import TemporaryDirectory

from palaver_core import AsyncCluster


async def main(directory):
    async with AsyncCluster(
        "0.0.0.0:7946",
        advertise="192.0.2.7:7946",
        seeds=["ben.example:7946"],
        secret=os.environ["CLUSTER_SECRET"],
        state_dir=directory,
    ) as cluster:
        print(cluster.has_joined)


with TemporaryDirectory() as directory:
    asyncio.run(main(directory))
