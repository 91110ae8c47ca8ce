import { expect, it } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { startSigns } from '../../services/log-signs.ts';
import { nameFailedStep } from '../../services/start-steps.ts';
import { startStepNotes } from './result.ts';

const image = { writable: [], data: [], workdir: '/app' };

const recordWith = (evidence: string[], outcome = 'committed') =>
  ({
    service: 'shop',
    outcome,
    deployment: { failedSteps: { evidence }, settings: { image } },
  }) as unknown as UpdateRecord;

it.each([
  ["sed: couldn't open temporary file /app/dist/sedJl2Mzd: Read-only file system", '`image.readOnly`'],
  ["sed: can't create temp file 'dist/index.html9NO0fN': Read-only file system", '`image.readOnly`'],
  ['Starting periodic command scheduler: cronseteuid: Invalid argument', '`schedule`'],
  ['Starting periodic command scheduler: cron.', '`schedule`'],
  ['seteuid: Invalid argument', '`schedule`'],
  ["cron: can't open or create /var/run/crond.pid: Permission denied", '`schedule`'],
  ['/var/spool/cron/: mkstemp: Read-only file system', '`schedule`'],
  ['cron: unrecognized service', '`schedule`'],
  ['su: cannot set groups: Operation not permitted', 'it needs root'],
  ['nginx: [emerg] bind() to 0.0.0.0:80 failed (13: Permission denied)', '`port: 80`'],
  ['  File "/venv/lib/django/core/management/commands/migrate.py", line 356, in handle', '`releaseCommand`'],
  ['  Applying shop.0007_owner...Traceback (most recent call last):', '`releaseCommand`'],
  ['  File "/app/migrations/env.py", line 78, in run_migrations_online', '`releaseCommand`'],
  ['StandardError: An error has occurred, this and all later migrations canceled:', '`releaseCommand`'],
  [
    'A migration failed to apply. New migrations cannot be applied before the error is recovered from.',
    '`releaseCommand`',
  ],
  ['migrate found failed migrations in the target database, new migrations will not be applied.', '`releaseCommand`'],
  ['migration file "20270104_owner.js" failed', '`releaseCommand`'],
  ['Error during migration run:', '`releaseCommand`'],
  ['2027/01/04 15:48:48 failed to run migrations: pq: relation "users" does not exist', '`releaseCommand`'],
  ['  2027_01_04_000000_add_owner ......................... 12.31ms FAIL', '`releaseCommand`'],
  ['psql:schema.sql:3: ERROR:  column "owner" of relation "risks" contains null values', '`releaseCommand`'],
  ['/entrypoint.sh: line 7: envsubst: command not found', 'envsubst is not installed'],
  ['start.sh: 3: ./bin/warm-cache: not found', './bin/warm-cache is not installed'],
])('a failed start step gets one note: %s', (text, wanted) => {
  expect(text).toMatch(new RegExp(startSigns, 'i'));
  expect(nameFailedStep(text, image)).not.toBeNull();
  expect(startStepNotes(recordWith([text]))).toEqual([expect.stringContaining(wanted)]);
});

it.each([
  '10-listen-on-ipv6-by-default.sh: info: can not modify /etc/nginx/conf.d/default.conf (read-only file system?)',
  'nginx: [warn] the "user" directive makes sense only if the master process runs with super-user privileges, ignored',
  "[04-Jan-2027 15:48:48] NOTICE: [pool www] 'user' directive is ignored when FPM is not running as root",
  "chmod: changing permissions of '/var/run/postgresql': Operation not permitted",
  "chown: changing ownership of '/app/public': Read-only file system",
  "npm warn logfile could not be created: Error: EROFS: read-only file system, open '/root/.npm/_logs/debug-0.log'",
  "mkdir -p failed for path /root/.config/matplotlib: [Errno 30] Read-only file system: '/root/.config'",
  '{"level":"error","msg":"unable to autosave config","error":"open /config/caddy/autosave.json: read-only file system"}',
  'sysctl: setting key "vm.overcommit_memory": Read-only file system',
  'CRIT Supervisor is running as root.  Privileges were not dropped because no user is specified in the config file.',
  'time="2027-01-04T15:48:48Z" level=info msg="read crontab: /etc/crontab"',
  'Starting cron jobs',
  'cron: job "cleanup" scheduled',
  'touch: /tmp/a: Permission denied',
  "touch: cannot touch 'dist/a': Permission denied",
  'connect ECONNREFUSED 127.0.0.1:5432',
  '  Applying shop.0007_owner... OK',
  'Migrations: 3 applied, 0 failed',
  'No failed migrations found',
  'Migrating: 2019_08_19_000000_create_failed_jobs_table',
  'psql:schema.sql:3: NOTICE:  relation "risks" already exists, skipping',
  'psql:schema.sql:3: ERROR:  relation "risks" already exists',
  '/bin/sh: 1: git: not found',
  'error: 404: /favicon.ico: not found',
])('a harmless line is no failed step: %s', (text) => {
  expect(nameFailedStep(text, image)).toBeNull();
});

it('a failed migration gets its note beside that of another step', () => {
  const notes = startStepNotes(recordWith(['Error during migration run:', 'cron: unrecognized service']));
  expect(notes).toEqual([expect.stringContaining('`releaseCommand`'), expect.stringContaining('`schedule`')]);
});

it('each step that needs root gets a note that quotes its line', () => {
  const lines = ['su: cannot set groups: Operation not permitted', "Error: Can't drop privilege as nonroot user"];
  const notes = startStepNotes(recordWith(lines));
  expect(notes).toEqual(lines.map((text) => expect.stringContaining(`failed with "${text}": it needs root`)));
  expect(notes.join()).not.toMatch(/entrypoint/i);
});

it('as root, cron may start, and a program that refuses root is a failed step', () => {
  const asRoot = { ...image, user: { uid: 0, gid: 0, name: 'root', isSubstitute: false } };
  const refusal = 'initdb: error: cannot be run as root';
  expect(nameFailedStep('Starting periodic command scheduler: cron.', asRoot)).toBeNull();
  expect(refusal).toMatch(new RegExp(startSigns, 'i'));
  expect(nameFailedStep(refusal, asRoot)).not.toBeNull();
});

it('a reader without the lines gets the logs command, and a failed deployment gets no such note', () => {
  expect(startStepNotes(recordWith([])).join()).toContain('claudecluster logs shop');
  expect(startStepNotes(recordWith(['seteuid: Invalid argument'], 'reverted'))).toEqual([]);
});
