"""Runs a real Prometheus with the shipped configuration and alert rules."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

from deploy.cluster.ports import free_ports
from tests.integration.process import ROOT

FOLDER = ROOT / "deploy" / "prometheus"


class Prometheus:
    """The HTTP API of Prometheus."""

    def __init__(self, port: int) -> None:
        self._base = f"http://127.0.0.1:{port}/api/v1/"

    def ask(self, path: str, **query: str) -> Any:
        with urlopen(f"{self._base}{path}?{urlencode(query)}", timeout=60) as answer:
            return json.loads(answer.read())["data"]

    def values(self, query: str) -> dict[str, float]:
        """Returns values by the label `queue`; "" = no label."""
        result = self.ask("query", query=query)["result"]
        return {one["metric"].get("queue", ""): float(one["value"][1]) for one in result}


@contextmanager
def prometheus(folder: Path, endpoint: str, *, is_hurried: bool = False) -> Iterator[Prometheus]:
    """The shipped configuration with another target and a shorter interval; for HTTPS, with its lines for TLS.
    If `is_hurried`, alerts are pending for two seconds only."""
    config = (FOLDER / "prometheus.yml").read_text()
    assert "127.0.0.1:9324" in config
    scheme, _, target = endpoint.partition("://")
    config = config.replace("127.0.0.1:9324", target).replace("15s", "1s")
    if scheme == "https":
        config = re.sub(r"# (?= *\w+:)", "", config).replace("cqs.example.com", "localhost")
    (folder / "prometheus.yml").write_text(config)
    (folder / "metrics.token").write_text("token")
    alerts = (FOLDER / "alerts.yml").read_text()
    (folder / "alerts.yml").write_text(re.sub(r"\bfor: \d+m", "for: 2s", alerts) if is_hurried else alerts)
    (port,) = free_ports(["127.0.0.1"], 1)
    process = subprocess.Popen(
        [
            "prometheus",
            f"--config.file={folder}/prometheus.yml",
            f"--storage.tsdb.path={folder}/data",
            f"--web.listen-address=127.0.0.1:{port}",
        ],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        yield Prometheus(port)
    finally:
        process.terminate()
        process.wait(timeout=60)
