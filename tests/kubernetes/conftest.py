from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compat.server import LAST_RELEASE, export
from tests.hosts.network import Network
from tests.hosts.setups import start_cassandra, start_postgres, start_redis
from tests.kubernetes.control_plane import ControlPlane
from tests.kubernetes.release import Release


@pytest.fixture(scope="module")
def control_plane() -> Iterator[ControlPlane]:
    with Network() as network:
        started = ControlPlane(network)
        started.start()
        yield started


@pytest.fixture(scope="module")
def version_0_5(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A checkout of that release."""
    return export("e94bc4af", tmp_path_factory.mktemp("0.5.0"))


@pytest.fixture(scope="module")
def last_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A checkout of that release."""
    return export(LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture
def release(control_plane: ControlPlane) -> Iterator[Release]:
    """pytest shows the events and the pods' logs if the test fails."""
    with Release(control_plane) as started:
        yield started
        print(started.describe())


@pytest.fixture
def embedded(release: Release, tmp_path: Path) -> Release:
    """Not installed yet. There is one volume, and only its first claim can bind it."""
    storage_class = release.namespace
    volume = {
        "storageClassName": storage_class,
        "capacity": {"storage": "10Gi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": str(tmp_path)},
    }
    release.api.create("/api/v1/persistentvolumes", {"metadata": {"name": storage_class}, "spec": volume})
    release.values |= {"setup": "embedded", "storage": {"className": storage_class}}
    return release


@pytest.fixture
def pair(release: Release) -> Iterator[Release]:
    """Not installed yet. PostgreSQL runs outside Kubernetes."""
    host = release.network.add_host(f"{release.namespace}-database")
    postgres = start_postgres(release.network, host)
    postgres.ask("CREATE ROLE cqs LOGIN PASSWORD 'secret'")
    postgres.ask("CREATE DATABASE cqs OWNER cqs")
    release.update_secret({"postgres": f"postgresql://cqs:secret@{host.address}/cqs"})
    release.values["setup"] = "pair"
    release.postgres = postgres
    yield release
    postgres.kill()


@pytest.fixture
def cluster(release: Release) -> Iterator[Release]:
    """Not installed yet. One Cassandra node and Redis run outside Kubernetes."""
    host = release.network.add_host(f"{release.namespace}-database")
    start_redis(host)
    ring = start_cassandra(release.network, host)
    release.values |= {
        "setup": "cluster",
        "settings": {"cassandra": host.address, "cassandra_datacenter": "dc1", "redis": f"redis://{host.address}:6379"},
        "cluster": {"nodes": 2, "keyspaceReplicas": {"dc1": 1}, "repair": {"enabled": False}},
    }
    yield release
    ring.stop()
