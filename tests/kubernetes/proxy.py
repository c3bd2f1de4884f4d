"""A stand-in for kube-proxy and the cluster's DNS, on the host of the clients."""

from __future__ import annotations

from tests.hosts.network import NFT, Host
from tests.kubernetes.api import Api, Object


class Proxy:
    """As with kube-proxy's iptables and nftables modes, each new connection to a Service goes to a random endpoint, and
    stays with it even after that endpoint is removed. A Service without endpoints refuses connections."""

    def __init__(self, api: Api, namespace: str, host: Host) -> None:
        self._api, self._namespace, self._host = api, namespace, host
        self._rules: list[str] = []
        self._names = ""
        host.run(NFT, "table ip services { chain output { type nat hook output priority -100; }; }")

    def is_using(self, pod: Host) -> bool:
        return any(f" {pod.address} " in rule for rule in self._rules)

    def sync(self) -> None:
        services = self._api.list(f"/api/v1/namespaces/{self._namespace}/services")
        services = [each for each in services if each["spec"]["clusterIP"] != "None"]
        slices = self._api.list(f"/apis/discovery.k8s.io/v1/namespaces/{self._namespace}/endpointslices")
        rules = [_build_rule(service, slices) for service in services]
        names = "".join(f"{each['spec']['clusterIP']} {each['metadata']['name']}\n" for each in services)
        if rules != self._rules:
            self._host.run(NFT, "; ".join(["flush chain ip services output", *rules]))
        if names != self._names:
            self._host.write("/etc/hosts", names)
        self._rules, self._names = rules, names


def _build_rule(service: Object, slices: list[Object]) -> str:
    [port] = service["spec"]["ports"]
    rule = f"add rule ip services output ip daddr {service['spec']['clusterIP']} tcp dport {port['port']}"
    name = service["metadata"]["name"]
    own = [each for each in slices if each["metadata"]["labels"]["kubernetes.io/service-name"] == name]
    # Pods that are stopping are used only if there is no other.
    targets = _list_targets(own, "ready") or _list_targets(own, "serving")
    if not targets:
        return f"{rule} reject with tcp reset"
    choices = ", ".join(f"{number}: {target}" for number, target in enumerate(targets))
    return f"{rule} dnat ip to numgen random mod {len(targets)} map {{ {choices} }}"


def _list_targets(slices: list[Object], condition: str) -> list[str]:
    return sorted(
        f"{endpoint['addresses'][0]} . {each['ports'][0]['port']}"
        for each in slices
        for endpoint in each["endpoints"] or []
        if endpoint["conditions"][condition]
    )
