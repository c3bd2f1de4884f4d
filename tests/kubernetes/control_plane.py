"""The real control plane of Kubernetes, with its default timeouts, and Helm. They run on a private network's switch,
and use only the kubeconfig that is written here."""

import json
import os
import secrets
import shutil
import subprocess
from pathlib import Path

from tests.hosts.network import Network
from tests.kubernetes.api import Api
from tests.kubernetes.certificates import create_certificate
from tests.sdk.toolchains import kubernetes_folder
from tests.support.needs import absent
from tests.support.waiting import wait_until

PROGRAMS = "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "helm"


def find_programs() -> dict[str, str]:
    """Returns their paths: on the PATH if all are there, or else installed from conda-forge."""
    found = {name: path for name in PROGRAMS if (path := shutil.which(name))}
    if len(found) == len(PROGRAMS):
        return found
    if shutil.which("micromamba") is None:
        absent(f"needs {', '.join(PROGRAMS)}", "put them or micromamba (https://mamba.readthedocs.io) on the PATH")
    return {name: str(kubernetes_folder() / "bin" / name) for name in PROGRAMS}


class ControlPlane:
    """Ends with its network."""

    def __init__(self, network: Network) -> None:
        self.network, self._host, self._programs = network, network.switch, find_programs()
        self._folder, self._url = self._host.folder, f"https://{self._host.address}:6443"
        self._kubeconfig, self._token = self._folder / "kubeconfig", secrets.token_hex(16)
        self._certificate, self._key = create_certificate(self._folder / "api", f"IP:{self._host.address}")
        self.api = Api(self._host, self._url, self._certificate, self._token)
        network.exits.callback(self.api.close)

    def start(self) -> None:
        """Returns when the controllers are at work."""
        self._write_credentials()
        self._host.start(*self._build_command("etcd"), f"--data-dir={self._folder / 'etcd'}")
        self._host.start(
            *self._build_command("kube-apiserver"),
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={self._host.address}",
            "--service-cluster-ip-range=10.96.0.0/24",
            f"--tls-cert-file={self._certificate}",
            f"--tls-private-key-file={self._key}",
            f"--token-auth-file={self._folder / 'tokens.csv'}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-account-key-file={self._certificate}",
            f"--service-account-signing-key-file={self._key}",
        )
        wait_until(self._is_ready, 120, explain=self._host.end_of_log)
        options = f"--kubeconfig={self._kubeconfig}", "--leader-elect=false", "--secure-port=0"
        authority = f"--root-ca-file={self._certificate}"
        plugins = f"--flex-volume-plugin-dir={self._folder / 'plugins'}"  # or it creates one in /usr
        self._host.start(*self._build_command("kube-controller-manager"), *options, plugins, authority)
        self._host.start(*self._build_command("kube-scheduler"), *options)
        wait_until(lambda: self.api.list("/api/v1/serviceaccounts"), 120, explain=self._host.end_of_log)

    def run_helm(self, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        command = *self._build_command("helm"), f"--kubeconfig={self._kubeconfig}", *words
        return self._host.run(*command, check=check, timeout=300)

    def _build_command(self, program: str) -> list[str]:
        """None of the developer's variables is passed on, since some would override the kubeconfig."""
        return ["env", "-i", f"HOME={self._folder}", f"PATH={os.defpath}", self._programs[program]]

    def _is_ready(self) -> bool:
        return self._host.fetch(f"{self._url}/readyz", authority=self._certificate)[0] == 200

    def _write_credentials(self) -> None:
        (self._folder / "tokens.csv").write_text(f"{self._token},test,test,system:masters\n")
        cluster = {"server": self._url, "certificate-authority": str(self._certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self._kubeconfig.touch(0o600)
        self._kubeconfig.write_text(json.dumps(config))
