"""`cqs restore`: installs a backup as the SQLite store of one server."""

from functools import partial
from pathlib import Path

import click

from cqs.auth.key_ring import retire_keys
from cqs.cli.commands.options import load_settings, with_data_options
from cqs.cli.commands.server.backup import check_damage, describe
from cqs.coherence.sealing import build_message_check
from cqs.config.data_dir import MASTER_KEY_FILE
from cqs.errors import CqsError
from cqs.server.runtime.backends import build_backend
from cqs.server.runtime.identities import find_cipher, find_data_key_problem, find_key_problem, find_sealing_problem
from cqs.store.interface import BackupContents
from cqs.util.clock import SystemClock


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@with_data_options
@click.option(
    "--replace", is_flag=True, help="If the data directory already has data, move the old data into a subfolder."
)
@click.option(
    "--without-master-key", is_flag=True, help="Restore even though the master key is lost. No access key will work."
)
@click.option(
    "--allow-damaged", is_flag=True, help="If the backup is damaged, restore everything that can still be read."
)
def command(file: Path, replace: bool, without_master_key: bool, allow_damaged: bool, **given: object) -> None:
    """Restore a server on SQLite from FILE, a backup that `cqs backup` wrote. Stop the server first.

    Nothing is changed unless FILE is intact and the server's master key can decrypt the encrypted data in FILE.

    Messages that were sent after the backup are lost. Messages that were deleted after the backup come back, and so do
    users and keys that were revoked after the backup.
    """
    config = load_settings(given).config
    master = find_cipher(config)

    def check(contents: BackupContents) -> None:
        check_damage(contents, master, is_allowed=allow_damaged)
        if problem := find_data_key_problem(config, contents.identities):
            raise CqsError(f"{problem}. Nothing was restored: no server could start without that key.")
        if problem := find_key_problem(config, contents.identities):
            if not without_master_key:
                raise CqsError(f"{problem}. Nothing was restored; if the master key is lost, say --without-master-key.")
            click.echo(f"cqs: {problem}", err=True)

    backend = build_backend(config, SystemClock())
    contents, kept = backend.open_backups().restore(
        file, check, partial(build_message_check, master), partial(retire_keys, master), may_replace=replace
    )
    click.echo(f"restored {describe(contents)} to {backend.location}")
    if problem := find_sealing_problem(config, contents.identities):
        click.echo(f"cqs: {problem}", err=True)
    if contents.is_unsealed:
        click.echo(f"cqs: {file} has no checksum, so only its structure and its messages were verified", err=True)
    if keys := [key.key_id for key in contents.identities.keys if key.is_enabled]:
        click.echo(f"cqs: revoke again what you have revoked since the backup; enabled are {' '.join(keys)}", err=True)
    if roles := [user.name for user in contents.identities.users if user.trusts and user.is_enabled]:
        click.echo(
            f"cqs: remove again the trusts that you have removed since the backup; see {' '.join(roles)}", err=True
        )
    if given["master_key_file"]:
        as_served = load_settings(given | {"master_key_file": None}).config
        if problem := find_data_key_problem(as_served, contents.identities) or find_key_problem(
            as_served, contents.identities
        ):
            advice = (
                f"give the server --master-key-file too, or copy that file to {MASTER_KEY_FILE} in its data directory"
            )
            click.echo(f"cqs: {advice}. Otherwise it does not start: {problem}", err=True)
    if kept is not None:
        click.echo(f"The data that was there is in {kept}: delete that when you no longer need it.")
