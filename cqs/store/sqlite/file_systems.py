"""Recognizes, by Linux's table of mounts, the file systems that can damage an SQLite database.

The processes of a server share the index of the write-ahead log through a mapped file, and rely on locks and on fsync.

    over a network                   refused
    a folder of a virtual            a risk that an operator may accept: it keeps to one machine, and suits a trial, but
    machine's host                   databases on it have been damaged under load
    an unknown FUSE file system      such a risk too: it may be a bucket, whose mount shows only the bucket's name
    anything else                    used; that includes the FUSE file systems of rootless containers and of disks

Block devices are local, wherever their disk is.
"""

import os
import re
from pathlib import Path

from cqs.store.risks import Risk

MOUNTS = Path("/proc/self/mountinfo")
_NETWORK = re.compile(
    r"nfs4?|cifs|smb3|smbfs|afs|ceph(-fuse|fs)?|glusterfs|lustre|beegfs|gpfs|pvfs2|mfs|juicefs|seaweedfs|davfs"
    r"|sshfs|rclone|s3fs|goofys|geesefs|mountpoint-s3|gcsfuse|blobfuse2?"
)
_HOST_SHARES = re.compile(r"virtiofs|9p|drvfs|fakeowner|grpcfuse|osxfs|vboxsf|vmhgfs(-fuse)?|prl_fs")
_FUSE, _LOCAL_FUSE = "fuse.", "fuse.fuse-overlayfs"
_MOVE = "move it to a local disk or a block volume, and name that in data_dir"
_ESCAPE = re.compile(rb"\\([0-7]{3})")


def find_network_fault(folder: Path) -> tuple[str, str] | None:
    """Returns the problem and its remedy if the folder is, or would be created, on a network file system."""
    if not _NETWORK.fullmatch(kind := read_kind(folder).removeprefix(_FUSE)):
        return None
    return (
        f"The data directory {folder} is on a network file system ({kind}), where SQLite can lose or damage messages",
        _MOVE,
    )


def find_risk(folder: Path) -> Risk | None:
    """Returns the risk if the folder belongs to the host of this virtual machine, as with Docker Desktop and WSL, or is
    on an unknown FUSE file system."""
    kind = read_kind(folder)
    name, loss = kind.removeprefix(_FUSE), "where SQLite can lose or damage messages"
    if _HOST_SHARES.fullmatch(name):
        return Risk(
            f"The data directory {folder} is shared by the host of this virtual machine ({name}), {loss}",
            "move it to the virtual machine's own disk, such as a named volume of Docker",
        )
    if kind.startswith(_FUSE) and kind != _LOCAL_FUSE and not _NETWORK.fullmatch(name):
        return Risk(f"The data directory {folder} is on an unknown FUSE file system ({name}), {loss}", _MOVE)
    return None


def read_kind(folder: Path) -> str:
    """Returns the type of the file system that has or would have the folder; for FUSE, "fuse." and the name of its
    program or its source. Returns "" if that is not known."""
    try:
        lines = MOUNTS.read_bytes().splitlines()
    except OSError:
        return ""
    path, kind = Path(os.path.realpath(folder)), ""
    nearest = Path("/")
    for line in lines:
        mount, _, system = line.partition(b" - ")
        point = Path(os.fsdecode(_ESCAPE.sub(lambda code: bytes([int(code[1], 8)]), mount.split(b" ")[4])))
        if path.is_relative_to(point) and point.is_relative_to(nearest):  # Of two at one place, the later is on top.
            nearest, kind = point, _name_kind(*system.decode(errors="replace").split(" ")[:2])
    return kind


def _name_kind(kind: str, source: str) -> str:
    if (kind, source) == ("9p", "none"):  # The sandbox gVisor shows every local file system so.
        return ""
    return _FUSE + source if kind == "fuse" else kind
