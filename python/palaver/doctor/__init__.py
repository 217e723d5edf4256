"""Diagnosis of a node and its settings from the local machine, with advice for each problem."""

from palaver.doctor.check_target import CheckTarget as CheckTarget
from palaver.doctor.check_target import RunningNode as RunningNode
from palaver.doctor.checks import CHECKS as CHECKS
from palaver.doctor.checks import run_checks as run_checks
from palaver.doctor.checks import worst_first as worst_first
from palaver.doctor.finding import Finding as Finding
