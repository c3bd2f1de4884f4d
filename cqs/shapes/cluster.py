"""DescribeCluster."""

from __future__ import annotations

from cqs.shapes.shape import Output, Shape


class DescribeClusterRequest(Shape, frozen=True, kw_only=True, gc=False):
    pass


class ClusterNode(Output, frozen=True, kw_only=True, gc=False):
    """`worker_ids` are opaque, and change with each start."""

    url: str
    worker_ids: list[str]
    draining: bool


class DescribeClusterResult(Output, frozen=True, kw_only=True, gc=False):
    """`worker_id` and `ready` describe the worker that answers."""

    view_version: str
    nodes: list[ClusterNode] = []
    worker_id: str
    ready: bool
