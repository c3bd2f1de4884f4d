BEGIN TRANSACTION;
CREATE TABLE cqs_completed (
	id TEXT NOT NULL, 
	at_ms BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
CREATE TABLE cqs_outbox (
	id TEXT NOT NULL, 
	pool TEXT NOT NULL, 
	job TEXT NOT NULL, 
	since_ms BIGINT NOT NULL, 
	next_ms BIGINT NOT NULL, 
	attempts INTEGER NOT NULL, 
	error TEXT NOT NULL, 
	PRIMARY KEY (id)
);
CREATE TABLE cqs_results (
	id TEXT NOT NULL, 
	task TEXT NOT NULL, 
	zone TEXT NOT NULL, 
	arguments TEXT NOT NULL, 
	status TEXT NOT NULL, 
	attempt INTEGER NOT NULL, 
	worker TEXT NOT NULL, 
	value TEXT, 
	errors TEXT NOT NULL, 
	enqueued_ms BIGINT NOT NULL, 
	started_ms BIGINT, 
	attempted_ms BIGINT, 
	finished_ms BIGINT, 
	"key" TEXT, 
	received_ms BIGINT NOT NULL, 
	expires_ms BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
INSERT INTO "cqs_results" VALUES('68b3a53c-8400-8000-8001-cc98da884c87','note','acme/17','{"text":"thé"}','succeeded',1,'web-1:17','["thé"]','',1798762197527,1798762197658,1798762197658,1798762199626,NULL,1798762197656,4952362199626);
INSERT INTO "cqs_results" VALUES('68b3a53c-8e80-8000-8001-cc98da884c87','note','acme/17','{"text":"failed"}','failed',1,'web-1:17',NULL,'{"reason":"PermanentError: grün","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 98, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 136, in _call\n    raise error\n  File \"threads.py\", line 87, in _call\n    context.run(function)\n  File \"runner.py\", line 135, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 143, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 164, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 92, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\ncqs.consumer.job.PermanentError: grün\n","exception":"cqs.consumer.job.PermanentError"}
',1798762197568,1798762197662,1798762197662,1798762198732,NULL,1798762197656,4952362198732);
INSERT INTO "cqs_results" VALUES('68b3a53c-9380-8000-8001-cc98da884c87','note','acme/17','{"text":"retried"}','waiting',1,'web-1:17',NULL,'{"reason":"KeyError: ''grün''","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 98, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 136, in _call\n    raise error\n  File \"threads.py\", line 87, in _call\n    context.run(function)\n  File \"runner.py\", line 135, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 143, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 164, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 92, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\nKeyError: ''grün''\n","exception":"builtins.KeyError"}
',1798762197586,1798762197664,1798762197664,NULL,NULL,1798762197656,4953571799625);
INSERT INTO "cqs_results" VALUES('68b3a53e-a800-8000-8001-cc98da884c87','note','','{"text":"waiting"}','waiting',0,'',NULL,'',1798762199721,NULL,NULL,NULL,'e12b78b8d7976e3825339047d62f27cc',0,4953575399721);
INSERT INTO "cqs_results" VALUES('68b3a53e-af00-8000-8001-cc98da884c87','note','','{"text":"cancelled"}','cancelled',0,'',NULL,'',1798762199749,NULL,NULL,1798762199766,'2024808c580ddec634f829c46eb8a175',0,4952362199766);
CREATE INDEX cqs_outbox_next ON cqs_outbox (pool, next_ms);
CREATE INDEX cqs_outbox_since ON cqs_outbox (since_ms);
CREATE INDEX cqs_completed_at ON cqs_completed (at_ms);
CREATE INDEX cqs_results_key ON cqs_results ("key");
CREATE INDEX cqs_results_expires ON cqs_results (expires_ms);
COMMIT;
