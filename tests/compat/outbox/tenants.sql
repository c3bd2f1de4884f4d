-- A row whose column `pool` also names its tenant. It follows 1.sql. Never change this file: add another.
INSERT INTO cqs_outbox VALUES
    ('018bcfe5-6800-7000-8000-000000000003', 'jobs globex',
     '{"pool":"jobs","task":"note","args":{"text":"turn"},"zone":"globex/17","id":"018bcfe5-6800-7000-8000-000000000003"}',
     1700000000000, 1700000000000, 0, '');
