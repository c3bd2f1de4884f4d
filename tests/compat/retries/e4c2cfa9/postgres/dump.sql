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


CREATE FUNCTION cqs.heartbeat(p_id bigint, p_name text, p_definition text, p_token bigint) RETURNS TABLE(o_definition text, o_id bigint, o_token bigint, o_holder bigint, o_beat bigint, o_takeovers bigint, o_started timestamp with time zone, o_now timestamp with time zone)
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
        + pg_total_relation_size('sends')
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


CREATE FUNCTION cqs.prune_sends(p_token bigint, p_place bigint, p_before_ms bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_indexscan TO 'on'
    SET jit TO 'off'
    AS $$
DECLARE
    first_place bigint := (SELECT place FROM sends ORDER BY place LIMIT 1);
BEGIN
    DELETE FROM sends
    WHERE place BETWEEN first_place AND first_place + 262144 AND (place <= p_place OR at_ms < p_before_ms);
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM fence(p_token);
    RETURN true;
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


CREATE FUNCTION cqs.read_send_bounds() RETURNS TABLE(o_first bigint, o_last bigint)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_indexscan TO 'on'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN QUERY
    SELECT (SELECT place FROM sends ORDER BY place LIMIT 1), (SELECT place FROM sends ORDER BY place DESC LIMIT 1);
END $$;


CREATE FUNCTION cqs.read_sends(p_start bigint, p_end bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET enable_seqscan TO 'off'
    SET enable_indexscan TO 'on'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN (SELECT coalesce(string_agg(records, ''), '') FROM sends WHERE place > p_start AND place <= p_end);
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
        PERFORM write_sends(
            present, '{0}', '{0}', '{0}', '{0}', '{0}', '{0}', '{""}', '{0}', '{""}', '{""}', NULL,
            '{0,0,0,0,0}', '{"",""}', '{0,0,0,0,0,0,0}', '{0,0,0}', '{-1000000}', '{0}', '{""}'
        );
        PERFORM prune_sends(present, 0, 0);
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


CREATE FUNCTION cqs.write_sends(p_token bigint, p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[], p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint, p_claims bigint[], p_claim_texts bytea[], p_leases bigint[], p_deletes bigint[], p_places bigint[], p_times bigint[], p_records bytea[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'cqs', 'pg_temp'
    SET lock_timeout TO '3s'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    PERFORM write_messages(
        p_token, p_ids, p_queues, p_tails, p_sequences, p_sent, p_visible, p_groups, p_checksums, p_metas, p_bodies,
        p_sequence, p_claims, p_claim_texts, p_leases, p_deletes
    );
    INSERT INTO sends SELECT unnest(p_places), unnest(p_times), unnest(p_records) ON CONFLICT DO NOTHING;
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


CREATE TABLE cqs.sends (
    place bigint NOT NULL,
    at_ms bigint NOT NULL,
    records bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.05', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0', vacuum_truncate='false', toast_tuple_target='8160', toast.autovacuum_vacuum_cost_delay='0', toast.vacuum_truncate='false');
ALTER TABLE ONLY cqs.sends ALTER COLUMN records SET STORAGE EXTERNAL;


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
	(194, 1799089461887, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1799089461887,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:plain","detail":"created"}'),
	(408, 1799089461892, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1799089461892,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:sharded","detail":"created, tag cqs:shards=3"}'),
	(620, 1799089461895, '{"who":"anonymous","account":"000000000000","address":"127.0.0.1","via":"api","at_ms":1799089461895,"action":"CreateQueue","target":"arn:aws:sqs:us-east-1:000000000000:pool","detail":"created, tag cqs:pool=true"}');


INSERT INTO cqs.owner (token, server, takeovers, table_id) VALUES
	(0, 0, 1, 16389);


INSERT INTO cqs.records (kind, key, part, value) VALUES
	('meta', 'secret', '', 'ccf347cacde49207b99a4bae84988c6c80da16f5ce5f25cf995cce0b528ea126'),
	('meta', 'clock', '', '1799089461752 0 0'),
	('queue', '000000000000/plain', '', '{"account":"000000000000","name":"plain","region":"us-east-1","uid":252430599146612,"generation":0,"version":0,"created_ms":1799089461886,"modified_ms":1799089461886,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{},"pool":null,"layout":null,"is_single_delivery":false,"paused_until_ms":0,"untagged_until_ms":0,"shard":0}'),
	('queue', '000000000000/sharded', '', '{"format":3,"queue":{"account":"000000000000","name":"sharded","region":"us-east-1","uid":238981231642735,"generation":0,"version":0,"created_ms":1799089461891,"modified_ms":1799089461891,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:shards":"3"},"pool":null,"layout":{"writable":3,"readable":3,"extent":3,"changed_ms":1799089461891,"relocated":{},"decisions":[]},"is_single_delivery":false,"paused_until_ms":0,"untagged_until_ms":0,"shard":0}}'),
	('queue', '000000000000/pool', '', '{"format":2,"queue":{"account":"000000000000","name":"pool","region":"us-east-1","uid":44611571984680,"generation":0,"version":0,"created_ms":1799089461895,"modified_ms":1799089461895,"purged_ms":0,"settings":{"is_fifo":false,"delay_ms":0,"message_size_max":1048576,"retention_ms":345600000,"receive_wait_ms":0,"visibility_ms":30000,"policy":"","redrive":null,"redrive_allow":null,"kms_key_id":"","kms_reuse_s":300,"is_sse_managed":true,"is_content_dedup":false,"dedup_scope":"queue","throughput_limit":"perQueue"},"tags":{"cqs:pool":"true"},"pool":{"version":1,"dequeue_max":1,"zone_concurrency":0,"tenant_concurrency":0,"tenant_rate":0,"tenants":{}},"layout":null,"is_single_delivery":false,"paused_until_ms":0,"untagged_until_ms":0,"shard":0}}'),
	('meta', 'change log', '', '');


INSERT INTO cqs.schema_version (version, migrations) VALUES
	(1, 2);


INSERT INTO cqs.sends (place, at_ms, records) VALUES
	(44, 1799089461900, '\xf7f867429c0a5a00488dc05e098d535d72caca18a63a00000000010001a2e2169a8c0000000241f86e823d1f'),
	(88, 1799089461903, '\xcf18f6dc5ee3c0d6bf51a55814bcabee72caca18a63a00000000010001a2e2169a8f0000000241f86e823d1f'),
	(132, 1799089461904, '\x94ca0b73c56e9cd5a5c42fb2d05d869772caca18a63a00000000010001a2e2169a900000000241f86e823d1f'),
	(264, 1799089461906, '\xb9ccd0c29f2247269bb661a3a802050072caca18a63a00000000010001a2e2169a920000000241f86e823d1fb9ccd0c29f2247269bb661a3a802050272caca18a63a00000000010001a2e2169a920000100241f86e823d1fb9ccd0c29f2247269bb661a3a802050372caca18a63a00000000010001a2e2169a920000200241f86e823d1f'),
	(352, 1799089461907, '\x55abccf5fd0d7517b1fb2cee20afdd0072caca18a63a00000000010001a2e2169a930000000241f86e823d1f55abccf5fd0d7517b1fb2cee20afdd0172caca18a63a00000000010001a2e2169a930000100241f86e823d1f'),
	(396, 1799089461909, '\xc084ababa518cf96eb0cd64bb3e6aeb76cad13b5c43780000001010001a2e2169a950000000241f86e823d1f'),
	(440, 1799089461910, '\x2c4ad044152df36a3af1331b6d26355a6cad13b5c43780000001010001a2e2169a960000000241f86e823d1f'),
	(484, 1799089461911, '\x8579a07d50ee7392f4ae1edecddb213b6cad13b5c43780000001010001a2e2169a970000000241f86e823d1f'),
	(616, 1799089461912, '\x61aadb917306a9e173f8d1021e7361006cad13b5c43780000001010001a2e2169a980000000241f86e823d1f61aadb917306a9e173f8d1021e7361026cad13b5c43780000001010001a2e2169a980000100241f86e823d1f61aadb917306a9e173f8d1021e7361036cad13b5c43780000001010001a2e2169a980000200241f86e823d1f'),
	(704, 1799089461914, '\x4492e99aedbbb03accd96f0808ee06006cad13b5c43780000001010001a2e2169a9a0000000241f86e823d1f4492e99aedbbb03accd96f0808ee06016cad13b5c43780000001010001a2e2169a9a0000100241f86e823d1f'),
	(748, 1799089461915, '\xc3ba3e43de2a9137ca217932f46aa21714497873549400000000010001a2e2169a9b0000000241f86e823d1f'),
	(792, 1799089461916, '\xa640d0a4ac9f54145a82cd7089078cd114497873549400000000010001a2e2169a9c0000000241f86e823d1f'),
	(836, 1799089461917, '\xa46ef941add2fd0841c40b1843fddfb214497873549400000000010001a2e2169a9d0000000241f86e823d1f'),
	(968, 1799089461919, '\x6b2ae7c40b95ecd373b0a4249f9e990014497873549400000000010001a2e2169a9e0000000241f86e823d1f6b2ae7c40b95ecd373b0a4249f9e990214497873549400000000010001a2e2169a9e0000100241f86e823d1f6b2ae7c40b95ecd373b0a4249f9e990314497873549400000000010001a2e2169a9e0000200241f86e823d1f'),
	(1056, 1799089461920, '\xcdccb44520fe2b5480a0f9d05b147a0014497873549400000000010001a2e2169aa00000000241f86e823d1fcdccb44520fe2b5480a0f9d05b147a0114497873549400000000010001a2e2169aa00000100241f86e823d1f');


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


ALTER TABLE ONLY cqs.sends
    ADD CONSTRAINT sends_pkey PRIMARY KEY (place);


ALTER TABLE ONLY cqs.servers
    ADD CONSTRAINT servers_pkey PRIMARY KEY (id);


CREATE INDEX changes_by_time ON cqs.changes USING btree (at_ms, place);


CREATE UNIQUE INDEX one_owner ON cqs.owner USING btree ((true));


