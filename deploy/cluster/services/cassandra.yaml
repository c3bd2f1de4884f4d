# One node of a local ring; deploy/cluster/ring.py fills in what begins with a dollar.
cluster_name: $cluster
num_tokens: 8
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
auto_bootstrap: $bootstrap
hints_directory: $folder/hints
data_file_directories: [$folder/data]
commitlog_directory: $folder/commitlog
cdc_raw_directory: $folder/cdc
saved_caches_directory: $folder/saved_caches
$sync
commitlog_segment_size: 32MiB
commitlog_total_space: 512MiB
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters:
      - seeds: "$seeds"
listen_address: $address
rpc_address: $address
storage_port: $storage_port
ssl_storage_port: $ssl_port
native_transport_port: $port
endpoint_snitch: GossipingPropertyFileSnitch
auto_snapshot: false
native_transport_max_threads: 8
native_transport_timeout: ${queued_ms_max}ms
concurrent_reads: 8
concurrent_writes: 8
concurrent_compactors: 1
memtable_heap_space: 128MiB
memtable_offheap_space: 128MiB
file_cache_size: 64MiB
key_cache_size: 8MiB
tombstone_failure_threshold: $tombstones_max
request_timeout: 5s
read_request_timeout: 5s
range_request_timeout: 10s
write_request_timeout: 2s
counter_write_request_timeout: 5s
cas_contention_timeout: 1s
truncate_request_timeout: 60s
phi_convict_threshold: 8
paxos_variant: $paxos
