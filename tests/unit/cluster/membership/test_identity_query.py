"""Only a process with the same key or an admitted node can ask for a node's identity, or answer."""

from pathlib import Path

from palaver.cluster.links.identity_query import IdentityQueries
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.settings import ClusterSettings


def queries(secret: str = "a" * 32, directory: Path | None = None) -> IdentityQueries:
    return IdentityQueries(NodeCredentialManager(ClusterSettings(secret=secret), directory))


def test_answer_is_valid_only_unchanged_and_for_its_own_query() -> None:
    asker = queries()
    query, nonce = asker.new_query()
    data = queries().answer(query, lambda node: ("192.0.2.1:7882", True))
    answer = asker.read_answer(data, nonce)
    assert (answer.known_address, answer.is_running) == ("192.0.2.1:7882", True)
    assert asker.read_answer(data, asker.new_query()[1]) is None
    assert asker.read_answer(query, nonce) is None
    for index in range(len(data)):
        assert asker.read_answer(data[:index], nonce) is None
        assert asker.read_answer(data[:index] + bytes([data[index] ^ 0x80]) + data[index + 1 :], nonce) is None


def test_node_with_other_credentials_gets_an_answer_only_from_its_twin(tmp_path: Path) -> None:
    asker = queries("b" * 32, tmp_path)
    query, nonce = asker.new_query()
    assert queries().answer(query) == b""
    assert asker.read_answer(queries(directory=tmp_path).answer(query), nonce) is not None


def test_answer_of_a_node_that_is_not_admitted_is_ignored() -> None:
    asker = queries()
    query, nonce = asker.new_query()
    data = IdentityQueries(NodeCredentialManager(ClusterSettings(host="192.0.2.1"), None)).answer(query)  # admits all
    assert data and asker.read_answer(data, nonce) is None


def test_only_a_well_formed_query_of_a_stranger_gets_the_reason_of_its_refusal() -> None:
    member, (query, _) = queries(), queries("b" * 32).new_query()
    assert member.refuse(query).endswith(b"not signed by a known authority")
    assert not member.refuse(queries().new_query()[0])
    assert not any(member.refuse(query[:size]) for size in range(len(query)))


def test_only_a_twin_with_the_token_of_this_very_process_can_request_a_drain(tmp_path: Path) -> None:
    drained = []

    def process(name: str) -> IdentityQueries:
        keeper = NodeCredentialManager(ClusterSettings(secret="a" * 32), tmp_path)
        return IdentityQueries(keeper, on_drain_request=lambda: drained.append(name))

    old, twin = process("old"), queries(directory=tmp_path)
    query, nonce = twin.new_query()
    token = twin.read_answer(old.answer(query), nonce).drain_token
    request, _ = twin.new_query(token)
    assert old.answer(queries().new_query(token)[0]), "another member gets only an answer"
    assert process("successor").answer(request)
    assert drained == []
    old.answer(request)
    assert drained == ["old"]
