-- The log of recent sends, by which retries are recognized: cqs/store/recent_sends.py. Older versions ignore it.

CREATE TABLE IF NOT EXISTS sends (
    place bigint PRIMARY KEY,      -- how many bytes had been written to the log with this row
    at_ms bigint NOT NULL,
    records bytea NOT NULL
) WITH (
    autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 10000, autovacuum_vacuum_cost_delay = 0,
    vacuum_truncate = false, toast_tuple_target = 8160,
    toast.autovacuum_vacuum_cost_delay = 0, toast.vacuum_truncate = false
);
ALTER TABLE sends ALTER records SET STORAGE EXTERNAL;

-- A group commit with its rows of the log.
CREATE OR REPLACE FUNCTION write_sends(
    p_token bigint,
    p_ids bigint[], p_queues bigint[], p_tails bigint[], p_sequences bigint[], p_sent bigint[], p_visible bigint[],
    p_groups bytea[], p_checksums bigint[], p_metas bytea[], p_bodies bytea[], p_sequence bigint,
    p_claims bigint[], p_claim_texts bytea[], p_leases bigint[], p_deletes bigint[],
    p_places bigint[], p_times bigint[], p_records bytea[]
) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s' SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM write_messages(
        p_token, p_ids, p_queues, p_tails, p_sequences, p_sent, p_visible, p_groups, p_checksums, p_metas, p_bodies,
        p_sequence, p_claims, p_claim_texts, p_leases, p_deletes
    );
    INSERT INTO sends SELECT unnest(p_places), unnest(p_times), unnest(p_records) ON CONFLICT DO NOTHING;
END $$;

CREATE OR REPLACE FUNCTION read_send_bounds() RETURNS TABLE (o_first bigint, o_last bigint) LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET enable_indexscan = on SET jit = off AS $$
BEGIN
    RETURN QUERY
    SELECT (SELECT place FROM sends ORDER BY place LIMIT 1), (SELECT place FROM sends ORDER BY place DESC LIMIT 1);
END $$;

CREATE OR REPLACE FUNCTION read_sends(p_start bigint, p_end bigint) RETURNS bytea LANGUAGE plpgsql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_indexscan = on SET jit = off AS $$
BEGIN
    RETURN (SELECT coalesce(string_agg(records, ''), '') FROM sends WHERE place > p_start AND place <= p_end);
END $$;

-- Deletes the next rows that lie up to that place, or before that time. Returns whether there were any.
CREATE OR REPLACE FUNCTION prune_sends(p_token bigint, p_place bigint, p_before_ms bigint)
RETURNS boolean LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s'
SET enable_seqscan = off SET enable_sort = off SET enable_indexscan = on SET jit = off AS $$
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

CREATE OR REPLACE FUNCTION measure_tables() RETURNS bigint LANGUAGE sql STABLE
SET search_path FROM CURRENT SET lock_timeout = '3s' AS $$
    SELECT pg_total_relation_size('messages') + pg_total_relation_size('claims') + pg_total_relation_size('records')
        + pg_total_relation_size('sends')
$$;

-- Makes the writes of a takeover and of a term, and undoes them. No queue has the storage id 0.
CREATE OR REPLACE FUNCTION rehearse(p_unused_token bigint) RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '3s' SET exit_on_error = off AS $$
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

-- Whoever may use the table `messages` and its function may use the new ones. The servers may have another user than
-- the one who migrates, and even older servers now call them through `rehearse`.
DO $$
DECLARE
    one record;
BEGIN
    FOR one IN
        SELECT grantee, privilege_type, 'TABLE sends' AS objects
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE oid = 'messages'::regclass
        UNION ALL
        SELECT grantee, privilege_type, 'FUNCTION write_sends, read_send_bounds, read_sends, prune_sends'
        FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = 'write_messages'::regproc
    LOOP
        EXECUTE format(
            'GRANT %s ON %s TO %s', one.privilege_type, one.objects,
            CASE one.grantee WHEN 0 THEN 'PUBLIC' ELSE one.grantee::regrole::text END
        );
    END LOOP;
END $$;
