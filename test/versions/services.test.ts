/**
 * The last release stores Redis, a database, routes, `access` and a reboot schedule. This build takes them over,
 * and hands them back (P11). Each test continues from the one before.
 */

import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { startWebClient } from '../../scripts/lib/web-client.ts';
import { lockHolder } from '../../src/base/lock.ts';
import type { RebootSchedule } from '../../src/cluster/reboot/api.ts';
import { olderSupervisorContract } from '../../src/supervisor/services/control.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { createFaultInjector } from '../faults/support/fault-injector.ts';
import { application, clientOf, eventually } from '../support/applications.ts';
import { makeBuild, readVersion } from '../support/builds.ts';
import { dist } from '../support/cli.ts';
import { type DevCluster, startDevCluster, stopDevCluster } from '../support/dev-cluster.ts';
import { exportCa, proxyPort } from '../support/domains.ts';
import { longer } from '../support/longer.ts';
import { send } from '../support/proxy.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { startAgent } from './support/agent.ts';
import { buildDir, buildOf } from './support/build.ts';
import { lastRelease } from './support/select-releases.ts';
import type { Whose } from './support/suite.ts';

const login = 'ann:tulip-meadow';
const redis = 'redis-cli --no-auth-warning -u "$REDIS_URL"';
const common = { port: undefined, hosts: ['n1'] };
const insert = (row: string): string =>
  `${redis} RPUSH kept ${row}; psql -c "CREATE TABLE IF NOT EXISTS kept (name text); INSERT INTO kept VALUES ('${row}')"`;

/** /call answers with the page of the service that it uses. */
const shop = (version: string) =>
  application('node', version, {
    manifest: {
      ...common,
      domain: 'shop.localhost',
      database: 'postgres',
      redis: true,
      uses: ['api'],
      routes: { '/api': 'api' },
      access: { password: 'LOGIN', allow: ['127.0.0.2/32'], except: ['/api/hooks'] },
    },
    after: `const [page] = server.listeners('request');
      server.off('request', page).on('request', (request, response) => {
        if (request.url !== '/call') return page(request, response);
        fetch(process.env.API_URL).then((answer) => answer.text()).catch(String).then((text) => response.end(text));
      });`,
  });

/** The paths of all fields of a document. */
const fieldsOf = (value: unknown, path = ''): string[] =>
  typeof value === 'object' && value !== null
    ? Object.entries(value).flatMap(([key, one]) => [`${path}.${key}`, ...fieldsOf(one, `${path}.${key}`)])
    : [];

const release = lastRelease();

describe(`the services of ${release.name}`, () => {
  const builds = { old: buildDir(release), new: dist };
  let cluster: DevCluster;
  let ca: string;
  /** With their ports and passwords. */
  let urls: string[];
  let schedule: RebootSchedule | undefined;
  let documents: Record<string, unknown>;
  let snapshot: string;

  const base = (): string => join(cluster.dir, 'n1');
  const client = (whose: Whose) => clientOf(cluster.through(join(builds[whose], 'index.js')));
  const run = (whose: Whose, line: string, ...more: string[]) => client(whose).run([...line.split(' '), ...more]);
  const shell = async (whose: Whose, script: string): Promise<string[]> =>
    (await run(whose, 'run shop -- sh -ec', script)).stdout.trim().split('\n');

  /** Expects the exit code, and that no request for the site fails meanwhile. */
  async function updateUnderTraffic(build: string, code = 0): Promise<void> {
    const url = `https://${login}@shop.localhost:${proxyPort(base())}/call`;
    const visitors = startWebClient([{ nodeId: 'n1', url, agent: new Agent({ ca, host: '127.0.0.1' }) }], 100);
    onTestFinished(async () => void (await visitors.stop()));
    await client('old').run(['update', build, '--yes', '--accept-downtime', '--skip-offline'], code);
    const { failures, periods } = await visitors.stop();
    expect(failures).toEqual([]);
    expect(periods).toMatchObject([{ answer: 'api 1.0.0' }]);
    const { buildHash } = readVersion(code === 0 ? build : builds.old);
    await eventually('n1 to be healthy', async () => {
      const [node] = (await cluster.status()).nodes;
      return node?.healthy && node.release?.buildHash === buildHash;
    });
  }

  /** Returns the body of a success, or else the status. */
  async function visit(path: string, options = {}): Promise<string | number> {
    const to = { host: '127.0.0.1', port: proxyPort(base()), headers: { host: 'shop.localhost' } };
    const { status, body } = await send({ ...to, ca, path, ...options });
    return status === 200 ? body.trim() : status;
  }

  async function expectSite(version: string): Promise<void> {
    const strangers = [visit('/'), visit('/api'), visit('/', { auth: 'ann:wrong' }), visit('/api/hooks')];
    expect(await Promise.all(strangers)).toEqual([401, 401, 401, 'api 1.0.0']);
    const admitted = ['/', '/api/users', '/call'].map((path) => visit(path, { auth: login }));
    expect(await Promise.all(admitted)).toEqual([`shop ${version}`, 'api 1.0.0', 'api 1.0.0']);
    expect(await visit('/', { localAddress: '127.0.0.2' })).toBe(`shop ${version}`);
  }

  async function expectRows(whose: Whose, ...rows: string[]): Promise<void> {
    const script = `printenv DATABASE_URL REDIS_URL; psql "$DATABASE_URL" -Atc 'TABLE kept'; ${redis} LRANGE kept 0 -1`;
    expect(await shell(whose, script)).toEqual([...urls, ...rows, ...rows]);
  }

  /** The next supervisor starts the proxy, the databases and the services from their files. */
  async function replaceSupervisor(): Promise<void> {
    const supervisor = (): number | undefined => lockHolder(supervisorPaths(base()).lock)?.pid;
    const pid = supervisor();
    process.kill(pid ?? Number.NaN);
    await eventually('another service supervisor', () => (supervisor() ?? pid) !== pid);
    await eventually('both services', async () => (await visit('/call', { auth: login })) === 'api 1.0.0');
  }

  /** What the commands and the MCP tools of one version report. */
  async function readDocuments(whose: Whose): Promise<Record<string, unknown>> {
    const found: Record<string, unknown> = {};
    for (const line of ['services show shop', 'domains', 'secrets list shop'])
      found[line] = (await run(whose, line, '--json')).json.at(-1);
    const agent = await startAgent(join(builds[whose], 'index.js'), cluster.config);
    try {
      for (const tool of ['list_services', 'list_domains']) found[tool] = await agent.call(tool, { service: 'shop' });
      expect((await agent.status()).rebootSchedule).toEqual(schedule);
    } finally {
      await agent.close();
    }
    return found;
  }

  async function saveSnapshot(whose: Whose): Promise<string> {
    await run(whose, 'snapshots save shop --yes');
    return JSON.parse((await run(whose, 'snapshots list shop --json')).stdout).snapshots[0].id;
  }

  beforeAll(async () => {
    cluster = await startDevCluster({ nodes: 1, workers: 1, bundle: join((await buildOf(release)).dir, 'index.js') });
    // A local node refuses to reboot, so a schedule is accepted only while its node cannot be asked.
    createFaultInjector(cluster.nodes).powerOff('w1');
    await cluster.cli(['secrets', 'set', 'shop', 'LOGIN', '--yes'], { stdin: login });
    await client('old').deploy(application('node', '1.0.0', { manifest: { ...common, name: 'api', internal: true } }));
    await client('old').deploy(shop('1.0.0'));
    urls = (await shell('old', `${insert('a')}; printenv DATABASE_URL REDIS_URL`)).slice(-2);
    for (const url of urls) expect(new URL(url).password).toMatch(/^[\w-]{16,}$/);
    await eventually('the certificate', async () => {
      ca = await exportCa(cluster);
      return visit('/');
    });
    await eventually('w1 to be offline', async () => (await cluster.status()).nodes[1]?.status === 'offline');
    await run('old', 'nodes reboot w1 --if-needed --boot-timeout 7m --yes --at', '0 4 29 2 *');
    schedule = (await cluster.status()).rebootSchedule;
    expect(schedule).toMatchObject({ nodes: ['w1'], ifNeeded: true, bootTimeoutMs: 420_000 });
  });
  afterAll(() => cluster && stopDevCluster(cluster.dir));

  it('answer every request while a failed update rolls back', async () => {
    const crashing = await makeBuild({ to: join(tempDir('build'), 'crash'), behaviour: 'crash' });
    await updateUnderTraffic(crashing.dir, 4);
  });

  longer('are saved in a snapshot by that release', async () => {
    const dir = tempDir('snapshots');
    await run('old', 'snapshots setup shop --yes --repository', join(dir, 'all'), '--restore-file', join(dir, 'file'));
    snapshot = await saveSnapshot('old');
  });

  it('answer every request during the update, and work under the older service supervisor and under that of this build', async () => {
    documents = await readDocuments('old');
    await updateUnderTraffic(builds.new);
    expect(olderSupervisorContract(base())).toBeDefined();
    await expectSite('1.0.0');
    await shell('old', insert('b'));
    await replaceSupervisor();
    expect(olderSupervisorContract(base())).toBeUndefined();
    await expectSite('1.0.0');
    await expectRows('new', 'a', 'b');
  });

  it.each(['old', 'new'] as const)(
    'are reported with all their fields by the %s commands and MCP tools',
    async (whose) => {
      await eventually('every field', async () => {
        const found = await readDocuments(whose);
        const fields = new Set(fieldsOf(found));
        expect(fieldsOf(documents).filter((field) => !fields.has(field))).toEqual([]);
        expect(found['secrets list shop']).toMatchObject(documents['secrets list shop'] as object);
        return true;
      });
      expect((await run(whose, 'status')).stdout).toContain('0 4 29 2 *');
    },
  );

  longer('outlast a deployment by the old CLI and a rollback by the old MCP server', async () => {
    await client('old').deploy(shop('2.0.0'));
    await expectSite('2.0.0');
    const agent = await startAgent(join(builds.old, 'index.js'), cluster.config);
    onTestFinished(agent.close);
    const { plan } = await agent.call<{ plan: { planHash: string } }>('rollback', { service: 'shop', dryRun: true });
    expect(await agent.call('rollback', { service: 'shop', plan: plan.planHash })).toMatchObject({
      outcome: 'committed',
    });
    await expectSite('1.0.0');
    await expectRows('old', 'a', 'b');
  });

  longer('are restored from that snapshot by this build', async () => {
    const older = snapshot;
    snapshot = await saveSnapshot('new');
    await run('new', 'snapshots restore shop --yes', older);
    await expectRows('new', 'a');
    await expectSite('1.0.0');
  });

  longer(
    'answer every request during the return, and keep what this build has deployed, written and saved',
    async () => {
      await client('new').deploy(shop('3.0.0'));
      await shell('new', insert('c'));
      await updateUnderTraffic(builds.old);
      await replaceSupervisor();
      await expectSite('3.0.0');
      await expectRows('old', 'a', 'c');
      expect((await cluster.status()).rebootSchedule).toEqual(schedule);
      await run('old', 'snapshots restore shop --yes', snapshot);
      await expectRows('old', 'a', 'b');
    },
  );

  longer('have a host whose due reboot this build attempts when it returns', async () => {
    await run('old', 'nodes reboot w1 --yes --at', '* * * * *');
    const due = (await cluster.status()).rebootSchedule?.nextAt;
    await updateUnderTraffic(builds.new);
    createFaultInjector(cluster.nodes).powerOn('w1');
    const hasMovedOn = async () => (await cluster.status()).rebootSchedule?.nextAt !== due;
    await waitFor('the next due time', hasMovedOn, { timeoutMs: 240_000, everyMs: 2_000 });
    expect(readFileSync(join(base(), 'log/daemon.log'), 'utf8')).toContain(`due at ${due} was skipped: w1: `);
    await run('old', 'nodes reboot --at off --yes');
    expect((await cluster.status()).rebootSchedule).toBeUndefined();
  });
});
