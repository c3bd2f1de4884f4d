"""The archive: the bucket or shared directory to which servers upload their journals, and from which audits read them.

    URL/2026-01-31/12/api-1.20260131T120000250.0f3a9c1b2d4e5.000001.jsonl.gz

The folders name the UTC hour of the upload, not of the events, so a reader finds all new files in the latest hours. A
file appears whole or not at all, and may appear in several hours. Every call blocks, and raises OSError.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from cqs.util import files, system

HOUR_MS = 3_600_000
_SUFFIX = ".jsonl.gz"
_PROBE = ".write-check"
_S3_URL = re.compile(r"s3://(?P<bucket>[A-Za-z0-9._-]+)(/(?P<prefix>[^?#@]*))?")
_ENDPOINT = re.compile(r"https?://([\w.-]+|\[[0-9A-Fa-f:]+\])(:(?P<port>\d{1,5}))?(/[\w./-]*)?", re.ASCII)
_CREDENTIALS = (
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_SKIP_SIGNATURE",
)


class Entry(NamedTuple):
    """A journal file in the archive. `key` is its path below the archive's URL."""

    key: str
    size: int
    modified_ms: int


class Archive(ABC):
    """The files below one URL."""

    def put(self, path: Path, now_ms: int) -> None:
        """Stores the file durably, in the folder of that hour. May be repeated."""
        self._write(f"{_name_hour(now_ms)}/{path.name}", path.read_bytes())

    def probe(self) -> None:
        """Writes an empty hidden file, which needs the same permission as `put`."""
        self._write(_PROBE, b"")

    def list_hours(self, from_ms: int, until_ms: int) -> Iterator[Entry]:
        """The files uploaded in the hours of both times and in those between, with one listing for each hour."""
        for hour in range(from_ms // HOUR_MS, until_ms // HOUR_MS + 1):
            yield from self._list(_name_hour(hour * HOUR_MS))

    def list_all(self) -> Iterator[Entry]:
        """The files in all folders."""
        return self._list("")

    @abstractmethod
    def fetch(self, key: str, target: Path) -> None:
        """Copies a file to the path `target`, which a failure may leave incomplete. Raises FileNotFoundError if the
        file is gone."""

    @abstractmethod
    def _write(self, key: str, data: bytes) -> None: ...

    @abstractmethod
    def _list(self, folder: str) -> Iterator[Entry]: ...


def open_archive(url: str) -> Archive:
    """The archive at `s3://bucket/prefix`, or in a directory. Makes no request. Raises OSError if the URL or the AWS_*
    variables can't be used."""
    if match := _S3_URL.fullmatch(url):
        return _Bucket(match["bucket"], (match["prefix"] or "").strip("/"))
    if "://" in url:
        raise OSError("expected s3://BUCKET/PREFIX or the path of a directory")
    return _Directory(Path(url).expanduser())


class _Directory(Archive):
    """Its root is never created: where a mount is missing, files would stay on this machine unnoticed."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def fetch(self, key: str, target: Path) -> None:
        shutil.copyfile(self._root / key, target)

    def _write(self, key: str, data: bytes) -> None:
        self._root.stat()
        target = self._root / key
        files.make(target.parent, 0o777)
        fd, part = tempfile.mkstemp(prefix=".", suffix=".part", dir=target.parent)
        try:
            with open(fd, "wb") as file:
                file.write(data)
                file.flush()
                os.fchmod(fd, 0o640)
                system.sync(fd)
            os.replace(part, target)
        finally:
            Path(part).unlink(missing_ok=True)
        files.sync(target.parent)

    def _list(self, folder: str) -> Iterator[Entry]:
        self._root.stat()
        return self._walk(self._root / folder)

    def _walk(self, path: Path) -> Iterator[Entry]:
        with suppress(FileNotFoundError):
            if path.name.endswith(_SUFFIX):
                status = path.stat()
                yield Entry(str(path.relative_to(self._root)), status.st_size, status.st_mtime_ns // 1_000_000)
            elif path.is_dir():
                for child in sorted(path.iterdir()):
                    if not child.name.startswith(".") and child.name != "lost+found":
                        yield from self._walk(child)


class _Bucket(Archive):
    def __init__(self, bucket: str, prefix: str) -> None:
        try:
            from obstore.store import S3Store
        except ImportError as error:
            raise OSError("the S3 client is not installed: pip install 'cqs-server[s3]'") from error
        _check_credentials()
        endpoint = _read_endpoint()
        with _raising_os_errors():
            self._store = S3Store(
                bucket,
                prefix=prefix or None,
                config={"endpoint": endpoint} if endpoint else {},
                client_options={"allow_http": endpoint.startswith("http:"), "timeout": timedelta(seconds=60)},
                retry_config={"max_retries": 2, "retry_timeout": timedelta(seconds=10)},
            )

    def fetch(self, key: str, target: Path) -> None:
        with _raising_os_errors():
            data = self._store.get(key).bytes()
        target.write_bytes(data)

    def _write(self, key: str, data: bytes) -> None:
        with _raising_os_errors():
            self._store.put(key, data, use_multipart=False)  # The parts of a broken upload would stay, and be billed.

    def _list(self, folder: str) -> Iterator[Entry]:
        with _raising_os_errors():
            for page in self._store.list(folder or None, chunk_size=1_000):
                for one in page:
                    if one["path"].endswith(_SUFFIX):
                        yield Entry(one["path"], one["size"], round(one["last_modified"].timestamp() * 1_000))


def _read_endpoint() -> str:
    """The URL of the storage; "" = Amazon's. obstore panics at a malformed one."""
    for name in ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"):
        if name in os.environ:
            match = _ENDPOINT.fullmatch(os.environ[name])
            if match is None or int(match["port"] or 0) > 65_535:
                raise OSError(f'{name} must be unset, or a URL such as "https://s3.example.org"')
            return match[0]
    return ""


def _check_credentials() -> None:
    """obstore panics at a line break in a header, and uses the machine's role even if told to use a profile or none."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"):
        if not os.environ.get(name, "").isprintable():
            raise OSError(f"{name} has a line break or another invisible character: remove it")
    if any(os.environ.get(name) for name in _CREDENTIALS):
        return
    if os.environ.get("AWS_PROFILE") or os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
        raise OSError("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; no profile is read")


@contextmanager
def _raising_os_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        kind = FileNotFoundError if isinstance(error, FileNotFoundError) else OSError
        raise kind(_summarize(str(error))) from None


def _summarize(text: str) -> str:
    """The reason in one of obstore's errors, without its URLs and the response's body: both may hold a token."""
    if code := re.search(r"<Code>([\w.]{1,64})</Code>", text):
        return f"the storage answered {code[1]}"
    if status := re.search(r"status code: (\d{3}[A-Za-z ]*)", text):
        return f"the storage answered {status[1]}"
    reason = re.sub(r"://(?:[^\s/]*@)?([^\s/?]*)\S*( in [\d.]+\w+)?", r"://\1", text.partition("\n")[0])
    cause = re.search(r'message: "([^"]+)"|(TimedOut|InvalidCertificate|dns error)', text)
    return re.sub(r", after \d+ retries.* - ", " - ", reason) + (f" ({cause[1] or cause[2]})" if cause else "")


def _name_hour(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms // 1_000, UTC).strftime("%Y-%m-%d/%H")
