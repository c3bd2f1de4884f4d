"""A pod's volumes, as folders."""

import base64
import shutil
import tempfile
from pathlib import Path

from tests.kubernetes.api import Api, Gone, Object


def sync_volumes(api: Api, pod: Object, folder: Path) -> dict[str, Path]:
    """Creates the volumes in `folder`, or brings them up to date. Returns their folders by name."""
    namespace = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
    folders = {}
    for volume in pod["spec"]["volumes"]:
        path = folder / volume["name"]
        path.mkdir(parents=True, exist_ok=True)
        match volume:
            case {"secret": {"secretName": name}}:
                data = api.get(f"{namespace}/secrets/{name}")["data"]
                files = {key: base64.b64decode(value) for key, value in data.items()}
                _replace_files(path, files, volume["secret"]["defaultMode"])
            case {"projected": {"sources": sources, "defaultMode": mode}}:
                files = dict(file for source in sources for file in _project(api, pod, source).items())
                _replace_files(path, {name: text.encode() for name, text in files.items()}, mode)
            case {"persistentVolumeClaim": {"claimName": name}}:
                bound = api.get(f"{namespace}/persistentvolumeclaims/{name}")["spec"]["volumeName"]
                path = Path(api.get(f"/api/v1/persistentvolumes/{bound}")["spec"]["hostPath"]["path"])
            case _:
                assert "emptyDir" in volume, f"the stand-in lacks this kind of volume: {volume}"
        folders[volume["name"]] = path
    return folders


def _project(api: Api, pod: Object, source: Object) -> dict[str, str]:
    """Returns the files of one source of a projected volume. A service account that was deleted gives no token."""
    namespace = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
    match source:
        case {"serviceAccountToken": {"path": name}}:
            account = f"{namespace}/serviceaccounts/{pod['spec']['serviceAccountName']}"
            audience = source["serviceAccountToken"].get("audience")
            request = {"spec": {"audiences": [audience] if audience else []}}
            try:
                return {name: api.create(f"{account}/token", request)["status"]["token"]}
            except Gone:
                return {}
        case {"configMap": {"name": name}}:
            return api.get(f"{namespace}/configmaps/{name}")["data"]
    items = source["downwardAPI"]["items"]
    return {one["path"]: pod["metadata"][one["fieldRef"]["fieldPath"].removeprefix("metadata.")] for one in items}


def _replace_files(folder: Path, files: dict[str, bytes], mode: int) -> None:
    """Replaces all files at once, as the kubelet does. Only the link in the middle changes:

    users.toml ──► ..data/users.toml        ..data ──► ..VERSION
    """
    current = folder / "..data"
    former = current.resolve() if current.exists() else None
    if former and files == {path.name: path.read_bytes() for path in former.iterdir()}:
        return
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    for name, content in files.items():
        (version / name).write_bytes(content)
        (version / name).chmod(mode)
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").replace(current)
    if former:
        shutil.rmtree(former)
