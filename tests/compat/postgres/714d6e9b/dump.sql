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
	(265, 1798867737896, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737896,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"created, VisibilityTimeout=3600, tag cqs:pool=true, tag cqs:zone-concurrency=50"}'),
	(475, 1798867737907, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737907,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant busy: concurrency=1"}'),
	(706, 1798867737911, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737911,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant paused: weight=3, rate=7, is_paused=True"}'),
	(917, 1798867737916, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737916,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant retry: concurrency=1"}'),
	(1134, 1798867737919, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737919,"action":"SetTenant","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"tenant without-messages: weight=2"}'),
	(1349, 1798867737961, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867737961,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"created, tag cqs:shards=4"}'),
	(1562, 1798867738062, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738062,"action":"TagQueue","target":"arn:aws:sqs:us-east-1:000000000000:draining","detail":"tag cqs:shards=1-2 (was 4)"}'),
	(1900, 1798867738065, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738065,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:groups.fifo","detail":"created, FifoQueue=true, ContentBasedDeduplication=true, DeduplicationScope=messageGroup, FifoThroughputLimit=perMessageGroupId, tag cqs:shards=3"}'),
	(2118, 1798867738081, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738081,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:once","detail":"created, tag cqs:delivery=single"}'),
	(2367, 1798867738087, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738087,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(2640, 1798867738090, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738090,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:refused.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:late.fifo: subscribed, RawMessageDelivery=true"}'),
	(3056, 1798867738105, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738105,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:all","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}"}'),
	(3472, 1798867738110, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738110,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:red","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}"}'),
	(3892, 1798867738114, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738114,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:large","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}"}'),
	(4310, 1798867738118, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738118,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dead","detail":"created, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}"}'),
	(4760, 1798867738121, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738121,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","detail":"created, FifoQueue=true, Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}"}'),
	(4975, 1798867738124, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738124,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"created, DisplayName=Events"}'),
	(5224, 1798867738128, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738128,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"created, FifoTopic=true, ContentBasedDeduplication=true"}'),
	(5428, 1798867738131, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738131,"action":"TagResource","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"tag team=größe"}'),
	(5664, 1798867738134, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738134,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:all: subscribed"}'),
	(5963, 1798867738139, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738139,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:red: subscribed, FilterPolicy={\"colour\": [\"red\"]}, RawMessageDelivery=true"}'),
	(6311, 1798867738142, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738142,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:large: subscribed, FilterPolicyScope=MessageBody, FilterPolicy={\"size\": [{\"numeric\": [\">\", 5]}]}, RawMessageDelivery=true"}'),
	(6659, 1798867738145, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738145,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:events","detail":"arn:aws:sqs:us-east-1:000000000000:gone: subscribed, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}, RawMessageDelivery=true"}'),
	(6935, 1798867738148, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738148,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:ordered.fifo","detail":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo: subscribed, RawMessageDelivery=true"}'),
	(7129, 1798867738253, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738253,"action":"CreateTopic","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"created"}'),
	(8105, 1798867738340, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738340,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 8dd93d50-b855-45ef-bf74-df8a8a597175: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"}'),
	(8829, 1798867738403, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738403,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"email 8b2f29fc-a0ca-4f4f-9105-2055f5374544: subscribed"}'),
	(9925, 1798867738486, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738486,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:failed\", \"maxReceiveCount\": \"10\"}"}'),
	(10172, 1798867738490, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738490,"action":"StartMessageMoveTask","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"all to arn:aws:sqs:us-east-1:000000000000:imported"}'),
	(7506, 1798867738325, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738325,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 3ec91609-cb44-4297-bd3d-e2468f868083: subscribed, DeliveryPolicy={\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}, RawMessageDelivery=true"}'),
	(8352, 1798867738346, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738346,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 8dd93d50-b855-45ef-bf74-df8a8a597175: confirmed"}'),
	(9025, 1798867738461, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738461,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"created"}'),
	(7753, 1798867738335, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738335,"action":"ConfirmSubscription","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 3ec91609-cb44-4297-bd3d-e2468f868083: confirmed"}'),
	(8590, 1798867738399, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738399,"action":"Subscribe","target":"arn:aws:sns:us-east-1:000000000000:hooks","detail":"http 19b9815e-b2ee-487c-b6cb-52b989246542: subscribed"}'),
	(9222, 1798867738465, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738465,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:imported","detail":"created"}'),
	(9418, 1798867738470, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738470,"action":"DeleteQueue","target":"arn:aws:sqs:us-east-1:000000000000:dropped","detail":"deleted"}'),
	(9613, 1798867738478, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1798867738478,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:failed","detail":"created"}'),
	(10360, 1798867739710, '{"who":"root","account":"000000000000","via":"command","at_ms":1798867739710,"action":"AddUser","target":"alice","detail":"created, account=000000000000, role=administrator, new password"}'),
	(10506, 1798867740878, '{"who":"root","account":"000000000000","via":"command","at_ms":1798867740878,"action":"AddKey","target":"alice","detail":"key AKIAALICE: created"}'),
	(10655, 1798867741938, '{"who":"root","account":"000000000000","via":"command","at_ms":1798867741938,"action":"AddKey","target":"alice","detail":"key AKIADISABLED: created"}'),
	(10812, 1798867743097, '{"who":"root","account":"000000000000","via":"command","at_ms":1798867743097,"action":"SetKeyEnabled","target":"alice","detail":"key AKIADISABLED: disabled"}'),
	(10997, 1798867744996, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798867744996,"action":"ApplyUsersFile","target":"shop","detail":"created, account=000000000000, role=read_only"}'),
	(11158, 1798867744996, '{"who":"users file","account":"000000000000","via":"users_file","at_ms":1798867744996,"action":"ApplyUsersFile","target":"shop","detail":"key AKIASHOP: created"}'),
	(11379, 1798867745014, '{"who":"configuration","account":"000000000000","via":"config","at_ms":1798867745014,"action":"ApplyConfig","target":"arn:aws:sqs:us-east-1:000000000000:declared","detail":"created, VisibilityTimeout=45, tag source=file"}'),
	(11504, 1798867746387, '{"who":"alice","address":"127.0.0.1","via":"console","at_ms":1798867746387,"action":"LogIn","error":"wrong user or password"}'),
	(11742, 1798867746405, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867746405,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","detail":"created"}'),
	(12094, 1798867746411, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867746411,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"created, RedrivePolicy={\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:jobs-dead\", \"maxReceiveCount\": \"1\"}"}'),
	(12325, 1798867746418, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867746418,"action":"PurgeQueue","target":"arn:aws:sqs:us-east-1:000000000000:jobs","detail":"purged"}'),
	(12675, 1798867747434, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867747434,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"created, MaximumMessageSize=4096, MessageRetentionPeriod=1209600, VisibilityTimeout=3600, tag team=shop, tag größe=groß"}'),
	(13102, 1798867747440, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867747440,"action":"SetQueueAttributes","target":"arn:aws:sqs:us-east-1:000000000000:orders","detail":"Policy={\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}"}'),
	(13416, 1798867747461, '{"who":"alice","role":"administrator","account":"000000000000","address":"127.0.0.1","key_id":"AKIAALICE","via":"api","at_ms":1798867747461,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:payments.fifo","detail":"created, FifoQueue=true, VisibilityTimeout=3600, ContentBasedDeduplication=true"}');


INSERT INTO cqs.claims (id, tail, queue, sequence, expires_ms, scope, dedup_id) VALUES
	(1886249537311342592, 305332713240974, 5736259885687242752, 1886249537312391168, 1798868038068, '\x67726f75702d30', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537314488320, 305332713240974, 35902476025626624, 1886249537314488320, 1798868038070, '\x67726f75702d31', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537315536896, 305332713240974, 2213245258494083072, 1886249537315536896, 1798868038071, '\x67726f75702d32', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537317634048, 305332713240974, 2213245258494083072, 1886249537317634048, 1798868038073, '\x67726f75702d33', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537318682624, 305332713240974, 2213245258494083072, 1886249537318682624, 1798868038074, '\x67726f75702d34', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537320779776, 305332713240974, 35902476025626624, 1886249537320779776, 1798868038076, '\x67726f75702d35', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537321828352, 305332713240974, 5736259885687242752, 1886249537321828352, 1798868038077, '\x67726f75702d36', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537323925504, 305332713240974, 35902476025626624, 1886249537323925504, 1798868038079, '\x67726f75702d37', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537338605568, 305332713240974, 3817393638625148928, 1886249537338605568, 1798868038093, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537342799872, 305332713240974, 3817393638625148928, 1886249537342799872, 1798868038097, '\x', '\x34626635313232663334343535346335336264653265626238636432623765336431363030616436333163333835613564376363653233633737383534353961'),
	(1886249537345945600, 305332713240974, 3817393638625148928, 1886249537345945600, 1798868038100, '\x', '\x66653236333036346261303265616561633438326161663133303935353337373962646237386533383563623133373436353464653239336531393164373835'),
	(1886249537501134849, 305332713240974, 1433779173459034112, 1886249537502183424, 1798868038249, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249537501134848, 305332713240974, 7712591250576539648, 1886249537501134848, 1798868038248, '\x', '\x61373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865'),
	(1886249547165859840, 739684359932236, 1528437170914164736, 1886249547165859840, 1798868047465, '\x', '\x6131'),
	(1886249547167956992, 739684359932236, 1528437170914164736, 1886249547167956992, 1798868047467, '\x', '\x6132'),
	(1886249547169005568, 739684359932236, 1528437170914164736, 1886249547169005568, 1798868047468, '\x', '\x6133'),
	(1886249547175297024, 739684359932236, 1528437170914164736, 1886249547175297024, 1798868047474, '\x', '\x37646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933');


INSERT INTO cqs.messages (id, queue, tail, sequence, sent_ms, visible_ms, checksum, hidden_until_ms, receive_count, first_receive_ms, receive_number, grp, meta, body) VALUES
	(1886249537160347648, 1279038198838951936, 305332713240974, 0, NULL, 0, 3179758294, 1798871337929, 1, 0, 905342721732609, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265717565756564'),
	(1886249537233747968, 22933286502498304, 305332713240974, 0, NULL, 0, 4087571871, 1798871338014, 1, 1798867737999, 905342721916936, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203133'),
	(1886249537168736256, 1279038198838951936, 305332713240974, 0, NULL, 0, 2704566914, 1798871337935, 1, 1798867737932, 905342721732610, '\x627573792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874'),
	(1886249537175027712, 1279038198838951936, 305332713240974, 0, NULL, 0, 1014207614, NULL, NULL, NULL, NULL, '\x627573792f62', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x626568696e6420746865206f6e6520696e20666c69676874'),
	(1886249537177124864, 1279038198838951936, 305332713240974, 4, NULL, 0, 1374310702, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40139', '\x7072696f726974792039'),
	(1886249537179222016, 1279038198838951936, 305332713240974, 0, NULL, 0, 1056900741, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40135', '\x7072696f726974792035'),
	(1886249537181319168, 1279038198838951936, 305332713240974, 5, NULL, 0, 1201727004, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c40130', '\x7072696f726974792030'),
	(1886249537182367744, 1279038198838951936, 305332713240974, 2410776203806042600, NULL, 0, 1073628608, NULL, NULL, NULL, NULL, '\x6269672f62', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739183a46e616d65a76371732e6b6579a9646174615f74797065a6537472696e67a576616c7565c405646f632d34', '\x6b65796564'),
	(1886249537184464896, 1279038198838951936, 305332713240974, 5, NULL, 1799126937945, 619248714, NULL, NULL, NULL, NULL, '\x6269672f61', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042aa617474726962757465739283a46e616d65ac6371732e7072696f72697479a9646174615f74797065a64e756d626572a576616c7565c4013083a46e616d65ae6371732e64656c697665722d6174a9646174615f74797065a64e756d626572a576616c7565c40d31373939313236393337393435', '\x666172'),
	(1886249537186562048, 1279038198838951936, 305332713240974, 0, NULL, 0, 75333575, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x74616b657320746865206672656520736c6f74'),
	(1886249537188659200, 1279038198838951936, 305332713240974, 0, NULL, 0, 1132038907, NULL, NULL, NULL, NULL, '\x72657472792f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x66696e6473206e6f20736c6f74'),
	(1886249537189707776, 1279038198838951936, 305332713240974, 0, NULL, 0, 444899507, NULL, NULL, NULL, NULL, '\x7061757365642f61', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x706175736564'),
	(1886249537191804928, 1279038198838951936, 305332713240974, 0, NULL, 0, 4263513785, NULL, NULL, NULL, NULL, '\x736d616c6c', '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x736d616c6c'),
	(1886249537193902080, 1279038198838951936, 305332713240974, 0, NULL, 0, 922590430, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6c6f63616c'),
	(1886249537204387840, 5723290696164114432, 305332713240974, 0, NULL, 0, 3596695240, 1798871338003, 1, 1798867737998, 905342721904641, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742030'),
	(1886249537206484992, 22933286502498304, 305332713240974, 0, NULL, 0, 336542311, 1798871338005, 1, 1798867737999, 905342721916929, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742031'),
	(1886249537211727872, 22933286502498304, 305332713240974, 0, NULL, 0, 1264568398, 1798871338006, 1, 1798867737999, 905342721916930, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742033'),
	(1886249537213825024, 22933286502498304, 305332713240974, 0, NULL, 0, 3653029980, 1798871338007, 1, 1798867737999, 905342721916931, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742034'),
	(1886249537218019328, 22933286502498304, 305332713240974, 0, NULL, 0, 480484566, 1798871338008, 1, 1798867737999, 905342721916932, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742036'),
	(1886249537223262208, 22933286502498304, 305332713240974, 0, NULL, 0, 166719307, 1798871338010, 1, 1798867737999, 905342721916933, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742038'),
	(1886249537227456512, 22933286502498304, 305332713240974, 0, NULL, 0, 1257973805, 1798871338011, 1, 1798867737999, 905342721916934, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203130'),
	(1886249537229553664, 22933286502498304, 305332713240974, 0, NULL, 0, 573772611, 1798871338012, 1, 1798867737999, 905342721916935, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203131'),
	(1886249537235845120, 22933286502498304, 305332713240974, 0, NULL, 0, 3517838507, 1798871338015, 1, 1798867737999, 905342721916937, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203134'),
	(1886249537209630720, 2200276068970954752, 305332713240974, 0, NULL, 0, 1208139082, 1798871338016, 1, 1798867738000, 905342721925121, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742032'),
	(1886249537215922176, 2200276068970954752, 305332713240974, 0, NULL, 0, 3909063580, 1798871338018, 1, 1798867738000, 905342721925122, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742035'),
	(1886249537231650816, 2200276068970954752, 305332713240974, 0, NULL, 0, 116057531, 1798871338019, 1, 1798867738000, 905342721925123, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203132'),
	(1886249537220116480, 7900633478632570880, 305332713240974, 0, NULL, 0, 3227378497, 1798871338020, 1, 1798867738002, 905342721966081, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742037'),
	(1886249537225359360, 7900633478632570880, 305332713240974, 0, NULL, 0, 2546647075, 1798871338021, 1, 1798867738002, 905342721966082, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c696768742039'),
	(1886249537237942272, 7900633478632570880, 305332713240974, 0, NULL, 0, 3506834916, 1798871338023, 1, 1798867738002, 905342721966083, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x696e20666c69676874203135'),
	(1886249537267302400, 5723290696164114432, 305332713240974, 0, NULL, 0, 3347942209, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792030'),
	(1886249537269399552, 2200276068970954752, 305332713240974, 0, NULL, 0, 863270089, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792031'),
	(1886249537271496704, 7900633478632570880, 305332713240974, 0, NULL, 0, 4049932907, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792032'),
	(1886249537273593856, 22933286502498304, 305332713240974, 0, NULL, 0, 3525377366, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792033'),
	(1886249537276739584, 5723290696164114432, 305332713240974, 0, NULL, 0, 67692621, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792034'),
	(1886249537278836736, 7900633478632570880, 305332713240974, 0, NULL, 0, 2448898949, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792035'),
	(1886249537280933888, 7900633478632570880, 305332713240974, 0, NULL, 0, 853569895, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792036'),
	(1886249537283031040, 5723290696164114432, 305332713240974, 0, NULL, 0, 1332203471, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792037'),
	(1886249537286176768, 22933286502498304, 305332713240974, 0, NULL, 0, 978308847, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792038'),
	(1886249537288273920, 2200276068970954752, 305332713240974, 0, NULL, 0, 2014055826, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x72656164792039'),
	(1886249537290371072, 7900633478632570880, 305332713240974, 0, NULL, 0, 4200178839, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203130'),
	(1886249537292468224, 5723290696164114432, 305332713240974, 0, NULL, 0, 1071356592, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203131'),
	(1886249537294565376, 2200276068970954752, 305332713240974, 0, NULL, 0, 1549666470, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203132'),
	(1886249537297711104, 5723290696164114432, 305332713240974, 0, NULL, 0, 2687980341, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203133'),
	(1886249537299808256, 5723290696164114432, 305332713240974, 0, NULL, 0, 3717633988, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203134'),
	(1886249537302953984, 22933286502498304, 305332713240974, 0, NULL, 0, 370324308, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x7265616479203135'),
	(1886249537311342592, 5736259885687242752, 305332713240974, 1886249537312391168, NULL, 0, 335470373, NULL, NULL, NULL, NULL, '\x67726f75702d30', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537314488320, 35902476025626624, 305332713240974, 1886249537314488320, NULL, 0, 4024758104, NULL, NULL, NULL, NULL, '\x67726f75702d31', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537315536896, 2213245258494083072, 305332713240974, 1886249537315536896, NULL, 0, 2323276409, NULL, NULL, NULL, NULL, '\x67726f75702d32', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537317634048, 2213245258494083072, 305332713240974, 1886249537317634048, NULL, 0, 2769392046, NULL, NULL, NULL, NULL, '\x67726f75702d33', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537318682624, 2213245258494083072, 305332713240974, 1886249537318682624, NULL, 0, 4209320858, NULL, NULL, NULL, NULL, '\x67726f75702d34', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537320779776, 35902476025626624, 305332713240974, 1886249537320779776, NULL, 0, 2793084692, NULL, NULL, NULL, NULL, '\x67726f75702d35', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537321828352, 5736259885687242752, 305332713240974, 1886249537321828352, NULL, 0, 693627375, NULL, NULL, NULL, NULL, '\x67726f75702d36', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537323925504, 35902476025626624, 305332713240974, 1886249537323925504, NULL, 0, 2766480809, NULL, NULL, NULL, NULL, '\x67726f75702d37', '\x82a973656e6465725f6964b541494441363659524b435055325a32344852435042a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537328119808, 4794467337546596352, 305332713240974, 0, NULL, 0, 2446116546, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6f6e6365'),
	(1886249537339654144, 3852712236813746176, 305332713240974, 0, NULL, 0, 3724268226, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6669727374'),
	(1886249537342799873, 3852712236813746176, 305332713240974, 0, NULL, 0, 1150801750, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x01'),
	(1886249537346994176, 3852712236813746176, 305332713240974, 0, NULL, 0, 2555566986, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739283a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c40372656483a46e616d65ae4157532e6371732e726561736f6ea9646174615f74797065a6537472696e67a576616c7565c4235468652073706563696669656420717565756520646f6573206e6f742065786973742e', '\x6772c3bc6e'),
	(1886249537490649088, 7382707508529561600, 305332713240974, 0, NULL, 0, 3798672557, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x6265666f7265'),
	(1886249537490649089, 680685054813306880, 305332713240974, 0, NULL, 0, 3326081095, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964ac303030303030303030303030', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386235333764372d383938302d383030302d383030312d313562326366653933393865222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e7473222c0a2020224d65737361676522203a20226265666f7265222c0a20202254696d657374616d7022203a2022323032372d30312d30325430353a32383a35382e3135305a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a202255374c6971456d6b792b4a4649326c6c5a75454262727a4c66376247316247556f67786b2f355948705031362f3955786c6c7370524a6c31542b63795772483341576b52736876345a63523267646870315839504b62444b37686e344b707770786d5630664e64786f4d42674a506c4e4d472b384349546d5a6f506f5a2f467a434e7644544c4a41576a61666c2f5371595a3451347573764962314a78554b62753059754c2b774e4d2f41725a6f5033684c6945634b4a794e7570585a2f4c42554e6b30474e647536474654574376484c654f34704c5946766c4a7665386276636b2b564b37496e3243787444437144446c534d41316337564148495463565348635561675455393666504277546738533070575078436c2f625367647145717641677569575a712b70464e2b6c717333367a4e4a4854597a4f446e724c31705853796f514d41415058477151506449486d2b5069513d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32313336352f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d33313535353738316661393531346330326661303238313837386432366433342e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32313336352f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a6576656e74733a39393831613039632d396365642d343536362d613364652d313431336538613430623566220a7d'),
	(1886249537501134849, 1433779173459034112, 305332713240974, 1886249537502183424, NULL, 0, 1722870309, NULL, NULL, NULL, NULL, '\x67726f7570', '\x82a973656e6465725f6964ac303030303030303030303030a864656475705f6964d94061373933376236346238636161353866303337323162623662616366356337386362323335666562653065373062316238346364393935343134363161303865', '\x6669727374'),
	(1886249537667858432, 5697741174973530112, 305332713240974, 0, NULL, 0, 1741264141, 1798870738410, 1, 1798867738408, 905342723375106, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c4287261772036386235333764372d633934302d383030302d383030312d313562326366653933393865', '\x6772c3bc6e'),
	(1886249537667858433, 6026975226279034880, 305332713240974, 0, NULL, 0, 1422855133, 1798870738411, 1, 1798867738408, 905342723432450, NULL, '\x82a973656e6465725f6964ac303030303030303030303030aa617474726962757465739183a46e616d65af4157532e6371732e776562686f6f6ba9646174615f74797065a6537472696e67a576616c7565c42d656e76656c6f70652036386235333764372d633934302d383030302d383030312d313562326366653933393865', '\x7b0a2020225479706522203a20224e6f74696669636174696f6e222c0a2020224d657373616765496422203a202236386235333764372d633934302d383030302d383030312d313562326366653933393865222c0a202022546f70696341726e22203a202261726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b73222c0a2020224d65737361676522203a20226772c3bc6e222c0a20202254696d657374616d7022203a2022323032372d30312d30325430353a32383a35382e3430355a222c0a2020225369676e617475726556657273696f6e22203a202231222c0a2020225369676e617475726522203a20226d49574d46633757456f566f4e4b7845544748685432673265646c485330734f6d4356424e35453842302b6d674d426e6c34685063667a496b33464e6f6e4c737673354752787a7a3078685a507356794c59674a667665757a37517a74574162344d374d6a395441636a52773367474452357a3133495a6a4c6f76787649424170614f574b7754456a30312f6e4458476b4d766930714c536a76384e444c323571717a6d6c7a72704131664b684831753454454762646b797348704743396e6275366153744d3565733756684f6c4f652b53795231374c306d684958372b4b53466f777247614c395569694b786b7a48477262773045727a54496f4c66492f5a2f32356f39496a5267435a2b317764597a714871374a645a6d554c6f3542536a41632b2f5578446f4555675831736b314770716d7671506c567a624b673238332b343952497370386c4264354f3149454538574f38773d3d222c0a2020225369676e696e674365727455524c22203a2022687474703a2f2f3132372e302e302e313a32313336352f5f6177732f736e732f53696d706c654e6f74696669636174696f6e536572766963652d33313535353738316661393531346330326661303238313837386432366433342e70656d222c0a202022556e73756273637269626555524c22203a2022687474703a2f2f3132372e302e302e313a32313336352f3f416374696f6e3d556e73756273637269626526537562736372697074696f6e41726e3d61726e3a6177733a736e733a75732d656173742d313a3030303030303030303030303a686f6f6b733a38646439336435302d623835352d343565662d626637342d646638613861353937313735220a7d'),
	(1886249537738113024, 6311074347927699456, 305332713240974, 0, NULL, 0, 786382117, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x61'),
	(1886249537754890240, 6311074347927699456, 305332713240974, 0, NULL, 0, 3801010727, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441363659524b435055325a32344852435042', '\x6d6f766564'),
	(1886249546045980672, 648265748128694272, 739684359932236, 0, NULL, 0, 393327887, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544a', '\x696e2061206465636c61726564207175657565'),
	(1886249546078486528, 481976939024187392, 739684359932236, 0, 1798867746421, 0, 3809331727, NULL, NULL, NULL, NULL, NULL, '\x87a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544aaa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a86d6f7665645f6964d92436386235333764662d396434302d383030302d383030322d613062643266383530393463aa736f757263655f61726ed92761726e3a6177733a7371733a75732d656173742d313a3030303030303030303030303a6a6f6273b06561726c6965725f726563656976657301b06561726c6965725f66697273745f6d73cf000001a2d4df7e77', '\x64656164206c6574746572'),
	(1886249547154325504, 7731632208183296000, 739684359932236, 0, NULL, 0, 3898563375, NULL, NULL, NULL, NULL, NULL, '\x83a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544aaa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933', '\x72656164793a203cc5be6c75c5a56f75c48d6bc3bd3e20f09f8db50a'),
	(1886249547157471232, 7731632208183296000, 739684359932236, 0, NULL, 0, 4107128177, NULL, NULL, NULL, NULL, '\x74656e616e74', '\x81a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544a', '\x6f6620612074656e616e74'),
	(1886249547159568384, 7731632208183296000, 739684359932236, 0, 1798867747458, 1798868647458, 3906849932, NULL, NULL, NULL, NULL, NULL, '\x81a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544a', '\x64656c61796564'),
	(1886249547151179776, 7731632208183296000, 739684359932236, 0, NULL, 0, 2846374093, 1798871347453, 1, 1798867747453, 905342760730626, NULL, '\x81a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544a', '\x696e20666c69676874'),
	(1886249547169005568, 1528437170914164736, 739684359932236, 1886249547169005568, NULL, 0, 599435529, NULL, NULL, NULL, NULL, '\x61', '\x82a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544aa864656475705f6964a26133', '\x6133'),
	(1886249547167956992, 1528437170914164736, 739684359932236, 1886249547167956992, NULL, 0, 2818130711, 1798871347472, 1, 1798867747472, 905342760816642, '\x61', '\x82a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544aa864656475705f6964a26132', '\x6132'),
	(1886249547175297024, 1528437170914164736, 739684359932236, 1886249547175297024, NULL, 0, 2726919462, NULL, NULL, NULL, NULL, '\x62', '\x84a973656e6465725f6964b541494441564d4c555848414d5147364b4c4253544aaa617474726962757465739383a46e616d65a6636f6c6f7572a9646174615f74797065a6537472696e67a576616c7565c4056772c3bc6e83a46e616d65a57072696365a9646174615f74797065ab4e756d6265722e6575726fa576616c7565c40431322e3583a46e616d65a47365616ca9646174615f74797065a642696e617279a576616c7565c4040001feffac74726163655f686561646572d928526f6f743d312d35373539653938382d626438363265336665316265343661393934323732373933a864656475705f6964d94037646339366637373663383432336535376132373835343839613366396334336662366537353638373664366164396139636163346161346537326563313933', '\x6231');


INSERT INTO cqs.owner (token, server, takeovers, table_id) VALUES
	(0, 0, 2, 16389);


INSERT INTO cqs.records (kind, key, part, value) VALUES
	('meta', 'secret', '', '34fceeb48e71ec9786690a0e046871bf9717235ada32a969e45636dca64d6500'),
	('meta', 'change log', '', ''),
	('queue', '000000000000/large', '', '{"account":"000000000000","name":"large","region":"us-east-1","uid":62955968225325,"generation":0,"version":0,"created_ms":1798867738113,"modified_ms":1798867738113,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:large\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('topic version', '000000000000/refused.fifo', '', '5993099845957399010'),
	('topic', '000000000000/refused.fifo', '', '{"account":"000000000000","name":"refused.fifo","region":"us-east-1","uid":116497608600621,"version":5993099845957399010,"created_ms":1798867738086,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('queue', '000000000000/pool', '', '{"format":2,"queue":{"account":"000000000000","name":"pool","region":"us-east-1","uid":39033148157927,"generation":0,"version":4,"created_ms":1798867737895,"modified_ms":1798867737895,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:pool":"true","cqs:zone-concurrency":"50"},"pool":{"version":5,"dequeue_max":1,"zone_concurrency":50,"tenant_concurrency":0,"tenant_rate":0,"tenants":{"busy":{"concurrency":1},"paused":{"weight":3,"rate":7,"is_paused":true},"retry":{"concurrency":1},"without-messages":{"weight":2}}},"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}}'),
	('topic', '000000000000/refused.fifo', '75a9eade-efdf-45f1-9f15-7aaf8a2c377f', '{"id":"75a9eade-efdf-45f1-9f15-7aaf8a2c377f","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:late.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('identities', 'version', '', '7'),
	('queue', '000000000000/draining', '', '{"format":3,"queue":{"account":"000000000000","name":"draining","region":"us-east-1","uid":699868362503,"generation":0,"version":1,"created_ms":1798867737960,"modified_ms":1798867737960,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:shards":"1-2"},"pool":null,"layout":{"writable":2,"readable":4,"extent":4,"changed_ms":1798867738061,"relocated":{},"decisions":[]},"is_single_delivery":false,"paused_until_ms":0,"shard":0}}'),
	('queue', 'kept/refused-fifo-11eb6d86822755f6c2d38997945c4869', '', '{"account":"kept","name":"refused-fifo-11eb6d86822755f6c2d38997945c4869","region":"us-east-1","uid":117575446680107,"generation":0,"version":0,"created_ms":1798867738094,"modified_ms":1798867738094,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"refused.fifo"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/groups.fifo', '', '{"format":3,"queue":{"account":"000000000000","name":"groups.fifo","region":"us-east-1","uid":1095656616993,"generation":0,"version":0,"created_ms":1798867738065,"modified_ms":1798867738065,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"messageGroup","throughput_limit":"perMessageGroupId"},"tags":{"cqs:shards":"3"},"pool":null,"layout":{"writable":3,"readable":3,"extent":3,"changed_ms":1798867738065,"relocated":{},"decisions":[]},"is_single_delivery":false,"paused_until_ms":0,"shard":0}}'),
	('queue', '000000000000/once', '', '{"format":3,"queue":{"account":"000000000000","name":"once","region":"us-east-1","uid":146315531541339,"generation":0,"version":0,"created_ms":1798867738080,"modified_ms":1798867738080,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:delivery":"single"},"pool":null,"layout":null,"is_single_delivery":true,"paused_until_ms":0,"shard":0}}'),
	('queue', '000000000000/all', '', '{"account":"000000000000","name":"all","region":"us-east-1","uid":20772859338785,"generation":0,"version":0,"created_ms":1798867738105,"modified_ms":1798867738105,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:all\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('sealing keys', 'server', '', '{"wrapped":["AXzudpirfKZBiVH3N/MNEjiO8jt58IIisO/OhqFgVcI/OKhvDbbmGefapDxtwDfUPzRtbaiDjVZYtm0+loPAqyw="]}'),
	('queue', '000000000000/red', '', '{"account":"000000000000","name":"red","region":"us-east-1","uid":164666502787573,"generation":0,"version":0,"created_ms":1798867738108,"modified_ms":1798867738108,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:red\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('meta', 'clock', '', '1798867747029 0 0'),
	('meta', 'sequence', '', '1886249548214435840'),
	('key usage', 'AKIAALICE', '', '1798867747572'),
	('queue', '000000000000/dead', '', '{"account":"000000000000","name":"dead","region":"us-east-1","uid":225302353165575,"generation":0,"version":0,"created_ms":1798867738116,"modified_ms":1798867738116,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":43755467940034,"generation":0,"version":0,"created_ms":1798867738120,"modified_ms":1798867738120,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Allow\", \"Principal\": {\"Service\": \"sns.amazonaws.com\"}, \"Action\": \"sqs:SendMessage\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:ordered.fifo\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('topic version', '000000000000/hooks', '', '801363945533278417'),
	('topic', '000000000000/hooks', '', '{"account":"000000000000","name":"hooks","region":"us-east-1","uid":187849281003197,"version":801363945533278417,"created_ms":1798867738252,"attributes":{},"tags":{},"subscriptions":[]}'),
	('meta', 'signing key', '', 'sealed AWsHj1jsQ0H1+60bRsQ5E0t2iXbr/Gydom6VEvPeOCXEW6y0d2iW7fBOazuad5kFrl+RNplVhj+jp20XxfkuOM5y+Lro52yTMK6x+5+5BUwBQTfInTOn/Q7Wwiv4xoYew1V/h6knQUrk/rviM7lgmx/ufn2qcSoj6t/TefP4tQ/uvZJs2FCT2EowU1RJiVYJvcPJkniPWyLaWXMejBgLKN4zqfKLavG9FNRNfOloN16tiKHyq/8DaLdSrq0tQMBBzJF1Q/ommekKLs1Ya5TiN4E9E6b8SbapF5yFIyLnotpv4ft2UwFvBZwlABsXKj8fAUujBb0LmvyuS2aaS7CchdM/znZWTxZAq41A8TStIKQpQMKGrhAQPmVH04kLFea5pMNnsnA5TVL/MH5WEsbqZOenIK3No11vXJTFoQwK4uhlSgnezy77WY4OdgkliwTjgxUE51k6YVGvUXIMt3lstLBT/NqIMCSJy6keOH+eWvoHnAspU5qrEujKs6Qwno1olQ3DjL9rOUL0UXRB6BiigbnGRN0Lhm0MBfK7pnvXUMSEZIrf6SVX4tEXlxPdQ6fZTJXV7c/52zWVXLu1j9IhzkHHpB4dCJHaqxenIzVAFAZatTkn2UngS0E+Py7ePiinee2FSBFanoDXsr/5vtxMXRHsZSGVZ47yav4iKWUtHg6jJiCadNabZL7O+bdtf3O6ITUrW/N6IVyrhkWbyAJtuKopxtC0QjrDGFpru/ST2UNqHPPNWCOv9SV8XhBEvo4Knxxh1SGAO9P28qmjd/JHivAB2DcvVqwGXzdVTPbicKI2tpEFlc+Sh6RUQVvOhxZBP10X3vdez3X1fAOib81URTJUoFCFdQE4+EvtExexsFT1/QJ7tdfzTDz3oSMKF7DuRgUdTf2NOGXhztEcFzJl8VgLc9jtpOiqb4nj23onFm+o3RwVm26OoKjGI0YUj2SHdQ75FM1mR6Oenb4QSaSnZOKc0B0jn6EjwXl9B2HBOj3qPnU8/Irn4jO6zERw9BpIlz1phhnQnKPvUa45cYBkxUaIbQ1svZ7bpgBzQ4wJX+6/VE7UYqEfTSQozc/BI0sFO9aP1PVU1sq1JgNVvPnLDDXkee+G04ebQ6RdRsYt640Cd9AmMNBm1oGOTWFI1vXc05qe+v1UW8OCCeREbQAloDS9S0hwczKnLqnC2LZOK+TCeYPvx7TDhKJJ7z4tdgvmwQp2ZCoS7CR7BZUlSbIS4WyGb/AIFWATYOMbsBMRDu/Bx+WYz8gruBU0T54STFN/ydVIG06ixn0e5ibM0Z/xHmM55hsYYrnvCu8gfPXbmeq1VByMHEwYtMvosHC3P0bCZ1LShsQBvLCaIN860IW87eu8bp3t204Pj9JJZrxKcezN1FvePnlXBuH2bsxg4r0hwSBq4dxaBJyuFeYeSwXE0lxUxtIflRDxq6yA0s+oD7r6fxnsT5yQ0iLpsV849RRBOEp144sFcayUsuHhJR2dIGxv9RjudP+ewdCv6zVRwEkG9rpaCSrHwJBAZOGOwv3Tltfdk28qvR9b58geOfQU8NXb9w33UbKodbe3VaInHQ9GyXu0QheM/xkqRH9ENu2pjA9QOoW7IiZvE0bCD/w9zn/VAKoJkJwbQmTUiz3FYGlg6Zgoqm33Am6poUWh/SfiKkaMjEJl38iHpW384BhKRKZP0ymRdGyR2PrMFP2ISZ9jfBBZB2jkdt0Ivl+sMrq+ziw/8TLLir1kgS+IRP1VmzJph6qjW52GavQdQL6AxceOP5EPEgWuvJyWQ000GlOokcYUFhdRFLT4B71N2h7WXVJYtS46+qFCiHWg3QjWCHBwpUyGdLSpYqib4vtVujwG21LREVOJmD4VZRx/Os0VEjfBWJlrmtRfYSyRRFuKRJCCmAVb/T23BH6QyQbbRC+Pltv2nkhsYOO6lpkGfCRsyfRY8MhVcLp8pE8C5Fi4hHpIV7Zr9ZRcWpOQUkiXGTdHeD6ARNfnxvxdUlQ3FlD3jln3CZ2SwNQSw9shlHQ9vHe0cRl6k1KJAFcBQEqsrM+D3FTSJP/KfTkxJbbDwEDLiF77VqNeBDdd7LUi1oXGIe+dMG77ecg8x9x4TgBE97z8Rn6F0lBwxTcj+8v8GvewMo0ecoLIRJxTtpySNHvxhKWAfuA9GbyiOw9gTafqvZ3g6FWhEhCk6NcD5vdhWaSg3QLcTFFOUmxPMpnvWWauIsrW8Qdtxxn+6zUWpUtx3ARc5EekZ75mtTyZJFSofSPrycKvDXb8djq3KxfmhxHR4O8XYtEtNhmkUoeKr1ALJwRgfH3kjer1kufLDH3xow==
-----BEGIN CERTIFICATE-----
MIIC5TCCAc2gAwIBAgIRAPUVVrkkDyEKDaxjQxmmdGAwDQYJKoZIhvcNAQELBQAw
HDEaMBgGA1UEAwwRc25zLmFtYXpvbmF3cy5jb20wIBcNMjAwMTAxMDAwMDAwWhgP
OTk5OTEyMzEyMzU5NTlaMBwxGjAYBgNVBAMMEXNucy5hbWF6b25hd3MuY29tMIIB
IjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAoXLCtNkbLpO1/ENCr/PRoo6H
cznJBFow7cGcId7np7KzWKqiIWvDVvYnVzdXH63mAN4Nr5RN/bHY30ahXb1pBL3j
kg8cD1iZiDVigRm1mw81ryw6tqb4WUM4e0ifNizsMjzLzmDycyuV47OjVSei1jzq
zQEjBxNYs/CsLGs5NJ7jO87TBuSGgGprMn0K9oz9GY/NxXLbpp21rOXBue2WW2Tv
C1hlMLV9pIuUH7RDJtsBN2kXnUe6lsHVFGnrKfCzu0GwnmfEVjT0TfPOFobwGbeC
72k5F52S8cXEM6rqcppaVhj9gsgXrGIif+GhaOKG32aFFFYG5HC3r1EY27mUUQID
AQABoyAwHjAcBgNVHREEFTATghFzbnMuYW1hem9uYXdzLmNvbTANBgkqhkiG9w0B
AQsFAAOCAQEAd5JOy9YvmxYV1Icydh0KjNEWasy+RLhUcl5RQcNuLDDrPZTgMBdn
s3wkbdh/GjAVrdgvxdHx4zWOFCXhiAfAnpth91YVmrPGQs0bkrBr5Pk1OgxHYVAD
U6c9lpkqXUrGmapz0/IWjRB/N3hbT+vEZtNmLXfdSkZT6A+Dfk6Z0laiWOLCNDOX
Kgy+enLj25cr0xfObzE5mGn94jDhfqLrf0B36juvjIhm9CKMEizb9SI6b82UZSYT
psDOnHW5xPwYIF6c3SnBTw214yN9zgbncXam7q8PQiuT/2JHpNI5jCkiMk9l/qY8
4L1up/YpDDxj/PJQ6yl7yjY4D3ZsJBUOKg==
-----END CERTIFICATE-----
'),
	('topic', '000000000000/events', '9981a09c-9ced-4566-a3de-1413e8a40b5f', '{"id":"9981a09c-9ced-4566-a3de-1413e8a40b5f","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:all"}'),
	('topic', '000000000000/hooks', '3ec91609-cb44-4297-bd3d-e2468f868083', '{"format":2,"subscription":{"id":"3ec91609-cb44-4297-bd3d-e2468f868083","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://tea:****@127.0.45.2:18046/raw","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}","RawMessageDelivery":"true"},"protocol":"http","sealed_password":"AWsHj1huGC92xserFIzcMJEfuxUE11y7mNrb9o1Fkwf01FN+88TI","token":"3743087672fd19dc415640319756243b7fa1e5d3d6675c7b3d696295782232b5","is_authenticated":false}}'),
	('topic', '000000000000/events', 'a10d3e5e-865d-440a-9074-4ab7fbe814ef', '{"id":"a10d3e5e-865d-440a-9074-4ab7fbe814ef","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:red","attributes":{"FilterPolicy":"{\"colour\": [\"red\"]}","RawMessageDelivery":"true"}}'),
	('topic', '000000000000/events', '5206efc5-ecac-4034-b1dc-1944b1583757', '{"id":"5206efc5-ecac-4034-b1dc-1944b1583757","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:large","attributes":{"FilterPolicyScope":"MessageBody","FilterPolicy":"{\"size\": [{\"numeric\": [\">\", 5]}]}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/events', '', '1515613865090758269'),
	('topic', '000000000000/events', '', '{"account":"000000000000","name":"events","region":"us-east-1","uid":184519881688784,"version":1515613865090758269,"created_ms":1798867738123,"attributes":{"DisplayName":"Events"},"tags":{"team":"größe"},"subscriptions":[]}'),
	('topic', '000000000000/events', 'dbf4a42b-cf30-4de4-b90b-b1ad11e8d25d', '{"id":"dbf4a42b-cf30-4de4-b90b-b1ad11e8d25d","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:gone","attributes":{"RedrivePolicy":"{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\"}","RawMessageDelivery":"true"}}'),
	('topic version', '000000000000/ordered.fifo', '', '2247146983866620582'),
	('topic', '000000000000/ordered.fifo', '', '{"account":"000000000000","name":"ordered.fifo","region":"us-east-1","uid":235369606035661,"version":2247146983866620582,"created_ms":1798867738126,"attributes":{"FifoTopic":"true","ContentBasedDeduplication":"true"},"tags":{},"subscriptions":[]}'),
	('topic', '000000000000/ordered.fifo', 'f10f8c2e-a831-47cf-8f30-2250bd60a339', '{"id":"f10f8c2e-a831-47cf-8f30-2250bd60a339","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"arn:aws:sqs:us-east-1:000000000000:ordered.fifo","attributes":{"RawMessageDelivery":"true"}}'),
	('queue', 'webhooks/hooks-3ec91609-cb44-4297-bd3d-e2468f868083', '', '{"account":"webhooks","name":"hooks-3ec91609-cb44-4297-bd3d-e2468f868083","region":"us-east-1","uid":173881261443284,"generation":0,"version":0,"created_ms":1798867738323,"modified_ms":1798867738323,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"3ec91609-cb44-4297-bd3d-e2468f868083"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', 'webhooks/hooks-8dd93d50-b855-45ef-bf74-df8a8a597175', '', '{"account":"webhooks","name":"hooks-8dd93d50-b855-45ef-bf74-df8a8a597175","region":"us-east-1","uid":183928687325410,"generation":0,"version":0,"created_ms":1798867738337,"modified_ms":1798867738337,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"8dd93d50-b855-45ef-bf74-df8a8a597175"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('topic', '000000000000/hooks', '8dd93d50-b855-45ef-bf74-df8a8a597175', '{"format":2,"subscription":{"id":"8dd93d50-b855-45ef-bf74-df8a8a597175","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/signed","attributes":{"DeliveryPolicy":"{\"healthyRetryPolicy\": {\"numRetries\": 1, \"minDelayTarget\": 3000, \"maxDelayTarget\": 3000}}"},"protocol":"http","token":"34d6c04a53c8a6f927b2c332a3a1746b406e216d0437d3db4c8229a587a5d33c","is_authenticated":false}}'),
	('topic', '000000000000/hooks', '19b9815e-b2ee-487c-b6cb-52b989246542', '{"format":2,"subscription":{"id":"19b9815e-b2ee-487c-b6cb-52b989246542","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"http://127.0.45.2:18046/pending","protocol":"http","token":"0a355b256f44c400c4a4cfa0644a6dfdd03550e7f7cf876e5cf3b341e22303b9","is_pending":true,"is_authenticated":false}}'),
	('queue', 'webhooks/hooks-19b9815e-b2ee-487c-b6cb-52b989246542', '', '{"account":"webhooks","name":"hooks-19b9815e-b2ee-487c-b6cb-52b989246542","region":"us-east-1","uid":79568933351707,"generation":0,"version":0,"created_ms":1798867738398,"modified_ms":1798867738398,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"account":"000000000000","topic":"hooks","subscription":"19b9815e-b2ee-487c-b6cb-52b989246542"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('topic', '000000000000/hooks', '8b2f29fc-a0ca-4f4f-9105-2055f5374544', '{"format":2,"subscription":{"id":"8b2f29fc-a0ca-4f4f-9105-2055f5374544","owner":"000000000000","principal":"arn:aws:iam::000000000000:root","endpoint":"alerts@example.invalid","protocol":"email","is_pending":true,"is_authenticated":false}}'),
	('dropped', '000000000000/dropped', '', '1798867738469'),
	('checkpoint', 'import 6311074347927699456 file', '', '{"checkpoint":"line 7"}'),
	('queue', '000000000000/failed', '', '{"account":"000000000000","name":"failed","region":"us-east-1","uid":139856608564596,"generation":0,"version":0,"created_ms":1798867738477,"modified_ms":1798867738477,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/imported', '', '{"account":"000000000000","name":"imported","region":"us-east-1","uid":192598704465567,"generation":0,"version":1,"created_ms":1798867738464,"modified_ms":1798867738484,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:failed","receive_count_max":10},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('move task', '000000000000/failed', 'eyJ0YXNrSWQiOiJjMGEyNWQ0My1lZTQyLTQzZDYtYTJkOS1iZGYzNTM3MThlOWEiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9', '{"handle":"eyJ0YXNrSWQiOiJjMGEyNWQ0My1lZTQyLTQzZDYtYTJkOS1iZGYzNTM3MThlOWEiLCJzb3VyY2VBcm4iOiJhcm46YXdzOnNxczp1cy1lYXN0LTE6MDAwMDAwMDAwMDAwOmZhaWxlZCJ9","source":{"account":"000000000000","name":"failed"},"source_arn":"arn:aws:sqs:us-east-1:000000000000:failed","source_uid":139856608564596,"target_arn":"arn:aws:sqs:us-east-1:000000000000:imported","allowed_arns":null,"rate_max":0,"status":"COMPLETED","moved":1,"to_move":1,"failure":"","started_ms":1798867738489}'),
	('account', '000000000000', '', '{"account_id":"000000000000","name":"","created_ms":1798867739706,"version":0}'),
	('user', 'alice', '', '{"name":"alice","account":"000000000000","role":"administrator","user_id":"AIDAVMLUXHAMQG6KLBSTJ","password_hash":"$argon2id$v=19$m=65536,t=3,p=4$+8/D5vIDLOjg/w1eANsTDA$vrDCqyGNSR/z/qP0kBC2L/3AFmndcmRYbdMjYpK/Y3E","is_enabled":true,"created_ms":1798867739703,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIAALICE', '', '{"key_id":"AKIAALICE","user":"alice","sealed":"AXzudphzVkzfIx7H6UgGAyu+5iXZlAB0iOSrqlnVgm8t8O2Rc0WHEFO053+OAo6kfbg5GvUKylvEn8Gplg==","is_enabled":true,"created_ms":1798867740874,"version":0}'),
	('key', 'AKIADISABLED', '', '{"key_id":"AKIADISABLED","user":"alice","sealed":"AXzudpiLDrJE9tpqr83a6J5hdo4YpoRSb3VE0jO5o0u0uf8Y1LxOA4FjzR5iNMBNkmcPm/4/jpTqtvd3Bg==","is_enabled":false,"created_ms":1798867741935,"version":1}'),
	('user', 'shop', '', '{"name":"shop","account":"000000000000","role":"read_only","user_id":"AIDAMVZGIHCGJXYY7MDAR","password_hash":"","is_enabled":true,"created_ms":1798867744994,"version":0,"sessions":0,"ended":[],"policy":""}'),
	('key', 'AKIASHOP', '', '{"key_id":"AKIASHOP","user":"shop","sealed":"AXzudphRoD7aWZU7C391ad2OWxr94dwe/RdDAlqUXeR9qkaogRdSWgHgBO+9cRcvst2V6hBLgJlewBI5OGQujw==","is_enabled":true,"created_ms":1798867744994,"version":0}'),
	('declarations', 'users_file', '', '{"users":{"shop":{"file_ms":1798867738561,"account":"","role":"read_only"}},"keys":{"AKIASHOP":{"file_ms":1798867738561,"user":"shop","sealed":"AXzudphRoD7aWZU7C391ad2OWxr94dwe/RdDAlqUXeR9qkaogRdSWgHgBO+9cRcvst2V6hBLgJlewBI5OGQujw=="}}}'),
	('checkpoint', 'runs', '', '[{"id":"node-1 1798867744984","node":"node-1","began_ms":1798867744984,"ended_ms":1798867747574,"noted_ms":1798867747574,"is_stopped":true,"term":2}]'),
	('queue', '000000000000/declared', '', '{"account":"000000000000","name":"declared","region":"us-east-1","uid":19783500614279,"generation":0,"version":0,"created_ms":1798867745013,"modified_ms":1798867745013,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":45000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"source":"file"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/jobs-dead', '', '{"account":"000000000000","name":"jobs-dead","region":"us-east-1","uid":14708768891119,"generation":0,"version":0,"created_ms":1798867746404,"modified_ms":1798867746404,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/jobs', '', '{"account":"000000000000","name":"jobs","region":"us-east-1","uid":11139726468002,"generation":1,"version":1,"created_ms":1798867746410,"modified_ms":1798867746410,"purged_ms":1798867746416,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":{"target_arn":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","receive_count_max":1},"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/orders', '', '{"account":"000000000000","name":"orders","region":"us-east-1","uid":235950689947000,"generation":0,"version":1,"created_ms":1798867747433,"modified_ms":1798867747439,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":4096,"retention_ms":1209600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"{\"Version\": \"2012-10-17\", \"Statement\": [{\"Effect\": \"Deny\", \"Principal\": \"*\", \"Action\": \"sqs:PurgeQueue\", \"Resource\": \"arn:aws:sqs:us-east-1:000000000000:orders\"}]}","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"team":"shop","größe":"groß"},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}'),
	('queue', '000000000000/payments.fifo', '', '{"account":"000000000000","name":"payments.fifo","region":"us-east-1","uid":46644200772527,"generation":0,"version":0,"created_ms":1798867747460,"modified_ms":1798867747460,"purged_ms":0,"settings":{"is_fifo":true,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":3600000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":true,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"shard":0}');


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


