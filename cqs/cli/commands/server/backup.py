"""`cqs backup`: writes a verified copy of the SQLite store of one server.

Data keys encrypt the messages. They are in the backup, encrypted by the master key, which is kept elsewhere.
"""

import shutil
from functools import partial
from pathlib import Path

import click

from cqs.auth.encryption import Cipher, list_unique_parts
from cqs.auth.key_ring import Wrapped, list_all_keys, list_data_keys, list_locked
from cqs.cli.commands.default_store import warn_of_other_store
from cqs.cli.commands.options import load_settings, with_data_options
from cqs.coherence.sealing import build_message_check
from cqs.config.data_dir import MASTER_KEY_FILE, resolve_data_dir
from cqs.errors import CqsError
from cqs.server.runtime.backends import build_backend
from cqs.server.runtime.identities import find_cipher, find_data_key_problem, find_key_problem, is_decrypted
from cqs.store.interface import BackupContents
from cqs.util.clock import SystemClock
from cqs.util.plural import counted
from cqs.util.private_file import replacing


@click.command()
@click.argument("file", type=click.Path(dir_okay=False, readable=False, path_type=Path))
@with_data_options
@click.option(
    "--allow-damaged", is_flag=True, help="If the server's data is damaged, save everything that can still be read."
)
def command(file: Path, allow_damaged: bool, **given: object) -> None:
    """Copy all queues, topics, messages and users of a server on SQLite to FILE. The server may keep running.

    The backup is a snapshot of one moment. An existing FILE is replaced only by a complete, verified backup of the same
    server. Only you can read FILE. If root writes the backup to a folder of the server's user, that user owns the
    backup.

    The backup does not contain the master key, so keep a copy of the key separately.
    """
    if str(file) == "-":
        raise click.BadParameter("a backup is verified on disk, and can't go to standard output", param_hint="FILE")
    loaded = load_settings(given)
    config = loaded.config
    backend = build_backend(config, SystemClock())
    warn_of_other_store(loaded, backend)
    backups = backend.open_backups()
    master, folder = find_cipher(config), resolve_data_dir(config.storage)

    def check(contents: BackupContents) -> None:
        check_damage(contents, master, is_allowed=allow_damaged)
        if contents.replaced is not None:
            unverified = list_locked(list_data_keys(contents.identities), master)
            if set(unverified) - set(list_data_keys(contents.replaced)):
                _keep_previous(file, folder)

    contents = backups.write(file, check, partial(build_message_check, master))
    key = "the setting master_key" if config.security.master_key else folder / MASTER_KEY_FILE
    if not is_decrypted(config, contents.identities):
        key = "the master key that the server runs with (this command has none that decrypts the backup)"
    click.echo(f"backed up {describe(contents)} to {file}")
    loss = "its messages are gone" if contents.identities.data_keys else "no access key works after a restore"
    click.echo(f"Keep separately: the configuration, and {key}, without which {loss}.")
    if problem := find_data_key_problem(config, contents.identities):
        click.echo(f"cqs: with these settings, the backup could not be restored: {problem}", err=True)
    if problem := find_key_problem(config, contents.identities):
        click.echo(f"cqs: with these settings, the backup's access keys could not be restored: {problem}", err=True)
    if file.stat().st_dev == folder.stat().st_dev:
        click.echo("The backup is on the same disk as the data: copy it to another machine.")


def _keep_previous(file: Path, data_dir: Path) -> None:
    kept = file.with_name(f"{file.name}.previous")
    with file.open("rb") as old, replacing(kept, data_dir) as copy:
        shutil.copyfileobj(old, copy)
    click.echo(
        f"cqs: the data keys have changed, and can't be verified without the server's master key, so the last backup "
        f"is kept as {kept}. Give this command --master-key-file.",
        err=True,
    )


def _list_damaged_keys(contents: BackupContents, master: Cipher) -> list[Wrapped]:
    """Returns the backup's encrypted keys that are damaged. Without its master key, a key counts as damaged if it is an
    altered copy of one in the last backup."""
    before = list_all_keys(contents.replaced) if contents.replaced else []
    originals = {part: key for key in before for part in list_unique_parts(key.record)}
    return [
        key
        for key in list_locked(list_all_keys(contents.identities), master)
        if master.is_damaged(*key) or any(originals.get(part, key) != key for part in list_unique_parts(key.record))
    ]


def _check_keys(contents: BackupContents, master: Cipher, *, is_allowed: bool) -> None:
    damaged = _list_damaged_keys(contents, master)
    names = [key.owner for key in damaged]
    if contents.damaged_identities:
        names.append(counted(contents.damaged_identities, "unreadable record"))
    if not names:
        return
    problem = f"Stored users or keys are damaged: {', '.join(names)}"
    if contents.replaced is not None:
        data_keys = set(list_data_keys(contents.identities))
        if data_keys.intersection(damaged) or len(data_keys) < len(contents.replaced.data_keys):
            raise CqsError(
                f"{problem}. Nothing was replaced, since messages can't be read without their data key. If the server "
                "still runs, save them with `cqs export` before it stops."
            )
    if not is_allowed:
        raise CqsError(f"{problem}. Nothing was replaced; --allow-damaged goes on with the rest.")
    click.echo(f"cqs: {problem}.", err=True)


def check_damage(contents: BackupContents, master: Cipher, *, is_allowed: bool) -> None:
    """Raises CqsError for a damaged backup. With `is_allowed`, it does so only if replacing the previous backup would
    lose a data key."""
    if contents.fault and not is_allowed:
        raise CqsError(f"{contents.fault}. Nothing was replaced; --allow-damaged goes on with what can be read.")
    if contents.fault:
        click.echo(f"cqs: {contents.fault}. Anything in it may be missing or changed: check the queues.", err=True)
    _check_keys(contents, master, is_allowed=is_allowed)
    if contents.damaged and not is_allowed:
        damaged = counted(contents.damaged, "message or queue is", "messages or queues are")
        raise CqsError(f"{damaged} damaged. Nothing was replaced; --allow-damaged goes on with the rest.")


def describe(contents: BackupContents) -> str:
    keys = counted(len(contents.identities.keys), "access key")
    damaged = f", besides {contents.damaged:,} damaged," if contents.damaged else ""
    return f"{counted(contents.queues, 'queue')}, {counted(contents.messages, 'message')} and {keys}{damaged}"
