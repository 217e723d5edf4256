"""Diagnosis of a node and its settings from the local machine, with advice for each problem."""

from palaver.cli.doctor.command import doctor as doctor
