"""The names that `spark_jobs.common.session` had in version 0.1.0."""

from spark_jobs.common.session import (
    ARCHIVE,
    DRIVER_MEMORY,
    PARTITION_BYTES,
    SMALL,
    SMALL_BYTES_MAX,
    driver_address,
    interruptible,
    is_submitted,
    settings_for,
    start_session,
    stop_session,
    write_archive_option,
)

__all__ = [
    "ARCHIVE",
    "DRIVER_MEMORY",
    "PARTITION_BYTES",
    "SMALL",
    "SMALL_BYTES_MAX",
    "driver_of",
    "ended",
    "interruptible",
    "is_submitted",
    "session",
    "settings_for",
    "written",
]

driver_of = driver_address
ended = stop_session
session = start_session
written = write_archive_option
