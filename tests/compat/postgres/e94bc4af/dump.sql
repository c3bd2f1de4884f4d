SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE SCHEMA cqs;


CREATE TYPE cqs.description AS (
	id bigint,
	tail bigint,
	sequence bigint,
	sent_ms bigint,
	visible_ms bigint,
	grp bytea,
	hidden_until_ms bigint,
	receive_count bigint,
	first_receive_ms bigint,
	receive_number bigint
);


CREATE FUNCTION cqs.add_changes(p_times bigint[], p_lines text[], p_bytes_max bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
DECLARE
    written bigint;
BEGIN
    PERFORM require_durability();
    INSERT INTO records VALUES ('meta', 'change log', '', '') ON CONFLICT (kind, key, part) DO UPDATE SET value = '';
    SELECT coalesce(max(place), 0) INTO written FROM changes;  -- That record's lock makes writers take turns.
    INSERT INTO changes
    SELECT written + sum(octet_length(given.line)) OVER (ORDER BY number), given.at_ms, given.line
    FROM unnest(p_times, p_lines) WITH ORDINALITY AS given (at_ms, line, number)
    WHERE NOT EXISTS (SELECT FROM changes c WHERE c.at_ms = given.at_ms AND c.line = given.line OFFSET 0);
    DELETE FROM changes WHERE place <= (SELECT max(place) FROM changes) - p_bytes_max;
END $$;


CREATE FUNCTION cqs.append(p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[], p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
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


CREATE FUNCTION cqs.delete_claims(p_token bigint, p_ids bigint[], p_tails bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    PERFORM fence(p_token);
    FOR i IN 1 .. cardinality(p_ids) LOOP
        DELETE FROM claims WHERE id = p_ids[i] AND tail = p_tails[i];
    END LOOP;
END $$;


CREATE FUNCTION cqs.delete_garbage(p_token bigint, p_queue bigint, p_id bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
DECLARE
    last_id bigint;
BEGIN
    SELECT max(id) INTO last_id FROM (
        SELECT id, sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS size FROM (
            SELECT id, octet_length(body) + coalesce(octet_length(meta), 0) AS size
            FROM messages WHERE queue = p_queue AND id >= p_id ORDER BY id LIMIT 5000
        ) AS page
    ) AS summed WHERE size <= 32000000;
    DELETE FROM messages WHERE queue = p_queue AND id BETWEEN p_id AND last_id;
    PERFORM fence(p_token);
    RETURN last_id;
END $$;


CREATE FUNCTION cqs.describe_messages(p_queue bigint, p_ids bigint[]) RETURNS SETOF cqs.description
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_indexscan TO 'on'
    AS $$
DECLARE
    one bigint;
BEGIN
    FOREACH one IN ARRAY p_ids LOOP
        RETURN QUERY SELECT id, tail, sequence, sent_ms, visible_ms, grp,
            hidden_until_ms, receive_count, first_receive_ms, receive_number
        FROM messages WHERE queue = p_queue AND id = one;
    END LOOP;
END $$;


CREATE FUNCTION cqs.end_abandoned() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    AS $$
BEGIN
    PERFORM pg_terminate_backend(a.pid) FROM pg_stat_activity a
    WHERE a.usename = session_user AND a.wait_event = 'ClientRead' AND a.xact_start < now() - interval '5s'
        AND a.datname = current_database()
        AND a.pid IN (SELECT pid FROM pg_locks WHERE relation = 'owner'::regclass AND mode = 'RowShareLock');
END $$;


CREATE FUNCTION cqs.fence(p_token bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM require_durability() FROM owner WHERE token = p_token AND table_id = tableoid FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE 'another server has taken over' USING ERRCODE = 'CQ001';
    END IF;
END $$;


CREATE FUNCTION cqs.heartbeat(p_id bigint, p_name text, p_definition text, p_token bigint, p_lease_ms integer) RETURNS TABLE(o_definition text, o_id bigint, o_token bigint, o_holder bigint, o_beat bigint, o_lease_ms integer, o_takeovers bigint, o_started timestamp with time zone, o_now timestamp with time zone, o_is_replicated boolean)
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $$
BEGIN
    IF p_token IS NULL THEN
        PERFORM set_config('synchronous_commit', 'off', true);
    ELSE
        PERFORM fence(p_token);
    END IF;
    IF p_token IS NOT NULL OR NOT EXISTS (
        SELECT FROM servers WHERE id = p_id AND definition = p_definition AND now() - seen BETWEEN '0' AND '1s'
    ) THEN
        INSERT INTO servers VALUES (p_id, p_name, p_definition, 0, now(), coalesce(p_lease_ms, 4000))
        ON CONFLICT (id) DO UPDATE SET definition = p_definition, beat = servers.beat + (p_token IS NOT NULL)::integer,
            seen = now(), lease_ms = coalesce(p_lease_ms, servers.lease_ms);
        DELETE FROM servers WHERE id IN (
            SELECT id FROM servers WHERE seen < now() - interval '1 minute' AND id <> (SELECT server FROM owner)
            FOR UPDATE SKIP LOCKED
        );
    END IF;
    RETURN QUERY
    SELECT s.definition, s.id, o.token, o.server, h.beat, h.lease_ms, o.takeovers,
        pg_postmaster_start_time(), clock_timestamp(), current_setting('synchronous_standby_names') <> ''
    FROM servers s, owner o LEFT JOIN servers h ON h.id = o.server
    WHERE s.seen > now() - (CASE s.id WHEN o.server THEN s.lease_ms + 1000 ELSE 5000 END) * interval '1 ms'
        OR s.id = p_id
    ORDER BY s.name;
END $$;


CREATE FUNCTION cqs.list_nonempty() RETURNS TABLE(o_queue bigint, o_id bigint)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    SELECT queue, id INTO o_queue, o_id FROM messages ORDER BY queue DESC, id DESC LIMIT 1;
    WHILE FOUND LOOP
        RETURN NEXT;
        SELECT queue, id INTO o_queue, o_id FROM messages WHERE queue < o_queue ORDER BY queue DESC, id DESC LIMIT 1;
    END LOOP;
END $$;


CREATE FUNCTION cqs.measure_tables() RETURNS bigint
    LANGUAGE sql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    AS $$
    SELECT pg_total_relation_size('messages') + pg_total_relation_size('claims') + pg_total_relation_size('records')
$$;


CREATE FUNCTION cqs.move_messages(p_token bigint, p_target text, p_definition text, p_old bigint[], p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[], p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint) RETURNS boolean[]
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_indexscan TO 'on'
    AS $$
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


CREATE FUNCTION cqs.prune_records(p_token bigint, p_dropped_ms bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    AS $$
BEGIN
    PERFORM fence(p_token);
    DELETE FROM records WHERE kind = 'dropped' AND CASE WHEN kind = 'dropped' THEN value::bigint <= p_dropped_ms END;
    DELETE FROM records t
    WHERE kind = 'move task' AND NOT EXISTS (SELECT FROM records q WHERE q.kind = 'queue' AND q.key = t.key);
END $$;


CREATE FUNCTION cqs.read_changes(p_at_ms bigint, p_place bigint, p_limit integer) RETURNS TABLE(o_at_ms bigint, o_place bigint, o_line text)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    RETURN QUERY SELECT at_ms, place, line FROM changes WHERE (at_ms, place) < (p_at_ms, p_place)
    ORDER BY at_ms DESC, place DESC LIMIT p_limit;
END $$;


CREATE FUNCTION cqs.read_messages(p_queue bigint, p_ids bigint[]) RETURNS TABLE(o_id bigint, o_queue bigint, o_tail bigint, o_sequence bigint, o_sent_ms bigint, o_visible_ms bigint, o_group bytea, o_checksum bigint, o_meta bytea, o_body bytea)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_indexscan TO 'on'
    AS $$
DECLARE
    one bigint;
BEGIN
    FOREACH one IN ARRAY p_ids LOOP
        RETURN QUERY SELECT id, queue, tail, sequence, sent_ms, visible_ms, grp, checksum, meta, body
        FROM messages WHERE queue = p_queue AND id = one;
    END LOOP;
END $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE cqs.records (
    kind text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    part text NOT NULL COLLATE pg_catalog."C",
    value text NOT NULL
);


CREATE FUNCTION cqs.read_records(p_kinds text[], p_key text) RETURNS SETOF cqs.records
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM records WHERE kind = ANY (p_kinds) AND (p_key IS NULL OR key = p_key)
    ORDER BY kind, key, part;
END $$;


CREATE FUNCTION cqs.rehearse(p_unused_token bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET exit_on_error TO 'off'
    AS $$
DECLARE
    present bigint;
BEGIN
    BEGIN
        UPDATE owner SET table_id = tableoid RETURNING token INTO STRICT present;
        PERFORM write_messages(
            present, '{0}', '{0}', '{0}', '{0}', '{0}', '{0}', '{""}', '{0}', '{""}', '{""}', NULL,
            '{0,0,0,0,0}', '{"",""}', '{0,0,0,0,0,0,0}', '{0,0,0}'
        );
        PERFORM delete_claims(present, '{0}', '{0}');
        PERFORM write_records(present, false, NULL, '{meta}', '{rehearsal}', '{""}', '{""}');
        PERFORM write_records(present, false, NULL, '{meta}', '{rehearsal}', '{""}', ARRAY[NULL]);
        PERFORM FROM read_messages(0, '{0}');
        RAISE SQLSTATE 'CQ002';
    EXCEPTION WHEN SQLSTATE 'CQ002' THEN
        PERFORM set_config('synchronous_commit', 'off', true);
    END;
END $$;


CREATE FUNCTION cqs.require_durability() RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    IF current_setting('client_min_messages') = 'error' THEN
        PERFORM set_config('client_min_messages', 'warning', true);
    END IF;
END $$;


CREATE FUNCTION cqs.resign(p_id bigint, p_is_leaving boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true);
    UPDATE owner SET token = 0, server = 0 WHERE server = p_id;
    DELETE FROM servers WHERE id = p_id AND p_is_leaving;
END $$;


CREATE TABLE cqs.claims (
    id bigint NOT NULL,
    tail bigint NOT NULL,
    queue bigint NOT NULL,
    sequence bigint NOT NULL,
    expires_ms bigint NOT NULL,
    scope bytea NOT NULL,
    dedup_id bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.05', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0', vacuum_truncate='false');


CREATE FUNCTION cqs.scan_claims(p_id bigint, p_tail bigint, p_limit integer) RETURNS SETOF cqs.claims
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM claims WHERE (id, tail) >= (p_id, p_tail) ORDER BY id, tail LIMIT p_limit;
END $$;


CREATE FUNCTION cqs.scan_in_flight(p_queue bigint, p_id bigint, p_tail bigint, p_limit integer, p_now_ms bigint) RETURNS TABLE(o_id bigint, o_tail bigint, o_sequence bigint, o_sent_ms bigint, o_visible_ms bigint, o_group bytea, o_hidden_until_ms bigint, o_receive_count bigint, o_first_receive_ms bigint, o_receive_number bigint)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    RETURN QUERY SELECT id, tail, sequence, sent_ms, visible_ms, grp,
        hidden_until_ms, receive_count, first_receive_ms, receive_number
    FROM messages
    WHERE queue = p_queue AND (id, tail) >= (p_id, p_tail) AND hidden_until_ms > p_now_ms AND first_receive_ms > 0
    ORDER BY id, tail LIMIT p_limit;
END $$;


CREATE FUNCTION cqs.scan_messages(p_queue bigint, p_id bigint, p_tail bigint, p_limit integer) RETURNS SETOF cqs.description
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    RETURN QUERY SELECT id, tail, sequence, sent_ms, visible_ms, grp,
        hidden_until_ms, receive_count, first_receive_ms, receive_number
    FROM messages WHERE queue = p_queue AND (id, tail) >= (p_id, p_tail) ORDER BY id, tail LIMIT p_limit;
END $$;


CREATE FUNCTION cqs.take(p_id bigint, p_token bigint, p_old_token bigint, p_old_beat bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $$
BEGIN
    IF EXISTS (
        SELECT FROM owner JOIN servers ON id = server
        WHERE lease_ms > 4000 AND abs(extract(epoch FROM now() - seen)) * 1000 < lease_ms + 1000
    ) THEN
        RETURN false;
    END IF;
    RETURN take(p_id, p_token, p_old_token, p_old_beat, 4000);
END $$;


CREATE FUNCTION cqs.take(p_id bigint, p_token bigint, p_old_token bigint, p_old_beat bigint, p_lease_ms integer) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $$
BEGIN
    PERFORM FROM owner FOR UPDATE;
    UPDATE owner SET token = p_token, server = p_id, takeovers = takeovers + 1, table_id = tableoid
    WHERE token = p_old_token AND (SELECT beat FROM servers WHERE id = server) IS NOT DISTINCT FROM p_old_beat;
    IF NOT FOUND THEN
        PERFORM set_config('synchronous_commit', 'off', true);  -- The active server waits for the lock.
        RETURN false;
    END IF;
    PERFORM require_durability();
    UPDATE servers SET lease_ms = p_lease_ms, seen = now() WHERE id = p_id;
    RETURN true;
END $$;


CREATE FUNCTION cqs.write_messages(p_token bigint, p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[], p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint, p_claims bigint[], p_claim_texts bytea[], p_leases bigint[], p_deletes bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_indexscan TO 'on'
    AS $$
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


CREATE FUNCTION cqs.write_records(p_token bigint, p_is_conditional boolean, p_old text, p_kinds text[], p_keys text[], p_parts text[], p_values text[]) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET enable_indexscan TO 'on'
    AS $$
BEGIN
    IF p_token IS NULL THEN
        PERFORM require_durability();
    ELSE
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


CREATE TABLE cqs.changes (
    place bigint NOT NULL,
    at_ms bigint NOT NULL,
    line text NOT NULL
);


CREATE TABLE cqs.messages (
    id bigint NOT NULL,
    queue bigint NOT NULL,
    tail bigint NOT NULL,
    sequence bigint NOT NULL,
    sent_ms bigint,
    visible_ms bigint NOT NULL,
    checksum bigint NOT NULL,
    hidden_until_ms bigint,
    receive_count bigint,
    first_receive_ms bigint,
    receive_number bigint,
    grp bytea,
    meta bytea,
    body bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0', vacuum_truncate='false', toast.autovacuum_vacuum_scale_factor='0.01', toast.autovacuum_vacuum_threshold='10000', toast.autovacuum_vacuum_cost_delay='0', toast.vacuum_truncate='false');
ALTER TABLE ONLY cqs.messages ALTER COLUMN meta SET STORAGE EXTERNAL;
ALTER TABLE ONLY cqs.messages ALTER COLUMN body SET STORAGE EXTERNAL;


CREATE TABLE cqs.owner (
    token bigint NOT NULL,
    server bigint NOT NULL,
    takeovers bigint NOT NULL,
    table_id oid NOT NULL
);

ALTER TABLE ONLY cqs.owner REPLICA IDENTITY FULL;


CREATE TABLE cqs.schema_version (
    version integer NOT NULL,
    migrations integer DEFAULT 0 NOT NULL
);

ALTER TABLE ONLY cqs.schema_version REPLICA IDENTITY FULL;


CREATE TABLE cqs.servers (
    id bigint NOT NULL,
    name text NOT NULL,
    definition text NOT NULL,
    beat bigint NOT NULL,
    seen timestamp with time zone NOT NULL,
    lease_ms integer DEFAULT 4000 NOT NULL
)
WITH (fillfactor='20');


INSERT INTO cqs.changes (place, at_ms, line) VALUES
	(265, 1798730616622, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730616622,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"created, VisibilityTimeout=3600, tag cqs:pool=true, tag cqs:zone-concurrency=50"}'),
	(475, 1798730616671, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730616671,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant busy: concurrency=1"}'),
	(706, 1798730616711, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730616711,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant paused: weight=3, rate=7, is_paused=True"}'),
	(917, 1798730616756, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730616756,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant retry: concurrency=1"}'),
	(1134, 1798730616783, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730616783,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant without-messages: weight=2"}'),
	(1349, 1798730617126, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730617126,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"created, tag cqs:shards=4"}'),
	(1562, 1798730617845, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730617845,"action":"TagQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"tag cqs:shards=1-2 (was 4)"}'),
	(1900, 1798730617871, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730617871,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:groups.fifo","detail":"created, FifoQueue=true, ContentBasedDeduplication=true, DeduplicationScope=messageGroup, FifoThroughputLimit=perMessageGroupId, tag cqs:shards=3"}'),
	(2118, 1798730617989, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730617989,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:once","detail":"created, tag cqs:delivery=single"}'),
	(2367, 1798730618020, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618020,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(2640, 1798730618042, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618042,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:late.fifo: subscribed, RawMessageDelivery=true"}'),
	(3056, 1798730618125, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618125,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:all","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}"}'),
	(3472, 1798730618142, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618142,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:red","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}"}'),
	(3892, 1798730618158, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618158,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:large","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}"}'),
	(4310, 1798730618179, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618179,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dead","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}"}'),
	(4760, 1798730618200, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618200,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","detail":"created, FifoQueue=true, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}"}'),
	(4975, 1798730618219, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618219,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"created, DisplayName=Events"}'),
	(5224, 1798730618240, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618240,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(5428, 1798730618270, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618270,"action":"TagResource","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"tag team=größe"}'),
	(5664, 1798730618298, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618298,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:all: subscribed"}'),
	(5963, 1798730618327, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618327,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:red: subscribed, FilterPolicy={\"colour\": [\"red\"]}, RawMessageDelivery=true"}'),
	(6311, 1798730618357, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618357,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:large: subscribed, FilterPolicyScope=MessageBody, FilterPolicy={\"size\": [{\"numeric\": [\">\", 5]}]}, RawMessageDelivery=true"}'),
	(6659, 1798730618390, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618390,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:gone: subscribed, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}, RawMessageDelivery=true"}'),
	(6935, 1798730618422, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730618422,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo: subscribed, RawMessageDelivery=true"}'),
	(7129, 1798730619665, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730619665,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"created"}'),
	(7506, 1798730620068, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620068,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 760af742-d7ce-40bf-a7cf-19aa386458f8: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}, RawMessageDelivery=true"}'),
	(8352, 1798730620190, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620190,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http c36ad300-d687-4615-a549-ce480218c042: confirmed"}'),
	(9025, 1798730620341, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620341,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"created"}'),
	(7753, 1798730620121, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620121,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 760af742-d7ce-40bf-a7cf-19aa386458f8: confirmed"}'),
	(8590, 1798730620263, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620263,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 091f2770-51b3-46cc-885d-38b87ab650ec: subscribed"}'),
	(9222, 1798730620354, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620354,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"created"}'),
	(9418, 1798730620368, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620368,"action":"DeleteQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"deleted"}'),
	(9613, 1798730620406, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620406,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"created"}'),
	(8105, 1798730620165, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620165,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http c36ad300-d687-4615-a549-ce480218c042: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"}'),
	(8829, 1798730620290, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620290,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"email 92c8ad1e-abed-4d8e-92c8-0b3bb302f742: subscribed"}'),
	(9925, 1798730620430, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620430,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:failed\", \"maxReceiveCount\": \"10\"}"}'),
	(10172, 1798730620451, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798730620451,"action":"StartMessageMoveTask","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"all to arn:aws:sqs:us-east-1:000000000000:imported"}'),
	(10360, 1798730629923, '{"who":"root","account":"000000000000","via":"command","at_ms":1798730629923,"action":"AddUser","target":"alice","detail":"created, account=000000000000, role=administrator, new password"}'),
	(10506, 1798730637511, '{"who":"root","account":"000000000000","via":"command","at_ms":1798730637511,"action":"AddKey","target":"alice","detail":"key AKIAALICE: created"}'),
	(10655, 1798730644304, '{"who":"root","account":"000000000000","via":"command","at_ms":1798730644304,"action":"AddKey","target":"alice","detail":"key AKIADISABLED: created"}'),
	(10812, 1798730650206, '{"who":"root","account":"000000000000","via":"command","at_ms":1798730650206,"action":"SetKeyEnabled","target":"alice","detail":"key AKIADISABLED: disabled"}'),
	(10997, 1798730659049, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798730659049,"action":"ApplyUsersFile","target":"shop","detail":"created, account=000000000000, role=read_only"}'),
	(11158, 1798730659049, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798730659049,"action":"ApplyUsersFile","target":"shop","detail":"key AKIASHOP: created"}'),
	(11379, 1798730659088, '{"who":"configuration","account":"000000000000","via":"config","at_ms":1798730659088,"action":"ApplyConfig","target":"arn:aws:sqs:us-east-1:000000000000:declared","detail":"created, VisibilityTimeout=45, tag source=file"}'),
	(11504, 1798730661512, '{"who":"alice","address":"127.0.0.1","via":"console","at_ms":1798730661512,"action":"LogIn","error":"wrong user or password"}'),
	(11742, 1798730661643, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730661643,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","detail":"created"}'),
	(12094, 1798730661665, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730661665,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"created, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:jobs-dead\", \"maxReceiveCount\": \"1\"}"}'),
	(12325, 1798730661702, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730661702,"action":"PurgeQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"purged"}'),
	(12675, 1798730662756, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730662756,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"created, MaximumMessageSize=4096, MessageRetentionPeriod=1209600, VisibilityTimeout=3600, tag team=shop, tag größe=groß"}'),
	(13102, 1798730662785, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730662785,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}"}'),
	(13416, 1798730662863, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798730662863,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:payments.fifo","detail":"created, FifoQueue=true, VisibilityTimeout=3600, ContentBasedDeduplication=true"}');


INSERT INTO cqs.claims (id, tail, queue, sequence, expires_ms, scope, dedup_id) VALUES
	(1886105756380430336, 551480273868793, 5704250334932402176, 1886105756380430336, 1798730917886, '\x67726f75702d30', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756403499008, 551480273868793, 3892925270786048, 1886105756403499008, 1798730917908, '\x67726f75702d31', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756423421952, 551480273868793, 2181235707739242496, 1886105756423421952, 1798730917927, '\x67726f75702d32', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756433907712, 551480273868793, 2181235707739242496, 1886105756433907712, 1798730917937, '\x67726f75702d33', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756444393472, 551480273868793, 2181235707739242496, 1886105756445442048, 1798730917948, '\x67726f75702d34', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756456976384, 551480273868793, 3892925270786048, 1886105756456976384, 1798730917959, '\x67726f75702d35', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756467462144, 551480273868793, 5704250334932402176, 1886105756467462144, 1798730917969, '\x67726f75702d36', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756475850752, 551480273868793, 3892925270786048, 1886105756475850752, 1798730917977, '\x67726f75702d37', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756560785408, 551480273868793, 5869961959253311488, 1886105756567076864, 1798730918064, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105756585951232, 551480273868793, 5869961959253311488, 1886105756585951232, 1798730918082, '\x', '\x34626635313232663334343535346335336264653265626238636432623765336431363030616436333163333835613564376363653233633737383534353961'),
	(1886105756598534144, 551480273868793, 5869961959253311488, 1886105756598534144, 1798730918094, '\x', '\x66653236333036346261303265616561633438326161663133303935353337373962646237386533383563623133373436353464653239336531393164373835'),
	(1886105758212292609, 551480273868793, 3703175822629011456, 1886105758212292608, 1798730919633, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105758212292608, 551480273868793, 9061950925738213376, 1886105758212292608, 1798730919633, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886105803557961728, 764433181604480, 8636641924637622272, 1886105803557961728, 1798730962878, '\x', '\x6131'),
	(1886105803567398912, 764433181604480, 8636641924637622272, 1886105803567398912, 1798730962887, '\x', '\x6132'),
	(1886105803577884672, 764433181604480, 8636641924637622272, 1886105803577884672, 1798730962897, '\x', '\x6133'),
	(1886105803617730560, 764433181604480, 8636641924637622272, 1886105803617730560, 1798730962935, '\x', '\x37646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933');


INSERT INTO cqs.messages (id, queue, tail, sequence, sent_ms, visible_ms, checksum, hidden_until_ms, receive_count, first_receive_ms, receive_number, grp, meta, body) VALUES
	(1886105755250065408, 1103528366182793216, 551480273868793, 0, NULL, 0, 2956129152, 1798734216853, 1, 0, 904781073645569, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265717565756564'),
	(1886105755616018432, 6640916571748433920, 551480273868793, 0, NULL, 0, 3716439671, 1798734217474, 1, 1798730617446, 904781075075073, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742030'),
	(1886105755309834240, 1103528366182793216, 551480273868793, 0, 1798730616864, 0, 1125739196, 1798734216904, 1, 1798730616879, 904781073645570, '\x627573792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874'),
	(1886105755370651648, 1103528366182793216, 551480273868793, 0, NULL, 0, 108084177, NULL, NULL, NULL, NULL, '\x627573792f62', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x626568696e6420746865206f6e6520696e20666c69676874'),
	(1886105755391623168, 1103528366182793216, 551480273868793, 4, NULL, 0, 3526886342, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40139', '\x7072696f726974792039'),
	(1886105755397914624, 1103528366182793216, 551480273868793, 0, NULL, 0, 1516508991, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40135', '\x7072696f726974792035'),
	(1886105755423080448, 1103528366182793216, 551480273868793, 5, NULL, 0, 1834504040, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40130', '\x7072696f726974792030'),
	(1886105755450343424, 1103528366182793216, 551480273868793, 2410776203806042600, NULL, 0, 877007231, NULL, NULL, NULL, NULL, '\x6269672f62', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65a76371732e6b6579a9646174615f74797065a6537472696e67a576616c7565c405646f632d34', '\x6b65796564'),
	(1886105755467120640, 1103528366182793216, 551480273868793, 5, NULL, 1798989817008, 3492394859, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739283a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c4013083a46e616d65ae6371732e64656c697665722d6174a9646174615f74797065a64e756d626572a576616c7565c40d31373938393839383137303038', '\x666172'),
	(1886105755483897856, 1103528366182793216, 551480273868793, 0, NULL, 0, 2255406958, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x74616b657320746865206672656520736c6f74'),
	(1886105755496480768, 1103528366182793216, 551480273868793, 0, NULL, 0, 947979378, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x66696e6473206e6f20736c6f74'),
	(1886105755508015104, 1103528366182793216, 551480273868793, 0, 1798730617053, 0, 3845344502, NULL, NULL, NULL, NULL, '\x7061757365642f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x706175736564'),
	(1886105755526889472, 1103528366182793216, 551480273868793, 0, NULL, 0, 3337205246, NULL, NULL, NULL, NULL, '\x736d616c6c', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x736d616c6c'),
	(1886105755546812416, 1103528366182793216, 551480273868793, 0, NULL, 0, 1589227440, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6c6f63616c'),
	(1886105755702001664, 940559162086817792, 551480273868793, 0, NULL, 0, 3987905238, 1798734217501, 1, 1798730617450, 904781075169283, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742034'),
	(1886105755740798976, 940559162086817792, 551480273868793, 0, 1798730617275, 0, 2350029261, 1798734217509, 1, 1798730617450, 904781075169284, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742036'),
	(1886105755779596288, 940559162086817792, 551480273868793, 0, NULL, 0, 373835479, 1798734217521, 1, 1798730617450, 904781075169285, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742038'),
	(1886105755640135680, 940559162086817792, 551480273868793, 0, NULL, 0, 2486911095, 1798734217487, 1, 1798730617450, 904781075169281, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742031'),
	(1886105755689418752, 940559162086817792, 551480273868793, 0, 1798730617226, 0, 1241052723, 1798734217492, 1, 1798730617450, 904781075169282, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742033'),
	(1886105755806859264, 940559162086817792, 551480273868793, 0, NULL, 0, 4277026862, 1798734217535, 1, 1798730617450, 904781075169286, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203130'),
	(1886105755828879360, 940559162086817792, 551480273868793, 0, 1798730617359, 0, 2977200713, 1798734217540, 1, 1798730617450, 904781075169287, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203131'),
	(1886105755863482368, 940559162086817792, 551480273868793, 0, NULL, 0, 4022974039, 1798734217556, 1, 1798730617450, 904781075169288, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203133'),
	(1886105755884453888, 940559162086817792, 551480273868793, 0, NULL, 0, 378446373, 1798734217562, 1, 1798730617450, 904781075169289, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203134'),
	(1886105755664252928, 3117901944555274240, 551480273868793, 0, NULL, 0, 1389016071, 1798734217574, 1, 1798730617457, 904781075263489, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742032'),
	(1886105755719827456, 3117901944555274240, 551480273868793, 0, NULL, 0, 2708562434, 1798734217580, 1, 1798730617457, 904781075263490, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742035'),
	(1886105755851948032, 3117901944555274240, 551480273868793, 0, NULL, 0, 2170753685, 1798734217590, 1, 1798730617457, 904781075263491, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203132'),
	(1886105755759673344, 8818259354216890368, 551480273868793, 0, NULL, 0, 628003701, 1798734217597, 1, 1798730617461, 904781075636225, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742037'),
	(1886105755790082048, 8818259354216890368, 551480273868793, 0, NULL, 0, 4166663160, 1798734217607, 1, 1798730617461, 904781075636226, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742039'),
	(1886105755908571136, 8818259354216890368, 551480273868793, 0, NULL, 0, 1062026837, 1798734217613, 1, 1798730617461, 904781075636227, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203135'),
	(1886105756104654848, 6640916571748433920, 551480273868793, 0, NULL, 0, 2388081895, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792030'),
	(1886105756114092032, 3117901944555274240, 551480273868793, 0, NULL, 0, 1950326539, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792031'),
	(1886105756134014976, 8818259354216890368, 551480273868793, 0, NULL, 0, 4176610843, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792032'),
	(1886105756154986496, 940559162086817792, 551480273868793, 0, NULL, 0, 3821619663, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792033'),
	(1886105756168617984, 6640916571748433920, 551480273868793, 0, NULL, 0, 2150407182, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792034'),
	(1886105756184346624, 8818259354216890368, 551480273868793, 0, NULL, 0, 1125137725, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792035'),
	(1886105756195880960, 8818259354216890368, 551480273868793, 0, NULL, 0, 1532115707, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792036'),
	(1886105756211609600, 6640916571748433920, 551480273868793, 0, NULL, 0, 4216394874, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792037'),
	(1886105756223143936, 940559162086817792, 551480273868793, 0, NULL, 0, 3175566191, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792038'),
	(1886105756236775424, 3117901944555274240, 551480273868793, 0, NULL, 0, 1398517166, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792039'),
	(1886105756245164032, 8818259354216890368, 551480273868793, 0, NULL, 0, 1445986841, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203130'),
	(1886105756260892672, 6640916571748433920, 551480273868793, 0, NULL, 0, 698357278, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203131'),
	(1886105756274524160, 3117901944555274240, 551480273868793, 0, 1798730617784, 0, 690030441, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203132'),
	(1886105756289204224, 6640916571748433920, 551480273868793, 0, NULL, 0, 3646548202, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203133'),
	(1886105756302835712, 6640916571748433920, 551480273868793, 0, NULL, 0, 1736337456, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203134'),
	(1886105756320661504, 940559162086817792, 551480273868793, 0, 1798730617826, 0, 2738093890, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203135'),
	(1886105756380430336, 5704250334932402176, 551480273868793, 1886105756380430336, NULL, 0, 1257877845, NULL, NULL, NULL, NULL, '\x67726f75702d30', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756403499008, 3892925270786048, 551480273868793, 1886105756403499008, NULL, 0, 2907804864, NULL, NULL, NULL, NULL, '\x67726f75702d31', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756423421952, 2181235707739242496, 551480273868793, 1886105756423421952, NULL, 0, 525074135, NULL, NULL, NULL, NULL, '\x67726f75702d32', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756433907712, 2181235707739242496, 551480273868793, 1886105756433907712, NULL, 0, 2842113900, NULL, NULL, NULL, NULL, '\x67726f75702d33', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756444393472, 2181235707739242496, 551480273868793, 1886105756445442048, NULL, 0, 3596067292, NULL, NULL, NULL, NULL, '\x67726f75702d34', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756456976384, 3892925270786048, 551480273868793, 1886105756456976384, NULL, 0, 2447166118, NULL, NULL, NULL, NULL, '\x67726f75702d35', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756467462144, 5704250334932402176, 551480273868793, 1886105756467462144, NULL, 0, 791041612, NULL, NULL, NULL, NULL, '\x67726f75702d36', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756475850752, 3892925270786048, 551480273868793, 1886105756475850752, NULL, 0, 3536087169, NULL, NULL, NULL, NULL, '\x67726f75702d37', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105756498919424, 6377440589794803712, 551480273868793, 0, NULL, 0, 451787814, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6f6e6365'),
	(1886105756572319744, 4819054959845605376, 551480273868793, 0, NULL, 0, 323209986, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6669727374'),
	(1886105756585951233, 4819054959845605376, 551480273868793, 0, NULL, 0, 3664190330, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x01'),
	(1886105756601679872, 4819054959845605376, 551480273868793, 0, NULL, 0, 3771049193, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6772c3bc6e'),
	(1886105758140989440, 1024274272494649344, 551480273868793, 0, NULL, 0, 4025258138, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x6265666f7265'),
	(1886105758142038016, 3224857651167068160, 551480273868793, 0, NULL, 0, 1591779737, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386233326363352d393334302d383030302d383030312d663539313831643331376639222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e7473222c0a2020224d65737361676522203a20226265666f7265222c0a20202254696d657374616d7022203a2022323032362d31322d33315431353a32333a33382e3434355a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a202258472b5762386b5a6856527777454b3238765a6f3058572b784b315548306538327366572f5a344a6670654f7a456e5762393664453638594369324f325938466d764577544956342f582f64727a635154626462476d50756d305a4f3677472f4a4a647834755152734639336731495a38614648646a6a4673317049425946546a7a426f454a647254576c5670716b377a2b4b384e553239337956686366397255507a68434d516548456e4f75642b2b55636f7032532f4a6753354959734c516f66316d564759545462544171413576682f5143715662463959516d557a6a384531344737674e68667659314a6879765435645a62786450676e576c6b517171524139335859613974786d675530464c4c4f54584e6e47555638773879374f4962672b356a7038785a6639457173784161756834645133565a674b76776e4b423054484179643977482f5758424831744c4e735041773d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32323830332f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d65383839646436653765313863646435346336363665306466623230333664362e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32323830332f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e74733a64313664366139392d633139642d343933352d386636352d333062613863653166336637220a7d'),
	(1886105758212292609, 3703175822629011456, 551480273868793, 1886105758212292608, NULL, 0, 2227016258, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886105758925324288, 3142750633305014272, 551480273868793, 0, NULL, 0, 4240092233, 1798733620328, 1, 1798730620319, 904781086957570, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c4287261772036386233326363372d363534302d383030302d383030312d663539313831643331376639', '\x6772c3bc6e'),
	(1886105758925324289, 8137044687840739328, 551480273868793, 0, NULL, 0, 680373805, 1798733620333, 1, 1798730620319, 904781087375362, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c42d656e76656c6f70652036386233326363372d363534302d383030302d383030312d663539313831643331376639', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386233326363372d363534302d383030302d383030312d663539313831643331376639222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b73222c0a2020224d65737361676522203a20226772c3bc6e222c0a20202254696d657374616d7022203a2022323032362d31322d33315431353a32333a34302e3330395a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a202261623032417a48315a6d786762416d372f3863684572595944796c665951467752575843476e6e655141665634782f6c6e7663326331356e47512b323362676a36472b2f6877394a5261364f414e416f724d626879506e6367773344624d315136583956747574535152553658593262443637737675702b644e6c56673278456b507452646f7039633151597334646c34596a35382f41594e43332b6b3477683069524f6c2f796c57767854447631586a64634132437673556c315778526338424258753431514d7a54465055444e795237526f623573594a74613739356750467655656e31762f6341712b34424d6a31557775534e655566662f713050516f4257316f6562372b716a317a312f2b52644a7a6e393439325252654c5a746f4b527559634f36556e346241714f4d6c364273714646594e5035466757412b32644c504f625562536c526177392b476e57374c56696d773d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32323830332f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d65383839646436653765313863646435346336363665306466623230333664362e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32323830332f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b733a63333661643330302d643638372d343631352d613534392d636534383032313863303432220a7d'),
	(1886105759006064640, 4970920253152854016, 551480273868793, 0, 1798730620386, 0, 1443857236, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x61'),
	(1886105759071076352, 4970920253152854016, 551480273868793, 0, NULL, 0, 1634609596, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6d6f766564'),
	(1886105802216833024, 5701784078522122240, 764433181604480, 0, NULL, 0, 4006719082, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b54149444143343437495655424d573759585452334d', '\x696e2061206465636c61726564207175657565'),
	(1886105802353147904, 5720391445722923008, 764433181604480, 0, 1798730661709, 0, 2410154727, NULL, NULL, NULL, NULL, NULL, '\x87a973656e6465725f6964b54149444143343437495655424d573759585452334daa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a86d6f7665645f6964d92436386233326365662d643334302d383030302d383030322d623733663738336537613830aa736f757263655f61726ed92761726e3a6177733a7371733a75732d656173742d313a3030303030303030303030303a6a6f6273b06561726c6965725f726563656976657301b06561726c6965725f66697273745f6d73cf000001a2ccb3bf57', '\x64656164206c6574746572'),
	(1886105803514970112, 3048788592492183552, 764433181604480, 0, NULL, 0, 1124985057, NULL, NULL, NULL, NULL, NULL, '\x83a973656e6465725f6964b54149444143343437495655424d573759585452334daa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933', '\x72656164793a203cc5be6c75c5a56f75c48d6bc3bd3e20f09f8db50a'),
	(1886105803521261568, 3048788592492183552, 764433181604480, 0, NULL, 0, 2798534217, NULL, NULL, NULL, NULL, '\x74656e616e74', '\x81a973656e6465725f6964b54149444143343437495655424d573759585452334d', '\x6f6620612074656e616e74'),
	(1886105803499241472, 3048788592492183552, 764433181604480, 0, NULL, 0, 2467947801, 1798734262834, 1, 1798730662834, 904781262016514, NULL, '\x81a973656e6465725f6964b54149444143343437495655424d573759585452334d', '\x696e20666c69676874'),
	(1886105803533844480, 3048788592492183552, 764433181604480, 0, NULL, 1798731562855, 4008694420, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b54149444143343437495655424d573759585452334d', '\x64656c61796564'),
	(1886105803577884672, 8636641924637622272, 764433181604480, 1886105803577884672, NULL, 0, 1331742063, NULL, NULL, NULL, NULL, '\x61', '\x82a973656e6465725f6964b54149444143343437495655424d573759585452334da864656475705f6964a26133', '\x6133'),
	(1886105803567398912, 8636641924637622272, 764433181604480, 1886105803567398912, NULL, 0, 751808134, 1798734262921, 1, 1798730662921, 904781262348290, '\x61', '\x82a973656e6465725f6964b54149444143343437495655424d573759585452334da864656475705f6964a26132', '\x6132'),
	(1886105803617730560, 8636641924637622272, 764433181604480, 1886105803617730560, NULL, 0, 924855303, NULL, NULL, NULL, NULL, '\x62', '\x84a973656e6465725f6964b54149444143343437495655424d573759585452334daa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a864656475705f6964d94037646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933', '\x6231');


INSERT INTO cqs.owner (token, server, takeovers, table_id) VALUES
	(0, 0, 2, 16389);


INSERT INTO cqs.records (kind, key, part, value) VALUES
	('meta', 'secret', '', '1e9b742ca9935a5c6e3c6d3038fd4d397edfcfe9a3346fae67e55314e5473cd4'),
	('meta', 'change log', '', ''),
	('topic version', '000000000000/refused.fifo', '', '3389899950537265050'),
	('topic', '000000000000/refused.fifo', '', '{"account":"000000000000","name":"refused.fifo","region":"us-east-1","uid":179137022682291,"version":3389899950537265050,"created_ms":1798730618014,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('queue', '000000000000/pool', '', '{"format":2,"queue":{"account":"000000000000","name":"pool","region":"us-east-1","uid":33677013128137,"generation":0,"version":4,"created_ms":1798730616615,"modified_ms":1798730616615,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:pool":"true","cqs:zone-concurrency":"50"},"pool":{"version":5,"dequeue_max":1,"zone_concurrency":50,"tenant_concurrency":0,"tenant_rate":0,"tenants":{"busy":{"concurrency":1},"paused":{"weight":3,"rate":7,"is_paused":true},"retry":{"concurrency":1},"without-messages":{"weight":2}}},"layout":null,"is_single_delivery":false,"shard":0}}'),
	('topic', '000000000000/refused.fifo', '7016c012-8ea2-4e20-9665-ea673b380b29', '{"id":"7016c012-8ea2-4e20-9665-ea673b380b29","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:late.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('identities', 'version', '', '7'),
	('meta', 'sequence', '', '1886105804606537728'),
	('queue', '000000000000/draining', '', '{"format":3,"queue":{"account":"000000000000","name":"draining","region":"us-east-1","uid":28703587710169,"generation":0,"version":1,"created_ms":1798730617120,"modified_ms":1798730617120,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:shards":"1-2"},"pool":null,"layout":{"writable":2,"readable":4,"extent":4,"changed_ms":1798730617837,"relocated":{},"decisions":[]},"is_single_delivery":false,"shard":0}}'),
	('queue', 'kept/refused-fifo-11eb6d86822755f6c2d38997945c4869', '', '{"account":"kept","name":"refused-fifo-11eb6d86822755f6c2d38997945c4869","region":"us-east-1","uid":147065886225757,"generation":0,"version":0,"created_ms":1798730618065,"modified_ms":1798730618065,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"refused.fifo"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/groups.fifo', '', '{"format":3,"queue":{"account":"000000000000","name":"groups.fifo","region":"us-east-1","uid":118802651086,"generation":0,"version":0,"created_ms":1798730617863,"modified_ms":1798730617863,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"messageGroup","throughput_limit":"perMessageGroupId"},"tags":{"cqs:shards":"3"},"pool":null,"layout":{"writable":3,"readable":3,"extent":3,"changed_ms":1798730617863,"relocated":{},"decisions":[]},"is_single_delivery":false,"shard":0}}'),
	('queue', '000000000000/once', '', '{"format":3,"queue":{"account":"000000000000","name":"once","region":"us-east-1","uid":194624041436609,"generation":0,"version":0,"created_ms":1798730617986,"modified_ms":1798730617986,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:delivery":"single"},"pool":null,"layout":null,"is_single_delivery":true,"shard":0}}'),
	('queue', '000000000000/all', '', '{"account":"000000000000","name":"all","region":"us-east-1","uid":98414845311495,"generation":0,"version":0,"created_ms":1798730618119,"modified_ms":1798730618119,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('sealing keys', 'server', '', '{"wrapped":["AXzudpg6PLc8wKdXh9hH0PW3p8YYX0ic7rj5VL+H4a27Fz81QreR+34SUnVOFzxM4pWIxdL81ORtWZ9y7gzlKj4="]}'),
	('queue', '000000000000/red', '', '{"account":"000000000000","name":"red","region":"us-east-1","uid":153797076721998,"generation":0,"version":0,"created_ms":1798730618139,"modified_ms":1798730618139,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('meta', 'clock', '', '1798730662631 0 0'),
	('queue', '000000000000/large', '', '{"account":"000000000000","name":"large","region":"us-east-1","uid":216691466187793,"generation":0,"version":0,"created_ms":1798730618155,"modified_ms":1798730618155,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/dead', '', '{"account":"000000000000","name":"dead","region":"us-east-1","uid":31258370132283,"generation":0,"version":0,"created_ms":1798730618174,"modified_ms":1798730618174,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":113011957477692,"generation":0,"version":0,"created_ms":1798730618193,"modified_ms":1798730618193,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic', '000000000000/hooks', '', '{"account":"000000000000","name":"hooks","region":"us-east-1","uid":69268953645709,"version":6110093930877211512,"created_ms":1798730619652,"attributes":{},"tags":{},"subscriptions":[]}'),
	('meta', 'signing key', '', 'sealed ASvKAp32KjJ7z/esby546YO65NuSBx204O6CTdtrcVwKlC0hRZwgtA1+bsL5kwYZluaI2vRF4MqNGdDtMVb82Y+2CWed/KzlIGuqr7Ym9IRDvXxMUaIJHKXQSM8N0416dZOcBhFhl9UgqUsYF1yHLl7o5H0g87zms4pexOEFNay24CKYWigkYYh6qUzgAiMZlu66BmqaOnF6xRBAmJZbh99QLTOfq+KOtuOsFF1XtpLUPxWPtt9f7Ll89QhulyU+WltqFPw2/t3QL91qDzGir7csjmOLhmQM8CyfpGm3ryc/GgsXEHPrfNy8o0aeULbEUie8jEWdROC6rfRTxEfV7y7HKA2gXrIRg2A0ulw++VZ6+jSazuHM8yTt/T05q4D7cjSC6PG/ccmTpEgflldzN0bzHGtv953RZrNMsME6jOXqG+j778dF0ifNEDeaYihRL0EnN4unbEgElmJa60sNwAWVHfKLopXP/NZcl9fd2ZYzFxCaAoHTxLWKOe3RhLLh5oXBkFXX96y2RknmtSd91FDH4ivHuDT9dh7cKw/wqiomF4FcdbGsrs4WLDeVZf7JNt0m7aA0yl2ZN9cofI4xokaDLyDRTPRXwskTqPDHPoOtUgPZiwN5Eyu8jAGg/rCCZdK2lsp2O8pAv+TvZrmfzSb9XGUivtc3xhrHhuN8UlbrITFRCn8u/HcMJBHDsIAlT7kQbewUL5kmVxKKkI/mt7orA7DuJ2gY6a02pnS0L66WlTxOkHlBzqzJEVQgrIXd4qQ4Il5yYXkIUkCRt5k9XDQNvqOokBua5hn9sR4QuDuSco08C4u1kZMR0LlJQVxKMbIA+Qq/BCAP6foQSZ5/E7I7cws5ySLrNaMdk9sG138JijKVhSVM48StsgoNVsiYz2HPvJre0XZs3A8m2XR2264k1yX5yS/evLyjDZDHUKfrSBar9y6UzC0YCjW3AIuxhBnk2CtB2r0dW6YKZFcb9/WRsZp/mOzOz3lIwH2jcIjblGrd4dU3u9VjXzGoRCdCglY2YyI6sv4erMZaeVLZQlRmQkPJyAXWA4/ATJaQ5rXjMELdVlJTR8bNaaZ70Iy0Kx4XoQbYKBTyjFQ+BHagLtEfy1c2Or7xGT4p5U3hrqB/xuEggCFJqi7qqMzTdmX9OP9JLVYMLBpu2EefHq/itbydEJQYLfURtD4BOzDo4jVHwUGkxK/LxD80SlsZbInbIe6FTW+ufxqW08T9+kPPpIlIT6XwT3FxQ53Pnoo7d4KmoIVUpz1rm4eyzro7uwREhIng12fUZvTws0pPoA96afeeXiYuT37iAH6gOlhXcxVvz5iybLJYhOOwqcCEpWMtA9ZAO9Rz5WjdJEd3tuF/1YFnTJA58PPmW0+PCWDPK/sS9nhv0icj3rASEb/vimSfT6Ap0sqS9x+GbzoTc5X4SsOwBzl/govBnPFFxzIwYBHPHXD4idDIjeKglhO26a5rWtgYur1XquSZaBaAjykz17SGKXI2IwE/1tYZjM3ZWfUbOlA2vyHOUTcsb0FkwdoqgxoFEq3ynpSgaQkLbjND4kgrqTDv0roahnV+Uaxmi48PHebqHI3RwRV/Ow82MgCWq3Q2qCKXRc5UF0byQnWGm825sBXA+CGmjOotNXz2I9f4sDQRMPJtD6/a8UdBdu7xdkHVfKb/u2HFenfV5qgrgmAA0OJ3MvnJQDSmfOSvEkOvnQa6JlKDqB949zoosR1FWZ4B8yCW34roXNLTWQKlPpquOU94bhv/6DGq3emEEnRS+4oqBU/hZJnvtp5RkktP5zv3aJC00HXsbeqLqP/AR0uk2x/OXYMtk3aXwl3u8Pwen/dqVisC+XeCcxs8lcQIl1ZESq5VKU0m4IvyPnqQ7avn8+i6NsjigTCbk9f2AQI1GW8c9dvsRRIKfLUzWfpor2V4v7JhzmtafBdDnyZ12BU7Lm9nRYd0w5nA8+lyOTH+NMJZj3O8PiXBDMVuf5P6efLpcao2EbLTgmpSbWKsrl6SHyjX1nIohFgsLyJr3g9Jq4iKDsbiBHUUWDZp5kasONnGlklfPYEO82njXRuyEnGdG2skZKAZO+PG4JGCDx6N5PfyoIKya7K/HCb+tBO9P1lT5D1Spb4BFAQU2DhmIMytnu/ZD8bWrWeSa26huwQ2XLkUe3IL01l8NWKA059+sCCS0D0IHR21/4KVL34Di0R2vw5RSFa1NDyFkjjD/6+cQLPenBSCniYiYV5CxBcEmgZENK84WwOMAQfTkQ24OMJafw+wP9lrXLjfCiUAAhZxixAYXy/1wNvMYBb/Nkk2Ma/6Qieoryd2
-----BEGIN CERTIFICATE-----
MIIC5TCCAc2gAwIBAgIRAKhj6GEXfBh1s3I5ZJqqbxcwDQYJKoZIhvcNAQELBQAw
HDEaMBgGA1UEAwwRc25zLmFtYXpvbmF3cy5jb20wIBcNMjAwMTAxMDAwMDAwWhgP
OTk5OTEyMzEyMzU5NTlaMBwxGjAYBgNVBAMMEXNucy5hbWF6b25hd3MuY29tMIIB
IjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAqnF8goRVP0Cdd3oUwGLSBDlE
c6BFu9R0Pl+NNRQ5CxBWFkNOcxiDGhYH8clFfQ+mqFOCqCNtcGYnw2CC0RNUkTK9
QJYVX8zVW4/MLrVrzh/t4cjhCu+ufZpbpSqGqzlapt8loVY0r9+IwaWQ5oRICWNR
7iPj4hAZlScsfZz4t6jQwW+uSekh/CGRCSCKb52pHdj1adZgAQip4V6TySRDmaoP
fYlm8A/nUwN93cmSp6EklhewiTbU0xWrByd/NBbRS4MZ2Dkm1b5P46SV+q8Qowh0
U66zNj9gmmyezwXiEW1N6cqsblW6UOPwBTUja/GiiboKj8cYF9+4wopXQWN0SwID
AQABoyAwHjAcBgNVHREEFTATghFzbnMuYW1hem9uYXdzLmNvbTANBgkqhkiG9w0B
AQsFAAOCAQEAM6N1BXCkIzLjRw6SC5sqfjRsgHnQPE7SsM/FEDWI0Fp6ENW9T6yD
0sjkZIt9XO481I5mdtONO3Qniqgwx5idTaMol4N8co0b6VTCFqG2eMRz4gJWV4wN
V1tbwahc1ej5GzeTYKiwAD6bsLTAEdz7oTvwMnamV3DtAQ7Ts5+eGRJTzUG5yJ8h
THMMef5e9mu7/WUMysPxV7j1O1zRdc5U1J+7vBZzEtcaC18DDn5P1d04hD4CzUUn
BdKpFAz0mJ+P784bWAD70tcCpbOC/zmm34ACDH/wuQeXZh8a9RhWhGhWOn/56VIH
wNAxN258MfHd4EpnJ/SR+24T+2MYyfSrvw==
-----END CERTIFICATE-----
'),
	('topic', '000000000000/hooks', '760af742-d7ce-40bf-a7cf-19aa386458f8', '{"format":2,"subscription":{"id":"760af742-d7ce-40bf-a7cf-19aa386458f8","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://tea:****@127.0.45.2:18046/raw","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}","RawMessageDelivery":"true"},"protocol":"http","sealed_password":"ASvKAp1teYPwg7lBxkpvWW3YHqRLVa2AvfjU/8KxvUzXQrR77j03","token":"817e3a142a0513e1771744bd0d1b15da0b744467579ba524ef7336afa39772a9","is_authenticated":false}}'),
	('topic', '000000000000/events', 'd16d6a99-c19d-4935-8f65-30ba8ce1f3f7', '{"id":"d16d6a99-c19d-4935-8f65-30ba8ce1f3f7","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:all"}'),
	('topic', '000000000000/events', 'd025d737-7f22-4cd0-82e1-868652ff2436', '{"id":"d025d737-7f22-4cd0-82e1-868652ff2436","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:red","attributes":{"FilterPolicy":"{\"colour\": [\"red\"]}","RawMessageDelivery":"true"}}'),
	('topic', '000000000000/events', '3c1c46b1-2603-442b-a623-fb2b63673953', '{"id":"3c1c46b1-2603-442b-a623-fb2b63673953","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:large","attributes":{"FilterPolicyScope":"MessageBody","FilterPolicy":"{\"size\": [{\"numeric\": [\">\", 5]}]}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/events', '', '1017144573324514017'),
	('topic', '000000000000/events', '', '{"account":"000000000000","name":"events","region":"us-east-1","uid":83270264113289,"version":1017144573324514017,"created_ms":1798730618209,"attributes":{"DisplayName":"Events"},"tags":{"team":"größe"},"subscriptions":[]}'),
	('topic', '000000000000/events', '6441a3fb-8890-4963-b181-3bbabc25f028', '{"id":"6441a3fb-8890-4963-b181-3bbabc25f028","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:gone","attributes":{"RedrivePolicy":"{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/ordered.fifo', '', '6742183605026068222'),
	('topic', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":276548795341132,"version":6742183605026068222,"created_ms":1798730618232,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('topic', '000000000000/ordered.fifo', 'a7751956-fb3f-450b-ab89-f7f94e505fab', '{"id":"a7751956-fb3f-450b-ab89-f7f94e505fab","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/hooks', '', '6110093930877211512'),
	('queue', 'webhooks/hooks-760af742-d7ce-40bf-a7cf-19aa386458f8', '', '{"account":"webhooks","name":"hooks-760af742-d7ce-40bf-a7cf-19aa386458f8","region":"us-east-1","uid":95909137979279,"generation":0,"version":0,"created_ms":1798730620051,"modified_ms":1798730620051,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"760af742-d7ce-40bf-a7cf-19aa386458f8"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', 'webhooks/hooks-c36ad300-d687-4615-a549-ce480218c042', '', '{"account":"webhooks","name":"hooks-c36ad300-d687-4615-a549-ce480218c042","region":"us-east-1","uid":248322896967796,"generation":0,"version":0,"created_ms":1798730620152,"modified_ms":1798730620152,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"c36ad300-d687-4615-a549-ce480218c042"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic', '000000000000/hooks', 'c36ad300-d687-4615-a549-ce480218c042', '{"format":2,"subscription":{"id":"c36ad300-d687-4615-a549-ce480218c042","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/signed","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"},"protocol":"http","token":"b8b338178ce5a29323b80cc883dd8815c7a0343a042797578d6211d7e12c0aec","is_authenticated":false}}'),
	('topic', '000000000000/hooks', '091f2770-51b3-46cc-885d-38b87ab650ec', '{"format":2,"subscription":{"id":"091f2770-51b3-46cc-885d-38b87ab650ec","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/pending","protocol":"http","token":"1e19830a92e15d55b0d642c7c556315b5e4e88804bcc7a8ad7eae6f40ac79c4a","is_pending":true,"is_authenticated":false}}'),
	('queue', 'webhooks/hooks-091f2770-51b3-46cc-885d-38b87ab650ec', '', '{"account":"webhooks","name":"hooks-091f2770-51b3-46cc-885d-38b87ab650ec","region":"us-east-1","uid":11174208349699,"generation":0,"version":0,"created_ms":1798730620250,"modified_ms":1798730620250,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"091f2770-51b3-46cc-885d-38b87ab650ec"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic', '000000000000/hooks', '92c8ad1e-abed-4d8e-92c8-0b3bb302f742', '{"format":2,"subscription":{"id":"92c8ad1e-abed-4d8e-92c8-0b3bb302f742","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"alerts@example.invalid","protocol":"email","is_pending":true,"is_authenticated":false}}'),
	('dropped', '000000000000/dropped', '', '1798730620361'),
	('checkpoint', 'import 4970920253152854016 file', '', '{"checkpoint":"line 7"}'),
	('queue', '000000000000/failed', '', '{"account":"000000000000","name":"failed","region":"us-east-1","uid":202824341065587,"generation":0,"version":0,"created_ms":1798730620403,"modified_ms":1798730620403,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/imported', '', '{"account":"000000000000","name":"imported","region":"us-east-1","uid":151700447178737,"generation":0,"version":1,"created_ms":1798730620350,"modified_ms":1798730620421,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:failed","receive_count_max":10},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('move task', '000000000000/failed', 'eyJ0YXNrSWQiOiJlMDFiYzQwNi04MDUxLTQyYmMtODA4Zi1hMTFlZDQ5NWFhMDgiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9', '{"handle":"eyJ0YXNrSWQiOiJlMDFiYzQwNi04MDUxLTQyYmMtODA4Zi1hMTFlZDQ5NWFhMDgiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9","source":{"account":"000000000000","name":"failed"},"source_arn":"arn:aws:sqs:us-east-1:000000000000:failed","source_uid":202824341065587,"target_arn":"arn:aws:sqs:us-east-1:000000000000:imported","allowed_arns":null,"rate_max":0,"status":"COMPLETED","moved":1,"to_move":1,"failure":"","started_ms":1798730620441}'),
	('account', '000000000000', '', '{"account_id":"000000000000","name":"","created_ms":1798730629903,"version":0}'),
	('user', 'alice', '', '{"name":"alice","account":"000000000000","role":"administrator","user_id":"AIDAC447IVUBMW7YXTR3M","password_hash":"$argon2id$v=19$m=65536,t=3,p=4$S/pfGWUGMgYH8uvLf9Ukdg$xnvHfUhYCeaPnBzmFPR8VkVuzBGDl07ICqclYmReqCs","is_enabled":true,"created_ms":1798730629881,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIAALICE', '', '{"key_id":"AKIAALICE","user":"alice","sealed":"AXzudpiqtY9vWVZEFc+Le+cGuBlguz/DyHSW5Gl5fJWpeWazI/fmqrWjeiOHR0hKyK/JnKNoH3C81EsCBA==","is_enabled":true,"created_ms":1798730637492,"version":0}'),
	('key', 'AKIADISABLED', '', '{"key_id":"AKIADISABLED","user":"alice","sealed":"AXzudph13Auuycn8J1dbEcnfsrvqmC5jI47Z/SQH9yBqhAD78lV4rGTgabqbMzdqPFV/7hbPNOQRMnm9qw==","is_enabled":false,"created_ms":1798730644283,"version":1}'),
	('user', 'shop', '', '{"name":"shop","account":"000000000000","role":"read_only","user_id":"AIDAIZPN6AEWGHLKE4EPF","password_hash":"","is_enabled":true,"created_ms":1798730659041,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIASHOP', '', '{"key_id":"AKIASHOP","user":"shop","sealed":"AXzudpikt5iPt5zfzSmys9/9nl6dT4GwFWeAkfMcXJmmc0Wi43qSaApoeXE/auiCmOOXr7NMEByKnyekziJ1cg==","is_enabled":true,"created_ms":1798730659041,"version":0}'),
	('declarations', 'users_file', '', '{"users":{"shop":{"file_ms":1798730620743,"account":"","role":"read_only"}},"keys":{"AKIASHOP":{"file_ms":1798730620743,"user":"shop","sealed":"AXzudpikt5iPt5zfzSmys9/9nl6dT4GwFWeAkfMcXJmmc0Wi43qSaApoeXE/auiCmOOXr7NMEByKnyekziJ1cg=="}}}'),
	('queue', '000000000000/declared', '', '{"account":"000000000000","name":"declared","region":"us-east-1","uid":174004641068180,"generation":0,"version":0,"created_ms":1798730659083,"modified_ms":1798730659083,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":45000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"source":"file"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/jobs-dead', '', '{"account":"000000000000","name":"jobs-dead","region":"us-east-1","uid":174572492850431,"generation":0,"version":0,"created_ms":1798730661639,"modified_ms":1798730661639,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/jobs', '', '{"account":"000000000000","name":"jobs","region":"us-east-1","uid":100379853464467,"generation":1,"version":1,"created_ms":1798730661658,"modified_ms":1798730661658,"purged_ms":1798730661695,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","receive_count_max":1},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/orders', '', '{"account":"000000000000","name":"orders","region":"us-east-1","uid":93041644057989,"generation":0,"version":1,"created_ms":1798730662751,"modified_ms":1798730662773,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":4096,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"team":"shop","größe":"groß"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/payments.fifo', '', '{"account":"000000000000","name":"payments.fifo","region":"us-east-1","uid":263569394672779,"generation":0,"version":0,"created_ms":1798730662861,"modified_ms":1798730662861,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}');


INSERT INTO cqs.schema_version (version, migrations) VALUES
	(5, 1);


ALTER TABLE ONLY cqs.changes
    ADD CONSTRAINT changes_pkey PRIMARY KEY (place);


ALTER TABLE ONLY cqs.claims
    ADD CONSTRAINT claims_pkey PRIMARY KEY (id, tail);


ALTER TABLE ONLY cqs.messages
    ADD CONSTRAINT messages_pkey PRIMARY KEY (queue, id, tail);


ALTER TABLE ONLY cqs.owner
    ADD CONSTRAINT owner_token_key UNIQUE (token);


ALTER TABLE ONLY cqs.records
    ADD CONSTRAINT records_pkey PRIMARY KEY (kind, key, part);


ALTER TABLE ONLY cqs.servers
    ADD CONSTRAINT servers_pkey PRIMARY KEY (id);


CREATE INDEX changes_by_time ON cqs.changes USING btree (at_ms, place);


CREATE UNIQUE INDEX one_owner ON cqs.owner USING btree ((true));


