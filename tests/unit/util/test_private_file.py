"""Who may use a file of secrets."""

import os

import pytest

from cqs.util.private_file import is_mode_private, is_private

ROOT, OTHER = 0, 999


def status(mode: int, owner: int, group: int = 0) -> os.stat_result:
    return os.stat_result((mode, 1, 1, 1, owner, group, 0, 0, 0, 0))


@pytest.mark.parametrize("mode", [0o400, 0o600, 0o700])
@pytest.mark.parametrize("owner", [ROOT, OTHER])
def test_its_owners_alone(mode: int, owner: int) -> None:
    assert is_mode_private(status(mode, owner), status(0o755, ROOT))


@pytest.mark.parametrize("mode", [0o440, 0o640])
def test_roots_may_be_read_by_a_group(mode: int) -> None:
    assert is_mode_private(status(mode, ROOT), status(0o755, ROOT))
    assert not is_mode_private(status(mode, OTHER), status(0o755, ROOT))


@pytest.mark.parametrize("mode", [0o660, 0o604, 0o606, 0o444, 0o610, 0o777])
@pytest.mark.parametrize("owner", [ROOT, OTHER])
def test_others_may_not(mode: int, owner: int) -> None:
    assert not is_mode_private(status(mode, owner), status(0o755, ROOT))


@pytest.mark.parametrize(
    ("mode", "folder_mode", "folder_group", "expected"),
    [
        (0o660, 0o770, 0, True),
        (0o660, 0o2777, 0, True),
        (0o664, 0o770, 0, False),
        (0o660, 0o750, 0, False),
        (0o660, 0o1777, 0, False),
        (0o660, 0o770, OTHER, False),
    ],
)
def test_a_group_may_use_only_what_it_could_replace(mode, folder_mode, folder_group, expected):
    assert is_mode_private(status(mode, OTHER), status(folder_mode, ROOT, folder_group)) is expected


def test_a_link_is_judged_by_the_folder_of_its_target(tmp_path):
    shared, key = tmp_path / "shared", tmp_path / "key"
    shared.mkdir()
    shared.chmod(0o770)
    key.touch()
    key.chmod(0o660)
    (shared / "link").symlink_to(key)

    assert not is_private(shared / "link")
    assert is_private(key.rename(shared / "key"))
