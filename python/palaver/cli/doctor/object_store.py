"""Check whether the store of recording.s3_bucket accepts uploads."""

from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding
from palaver.protocol.object_store import configured_store
from palaver.recording.upload import UploadJob, run_job
from palaver.recording.upload_scheduler import why_no_upload


async def check(target: CheckTarget) -> list[Finding]:
    """Try a write that stores nothing. A running node keeps its credentials, and reports its own probe as a health issue."""
    settings = target.settings.recording
    if target.running is not None or (store := configured_store(settings)) is None:
        return []
    job = UploadJob(store, "", {}, is_configured=True, probe_key=settings.s3_prefix)
    problem = why_no_upload() or (await run_in_daemon_thread(run_job, job, target.timeout)).error
    return [Finding(f"recording.s3_bucket: recordings cannot be uploaded, because {problem}")] if problem else []
