"""Builds those parts of a node's background work to which a cluster adds."""

from cqs.cluster.cluster import Cluster
from cqs.node import heartbeat
from cqs.node.census import CensusRecorder, ClusterCensusRecorder
from cqs.node.failing import FailureFinder, Sampler
from cqs.node.oldest import ClusterOldestRecorder, OldestRecorder
from cqs.node.runs import ClusterRunRecorder, RunRecorder
from cqs.service.engine import Engine
from cqs.service.webhooks.assignment import Assignment
from cqs.store.interface import Store
from cqs.telemetry.journal.journal import Journal
from cqs.util.loops import Loop


def build_heartbeat_loops(engine: Engine) -> list[Loop]:
    return [] if engine.cluster.is_standalone else heartbeat.build_loops(engine)


def build_assignment(cluster: Cluster) -> Assignment | None:
    return None if cluster.is_standalone else Assignment(cluster)


def build_failure_finder(engine: Engine) -> FailureFinder:
    return FailureFinder(engine, None if engine.cluster.is_standalone else Sampler(engine))


def build_run_recorder(store: Store, cluster: Cluster, journal: Journal | None, name: str) -> RunRecorder:
    return (RunRecorder if cluster.is_standalone else ClusterRunRecorder)(store, cluster, journal, name)


def build_oldest_recorder(engine: Engine, journal: Journal) -> OldestRecorder:
    return (OldestRecorder if engine.cluster.is_standalone else ClusterOldestRecorder)(engine, journal)


def build_census_recorder(engine: Engine, journal: Journal) -> CensusRecorder:
    return (CensusRecorder if engine.cluster.is_standalone else ClusterCensusRecorder)(engine, journal)
