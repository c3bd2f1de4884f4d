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
	(265, 1798762207172, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207172,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"created, VisibilityTimeout=3600, tag cqs:pool=true, tag cqs:zone-concurrency=50"}'),
	(475, 1798762207208, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207208,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant busy: concurrency=1"}'),
	(706, 1798762207226, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207226,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant paused: weight=3, rate=7, is_paused=True"}'),
	(917, 1798762207250, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207250,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant retry: concurrency=1"}'),
	(1134, 1798762207266, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207266,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant without-messages: weight=2"}'),
	(1349, 1798762207439, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207439,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"created, tag cqs:shards=4"}'),
	(1562, 1798762207819, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207819,"action":"TagQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"tag cqs:shards=1-2 (was 4)"}'),
	(1900, 1798762207832, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207832,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:groups.fifo","detail":"created, FifoQueue=true, ContentBasedDeduplication=true, DeduplicationScope=messageGroup, FifoThroughputLimit=perMessageGroupId, tag cqs:shards=3"}'),
	(2118, 1798762207894, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207894,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:once","detail":"created, tag cqs:delivery=single"}'),
	(2367, 1798762207917, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207917,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(2640, 1798762207932, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207932,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:late.fifo: subscribed, RawMessageDelivery=true"}'),
	(3056, 1798762207971, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207971,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:all","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}"}'),
	(3472, 1798762207983, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207983,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:red","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}"}'),
	(3892, 1798762207993, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762207993,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:large","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}"}'),
	(4310, 1798762208005, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208005,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dead","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}"}'),
	(4760, 1798762208015, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208015,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","detail":"created, FifoQueue=true, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}"}'),
	(4975, 1798762208032, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208032,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"created, DisplayName=Events"}'),
	(5224, 1798762208044, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208044,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(5428, 1798762208055, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208055,"action":"TagResource","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"tag team=größe"}'),
	(5664, 1798762208066, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208066,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:all: subscribed"}'),
	(5963, 1798762208082, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208082,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:red: subscribed, FilterPolicy={\"colour\": [\"red\"]}, RawMessageDelivery=true"}'),
	(6311, 1798762208090, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208090,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:large: subscribed, FilterPolicyScope=MessageBody, FilterPolicy={\"size\": [{\"numeric\": [\">\", 5]}]}, RawMessageDelivery=true"}'),
	(6659, 1798762208107, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208107,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:gone: subscribed, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}, RawMessageDelivery=true"}'),
	(6935, 1798762208119, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208119,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo: subscribed, RawMessageDelivery=true"}'),
	(7129, 1798762208473, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208473,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"created"}'),
	(8105, 1798762208666, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208666,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 6f2e41d2-c72e-48bd-8eea-cde1331c9fbe: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"}'),
	(8829, 1798762208762, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208762,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"email e4512184-cb55-43bb-ab6d-185fee8e5372: subscribed"}'),
	(9925, 1798762208905, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208905,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:failed\", \"maxReceiveCount\": \"10\"}"}'),
	(10172, 1798762208920, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208920,"action":"StartMessageMoveTask","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"all to arn:aws:sqs:us-east-1:000000000000:imported"}'),
	(7506, 1798762208622, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208622,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http cd27f279-2963-4a39-80a4-954339c17bd2: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}, RawMessageDelivery=true"}'),
	(8352, 1798762208679, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208679,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 6f2e41d2-c72e-48bd-8eea-cde1331c9fbe: confirmed"}'),
	(9025, 1798762208838, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208838,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"created"}'),
	(9613, 1798762208889, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208889,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"created"}'),
	(7753, 1798762208647, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208647,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http cd27f279-2963-4a39-80a4-954339c17bd2: confirmed"}'),
	(8590, 1798762208746, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208746,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 7104a1cb-f03a-4c3d-bde7-8681c3b3b60e: subscribed"}'),
	(9222, 1798762208847, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208847,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"created"}'),
	(9418, 1798762208861, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798762208861,"action":"DeleteQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"deleted"}'),
	(10360, 1798762211567, '{"who":"root","account":"000000000000","via":"command","at_ms":1798762211567,"action":"AddUser","target":"alice","detail":"created, account=000000000000, role=administrator, new password"}'),
	(10506, 1798762213558, '{"who":"root","account":"000000000000","via":"command","at_ms":1798762213558,"action":"AddKey","target":"alice","detail":"key AKIAALICE: created"}'),
	(10655, 1798762215711, '{"who":"root","account":"000000000000","via":"command","at_ms":1798762215711,"action":"AddKey","target":"alice","detail":"key AKIADISABLED: created"}'),
	(10812, 1798762216914, '{"who":"root","account":"000000000000","via":"command","at_ms":1798762216914,"action":"SetKeyEnabled","target":"alice","detail":"key AKIADISABLED: disabled"}'),
	(10997, 1798762219161, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798762219161,"action":"ApplyUsersFile","target":"shop","detail":"created, account=000000000000, role=read_only"}'),
	(11158, 1798762219161, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798762219161,"action":"ApplyUsersFile","target":"shop","detail":"key AKIASHOP: created"}'),
	(11379, 1798762219184, '{"who":"configuration","account":"000000000000","via":"config","at_ms":1798762219184,"action":"ApplyConfig","target":"arn:aws:sqs:us-east-1:000000000000:declared","detail":"created, VisibilityTimeout=45, tag source=file"}'),
	(11504, 1798762220288, '{"who":"alice","address":"127.0.0.1","via":"console","at_ms":1798762220288,"action":"LogIn","error":"wrong user or password"}'),
	(11742, 1798762220342, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762220342,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","detail":"created"}'),
	(12094, 1798762220354, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762220354,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"created, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:jobs-dead\", \"maxReceiveCount\": \"1\"}"}'),
	(12325, 1798762220374, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762220374,"action":"PurgeQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"purged"}'),
	(12675, 1798762221421, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762221421,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"created, MaximumMessageSize=4096, MessageRetentionPeriod=1209600, VisibilityTimeout=3600, tag team=shop, tag größe=groß"}'),
	(13102, 1798762221435, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762221435,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}"}'),
	(13416, 1798762221484, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798762221484,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:payments.fifo","detail":"created, FifoQueue=true, VisibilityTimeout=3600, ContentBasedDeduplication=true"}');


INSERT INTO cqs.claims (id, tail, queue, sequence, expires_ms, scope, dedup_id) VALUES
	(1886138880848035840, 960975751668476, 8238068606162796544, 1886138880848035840, 1798762507840, '\x67726f75702d30', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880854327296, 960975751668476, 2537711196501180416, 1886138880854327296, 1798762507846, '\x67726f75702d31', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880863764480, 960975751668476, 4715053978969636864, 1886138880864813056, 1798762507856, '\x67726f75702d32', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880869007360, 960975751668476, 4715053978969636864, 1886138880869007360, 1798762507860, '\x67726f75702d33', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880878444544, 960975751668476, 4715053978969636864, 1886138880878444544, 1798762507869, '\x67726f75702d34', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880882638848, 960975751668476, 2537711196501180416, 1886138880882638848, 1798762507873, '\x67726f75702d35', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880889978880, 960975751668476, 8238068606162796544, 1886138880889978880, 1798762507880, '\x67726f75702d36', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880894173184, 960975751668476, 2537711196501180416, 1886138880894173184, 1798762507884, '\x67726f75702d37', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880956039168, 960975751668476, 5932341442496987136, 1886138880956039168, 1798762507943, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138880966524928, 960975751668476, 5932341442496987136, 1886138880966524928, 1798762507953, '\x', '\x34626635313232663334343535346335336264653265626238636432623765336431363030616436333163333835613564376363653233633737383534353961'),
	(1886138880971767808, 960975751668476, 5932341442496987136, 1886138880971767808, 1798762507958, '\x', '\x66653236333036346261303265616561633438326161663133303935353337373962646237386533383563623133373436353464653239336531393164373835'),
	(1886138881493958656, 960975751668476, 964626110835720192, 1886138881493958656, 1798762508456, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138881492910080, 960975751668476, 8320666286290468864, 1886138881492910080, 1798762508455, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886138895165292544, 1031287567563065, 6428535953699045376, 1886138895166341120, 1798762521495, '\x', '\x6131'),
	(1886138895175778304, 1031287567563065, 6428535953699045376, 1886138895175778304, 1798762521504, '\x', '\x6132'),
	(1886138895178924032, 1031287567563065, 6428535953699045376, 1886138895178924032, 1798762521507, '\x', '\x6133'),
	(1886138895200944128, 1031287567563065, 6428535953699045376, 1886138895200944128, 1798762521528, '\x', '\x37646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933');


INSERT INTO cqs.messages (id, queue, tail, sequence, sent_ms, visible_ms, checksum, hidden_until_ms, receive_count, first_receive_ms, receive_number, grp, meta, body) VALUES
	(1886138880259784704, 8260940743930314752, 960975751668476, 0, NULL, 0, 700667471, 1798765807304, 1, 0, 904910468214785, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265717565756564'),
	(1886138880441188352, 7546175337681321984, 960975751668476, 0, NULL, 0, 1109255041, 1798765807605, 1, 1798762207586, 904910468923393, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742030'),
	(1886138880294387712, 8260940743930314752, 960975751668476, 0, 1798762207311, 0, 3471896649, 1798765807328, 1, 1798762207321, 904910468214786, '\x627573792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874'),
	(1886138880324796416, 8260940743930314752, 960975751668476, 0, NULL, 0, 1150604054, NULL, NULL, NULL, NULL, '\x627573792f62', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x626568696e6420746865206f6e6520696e20666c69676874'),
	(1886138880332136448, 8260940743930314752, 960975751668476, 4, NULL, 0, 2692575315, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40139', '\x7072696f726974792039'),
	(1886138880343670784, 8260940743930314752, 960975751668476, 0, NULL, 0, 3281975893, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40135', '\x7072696f726974792035'),
	(1886138880353107968, 8260940743930314752, 960975751668476, 5, NULL, 0, 2915575895, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40130', '\x7072696f726974792030'),
	(1886138880361496576, 8260940743930314752, 960975751668476, 2410776203806042600, NULL, 0, 987472035, NULL, NULL, NULL, NULL, '\x6269672f62', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65a76371732e6b6579a9646174615f74797065a6537472696e67a576616c7565c405646f632d34', '\x6b65796564'),
	(1886138880366739456, 8260940743930314752, 960975751668476, 5, NULL, 1799021407378, 2655258016, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739283a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c4013083a46e616d65ae6371732e64656c697665722d6174a9646174615f74797065a64e756d626572a576616c7565c40d31373939303231343037333738', '\x666172'),
	(1886138880373030912, 8260940743930314752, 960975751668476, 0, NULL, 0, 1726175567, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x74616b657320746865206672656520736c6f74'),
	(1886138880381419520, 8260940743930314752, 960975751668476, 0, NULL, 0, 4261969492, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x66696e6473206e6f20736c6f74'),
	(1886138880387710976, 8260940743930314752, 960975751668476, 0, NULL, 0, 1991799189, NULL, NULL, NULL, NULL, '\x7061757365642f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x706175736564'),
	(1886138880397148160, 8260940743930314752, 960975751668476, 0, NULL, 0, 3142897466, NULL, NULL, NULL, NULL, '\x736d616c6c', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x736d616c6c'),
	(1886138880402391040, 8260940743930314752, 960975751668476, 0, NULL, 0, 1471013467, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6c6f63616c'),
	(1886138880487325696, 1845817928019705856, 960975751668476, 0, NULL, 0, 747288556, 1798765807620, 1, 1798762207588, 904910468956163, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742034'),
	(1886138880505151488, 1845817928019705856, 960975751668476, 0, NULL, 0, 1296301744, 1798765807623, 1, 1798762207588, 904910468956164, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742036'),
	(1886138880519831552, 1845817928019705856, 960975751668476, 0, NULL, 0, 556385592, 1798765807635, 1, 1798762207588, 904910468956165, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742038'),
	(1886138880449576960, 1845817928019705856, 960975751668476, 0, NULL, 0, 2524684979, 1798765807609, 1, 1798762207588, 904910468956161, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742031'),
	(1886138880466354176, 1845817928019705856, 960975751668476, 0, NULL, 0, 474590743, 1798765807617, 1, 1798762207588, 904910468956162, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742033'),
	(1886138880533463040, 1845817928019705856, 960975751668476, 0, NULL, 0, 3789178800, 1798765807642, 1, 1798762207588, 904910468956166, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203130'),
	(1886138880539754496, 1845817928019705856, 960975751668476, 0, NULL, 0, 355034177, 1798765807646, 1, 1798762207588, 904910468956167, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203131'),
	(1886138880555483136, 1845817928019705856, 960975751668476, 0, 1798762207560, 0, 878048544, 1798765807653, 1, 1798762207588, 904910468956168, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203133'),
	(1886138880571211776, 1845817928019705856, 960975751668476, 0, NULL, 0, 4272434584, 1798765807656, 1, 1798762207588, 904910468956169, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203134'),
	(1886138880456916992, 4023160710488162304, 960975751668476, 0, NULL, 0, 2180095288, 1798765807660, 1, 1798762207591, 904910468984833, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742032'),
	(1886138880497811456, 4023160710488162304, 960975751668476, 0, NULL, 0, 1137105497, 1798765807668, 1, 1798762207591, 904910468984834, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742035'),
	(1886138880544997376, 4023160710488162304, 960975751668476, 0, NULL, 0, 4246842023, 1798765807672, 1, 1798762207591, 904910468984835, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203132'),
	(1886138880510394368, 500146083295002624, 960975751668476, 0, NULL, 0, 2943507295, 1798765807675, 1, 1798762207596, 904910469197825, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742037'),
	(1886138880526123008, 500146083295002624, 960975751668476, 0, NULL, 0, 66193545, 1798765807682, 1, 1798762207596, 904910469197826, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742039'),
	(1886138880577503232, 500146083295002624, 960975751668476, 0, NULL, 0, 326001512, 1798765807685, 1, 1798762207596, 904910469197827, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203135'),
	(1886138880695992320, 7546175337681321984, 960975751668476, 0, 1798762207694, 0, 3020505898, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792030'),
	(1886138880701235200, 4023160710488162304, 960975751668476, 0, NULL, 0, 1043944504, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792031'),
	(1886138880706478080, 500146083295002624, 960975751668476, 0, NULL, 0, 2190110534, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792032'),
	(1886138880713818112, 1845817928019705856, 960975751668476, 0, NULL, 0, 2060417793, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792033'),
	(1886138880720109568, 7546175337681321984, 960975751668476, 0, NULL, 0, 1885309612, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792034'),
	(1886138880727449600, 500146083295002624, 960975751668476, 0, NULL, 0, 1951443414, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792035'),
	(1886138880733741056, 500146083295002624, 960975751668476, 0, NULL, 0, 1082287205, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792036'),
	(1886138880746323968, 7546175337681321984, 960975751668476, 0, NULL, 0, 396388187, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792037'),
	(1886138880751566848, 1845817928019705856, 960975751668476, 0, NULL, 0, 4017939782, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792038'),
	(1886138880758906880, 4023160710488162304, 960975751668476, 0, NULL, 0, 3781723602, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792039'),
	(1886138880771489792, 500146083295002624, 960975751668476, 0, NULL, 0, 2379997235, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203130'),
	(1886138880779878400, 7546175337681321984, 960975751668476, 0, NULL, 0, 3924054518, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203131'),
	(1886138880785121280, 4023160710488162304, 960975751668476, 0, NULL, 0, 1754348657, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203132'),
	(1886138880792461312, 7546175337681321984, 960975751668476, 0, NULL, 0, 3092443039, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203133'),
	(1886138880801898496, 7546175337681321984, 960975751668476, 0, NULL, 0, 2151348682, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203134'),
	(1886138880815529984, 1845817928019705856, 960975751668476, 0, NULL, 0, 3641222328, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203135'),
	(1886138880848035840, 8238068606162796544, 960975751668476, 1886138880848035840, NULL, 0, 3386560025, NULL, NULL, NULL, NULL, '\x67726f75702d30', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880854327296, 2537711196501180416, 960975751668476, 1886138880854327296, NULL, 0, 3029357554, NULL, NULL, NULL, NULL, '\x67726f75702d31', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880863764480, 4715053978969636864, 960975751668476, 1886138880864813056, NULL, 0, 3648188112, NULL, NULL, NULL, NULL, '\x67726f75702d32', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880869007360, 4715053978969636864, 960975751668476, 1886138880869007360, NULL, 0, 4107756467, NULL, NULL, NULL, NULL, '\x67726f75702d33', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880878444544, 4715053978969636864, 960975751668476, 1886138880878444544, NULL, 0, 3251733034, NULL, NULL, NULL, NULL, '\x67726f75702d34', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880882638848, 2537711196501180416, 960975751668476, 1886138880882638848, NULL, 0, 1147768667, NULL, NULL, NULL, NULL, '\x67726f75702d35', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880889978880, 8238068606162796544, 960975751668476, 1886138880889978880, NULL, 0, 1998503227, NULL, NULL, NULL, NULL, '\x67726f75702d36', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880894173184, 2537711196501180416, 960975751668476, 1886138880894173184, NULL, 0, 396059993, NULL, NULL, NULL, NULL, '\x67726f75702d37', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138880919339008, 163827786976526336, 960975751668476, 0, NULL, 0, 333948666, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6f6e6365'),
	(1886138880958136320, 1130564362389913600, 960975751668476, 0, NULL, 0, 4006799080, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6669727374'),
	(1886138880966524929, 1130564362389913600, 960975751668476, 0, NULL, 0, 1458030760, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x01'),
	(1886138880972816384, 1130564362389913600, 960975751668476, 0, NULL, 0, 1363094451, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6772c3bc6e'),
	(1886138881475084288, 1820961087005425664, 960975751668476, 0, NULL, 0, 2191541245, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x6265666f7265'),
	(1886138881475084289, 6937040276600848384, 960975751668476, 0, NULL, 0, 4202005738, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386233613534362d653034302d383030302d383030332d366130303961353065326663222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e7473222c0a2020224d65737361676522203a20226265666f7265222c0a20202254696d657374616d7022203a2022323032372d30312d30315430303a31303a30382e3132395a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a2022596163574b7a5444587952494c45624e6b50733052594b4f7436744e64614e38386263535535494453345453346a616c5a6c6a72384c5350646d38346b6762733872715578675532386a6c4b4e6c4e7066524b5535733851504637644957596e384f6548414f7630704d4a3137726d7242675958646d3565355a5a4f697851576c4d6c4d2f745037753632777046324e6674716c6d7677686d4874623461663644525330784a614a4f696144774f43634c524361735a4f46796e3030396c78442b73506f71574575425449503655386652316b6d61674a53706176732b434d6a48344f517471746a595065485a786a4b363167654e4a52584e79716f796171444e445750313175326e68726d4550637132387436466978625a6b65455566735836574d4d61742b455033464e304c316774504d5868434e4c477755556f55552b6f4b684275625973714a78466375684e2b764b3668413d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32353532342f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d31306361373130306538333030623339613830316633333632326439386232302e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32353532342f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e74733a61663539336561662d343662362d346536302d613739302d393462393431356331343432220a7d'),
	(1886138881493958656, 964626110835720192, 960975751668476, 1886138881493958656, NULL, 0, 4196123336, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886138881826357248, 5701607344812359680, 960975751668476, 0, NULL, 0, 81143874, 1798765208787, 1, 1798762208775, 904910473879554, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c42d656e76656c6f70652036386233613534372d383034302d383030302d383030332d366130303961353065326663', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386233613534372d383034302d383030302d383030332d366130303961353065326663222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b73222c0a2020224d65737361676522203a20226772c3bc6e222c0a20202254696d657374616d7022203a2022323032372d30312d30315430303a31303a30382e3736395a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a20226b7172346d3247654f59444a58442f6954316a4931484b6949566b6e2b6e6b43724749324f6532674b32776375544b61755242474e57542f48625a3145504c767152617a70644a6f786853526f77475a655838506a56413342384c3338753247327061654342764b656f2b3849675158496f79554f3675442b78694e50414577435747737436356131425a464b684730372b6a67676364564239572b457551354d6272553169742b53656a5361464e564e30533050726255773537434e6735326f6d44763232556f34637761585a636255796544596b414544614942415a445663784551715930395745592f57655a49574577413063706d6758592f79666862584536444255794253425850733349726630776f386d794379466852454e534a6832527a3546324c4c704d6743476f416372752b66584b7341496c5178716170734a452f784f6730594a466d45396e5166756e6e4f513d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32353532342f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d31306361373130306538333030623339613830316633333632326439386232302e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32353532342f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b733a36663265343164322d633732652d343862642d386565612d636465313333316339666265220a7d'),
	(1886138881826357249, 3506054302628904960, 960975751668476, 0, NULL, 0, 3389149787, 1798765208787, 1, 1798762208776, 904910473707522, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c4287261772036386233613534372d383034302d383030302d383030332d366130303961353065326663', '\x6772c3bc6e'),
	(1886138881931214848, 7873131283202572288, 960975751668476, 0, NULL, 0, 3732688859, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x61'),
	(1886138881981546496, 7873131283202572288, 960975751668476, 0, NULL, 0, 3442167631, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6d6f766564'),
	(1886138893937410048, 5173606640449290240, 1031287567563065, 0, NULL, 0, 1276290300, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42', '\x696e2061206465636c61726564207175657565'),
	(1886138894031781888, 959941893378506752, 1031287567563065, 0, 1798762220387, 0, 1770327232, NULL, NULL, NULL, NULL, NULL, '\x87a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42aa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a86d6f7665645f6964d92436386233613535322d643863302d383030302d383030332d613966333539323033393339aa736f757263655f61726ed92761726e3a6177733a7371733a75732d656173742d313a3030303030303030303030303a6a6f6273b06561726c6965725f726563656976657301b06561726c6965725f66697273745f6d73cf000001a2ce954b68', '\x64656164206c6574746572'),
	(1886138895136980992, 6270394229312946176, 1031287567563065, 0, NULL, 0, 1023299514, NULL, NULL, NULL, NULL, NULL, '\x83a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42aa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933', '\x72656164793a203cc5be6c75c5a56f75c48d6bc3bd3e20f09f8db50a'),
	(1886138895140126720, 6270394229312946176, 1031287567563065, 0, NULL, 0, 3663886303, NULL, NULL, NULL, NULL, '\x74656e616e74', '\x81a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42', '\x6f6620612074656e616e74'),
	(1886138895143272448, 6270394229312946176, 1031287567563065, 0, NULL, 1798763121473, 3027755444, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42', '\x64656c61796564'),
	(1886138895124398080, 6270394229312946176, 1031287567563065, 0, NULL, 0, 1534507815, 1798765821461, 1, 1798762221461, 904910526226434, NULL, '\x81a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42', '\x696e20666c69676874'),
	(1886138895178924032, 6428535953699045376, 1031287567563065, 1886138895178924032, NULL, 0, 3010016875, NULL, NULL, NULL, NULL, '\x61', '\x82a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42a864656475705f6964a26133', '\x6133'),
	(1886138895175778304, 6428535953699045376, 1031287567563065, 1886138895175778304, NULL, 0, 1623475324, 1798765821525, 1, 1798762221525, 904910526439426, '\x61', '\x82a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42a864656475705f6964a26132', '\x6132'),
	(1886138895200944128, 6428535953699045376, 1031287567563065, 1886138895200944128, NULL, 0, 2649495485, NULL, NULL, NULL, NULL, '\x62', '\x84a973656e6465725f6964b5414944413542334f44504943534f4e514e55564c42aa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a864656475705f6964d94037646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933', '\x6231');


INSERT INTO cqs.owner (token, server, takeovers, table_id) VALUES
	(0, 0, 2, 16389);


INSERT INTO cqs.records (kind, key, part, value) VALUES
	('meta', 'secret', '', '96cc92d9865a166129e0567c2397936a822a796621b1863d31a47347480acca0'),
	('meta', 'change log', '', ''),
	('meta', 'sequence', '', '1886138896214917120'),
	('topic version', '000000000000/refused.fifo', '', '9150604310397931248'),
	('topic', '000000000000/refused.fifo', '', '{"account":"000000000000","name":"refused.fifo","region":"us-east-1","uid":181040693435577,"version":9150604310397931248,"created_ms":1798762207914,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('queue', '000000000000/pool', '', '{"format":2,"queue":{"account":"000000000000","name":"pool","region":"us-east-1","uid":252103904538889,"generation":0,"version":4,"created_ms":1798762207169,"modified_ms":1798762207169,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:pool":"true","cqs:zone-concurrency":"50"},"pool":{"version":5,"dequeue_max":1,"zone_concurrency":50,"tenant_concurrency":0,"tenant_rate":0,"tenants":{"busy":{"concurrency":1},"paused":{"weight":3,"rate":7,"is_paused":true},"retry":{"concurrency":1},"without-messages":{"weight":2}}},"layout":null,"is_single_delivery":false,"shard":0}}'),
	('topic', '000000000000/refused.fifo', '6f7c02f2-12d7-4230-8ff6-f7b0b5ae6e9d', '{"id":"6f7c02f2-12d7-4230-8ff6-f7b0b5ae6e9d","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:late.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('meta', 'clock', '', '1798762221301 0 0'),
	('queue', '000000000000/draining', '', '{"format":3,"queue":{"account":"000000000000","name":"draining","region":"us-east-1","uid":56329892822867,"generation":0,"version":1,"created_ms":1798762207433,"modified_ms":1798762207433,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:shards":"1-2"},"pool":null,"layout":{"writable":2,"readable":4,"extent":4,"changed_ms":1798762207813,"relocated":{},"decisions":[]},"is_single_delivery":false,"shard":0}}'),
	('queue', 'kept/refused-fifo-11eb6d86822755f6c2d38997945c4869', '', '{"account":"kept","name":"refused-fifo-11eb6d86822755f6c2d38997945c4869","region":"us-east-1","uid":34502086254575,"generation":0,"version":0,"created_ms":1798762207944,"modified_ms":1798762207944,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"refused.fifo"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/groups.fifo', '', '{"format":3,"queue":{"account":"000000000000","name":"groups.fifo","region":"us-east-1","uid":77444799697912,"generation":0,"version":0,"created_ms":1798762207826,"modified_ms":1798762207826,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"messageGroup","throughput_limit":"perMessageGroupId"},"tags":{"cqs:shards":"3"},"pool":null,"layout":{"writable":3,"readable":3,"extent":3,"changed_ms":1798762207826,"relocated":{},"decisions":[]},"is_single_delivery":false,"shard":0}}'),
	('queue', '000000000000/once', '', '{"format":3,"queue":{"account":"000000000000","name":"once","region":"us-east-1","uid":4999627288102,"generation":0,"version":0,"created_ms":1798762207893,"modified_ms":1798762207893,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:delivery":"single"},"pool":null,"layout":null,"is_single_delivery":true,"shard":0}}'),
	('queue', '000000000000/all', '', '{"account":"000000000000","name":"all","region":"us-east-1","uid":211701668597438,"generation":0,"version":0,"created_ms":1798762207969,"modified_ms":1798762207969,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/red', '', '{"account":"000000000000","name":"red","region":"us-east-1","uid":96275333559143,"generation":0,"version":0,"created_ms":1798762207982,"modified_ms":1798762207982,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/large', '', '{"account":"000000000000","name":"large","region":"us-east-1","uid":103899219807311,"generation":0,"version":0,"created_ms":1798762207991,"modified_ms":1798762207991,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/dead', '', '{"account":"000000000000","name":"dead","region":"us-east-1","uid":55571322235273,"generation":0,"version":0,"created_ms":1798762208001,"modified_ms":1798762208001,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":29438052698844,"generation":0,"version":0,"created_ms":1798762208013,"modified_ms":1798762208013,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic version', '000000000000/hooks', '', '1090359785665807113'),
	('topic', '000000000000/hooks', '', '{"account":"000000000000","name":"hooks","region":"us-east-1","uid":231391052532291,"version":1090359785665807113,"created_ms":1798762208465,"attributes":{},"tags":{},"subscriptions":[]}'),
	('topic', '000000000000/hooks', 'cd27f279-2963-4a39-80a4-954339c17bd2', '{"format":2,"subscription":{"id":"cd27f279-2963-4a39-80a4-954339c17bd2","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://tea:****@127.0.45.2:18046/raw","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}","RawMessageDelivery":"true"},"protocol":"http","sealed_password":"AXMRNC03IxgZRXtiurCRt3cfjImtjhcYo/FbhVFrt+9blN27dgOD","token":"87c606d2ab841a8a85837a359088cb86032ba11cb6ae9d1302bac4d2663c4c0d","is_authenticated":false}}'),
	('topic', '000000000000/events', 'af593eaf-46b6-4e60-a790-94b9415c1442', '{"id":"af593eaf-46b6-4e60-a790-94b9415c1442","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:all"}'),
	('topic', '000000000000/events', '070149c8-c570-4691-acbf-a5e806cb6081', '{"id":"070149c8-c570-4691-acbf-a5e806cb6081","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:red","attributes":{"FilterPolicy":"{\"colour\": [\"red\"]}","RawMessageDelivery":"true"}}'),
	('topic', '000000000000/events', '4bec3c74-b4b2-406e-a580-409e3b56dc1c', '{"id":"4bec3c74-b4b2-406e-a580-409e3b56dc1c","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:large","attributes":{"FilterPolicyScope":"MessageBody","FilterPolicy":"{\"size\": [{\"numeric\": [\">\", 5]}]}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/events', '', '1021130034519543346'),
	('topic', '000000000000/events', '', '{"account":"000000000000","name":"events","region":"us-east-1","uid":45394864871742,"version":1021130034519543346,"created_ms":1798762208028,"attributes":{"DisplayName":"Events"},"tags":{"team":"größe"},"subscriptions":[]}'),
	('topic', '000000000000/events', 'f57425fd-5f60-4b14-9019-5a7d393fbc95', '{"id":"f57425fd-5f60-4b14-9019-5a7d393fbc95","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:gone","attributes":{"RedrivePolicy":"{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/ordered.fifo', '', '1628723547936141884'),
	('topic', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":253926583443923,"version":1628723547936141884,"created_ms":1798762208041,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('topic', '000000000000/ordered.fifo', '86ba3532-f3e1-40a3-aa9d-489889da6381', '{"id":"86ba3532-f3e1-40a3-aa9d-489889da6381","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('sealing keys', 'server', '', '{"wrapped":["AXzudpjdX6e3+w6z1P64vh+VIZsB24aAQ4RPOGjUEEDiC/N09UWVcO80xXrG74X/Smrretfd59yoZFtKrC51JL0="]}'),
	('identities', 'version', '', '7'),
	('meta', 'signing key', '', 'sealed AXMRNC1t/21NDnzSd0NHrljQ2xGwGNVW/MXo2WjPNfh/HHtITqfodXHS0YGjWklgrXvCAujSuz5m+YqY8mJ1wVzs4X3V1qR6wa0ljG/Y+C9gfeSutB4+tY/JzyrbkKq+pSSXI2qVPPErXHMftol3wonHyTTIF00y3lJjS5mtMsF1WDKe/j3zoVgrAITUNNp2kCpbE9KVZ8QzK6LJxAOajn+L4BKOCDnZpFH/eH03dzG2XH3Q4VKlXeTmteOYsA9JK3woaicI7MdCeY8rJ4ecNTNPm4ZiLqIrrsRazEiqgDozbRhI+ELf3qVAIwhqs6fVMyaKl92aWk6CoZxpimuUY2MpB4d077bH6NX7/+GNl5lYwUDhmwPPx+vrfoAtWjFyGDeHMnJs4dulHcPcJqQl1eO1doqbN8C/VseNgE5IC2mdwadN3EFKCIoByKhRm7ToRBtHor0soOyx8zIBANw61KgldP/IZ6Mfy3rCMnV4ggLI482jm/27JdumkhpUZT+bWYlRsv02gvLZkopnbJSCmFvxw0bwCH/Q4NPmanpOYa8WVvOCY8wZp2v7IF9m87w43q1pAqt8qCVdYYAdNlmdsIzaACUIcToDZc3IwynYnSDRrIjvk3HBpjOaZGsq5Xom0JnFDpBW9+b3I4AHtLfjSAP1ED0g5cJJ5D7AMB/Fa58iW9M1v2lwWIY/yEMBDjWxqY2Mk9LTNYCXxckSB69BdLoMEjfwRTmnSaAGPyuqtzCTh/WqlplcW3HdeNG2/qn00xWz1IvtDjBUAbuDbUqnZPRE6cXd2dOmEny0GgKJpVJE9Yd9JKasHP6/ofZricj0IHvtDrKOHgqK1nUQGW8r0qCF+dNk4rP94yzg1/4iIvoi17oGDfu4HXzmsmiLH1Ga77QaISBPUJXeJEvGMOo1lhyze+KZBQ0eCwW5z5V4XAiSyUhRqhDrC3VBsltOuRzFAbxeqFOS0LbsRMlajZIltYUwuWpiHgRCkv6tdQc14HUWKtU0xyeDLDJqkVYcKspzrbvQmMkZEHPL7XaIex2/TWK6KZkSKTkJWHlJdxUHHsxQkIkCY2AUHyh6g+sCKF9L2TAsJVkifxptjqGcT6UyXcaNB8aW1RixJys/HW7ehwPbfa2sw1W9dvWP2KyiCzLEjdOvW8TkcxG6sibLsKDmNq/Ef9BrXZPaH2iI35Yt52PoZR1oK5ggvHHhHh0hBk3vNmTFE2xt2d0U1hiE4BjRDJNZldgE/ETJOBxqTPI6uV/2A7whLpgumj9TFvUmtsyPZI1BHTHfNaoWLrELoFIneZK3AcBbtM+XlpL9WEKM+YTOyOpyS9vjY8N6GYk/HSICGlQ5WNaIzjXEC4N0pGg5qhrrRjeQomx/fAVN+WCwg0P2o7JMAlSZJXPv4RRBV7AS7DvdvaGqI36NqkLERAJ7CGtH+ExwNgxwZJwoXrbz0tDKbJC2upzCTAIp2jnwlz2OZs5XtzWbXDPVnhih2nMatZwDPUtL6z/MNCjtfd3mEBIHfxi57Yy9FqTES9qnDaK3WtnxNvHiRjatTyHmibO4ektDAf9NeoxxuOx9c5sICGejYgPQmeGjijfqzWjOJ6hHOxV6hTmbTrqoTYs1NOH3rwxoR7N7GjWEDc7w8aB40x+eNIcHHTpmedUAx4kkcQiPOE7qBzKO0dwgsaLTw+G3q++801n+uP2e2ty11ooQF0RzPjBujsOTfwKfz942/fR1yOMDSOyyHGRCHqWTHiZBIlXVRurAw/E7ciULE6RTX0N1dBu5mMA0CXk70YCpf9xLiWIODmDjXxVvhwSz9/dM/47kes6yz3BNuOoYfNrCo3seku7xrufICPrQRsfML0q8wxrdH9VQl89WoTlqN2h5SepcLBzZ43tpRWV56pDOfBw2tguwpGzUn9hEd6t0/pTdN0elNGlM0Q8QXsas9fmn58mZGKZ3GilFTdCDBqjNhzTrlOoZPJmt3Y0kOAkRzwM+/f+o4+Zn6mTCJCz+XjjkF953JU8MSuCSUQCrKzlHkIlxBYQDfbduv+C1o7T4POSZWSV/wvZ1jneEIFSdDxFlY57pdDhfzW5BFLUICOu27a4uiEMZ42Cn0oRzHl6OewnahbX0l1OzuJ4asM2YE6DJnCjMRc9mlkJhjVmYrVIbuf2qR5uo7d/QGEU+M7HZ8bShoXUBSEteSsa68TmsIhFuky/95rWeUmhMhvfXFF2SOal79WMaEvrI4ZsykSESjBHcdG5N5j/2j2NrssQHeap0fqDLUKobxCpC2SpKv1XBRnARLCe5shjql6WFhG4kIGzSYZQX1ryjqi0f
-----BEGIN CERTIFICATE-----
MIIC5DCCAcygAwIBAgIQQxrvEU0KbdbkNserKIjFhzANBgkqhkiG9w0BAQsFADAc
MRowGAYDVQQDDBFzbnMuYW1hem9uYXdzLmNvbTAgFw0yMDAxMDEwMDAwMDBaGA85
OTk5MTIzMTIzNTk1OVowHDEaMBgGA1UEAwwRc25zLmFtYXpvbmF3cy5jb20wggEi
MA0GCSqGSIb3DQEBAQUAA4IBDwAwggEKAoIBAQCwusWkxsiCwbAmkSF3FQjVL01t
Cd8PSeE96IRiTySg6hR3vQMdmVqBuQcTcXJdCrbgWMBeyy0IL+qvDOYm9bRTozyd
Gd3DPHTQWOTnP8cuMD+h+1cVj8w+cKCEpFUAh4fF45kPMcFRBdDiGbiXA8lnEcLO
/CNBb7zfBYfCLJ85pAHIoHIrzjkOvYQpieLrAMmuH4HsDSNnfDcg8F9N2sv07Am0
NVhNjTihjcciaIvpWNwjoavCxVld06355jOQVbw4FgWEF0BKYKLc3G1Rx8OqPNAV
9h37ONujplbBvexYEoxh9VKb6SYbt9hamuzCzjv0AbJwXlROFmucyceHfC+XAgMB
AAGjIDAeMBwGA1UdEQQVMBOCEXNucy5hbWF6b25hd3MuY29tMA0GCSqGSIb3DQEB
CwUAA4IBAQAIXD6yp1qt4BmhrGc283p3t6fhDbq3H2iiZVENUipFDmaMMod2jMug
No8sdeuspIUuwiT0qNJGQ5P49Qy1BPI5O+Gyys5xEwz0eso9nVBlVjL8x3qjfWS7
uBe+W5eFJgVCFRFUN2v1qdDCKObuDo11H7VvTfUb7CVKL1LPZGIV+BfISdJ4EnQW
5WYZS69DH62yeLPsGet9Jtp3q6HCg7VUp29ssufb3kjoFnBnZMllvBsi51E3oYeA
hLYf1v0ZYOVqNEv1JJy+KtDmOxwAnSGzTRTwOEe2FIx37kOYpCrfTC54fnbYJ+Yc
pGbzZZvMOhcq3y6/+f1814noMKBhZw7s
-----END CERTIFICATE-----
'),
	('queue', 'webhooks/hooks-cd27f279-2963-4a39-80a4-954339c17bd2', '', '{"account":"webhooks","name":"hooks-cd27f279-2963-4a39-80a4-954339c17bd2","region":"us-east-1","uid":106996286090970,"generation":0,"version":0,"created_ms":1798762208614,"modified_ms":1798762208614,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"cd27f279-2963-4a39-80a4-954339c17bd2"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', 'webhooks/hooks-6f2e41d2-c72e-48bd-8eea-cde1331c9fbe', '', '{"account":"webhooks","name":"hooks-6f2e41d2-c72e-48bd-8eea-cde1331c9fbe","region":"us-east-1","uid":173999247583385,"generation":0,"version":0,"created_ms":1798762208657,"modified_ms":1798762208657,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"6f2e41d2-c72e-48bd-8eea-cde1331c9fbe"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic', '000000000000/hooks', '6f2e41d2-c72e-48bd-8eea-cde1331c9fbe', '{"format":2,"subscription":{"id":"6f2e41d2-c72e-48bd-8eea-cde1331c9fbe","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/signed","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"},"protocol":"http","token":"bc033ac0966a5431674dff8a6dd5570bac5768462f0bc19ffe1ec7c799dd194b","is_authenticated":false}}'),
	('topic', '000000000000/hooks', '7104a1cb-f03a-4c3d-bde7-8681c3b3b60e', '{"format":2,"subscription":{"id":"7104a1cb-f03a-4c3d-bde7-8681c3b3b60e","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/pending","protocol":"http","token":"65e32de4195030dde92db77e4f4934e90454d160659458a731293bfad3f83a08","is_pending":true,"is_authenticated":false}}'),
	('queue', 'webhooks/hooks-7104a1cb-f03a-4c3d-bde7-8681c3b3b60e', '', '{"account":"webhooks","name":"hooks-7104a1cb-f03a-4c3d-bde7-8681c3b3b60e","region":"us-east-1","uid":135927672691264,"generation":0,"version":0,"created_ms":1798762208740,"modified_ms":1798762208740,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"7104a1cb-f03a-4c3d-bde7-8681c3b3b60e"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('topic', '000000000000/hooks', 'e4512184-cb55-43bb-ab6d-185fee8e5372', '{"format":2,"subscription":{"id":"e4512184-cb55-43bb-ab6d-185fee8e5372","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"alerts@example.invalid","protocol":"email","is_pending":true,"is_authenticated":false}}'),
	('dropped', '000000000000/dropped', '', '1798762208858'),
	('checkpoint', 'import 7873131283202572288 file', '', '{"checkpoint":"line 7"}'),
	('queue', '000000000000/failed', '', '{"account":"000000000000","name":"failed","region":"us-east-1","uid":127988084109425,"generation":0,"version":0,"created_ms":1798762208884,"modified_ms":1798762208884,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/imported', '', '{"account":"000000000000","name":"imported","region":"us-east-1","uid":240268899023516,"generation":0,"version":1,"created_ms":1798762208845,"modified_ms":1798762208902,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:failed","receive_count_max":10},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('move task', '000000000000/failed', 'eyJ0YXNrSWQiOiI4N2VlMDljNi0zNmRmLTQyZjktYWMzYi01NzdiZDFlYjVhZjYiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9', '{"handle":"eyJ0YXNrSWQiOiI4N2VlMDljNi0zNmRmLTQyZjktYWMzYi01NzdiZDFlYjVhZjYiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9","source":{"account":"000000000000","name":"failed"},"source_arn":"arn:aws:sqs:us-east-1:000000000000:failed","source_uid":127988084109425,"target_arn":"arn:aws:sqs:us-east-1:000000000000:imported","allowed_arns":null,"rate_max":0,"status":"COMPLETED","moved":1,"to_move":1,"failure":"","started_ms":1798762208913}'),
	('account', '000000000000', '', '{"account_id":"000000000000","name":"","created_ms":1798762211555,"version":0}'),
	('user', 'alice', '', '{"name":"alice","account":"000000000000","role":"administrator","user_id":"AIDA5B3ODPICSONQNUVLB","password_hash":"$argon2id$v=19$m=65536,t=3,p=4$PJitWqA2bb/iZsCtmytmbQ$QzFgx/ueOFJ3mhM+cmYR9E/DJ136m+u3Xdj2pkxm9eA","is_enabled":true,"created_ms":1798762211549,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIAALICE', '', '{"key_id":"AKIAALICE","user":"alice","sealed":"AXzudpg6xTxQ4gv1Bdd85YJQYOH4CdDrdJnOYDIfUahhGD1HERSf34yki7EzDZjLdnYJMVIIHJ6BHCvkMA==","is_enabled":true,"created_ms":1798762213546,"version":0}'),
	('key', 'AKIADISABLED', '', '{"key_id":"AKIADISABLED","user":"alice","sealed":"AXzudpiJQUCSwU0fn4xstjmonVMvqLgH7lV8mXgnqyOvW2YslnsSDYYM/UEJSXNAw4pc0fBGU4V3InVAFg==","is_enabled":false,"created_ms":1798762215704,"version":1}'),
	('user', 'shop', '', '{"name":"shop","account":"000000000000","role":"read_only","user_id":"AIDAXMSNREMPIJEJN3ILU","password_hash":"","is_enabled":true,"created_ms":1798762219157,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIASHOP', '', '{"key_id":"AKIASHOP","user":"shop","sealed":"AXzudphNfP6P5xzJomUI/ANCNxsd1C7XtNI3qXk8c9c0ndg9VPC9j8LMPfzGL7JwIC1Gc/Op6tLoiREK30v3Bw==","is_enabled":true,"created_ms":1798762219157,"version":0}'),
	('declarations', 'users_file', '', '{"users":{"shop":{"file_ms":1798762209054,"account":"","role":"read_only"}},"keys":{"AKIASHOP":{"file_ms":1798762209054,"user":"shop","sealed":"AXzudphNfP6P5xzJomUI/ANCNxsd1C7XtNI3qXk8c9c0ndg9VPC9j8LMPfzGL7JwIC1Gc/Op6tLoiREK30v3Bw=="}}}'),
	('checkpoint', 'runs', '', '[{"id":"node-1 1798762219143","node":"node-1","began_ms":1798762219143,"ended_ms":1798762221767,"noted_ms":1798762221767,"is_stopped":true,"term":2}]'),
	('queue', '000000000000/declared', '', '{"account":"000000000000","name":"declared","region":"us-east-1","uid":157885944837930,"generation":0,"version":0,"created_ms":1798762219181,"modified_ms":1798762219181,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":45000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"source":"file"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/jobs-dead', '', '{"account":"000000000000","name":"jobs-dead","region":"us-east-1","uid":29295101726639,"generation":0,"version":0,"created_ms":1798762220341,"modified_ms":1798762220341,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/jobs', '', '{"account":"000000000000","name":"jobs","region":"us-east-1","uid":253740647697005,"generation":1,"version":1,"created_ms":1798762220352,"modified_ms":1798762220352,"purged_ms":1798762220369,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","receive_count_max":1},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/orders', '', '{"account":"000000000000","name":"orders","region":"us-east-1","uid":191357245767607,"generation":0,"version":1,"created_ms":1798762221420,"modified_ms":1798762221431,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":4096,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"team":"shop","größe":"groß"},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('queue', '000000000000/payments.fifo', '', '{"account":"000000000000","name":"payments.fifo","region":"us-east-1","uid":196183348196382,"generation":0,"version":0,"created_ms":1798762221479,"modified_ms":1798762221479,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"shard":0}'),
	('key usage', 'AKIAALICE', '', '1798762221761');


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


