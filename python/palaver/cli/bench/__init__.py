"""Load test tool behind `palaver bench`: scenarios, plans for the native load generator, results, and plots."""

from palaver.cli.bench.command import bench as bench
