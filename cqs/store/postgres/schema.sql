-- Version 1. Run as one transaction, with the schema first on the search path.

CREATE TABLE schema_version (version integer NOT NULL);
INSERT INTO schema_version VALUES (1);

-- One row. Every write locks it FOR KEY SHARE by its token. The unique index makes the token a key, so a takeover
-- waits for the writes in flight. Tokens are random: a counter would repeat after a failover that lost commits.
CREATE TABLE owner (
    token bigint NOT NULL UNIQUE,
    server bigint NOT NULL,        -- 0 = none is active
    takeovers bigint NOT NULL,
    table_id oid NOT NULL          -- of this table at the takeover: a restored dump has the token, but a new table
);
CREATE UNIQUE INDEX one_owner ON owner ((true));
INSERT INTO owner VALUES (0, 0, 0, 0);

CREATE TABLE servers (
    id bigint PRIMARY KEY,         -- random for each process
    name text NOT NULL,
    definition text NOT NULL,      -- JSON of cqs.store.interface.PairServer
    beat bigint NOT NULL,
    seen timestamptz NOT NULL
) WITH (fillfactor = 20);

-- Autovacuum goes by a count of rows, not by a share of the table: a deep backlog must not put it off. It does not
-- truncate, which takes an exclusive lock; the space is used again.
CREATE TABLE messages (
    id bigint NOT NULL,            -- key_of(address)
    queue bigint NOT NULL,         -- storage id: uid << 15 | generation
    tail bigint NOT NULL,          -- tail_of(address)
    sequence bigint NOT NULL,
    sent_ms bigint,                -- NULL = the address's own ms
    visible_ms bigint NOT NULL,
    checksum bigint NOT NULL,      -- cqs/store/rows.py
    hidden_until_ms bigint,        -- this and the next three: the last lease; NULL = never received
    receive_count bigint,
    first_receive_ms bigint,
    receive_number bigint,
    grp bytea,                     -- UTF-8
    meta bytea,                    -- msgpack of the rare fields
    body bytea NOT NULL,           -- UTF-8
    PRIMARY KEY (queue, id, tail)
) WITH (
    autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 10000, autovacuum_vacuum_cost_delay = 0,
    vacuum_truncate = false,
    toast.autovacuum_vacuum_scale_factor = 0.01, toast.autovacuum_vacuum_threshold = 10000,
    toast.autovacuum_vacuum_cost_delay = 0, toast.vacuum_truncate = false
);
-- Compression would run inside the commit that all callers wait for.
ALTER TABLE messages ALTER body SET STORAGE EXTERNAL, ALTER meta SET STORAGE EXTERNAL;

-- The deduplication ids of FIFO sends, for their window.
CREATE TABLE claims (
    id bigint NOT NULL,
    tail bigint NOT NULL,
    queue bigint NOT NULL,
    sequence bigint NOT NULL,
    expires_ms bigint NOT NULL,
    scope bytea NOT NULL,
    dedup_id bytea NOT NULL,
    PRIMARY KEY (id, tail)
) WITH (
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 10000, autovacuum_vacuum_cost_delay = 0,
    vacuum_truncate = false
);

-- Queues, topics, users and all other small things, mostly as JSON: cqs/store/postgres/records.py.
CREATE TABLE records (
    kind text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    part text COLLATE "C" NOT NULL,
    value text NOT NULL,
    PRIMARY KEY (kind, key, part)
);

-- The election.

CREATE FUNCTION fence(p_token bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM owner WHERE token = p_token AND table_id = tableoid FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE 'another server has taken over' USING ERRCODE = 'CQ001';
    END IF;
END $$;

-- With a token it renews the term, and waits for the replicas as a send would. A standby's does not wait.
CREATE FUNCTION heartbeat(p_id bigint, p_name text, p_definition text, p_token bigint)
RETURNS TABLE (
    o_definition text, o_id bigint,
    o_token bigint, o_holder bigint, o_beat bigint, o_takeovers bigint, o_started timestamptz, o_now timestamptz
) LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '1s' AS $$
BEGIN
    IF p_token IS NULL THEN
        PERFORM set_config('synchronous_commit', 'off', true);
    ELSE
        PERFORM fence(p_token);
    END IF;
    IF p_token IS NOT NULL OR NOT EXISTS (SELECT FROM servers WHERE id = p_id AND now() - seen BETWEEN '0' AND '1s')
    THEN
        INSERT INTO servers VALUES (p_id, p_name, p_definition, 0, now())
        ON CONFLICT (id) DO UPDATE
        SET definition = p_definition, beat = servers.beat + (p_token IS NOT NULL)::integer, seen = now();
        DELETE FROM servers WHERE id IN (
            SELECT id FROM servers WHERE seen < now() - interval '1 minute' AND id <> (SELECT server FROM owner)
            FOR UPDATE SKIP LOCKED
        );
    END IF;
    RETURN QUERY
    SELECT s.definition, s.id,
        o.token, o.server, h.beat, o.takeovers, pg_postmaster_start_time(), clock_timestamp()
    FROM servers s, owner o LEFT JOIN servers h ON h.id = o.server
    WHERE s.seen > now() - interval '5s' ORDER BY s.name;
END $$;

-- Begins a term, unless the last one was renewed or replaced since the caller's heartbeat.
CREATE FUNCTION take(p_id bigint, p_token bigint, p_old_token bigint, p_old_beat bigint)
RETURNS boolean LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '1s' AS $$
BEGIN
    PERFORM FROM owner FOR UPDATE;
    UPDATE owner SET token = p_token, server = p_id, takeovers = takeovers + 1, table_id = tableoid
    WHERE token = p_old_token AND (SELECT beat FROM servers WHERE id = server) IS NOT DISTINCT FROM p_old_beat;
    RETURN FOUND;
END $$;

-- A machine that dies in the last bytes of a statement leaves its transaction open, until TCP gives up.
CREATE FUNCTION end_abandoned() RETURNS void LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    PERFORM pg_terminate_backend(a.pid) FROM pg_stat_activity a
    WHERE a.usename = session_user AND a.wait_event = 'ClientRead' AND a.xact_start < now() - interval '5s'
        AND a.datname = current_database()
        AND a.pid IN (SELECT pid FROM pg_locks WHERE relation = 'owner'::regclass AND mode = 'RowShareLock');
END $$;

CREATE FUNCTION resign(p_id bigint, p_is_leaving boolean)
RETURNS void LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '1s' AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true);
    UPDATE owner SET token = 0, server = 0 WHERE server = p_id;
    DELETE FROM servers WHERE id = p_id AND p_is_leaving;
END $$;

-- Messages. A plan is kept for the life of a connection, and may have been made while the table was empty. So these
-- functions allow no plan but the primary key's, and join no array to a table.

CREATE FUNCTION append(
    p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[],
    p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF cardinality(p_ids) > 0 THEN
        INSERT INTO messages (id, queue, tail, sequence, sent_ms, visible_ms, grp, checksum, meta, body)
        SELECT unnest(p_ids), unnest(p_queues), unnest(p_tails), unnest(p_sequences), unnest(p_sent),
            unnest(p_visible), unnest(p_groups), unnest(p_checksums), unnest(p_metas), unnest(p_bodies)
        ON CONFLICT DO NOTHING;
    END IF;
    IF p_sequence IS NOT NULL THEN
        INSERT INTO records VALUES ('meta', 'sequence', '', p_sequence)
        ON CONFLICT (kind, key, part) DO UPDATE SET value = greatest(records.value::bigint, p_sequence);
    END IF;
END $$;

-- A group commit: appends, then leases, then deletes. Arrays of numbers hold their rows one after another.
CREATE FUNCTION write_messages(
    p_token bigint,
    p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[],
    p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint,
    p_claims bigint[], p_claim_texts bytea[], p_leases bigint[], p_deletes bigint[]
) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM fence(p_token);
    PERFORM append(
        p_ids, p_queues, p_tails, p_sequences, p_sent, p_visible, p_groups, p_checksums, p_metas, p_bodies, p_sequence
    );
    FOR i IN 0 .. cardinality(p_claims) / 5 - 1 LOOP
        INSERT INTO claims VALUES (
            p_claims[5 * i + 1], p_claims[5 * i + 2], p_claims[5 * i + 3], p_claims[5 * i + 4], p_claims[5 * i + 5],
            p_claim_texts[2 * i + 1], p_claim_texts[2 * i + 2]
        ) ON CONFLICT DO NOTHING;
    END LOOP;
    FOR i IN 1 .. cardinality(p_leases) BY 7 LOOP
        UPDATE messages SET hidden_until_ms = p_leases[i + 3], receive_count = p_leases[i + 4],
            first_receive_ms = p_leases[i + 5], receive_number = p_leases[i + 6]
        WHERE queue = p_leases[i] AND id = p_leases[i + 1] AND tail = p_leases[i + 2]
            AND coalesce(receive_number, 0) <= p_leases[i + 6];
    END LOOP;
    FOR i IN 1 .. cardinality(p_deletes) BY 3 LOOP
        DELETE FROM messages WHERE queue = p_deletes[i] AND id = p_deletes[i + 1] AND tail = p_deletes[i + 2];
    END LOOP;
END $$;

-- Returns for each message whether it is in the target now; NULL if the target is no longer as the caller read it.
CREATE FUNCTION move_messages(
    p_token bigint, p_target text, p_definition text, p_old bigint[],
    p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[],
    p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint
) RETURNS boolean[] LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    arrived boolean[] := '{}';
BEGIN
    PERFORM fence(p_token);
    PERFORM FROM records WHERE kind = 'queue' AND key = p_target AND part = '' AND value = p_definition;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    FOR i IN 1 .. cardinality(p_ids) LOOP
        DELETE FROM messages WHERE queue = p_old[3 * i - 2] AND id = p_old[3 * i - 1] AND tail = p_old[3 * i];
        IF FOUND THEN
            INSERT INTO messages (id, queue, tail, sequence, sent_ms, visible_ms, grp, checksum, meta, body)
            VALUES (p_ids[i], p_queues[i], p_tails[i], p_sequences[i], p_sent[i], p_visible[i], p_groups[i],
                p_checksums[i], p_metas[i], p_bodies[i])
            ON CONFLICT DO NOTHING;
        END IF;
        arrived[i] := EXISTS (SELECT FROM messages WHERE queue = p_queues[i] AND id = p_ids[i] AND tail = p_tails[i]);
    END LOOP;
    PERFORM append('{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', p_sequence);
    RETURN arrived;
END $$;

CREATE FUNCTION read_messages(p_queue bigint, p_ids bigint[])
RETURNS TABLE (
    o_id bigint, o_queue bigint, o_tail bigint, o_sequence bigint, o_sent_ms bigint, o_visible_ms bigint,
    o_group bytea, o_checksum bigint, o_meta bytea, o_body bytea
) LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    one bigint;
BEGIN
    FOREACH one IN ARRAY p_ids LOOP
        RETURN QUERY SELECT id, queue, tail, sequence, sent_ms, visible_ms, grp, checksum, meta, body
        FROM messages WHERE queue = p_queue AND id = one;
    END LOOP;
END $$;

CREATE TYPE description AS (
    id bigint, tail bigint, sequence bigint, sent_ms bigint, visible_ms bigint, grp bytea,
    hidden_until_ms bigint, receive_count bigint, first_receive_ms bigint, receive_number bigint
);

CREATE FUNCTION describe_messages(p_queue bigint, p_ids bigint[]) RETURNS SETOF description LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    one bigint;
BEGIN
    FOREACH one IN ARRAY p_ids LOOP
        RETURN QUERY SELECT id, tail, sequence, sent_ms, visible_ms, grp,
            hidden_until_ms, receive_count, first_receive_ms, receive_number
        FROM messages WHERE queue = p_queue AND id = one;
    END LOOP;
END $$;

CREATE FUNCTION scan_messages(p_queue bigint, p_id bigint, p_tail bigint, p_limit integer)
RETURNS SETOF description LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT id, tail, sequence, sent_ms, visible_ms, grp,
        hidden_until_ms, receive_count, first_receive_ms, receive_number
    FROM messages WHERE queue = p_queue AND (id, tail) >= (p_id, p_tail) ORDER BY id, tail LIMIT p_limit;
END $$;

-- The storage ids that have messages, each with its highest id: one look into the index for each, however deep.
CREATE FUNCTION list_nonempty() RETURNS TABLE (o_queue bigint, o_id bigint) LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    SELECT queue, id INTO o_queue, o_id FROM messages ORDER BY queue DESC, id DESC LIMIT 1;
    WHILE FOUND LOOP
        RETURN NEXT;
        SELECT queue, id INTO o_queue, o_id FROM messages WHERE queue < o_queue ORDER BY queue DESC, id DESC LIMIT 1;
    END LOOP;
END $$;

-- Deletes the next messages of a storage id that no queue has, up to a size. Returns the last id; NULL = none was left.
CREATE FUNCTION delete_garbage(p_token bigint, p_queue bigint, p_id bigint) RETURNS bigint LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    last_id bigint;
BEGIN
    PERFORM fence(p_token);
    SELECT max(id) INTO last_id FROM (
        SELECT id, sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS size FROM (
            SELECT id, octet_length(body) + coalesce(octet_length(meta), 0) AS size
            FROM messages WHERE queue = p_queue AND id >= p_id ORDER BY id LIMIT 5000
        ) AS page
    ) AS summed WHERE size <= 32000000;
    DELETE FROM messages WHERE queue = p_queue AND id BETWEEN p_id AND last_id;
    RETURN last_id;
END $$;

CREATE FUNCTION scan_claims(p_id bigint, p_tail bigint, p_limit integer) RETURNS SETOF claims LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT * FROM claims WHERE (id, tail) >= (p_id, p_tail) ORDER BY id, tail LIMIT p_limit;
END $$;

CREATE FUNCTION delete_claims(p_token bigint, p_ids bigint[], p_tails bigint[]) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM fence(p_token);
    FOR i IN 1 .. cardinality(p_ids) LOOP
        DELETE FROM claims WHERE id = p_ids[i] AND tail = p_tails[i];
    END LOOP;
END $$;

-- Records.

-- Those of one key, or with NULL of all keys, as of one moment.
CREATE FUNCTION read_records(p_kinds text[], p_key text) RETURNS SETOF records LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_custom_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM records WHERE kind = ANY (p_kinds) AND (p_key IS NULL OR key = p_key)
    ORDER BY kind, key, part;
END $$;

-- A NULL value deletes, and a NULL part stands for all. If p_is_conditional, nothing is written unless the first
-- record has the value p_old (NULL = it does not exist). Users and keys are written without a token.
CREATE FUNCTION write_records(
    p_token bigint, p_is_conditional boolean, p_old text, p_kinds text[], p_keys text[], p_parts text[], p_values text[]
) RETURNS boolean LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_custom_plan AS $$
BEGIN
    IF p_token IS NOT NULL THEN
        PERFORM fence(p_token);
    END IF;
    IF p_is_conditional THEN
        IF p_old IS NULL THEN
            INSERT INTO records VALUES (p_kinds[1], p_keys[1], p_parts[1], p_values[1]) ON CONFLICT DO NOTHING;
        ELSE
            PERFORM FROM records WHERE kind = p_kinds[1] AND key = p_keys[1] AND part = p_parts[1] AND value = p_old
            FOR UPDATE;
        END IF;
        IF NOT FOUND THEN
            RETURN false;
        END IF;
    END IF;
    FOR i IN 1 + (p_is_conditional AND p_old IS NULL)::integer .. cardinality(p_kinds) LOOP
        IF p_values[i] IS NULL THEN
            DELETE FROM records WHERE kind = p_kinds[i] AND key = p_keys[i] AND (p_parts[i] IS NULL OR part = p_parts[i]);
        ELSE
            INSERT INTO records VALUES (p_kinds[i], p_keys[i], p_parts[i], p_values[i])
            ON CONFLICT (kind, key, part) DO UPDATE SET value = excluded.value;
        END IF;
    END LOOP;
    RETURN true;
END $$;

-- Forgets the deletions of queues before that time, and the move tasks of deleted queues.
CREATE FUNCTION prune_records(p_token bigint, p_dropped_ms bigint) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s' AS $$
BEGIN
    PERFORM fence(p_token);
    DELETE FROM records WHERE kind = 'dropped' AND CASE WHEN kind = 'dropped' THEN value::bigint <= p_dropped_ms END;
    DELETE FROM records t
    WHERE kind = 'move task' AND NOT EXISTS (SELECT FROM records q WHERE q.kind = 'queue' AND q.key = t.key);
END $$;

CREATE FUNCTION measure_tables() RETURNS bigint LANGUAGE sql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s' AS $$
    SELECT pg_total_relation_size('messages') + pg_total_relation_size('claims') + pg_total_relation_size('records')
$$;
