"""Rows and failures of the README's rates (`benches/rates.py`)."""

from __future__ import annotations

from pathlib import Path

import pytest


@pytest.fixture
def rates(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[3] / "benches")
    import rates

    return rates


def test_rate_of_a_saturated_server_is_measured_and_that_of_another_is_calculated_and_marked(rates):
    samples = {"Palaver": [rates.Sample(12_340, load=0.92)], "Rival": [rates.Sample(3_085, load=0.5)]}
    assert rates.Rate("messages", samples).row().cells == (
        "messages",
        "12,000",
        "Rival: 6,200 †",
        "2.00 (2.00 to 2.00)",
    )


def test_missing_work_fails_a_part_and_a_missing_tool_skips_it(rates, monkeypatch):
    def raises(error):
        def part(_run):
            raise error

        return part

    measured = rates.Rate("broadcasts", {"Palaver": [rates.Sample(5)]})
    monkeypatch.setattr(rates.RateRun, "_offers", raises(rates.WorkMissing("only 3 of 4 deliveries arrived")))
    monkeypatch.setattr(rates.RateRun, "_rooms", raises(OSError("go is not installed")))
    monkeypatch.setattr(rates.RateRun, "_calls", raises(OSError("go is not installed")))
    monkeypatch.setattr(rates.RateRun, "_broadcasts", lambda _run: [measured])
    run = rates.RateRun(rates.QUICK, has_rivals=True)
    run.measure()
    assert (run.rates, run.is_complete) == ([measured], False)
    assert run.failures == ["**Failed**: offers (only 3 of 4 deliveries arrived)."]
    assert run.servers.skipped == dict.fromkeys(("messages and joins", "calls"), "go is not installed")
