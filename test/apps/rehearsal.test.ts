/** Rehearses migrations on installed hosts while a visitor writes. The tests of a host continue from each other. */
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Fleet } from '../hosts/support/fleet.ts';
import type { Host } from '../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../hosts/support/laptop.ts';
import { djangoWheels, startMirror } from '../hosts/support/mirror.ts';
import { waitFor } from '../support/wait.ts';
import { djangoShop } from './support/django.ts';
import { createAnn, writeGitea } from './support/gitea.ts';

let fleet: Fleet;
let laptop: Laptop;
let host: Host;

const states = '/var/lib/private/claudecluster-services';
const slowly = { timeoutMs: 120_000, everyMs: 200 };
const home = (path: string): string => join(laptop.home, path);
const read = (path: string): string => readFileSync(home(path), 'utf8');
const curl = (): string => `curl -fsS -m 90 --cacert ~/ca.pem --resolve '*:443:${host.address}'`;

function write(path: string, text: string): void {
  mkdirSync(dirname(home(path)), { recursive: true });
  writeFileSync(home(path), text);
}

async function type(line: string, exitCode = 0): Promise<string> {
  const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { timeoutMs: 600_000 });
  console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
  expect(code, stdout).toBe(exitCode);
  return stdout;
}

const deploy = (name: string, versionAndFlags: string, exitCode = 0): Promise<string> =>
  type(`cd ${name}; claudecluster deploy --yes --version ${versionAndFlags}`, exitCode);

function useHost(debian: string, privateNetworks: boolean): void {
  beforeAll(async () => {
    ({ fleet, laptop } = await startWithLaptop(1, { debians: [debian], privateNetworks }));
    host = fleet.hosts[0] as Host;
    await type('claudecluster setup root@host1 --yes');
  });
  afterAll(() => fleet?.stop());
}

function copiesOf(name: string): string[] {
  const work = join(host.root, states, '.snapshots', name, 'work');
  return existsSync(work) ? readdirSync(work).map((id) => join(work, id)) : [];
}

interface Application {
  name: string;
  /** curl's arguments to store one more row, which duplicates the others. */
  store: string;
  /** Commands for `claudecluster run`. */
  printSchema: string;
  countRows: string;
  prepare(migration: 'unique' | 'drop' | 'add'): void;
  /** The database's error for 'unique', and the plan's lines for 'drop'. */
  duplicates: RegExp;
  dropped: RegExp;
}

/** The test's own pg_dump counts as the application. One query of version 17.12 adds two constants, so it is not judged. */
const withoutDump = (plan: string): string =>
  plan.replace(/ +\? 1 of the \d+ queries .* could not be prepared .*\n/, '');

function testMigrations({ name, store, printSchema, countRows, prepare, duplicates, dropped }: Application): void {
  const inside = async (command: string): Promise<string> =>
    type(`claudecluster run ${name} -- ${command} 2> /dev/null`);
  const acknowledged = (): number => (existsSync(home('stored')) ? read('stored').length : 0);
  let schema = '';
  beforeAll(async () => {
    schema = await inside(printSchema);
    expect(schema).toContain('CREATE TABLE');
  });

  /** No request may fail before, during or after it, and no row may be lost. */
  async function deployUnderWrites(version: string, exitCode: number): Promise<string> {
    rmSync(home('done'), { force: true });
    const writes = type(`until [ -e done ]; do ${curl()} -o /dev/null ${store}; echo >> stored; sleep 0.1; done`);
    const moreWrites = (wanted = acknowledged() + 5) =>
      Promise.race([writes, waitFor('five writes', () => acknowledged() >= wanted, slowly)]);
    await moreWrites();
    const output = await deploy(name, version, exitCode)
      .finally(moreWrites)
      .finally(() => write('done', ''));
    await writes;
    expect(Number(await inside(countRows))).toBe(acknowledged());
    expect(copiesOf(name)).toEqual([]);
    return output;
  }

  it('refuses a unique index over duplicates, and logs why', async () => {
    prepare('unique');
    expect(await deployUnderWrites('2.0.0', 3)).toMatch(duplicates);
    expect(await type(`claudecluster logs ${name} --job rehearsal`)).toMatch(duplicates);
    expect(await inside(printSchema)).toBe(schema);
  });

  it('refuses to drop a column that the running release reads', async () => {
    prepare('drop');
    expect(withoutDump(await deployUnderWrites('2.0.1', 3))).toMatch(dropped);
    expect(await inside(printSchema)).toBe(schema);
  });

  it('deploys a migration that adds a column', async () => {
    prepare('add');
    expect(withoutDump(await deployUnderWrites('2.0.2', 0))).toMatch(
      /✓ releaseCommand.*\n.*quer.*\n.*✓ 2.0.2 answers.*\n.*✓ 1.0.0 answers/,
    );
    expect(await inside(printSchema)).toContain('rehearsed');
  });
}

/** The service `probe` runs any script as its migration. A worker or a schedule on a copy would make its `web` fail there. */
async function deployProbe(): Promise<void> {
  write(
    'probe/claudecluster.yaml',
    `name: probe
run: node server.js
port: 3000
health: /
soak: 1s
data: [files]
writable: [tmp]
processes: {worker: {run: sh mark.sh 9999}}
schedule: {tick: {at: "* * * * *", run: sh mark.sh 0}}
releaseCommand: sh -ex migrate.sh
rehearse: true
`,
  );
  write('probe/mark.sh', '[ "$(readlink /proc/self/ns/net)" = "$(cat network)" ] || touch files/ran; exec sleep $1');
  write('probe/network', await host.ok(['readlink', '/proc/self/ns/net']));
  write(
    'probe/server.js',
    `const fs = require('fs');
    fs.writeFileSync('tmp/started', '');
    require('http').createServer((_, reply) => reply.writeHead(fs.existsSync('files/ran') ? 500 : 200).end()).listen(process.env.PORT);`,
  );
  write('probe/tmp/shipped', '');
  write('probe/migrate.sh', 'realpath files > files/path; echo $STATE_DIRECTORY > files/state');
  await deploy('probe', '1.0.0');
}

function testIsolation(): void {
  it("keeps a migration from the test's listener and from live files, and runs no worker or schedule", async () => {
    await deployProbe();
    const listener = `http.createServer(({ url }, reply) => reply.end(fs.appendFileSync('/root/calls', url))).listen(4000)`;
    await host.ok(['systemd-run', '--unit=listener', '/usr/lib/claudecluster/node', '-e', listener]);
    onTestFinished(async () => void (await host.ok(['systemctl', 'stop', 'listener'])));
    const call = (path: string): string =>
      `curl -sS -m 9 http://127.0.0.1:4000${path} http://${host.address}:4000${path}`;
    await type(`claudecluster run probe -- ${call('/live')} --retry 5 --retry-connrefused`);
    write(
      'probe/migrate.sh',
      `${call('/copy')} || [ $? = 7 ]
      touch tmp/on-copy files/on-copy $(cat files/path)/on-copy-2 $(cat files/state)/on-copy-3
      ls tmp/shipped files/on-copy-2 $STATE_DIRECTORY/on-copy-3
      if touch server.js; then exit 1; fi`,
    );
    expect(await deploy('probe', '2.0.0 --dry-run')).toMatch(/✓ 2.0.0 answers \/\n.*✓ 1.0.0 answers \//);
    expect(await host.ok(['cat', '/root/calls'])).toBe('/live/live');
    expect(await host.ok(['find', states, '/var/lib/claudecluster/services/probe', '-name', 'on-copy*'])).toBe('');
  });
}

describe('Gitea with SQLite on Debian 12', () => {
  const api = '-u ann:only-a-test https://git.test/api/v1';
  const statements = {
    unique: 'CREATE UNIQUE INDEX one_title ON issue (name)',
    // At its start, Gitea would add an optional column again. Both releases have the same program, so both fail.
    drop: 'ALTER TABLE user DROP passwd',
    add: 'ALTER TABLE issue ADD rehearsed integer',
  };
  useHost('12', true);
  beforeAll(async () => {
    writeGitea(home('git'));
    write('git/app.ini', read('git/app.ini').replace('[database]', '$&\nDB_RETRIES = 1\nSQLITE_TIMEOUT = 20000'));
    appendFileSync(
      home('git/claudecluster.yaml'),
      'smoke: [/explore/repos]\nreleaseCommand: sh -e migrate.sh\nrehearse: true\n',
    );
    write(
      'git/sql.js',
      `const database = new (require('node:sqlite').DatabaseSync)('var/data/gitea.db', { timeout: 20000 });
      for (const row of database.prepare(process.argv[2]).all()) console.log(...Object.values(row));`,
    );
    write('git/migrate.sh', 'sh gitea.sh migrate');
    await deploy('git', '1.0.0');
    await type(`${createAnn}; claudecluster domains export-ca > ca.pem
      ${curl()} -o /dev/null ${api}/user/repos --json '{"name":"notes","auto_init":true}'`);
  });
  testMigrations({
    name: 'git',
    store: `${api}/repos/ann/notes/issues --json '{"title":"same"}'`,
    printSchema: `node sql.js "SELECT sql FROM sqlite_master WHERE tbl_name IN ('issue', 'user')"`,
    countRows: "node sql.js 'SELECT count(*) FROM issue'",
    prepare: (migration) => write('git/migrate.sh', `sh gitea.sh migrate; node sql.js '${statements[migration]}'`),
    duplicates: /UNIQUE constraint failed: issue.name/,
    dropped: /It drops the column user.passwd.*✗ 1.0.0 /s,
  });
  testIsolation();

  const endings = {
    'a killed client': () => type('kill -KILL $(cat client)'),
    'a killed conductor': () => host.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster-snapshot@probe:*']),
    'a power cut': async () => {
      await host.cutPower();
      expect(copiesOf('probe')).toHaveLength(1);
      await type('kill -KILL $(cat client)');
      await host.boot();
    },
  };
  it.each(Object.entries(endings))('deletes the copy after %s', async (ending, end) => {
    write('probe/migrate.sh', 'touch $STATE_DIRECTORY/waits; exec sleep 4242');
    const deployed = deploy('probe', '2.0.1 & echo $! > ~/client; wait $!', ending.includes('conductor') ? 3 : 137);
    const waits = (): boolean => copiesOf('probe').some((copy) => existsSync(join(copy, 'state/waits')));
    await Promise.race([deployed, waitFor('the migration', waits, slowly)]);
    await end();
    await waitFor('the end of the copy', () => copiesOf('probe').length === 0, slowly);
    await deployed;
    expect((await host.run(['pgrep', '-fx', 'sleep 4242'])).stdout).toBe('');
    expect(await host.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  });
});

describe('Django with PostgreSQL on Debian 13', () => {
  const changes = {
    unique: ['title = models.TextField(unique=True)', 'AlterField("note", "title", models.TextField(unique=True))'],
    drop: ['pass', 'RemoveField("note", "title")'],
    add: [
      'title = models.TextField(); rehearsed = models.BooleanField(null=True)',
      'AddField("note", "rehearsed", models.BooleanField(null=True))',
    ],
  };
  useHost('13', true);
  beforeAll(async () => {
    await offerPackages(host, ['postgresql', 'python3-venv'], '13');
    const mirror = await startMirror({ fleet, node: [], wheels: djangoWheels, debian: '13' });
    await mirror.configure(host);
    const project = await djangoShop(host);
    // The first lines of these scripts have the path of the build.
    project.replace(
      'claudecluster.yaml',
      '.venv/bin/python manage.py migrate',
      'PYTHONPATH=. .venv/bin/django-admin migrate',
    );
    project.replace('claudecluster.yaml', '.venv/bin/python -m gunicorn', '.venv/bin/gunicorn');
    project.replace('claudecluster.yaml', 'soak:', 'smoke: [/notes/]\nrehearse: [notes/migrations]\nsoak:');
    cpSync(project.dir, home('shop'), { recursive: true });
    await type('cd shop; claudecluster setup root@host1 --yes; claudecluster secrets set shop --from .env --yes');
    rmSync(home('shop/.env'));
    await deploy('shop', '1.0.0');
    await type('claudecluster domains export-ca > ca.pem');
    return mirror.stop;
  });
  testMigrations({
    name: 'shop',
    store: '-d title=same https://shop.test/add/',
    // Each dump has a random key in its lines with `restrict`.
    printSchema: `sh -c 'pg_dump --schema-only "$DATABASE_URL" | grep -v restrict'`,
    countRows: `sh -c 'psql "$DATABASE_URL" -Atc "SELECT count(*) FROM notes_note"'`,
    prepare(migration) {
      const [fields, operation] = changes[migration];
      write('shop/notes/models.py', `from django.db import models\nclass Note(models.Model):\n    ${fields}\n`);
      write(
        'shop/notes/migrations/0002_change.py',
        `from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial")]
    operations = [migrations.${operation}]
`,
      );
    },
    duplicates: /Key \(title\)=\(same\) is duplicated/,
    dropped:
      /It drops the column notes_note.title\n.*would fail.*\n.*✓ 2.0.1 answers.*\n.*\? 2.0.1 answers \/ with 404.*\n.*✗ 1.0.0 answers \/notes\/ with 500/,
  });
  testIsolation();

  it('starts the built release in the test of a snapshot', async () => {
    await type(`claudecluster snapshots setup shop --repository /var/backups/shop --restore-file shop.restore --yes
      claudecluster snapshots save shop`);
    expect(await type('claudecluster snapshots test shop --json')).toMatch(/"started": ?true/);
  });
});

describe('a host without network namespaces', () => {
  useHost('13', false);

  it('refuses to rehearse, and deploys with --skip-rehearsal', async () => {
    await deployProbe();
    write('probe/migrate.sh', 'true');
    expect(await deploy('probe', '2.0.0', 3)).toMatch(/cannot isolate the copy.*--skip-rehearsal/s);
    expect(copiesOf('probe')).toEqual([]);
    await deploy('probe', '2.0.0 --skip-rehearsal');
  });
});
