import pytest
from clinic import api, clinic
from fastapi.testclient import TestClient

from palaver.app import App, RunningNode
from palaver.client import RequestRefused, connect


@pytest.fixture
def palaver_app() -> App:
    return clinic


@pytest.mark.asyncio
async def test_a_stranger_is_refused(palaver_node: RunningNode) -> None:
    async with connect(palaver_node.url, palaver_node.make_token("mallory", "visit-1")) as client:
        with pytest.raises(RequestRefused, match="no appointment"):
            await client.join("visit-1")


@pytest.mark.asyncio
async def test_a_patient_consents_with_the_token_of_the_web_server() -> None:
    with TestClient(api) as web:
        access = web.get("/visits/visit-1/access?user=ada").json()
        async with connect(access["url"], access["token"]) as client:
            await client.join("visit-1")
            assert await client.call("app.consent", purpose="recording") == {"ada.recording": True}
