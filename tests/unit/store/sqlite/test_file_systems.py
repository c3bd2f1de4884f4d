"""Which file systems may hold the database, judged by tables of mounts as Linux writes them."""

import pytest

from cqs.config import Config
from cqs.config.settings import Storage
from cqs.errors import CannotStart, StoreUnavailable
from cqs.store.sqlite import file_systems
from cqs.store.sqlite.backend import SqliteBackend
from cqs.util.clock import SystemClock


@pytest.fixture
def mount(tmp_path, monkeypatch):
    table = tmp_path / "mountinfo"
    table.write_text("20 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n")
    monkeypatch.setattr(file_systems, "MOUNTS", table)

    def mount(point, system):
        escaped = str(point).replace(" ", r"\040")
        table.write_text(f"{table.read_text()}31 20 0:50 / {escaped} rw,relatime - {system} rw\n")

    return mount


def build_backend(folder, **settings):
    return SqliteBackend(Config(storage=Storage(data_dir=str(folder), **settings)), SystemClock())


@pytest.mark.parametrize(
    "system",
    ["nfs4 nas:/export", "nfs nas:/export", "cifs //nas/share", "ceph mon:/", "fuse.sshfs me@nas:", "fuse blobfuse2"],
)
async def test_a_network_file_system_is_refused_before_anything_is_written(mount, tmp_path, system):
    mount(tmp_path / "my share", system)
    backend = build_backend(tmp_path / "my share" / "cqs", accept_data_loss=True)

    with pytest.raises(StoreUnavailable, match=r"on a network file system.*local disk") as refusal:
        await backend.store.open()

    (finding,) = await backend.check_servers()
    assert (finding.level, finding.text in str(refusal.value)) == ("error", True)
    assert not (tmp_path / "my share").exists()


@pytest.mark.parametrize(
    "system", ["fakeowner /run/host_mark/Users", "virtiofs mac", "fuse.grpcfuse grpcfuse", r"9p C:\134", "drvfs C:"]
)
async def test_a_folder_of_a_virtual_machines_host_needs_the_operators_consent(mount, tmp_path, system):
    mount(tmp_path, system)
    careful, consenting = build_backend(tmp_path), build_backend(tmp_path, accept_data_loss=True)

    with pytest.raises(CannotStart, match=r"named volume.*accept_data_loss"):
        await careful.check_start()
    await consenting.check_start()

    assert [one.level for one in await careful.check_servers() + await consenting.check_servers()] == [
        "error",
        "warning",
    ]


@pytest.mark.parametrize("system", ["fuse my-bucket", "fuse ext4", "fuse /dev/fuse", "fuse.newfs my-bucket"])
async def test_an_unknown_fuse_file_system_needs_the_operators_consent(mount, tmp_path, system):
    mount(tmp_path, system)

    with pytest.raises(CannotStart, match=r"unknown FUSE file system.*local disk.*accept_data_loss"):
        await build_backend(tmp_path).check_start()
    await build_backend(tmp_path, accept_data_loss=True).check_start()


@pytest.mark.parametrize(
    "system", ["xfs /dev/rbd0", "overlay overlay", "fuse.fuse-overlayfs fuse-overlayfs", "fuseblk /dev/sdb1", "9p none"]
)
async def test_a_local_file_system_is_used(mount, tmp_path, system):
    mount(tmp_path, system)

    assert await build_backend(tmp_path).check_servers() == []


def test_the_nearest_and_latest_mount_of_the_real_path_counts(mount, tmp_path):
    mount(tmp_path / "share" / "disk", "xfs /dev/sdb")
    mount(tmp_path / "share", "autofs systemd-1")
    mount(tmp_path / "share", "nfs4 nas:/export")
    (tmp_path / "link").symlink_to(tmp_path / "share")

    kinds = [file_systems.read_kind(tmp_path / name) for name in ("link/cqs", "share/disk/cqs", "shared")]

    assert kinds == ["nfs4", "xfs", "ext4"]


def test_a_system_without_the_table_is_not_judged(tmp_path, monkeypatch):
    monkeypatch.setattr(file_systems, "MOUNTS", tmp_path / "absent")

    assert file_systems.find_network_fault(tmp_path) is None
