import importlib

import pytest

from palaver.moved import MOVED


@pytest.mark.parametrize(("old", "new"), MOVED.items())
def test_moved_module_is_importable_under_its_old_name(old: str, new: str) -> None:
    module = importlib.import_module(old)
    assert module is importlib.import_module(new)
    assert module.__name__ == new
    assert module.__spec__.name == new
