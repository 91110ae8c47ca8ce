/** A deployment says so if its migration has broken the site. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { documentFor } from '../../src/api/redact.ts';
import { application, deployArgs, type Variant } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';

let cluster: DevCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

async function exits(wanted: number, args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.cli(args);
  expect(code, stdout + stderr).toBe(wanted);
  return stdout;
}

/** A file stands for the database, and its content for the name of a column. */
function serviceOf(name: string, shared: Variant['manifest'], fails = 'response.writeHead(500).end()') {
  const schema = (): string => join(cluster.dir, `${name}-schema`);
  const rename = (column: string): string[] => ['sh', '-c', `printf ${column} > ${schema()}`];
  const deploy = (version: string, reads: string, manifest: Variant['manifest'] = {}): string[] =>
    deployArgs(
      application('node', version, {
        manifest: { name, ...shared, ...manifest },
        before: "import * as files from 'node:fs';",
        after: `server.removeAllListeners('request').on('request', (request, response) => {
          if (request.url === '/healthz' || files.readFileSync('${schema()}', 'utf8') === '${reads}') response.end();
          else ${fails};
        });`,
      }),
    );
  const begin = (): Promise<string> => {
    writeFileSync(schema(), 'name');
    return exits(0, deploy('1.0.0', 'name'));
  };
  return { begin, deploy, rename };
}

const behindProxy = (name: string) => ({ port: undefined, domain: `${name}.localhost` });

describe('a migration that breaks both releases ends with 5, and a corrected release gets out', () => {
  for (const [way, name, manifest, test, fails] of [
    ['beside the old process', 'shop', behindProxy('shop'), it],
    ['in place', 'blog', { ...behindProxy('blog'), overlap: false }, longer],
    ['without a domain', 'api', { port: 3101 }, longer],
    ['if the health check fails too', 'wiki', { ...behindProxy('wiki'), health: '/', ready: '8s' }, longer],
    ['if the page crashes the process', 'chat', behindProxy('chat'), longer, 'process.exit(1)'],
  ] as const)
    test(way, async () => {
      const { begin, deploy, rename } = serviceOf(name, manifest, fails);
      const migrates = { releaseCommand: rename('fullname') };
      await begin();
      const text = await exits(5, deploy('2.0.0', 'fulname', migrates));
      expect(text).toMatch(/does not count against 2\.0\.0.*has been failing since the migration of 2\.0\.0: GET \//s);
      expect(await exits(0, deploy('2.0.1', 'fullname', migrates))).not.toContain('Warning');
    });
});

longer('a rollback across a migration and an afterCommand warn about failing pages, and end with 0', async () => {
  const { begin, deploy, rename } = serviceOf('mail', behindProxy('mail'));
  await begin();
  await exits(0, deploy('2.0.0', 'fullname', { releaseCommand: rename('fullname') }));
  const summary = join(cluster.dir, 'summary.md');
  const text = await exits(0, ['rollback', 'mail', '--yes', '--summary', summary]);
  expect(text).toMatch(/Warning: mail is failing after the rollback.*GET \/ got status 500 on n1/);
  expect(readFileSync(summary, 'utf8')).toContain('Rolled back, but pages are failing');
  const json = await exits(0, [...deploy('3.0.0', 'fullname', { afterCommand: rename('gone') }), '--json']);
  const { failingPages } = JSON.parse(json.trim().split('\n').at(-1) ?? '');
  expect(failingPages).toEqual([{ nodeId: 'n1', page: '/', got: 'status 500', gotBefore: '' }]);
});

for (const [name, shared, flags] of [
  ['off', { ...behindProxy('off'), smoke: 'off' }, []],
  ['bare', { port: 3102, smoke: 'off' }, []],
  ['ignored', behindProxy('ignored'), ['--ignore-errors']],
] as const)
  longer(`no page is requested with ${JSON.stringify([shared, ...flags])}`, async () => {
    const { begin, deploy, rename } = serviceOf(name, shared);
    await begin();
    const args = deploy('2.0.0', 'fulname', { releaseCommand: rename('fullname') });
    expect(await exits(0, [...args, ...flags])).not.toContain('failing');
  });

it('a failed migration has the PORT of `env`, and its report has the exception from before a long trace', async () => {
  const releaseCommand = ['sh', '-c', 'echo PG::UndefinedTable: users$PORT; seq 700; exit 1'];
  const { deploy } = serviceOf('desk', { ...behindProxy('desk'), env: { PORT: '3333' }, releaseCommand });
  expect(await exits(4, deploy('1.0.0', 'name'))).toContain('Its last error: PG::UndefinedTable: users3333');
  const record = await exits(0, ['deployments', 'show', 'desk', '--json']);
  expect(record).toContain('UndefinedTable');
  expect(documentFor({ role: 'viewer' }, JSON.parse(record))).not.toContain('UndefinedTable');
});
