"""Feature that lets `SignalingRouter.register` add the methods of an application."""

from functools import partial
from typing import Any

from palaver.features.app_methods.methods import AppCallRunner, AppHandler, AppMethod, OnceRunner
from palaver.protocol.types import Role
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.message import HandlerMethod
from palaver.signaling.router import SignalingRouter


class AppMethods(SignalingFeature):
    """Creator of the handlers for an application's methods. They keep no state in a room, so the feature has no part."""

    def __init__(self, router: SignalingRouter, run: AppCallRunner, run_once: OnceRunner) -> None:
        self._run = run
        self._run_once = run_once
        router.create_app_method = self._create

    def _create(self, name: str, handler: AppHandler, params: Any, role: Role, seconds: float) -> HandlerMethod:
        return partial(
            AppMethod(name, handler, params=params, role=role, seconds=seconds).handle, self._run, self._run_once
        )
