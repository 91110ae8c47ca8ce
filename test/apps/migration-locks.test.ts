/** Django's migrations wait behind a long report on an installed host, while a visitor writes. */
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import { readOrEmpty } from '../../src/base/files.ts';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Fleet } from '../hosts/support/fleet.ts';
import type { Host } from '../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../hosts/support/laptop.ts';
import { djangoWheels, startMirror } from '../hosts/support/mirror.ts';
import { waitFor } from '../support/wait.ts';
import { djangoShop } from './support/django.ts';

let fleet: Fleet;
let laptop: Laptop;
let host: Host;
let writes: Promise<unknown>;
let holder: string;

const slowly = { timeoutMs: 180_000, everyMs: 500 };
const home = (path: string): string => join(laptop.home, path);
const read = (path: string): string => readOrEmpty(home(path)) ?? '';
const write = (path: string, text: string): void => writeFileSync(home(path), text);
const curl = (): string => `curl -fs -o /dev/null --cacert ~/ca.pem --resolve '*:443:${host.address}'`;

async function type(line: string): Promise<string> {
  const { code, stdout, stderr } = await laptop.run(['sh', '-ec', line], { timeoutMs: 600_000 });
  expect(code, stdout + stderr).toBe(0);
  return stdout.trim();
}

const sql = (query: string): Promise<string> => type(`claudecluster run shop -- psql -qAt -c "${query}"`);
const ofReport = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
const shown = (pattern: RegExp): Promise<RegExpExecArray> =>
  waitFor(String(pattern), () => pattern.exec(read('output')), slowly);

async function moreWrites(): Promise<void> {
  const wanted = read('stored').length + 5;
  await waitFor('five writes', () => read('stored').length >= wanted, slowly);
}

const migrate = '.venv/bin/python manage.py migrate';
const addField = 'migrations.AddField("note", "done", models.BooleanField(null=True))';
const addIndex = (name: string): string =>
  `AddIndexConcurrently("note", models.Index(fields=["title"], name="${name}"))`;

/** Resolves with the output, whose last line is the exit code. */
async function deploy(version: string, operation: string, script = migrate): Promise<string> {
  rmSync(home('output'), { force: true });
  write('shop/migrate.sh', script);
  write(
    'shop/notes/migrations/0002_change.py',
    `from django.contrib.postgres.operations import AddIndexConcurrently
from django.db import migrations, models
class Migration(migrations.Migration):
    atomic = False
    dependencies = [("notes", "0001_initial")]
    operations = [${operation}]
`,
  );
  await type(`set +e; cd shop; exec > ~/output 2>&1; claudecluster deploy --yes --version ${version}; echo exit $?`);
  console.log(read('output'));
  return read('output');
}

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(1, { debians: ['13'], privateNetworks: true }));
  host = fleet.hosts[0] as Host;
  await type('claudecluster setup root@host1 --yes');
  await offerPackages(host, ['postgresql', 'python3-venv'], '13');
  const mirror = await startMirror({ fleet, node: [], wheels: djangoWheels, debian: '13' });
  await mirror.configure(host);
  const project = await djangoShop(host);
  project.write('migrate.sh', migrate);
  project.replace('claudecluster.yaml', migrate, '. ./migrate.sh');
  project.replace('claudecluster.yaml', 'soak:', 'smoke: [/notes/]\nsoak:');
  // With spare threads, the health check passes while visitors hang.
  project.replace('claudecluster.yaml', '--workers 2', '--threads 80');
  cpSync(project.dir, home('shop'), { recursive: true });
  await type('cd shop; claudecluster setup root@host1 --yes; claudecluster secrets set shop --from .env --yes');
  rmSync(home('shop/.env'));
  await type('cd shop; claudecluster deploy --yes --version 1.0.0; claudecluster domains export-ca > ~/ca.pem');
  return mirror.stop;
});
afterAll(() => fleet?.stop());

beforeEach(async () => {
  rmSync(home('done'), { force: true });
  writes = type(
    `until [ -e done ]; do ${curl()} -d title=one https://shop.test/add/ && echo >> stored; sleep 0.2; done`,
  );
  await moreWrites();
  await type("claudecluster run shop --detach -- psql -c 'SELECT count(*), pg_sleep(900) FROM notes_note'");
  holder = await waitFor('the report', async () => (await sql(`SELECT pid ${ofReport}`)) || false, slowly);
});

afterEach(async () => {
  await sql(`SELECT pg_terminate_backend(pid) ${ofReport}`);
  write('done', '');
  await writes;
  expect(Number(await sql('SELECT count(*) FROM notes_note'))).toBeGreaterThanOrEqual(read('stored').length);
});

it('an abort frees the visitors behind a migration, while the report goes on', async () => {
  const deployed = deploy('2.0.0', addField);
  await shown(new RegExp(`\\d+ queries wait for a lock. The holder is pid ${holder}, which began \\d+`));
  const waited = await sql('SELECT now() - min(waitstart) FROM pg_locks');
  console.log(`deploy showed the wait after less than ${waited}`);
  await type('claudecluster deployments abort shop');
  expect(await deployed).toMatch(/queries waited for a lock.*exit 4/s);
  expect(await deployed).not.toMatch(/served throughout|go(es)? on|Warning/);
  await moreWrites();
  expect(await sql(`SELECT pid ${ofReport}`)).toBe(holder);
});

it.each([
  ['obeys', migrate],
  ['ignores', `trap '' TERM; ${migrate}`],
])('the abort of a job that %s SIGTERM names its invalid index', async (name, script) => {
  const deployed = deploy(`2.0.1-${name}`, addIndex(name), script);
  await shown(/1 query waits for a lock/);
  await type('claudecluster deployments abort shop');
  expect(await deployed).toContain(`The index public.${name} is invalid`);
  for (const advice of [/To end the holder: (.*)/, /create it again: (.*)/]) await type((await shown(advice))[1] ?? '');
  expect(await sql('SELECT count(*) FROM pg_index WHERE NOT indisvalid')).toBe('0');
});

it('lock_timeout fails the migration instead of the site', async () => {
  const output = await deploy('2.0.2', addField, `env 'PGOPTIONS=-c lock_timeout=5s' ${migrate}`);
  expect(output).toMatch(/canceling statement due to lock timeout.*exit 4/s);
  await moreWrites();
});

it('visitors who give up behind the lock raise service.errors, and the printed command lets the deployment commit', async () => {
  const visit = `${curl()} -m 12 https://shop.test/notes/`;
  await type(`for _ in $(seq 20); do ${visit}; done`);
  const deployed = deploy('2.0.3', addField);
  const [, command = ''] = await shown(/To end the holder: (.*)\n/);
  const isReported = async (): Promise<boolean> => {
    await type(`for _ in 1 2 3; do ${visit} & done; wait`);
    return (await type('claudecluster status --json')).includes('"service.errors"');
  };
  const problem = await waitFor('service.errors', isReported, slowly).then(
    () => '',
    () => type('claudecluster logs shop --requests; claudecluster status --json'),
  );
  expect.soft(problem, problem).toBe('');
  await type(command);
  expect(await deployed).toContain('exit 0');
  await moreWrites();
});
