-- The tables of a CQS cluster, created by `cqs schema apply` in a keyspace with NetworkTopologyStrategy.
--
-- Terms. queue_id: the storage id of a queue, uid << 15 | generation, so that after a purge the queue uses partitions
-- that have never held a tombstone. at, incarnation, row: the parts of a message's address (cqs/model/ids.py); at is 42 bits
-- of milliseconds and 20 of counter, so it sorts by time. tail: row and incarnation as one number.
--
-- Rules for all tables:
--   * Nothing that a message depends on is updated. Messages are added and removed, each with a write timestamp derived
--     from the message itself: INSERT t, DELETE after t, t = the address's time in microseconds. So a repeated insert,
--     a late one and a delete that comes first all end the same way, whatever the clocks of clients and servers say.
--     The price: an address is never reused; a move to another queue creates a new one.
--   * With more than one copy, `cqs schema apply` adds only_purge_repaired_tombstones to the compaction of messages,
--     identities, queues, topics, news and meta (cqs/store/cassandra/purging.py). Their tombstones stay until an
--     incremental repair has brought them to every replica. What a replica brings back in the other tables has expired
--     or does no harm.
--   * gc_grace, the least time for which a tombstone stays, is 4 hours. A hint lives just as long. That is more than the
--     3 hours for which Cassandra collects hints by default, and short enough that a partition carries the tombstones
--     of hours and not of days. Shorter ones are explained below.
--   * No TimeWindowCompactionStrategy: deletes would land in today's window, and never meet their messages.
--     UnifiedCompactionStrategy with parameter N is between tiered and leveled: a tombstone meets its message after few
--     compactions, at a write amplification that a queue can bear.
--   * Messages and their receives are written with a TTL of 28 days (twice the longest retention) from the time of
--     the address, as a safety net. The retention of a queue is applied by readers.
--   * `cqs schema apply` adds speculative_retry = '50ms' to each table: a read that waits for a lost replica then asks
--     another. By default it does so after 2.5 s if the table has not been read lately.
--   * Lightweight transactions (IF …) only on claims, queues, topics, meta, homes, leaderships, identities: never on
--     the path of a standard message. A table is written either by them or by plain writes, never by both.

-- Messages. 100 partitions per queue, chosen by the address's row; messages sent together share a row and are written
-- as one unlogged batch: one mutation. Reads start at a low-water mark, never at the partition's beginning. A partition
-- holds the waiting messages plus the tombstones not yet purged. body comes last: scans read everything but meta and
-- body. The rows with queue_id -1 are no messages, but reveal a failed restore (cqs/store/cassandra/sentinels.py).
CREATE TABLE IF NOT EXISTS messages (
    queue_id bigint,
    row smallint,
    at bigint,
    incarnation bigint,
    sent_ms bigint,             -- unset = the address's own milliseconds
    visible_ms bigint,          -- a delay's end; unset = visible at once
    message_group text,
    sequence bigint,            -- unset on a standard queue
    checksum bigint,            -- CRC-32 over all the others (cqs/store/rows.py)
    meta blob,                  -- msgpack of the rare fields
    body blob,                  -- UTF-8
    PRIMARY KEY ((queue_id, row), at, incarnation)
) WITH gc_grace_seconds = 14400
  AND default_time_to_live = 1209600
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

-- Proof that a FIFO message was stored, for as long as its deduplication window: same partition key and same batch as
-- the message, hence the same mutation. It outlives the message, so that a repeat of a message that was received and
-- deleted is recognized. Deleted only together with a message that must never have existed (a claim taken over).
CREATE TABLE IF NOT EXISTS confirmations (
    queue_id bigint,
    row smallint,
    at bigint,
    incarnation bigint,
    PRIMARY KEY ((queue_id, row), at, incarnation)
) WITH gc_grace_seconds = 14400
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

-- Deduplication ids and the last sequence of a FIFO queue: one partition per queue, so that one conditional batch takes
-- ids and sequences for many sends in one round. A claim is read only by its full key. A scope of its own holds
-- notices, few and rare: messages of unknown outcome that are being decided about
-- (cqs/store/cassandra/dedup/in_doubt.py).
--
-- Rows end by TTL, and the key of each stays for gc_grace after that. Ten minutes are enough, without any repair. They
-- are the TTL of a notice and twice the window of a claim, so a row that a replica brings back has ended either way.
-- Hints and unfinished Paxos rounds may be dropped after that time too: their claims have ended, and their sequence
-- numbers, which begin with the time, are below any new one.
CREATE TABLE IF NOT EXISTS claims (
    queue_uid bigint,
    generation int,
    scope text,                 -- '' or the message group
    dedup_id text,
    last_sequence bigint static,
    at bigint,
    tail bigint,
    sequence bigint,
    claimed_ms bigint,
    expires_ms bigint,
    PRIMARY KEY (queue_uid, generation, scope, dedup_id)
) WITH gc_grace_seconds = 600
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

-- Leases: what was received, by the minute in which it becomes visible again, so that the receives of one moment are
-- one mutation and a reader needs only the unexpired minutes (lease_minutes lists them). Nothing is deleted here: most
-- messages are deleted within their minute, and the row ends by TTL soon after. Two receives of a message within a
-- minute are two rows; the highest number counts and, for equal numbers, the latest timestamp. 60,000 rows of 80 bytes
-- per partition at 1,000 receives a second.
CREATE TABLE IF NOT EXISTS leases (
    queue_id bigint,
    minute bigint,
    at bigint,
    tail bigint,
    number bigint,              -- receive number
    hidden_until_ms bigint,
    receive_count int,
    first_receive_ms bigint,
    PRIMARY KEY ((queue_id, minute), at, tail, number)
) WITH gc_grace_seconds = 14400
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

CREATE TABLE IF NOT EXISTS lease_minutes (
    queue_id bigint,
    minute bigint,
    PRIMARY KEY (queue_id, minute)
) WITH gc_grace_seconds = 14400
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

-- Receives that ended without a delete: written when a lease has expired and its message still exists (or when it is
-- given back early), kept as long as the message. So receive counts outlive caches, at no cost for messages that are
-- received once and deleted. Partitions and order are those of messages, and a scan reads both in parallel.
-- Row -1 holds a sample of the queue's deleted messages (cqs/store/cassandra/tombstones.py).
CREATE TABLE IF NOT EXISTS receives (
    queue_id bigint,
    row smallint,
    at bigint,
    incarnation bigint,
    number bigint,
    hidden_until_ms bigint,
    receive_count int,
    first_receive_ms bigint,
    PRIMARY KEY ((queue_id, row), at, incarnation, number)
) WITH gc_grace_seconds = 14400
  AND default_time_to_live = 1209600
  AND compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'N'};

-- Low-water marks: below mark_at the row holds no message, except those in late_arrivals. Saved now and then; a mark
-- that is too low is slow, never wrong. Per data centre, since each knows only what has been replicated to it.
-- With 'sweep in <data centre>' in its place: the marks of deep scans. Row -1: see cqs/store/cassandra/stored_gaps.py.
CREATE TABLE IF NOT EXISTS low_water_marks (
    datacenter text,
    queue_id bigint,
    row smallint,
    mark_at bigint,
    PRIMARY KEY ((datacenter, queue_id), row)
) WITH gc_grace_seconds = 14400
  AND default_time_to_live = 1209600;

-- Messages stored so long after their address was made that a mark may already have passed it. Written before the
-- message; readers look them up one by one.
CREATE TABLE IF NOT EXISTS late_arrivals (
    queue_id bigint,
    row smallint,
    at bigint,
    incarnation bigint,
    PRIMARY KEY (queue_id, row, at, incarnation)
) WITH gc_grace_seconds = 14400
  AND default_time_to_live = 1209600;

-- The catalogue: few rows, rarely written.
CREATE TABLE IF NOT EXISTS queues (
    account text,
    name text,
    uid bigint,
    version bigint,
    generation int,
    definition text,            -- JSON of cqs.queue.Queue
    PRIMARY KEY ((account, name))
);

-- A topic is a partition: its own row, and one for each subscription.
CREATE TABLE IF NOT EXISTS topics (
    account text,
    name text,
    subscription text,          -- '' = the topic itself
    version bigint,
    definition text,            -- JSON of cqs.topic.Topic or Subscription
    PRIMARY KEY ((account, name), subscription)
);

CREATE TABLE IF NOT EXISTS dropped_queues (
    account text,
    name text,
    dropped_ms bigint,
    PRIMARY KEY ((account, name))
) WITH default_time_to_live = 7200;

-- Read whole, past a tombstone for each task that has expired within gc_grace. A deleted task that comes back is behind
-- the newest ones of its queue, which alone are read, and it expires before them.
CREATE TABLE IF NOT EXISTS move_tasks (
    account text,
    name text,                  -- the source queue
    started_ms bigint,
    handle text,
    definition text,            -- JSON of cqs.store.interface.MoveTask
    PRIMARY KEY ((account, name), started_ms, handle)
) WITH CLUSTERING ORDER BY (started_ms DESC, handle DESC)
  AND gc_grace_seconds = 14400;

-- Storage ids whose messages are garbage (a purged generation, a deleted queue), until their partitions have been
-- deleted in the background.
CREATE TABLE IF NOT EXISTS garbage (
    queue_id bigint PRIMARY KEY,
    since_ms bigint
) WITH default_time_to_live = 1209600;

-- The cluster's secret, the key that signs notifications, and the version of this schema.
CREATE TABLE IF NOT EXISTS meta (
    name text PRIMARY KEY,
    value text
);

-- Accounts, users and access keys, secrets encrypted: one partition, so that one condition guards them all.
CREATE TABLE IF NOT EXISTS identities (
    realm text,
    kind text,
    name text,
    version bigint static,
    owner text,
    definition text,
    PRIMARY KEY (realm, kind, name)
);

-- Recent changes (queues, homes): one row per change, so that every node learns of it by reading one small partition a
-- second. Negative minutes hold the changes of queues that data centres have yet to reconcile (global_store.py).
CREATE TABLE IF NOT EXISTS news (
    minute bigint,
    stamp timeuuid,
    kind text,
    subject text,
    PRIMARY KEY (minute, stamp)
) WITH gc_grace_seconds = 14400
  AND default_time_to_live = 7200;

-- Live nodes: a row ends by TTL when its node no longer renews it. Nothing is deleted, so nothing can come back, and
-- gc_grace is short: for that long, every read passes a tombstone for each node that has stopped.
-- With 'gaps of …' in place of a data centre: ranges that scans skip (cqs/store/cassandra/stored_gaps.py).
CREATE TABLE IF NOT EXISTS nodes (
    datacenter text,
    node text,
    definition text,            -- JSON, the node's own account of itself
    PRIMARY KEY (datacenter, node)
) WITH gc_grace_seconds = 600;

-- Who holds a task that only one node may do. A lease: ends by TTL unless renewed.
CREATE TABLE IF NOT EXISTS leaderships (
    name text PRIMARY KEY,
    holder text
) WITH gc_grace_seconds = 14400;

-- The data centre that serves a queue's shard; each change of home raises the epoch.
CREATE TABLE IF NOT EXISTS homes (
    queue_uid bigint,
    shard int,
    datacenter text,
    epoch bigint,
    PRIMARY KEY (queue_uid, shard)
);

-- What a cache did not confirm to a node during an outage: addresses from low to high must be refilled. Per data
-- centre, since caches are; one small partition that every node reads several times a second. An outage leaves one
-- tombstone per queue and node there, and with 100,000 of them it can't be read, which stops all FIFO queues: so
-- gc_grace is a minute. A mark that a replica brings back because of that costs a look, and is removed again by its
-- node or by the one that takes over.
--
-- Activity marks say the same in advance: the cache may lack a message of this queue. They have a partition for each
-- five minutes, 'active in <period>' in place of a data centre, with one row per queue that ends by TTL when nobody
-- reads the partition any more (cqs/coherence/queues/activity.py).
CREATE TABLE IF NOT EXISTS dirty_marks (
    datacenter text,
    queue_id bigint,
    shard int,
    node text,
    since_ms bigint,
    low_at bigint,
    low_tail bigint,
    high_at bigint,
    high_tail bigint,
    PRIMARY KEY (datacenter, queue_id, shard, node, since_ms)
) WITH gc_grace_seconds = 60
  AND default_time_to_live = 1209600;
