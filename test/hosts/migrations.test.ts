/**
 * Migrations of a PostgreSQL database on host1, while daemons and hosts fail. The service shop runs on host2 and host3.
 * A second service migrates for ten minutes during the other tests.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  type AppOptions,
  answerOf,
  change,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  openGate,
  recoverAfterFailures,
  setSecret,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const schema = `
  CREATE TABLE events (id serial, version text, what text);
  CREATE TABLE gates (version text);
  CREATE PROCEDURE wait_for_gate(wanted text) LANGUAGE plpgsql AS $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM gates WHERE version = wanted) LOOP PERFORM pg_sleep(0.2); END LOOP;
  END $$;`;
const gate = "CALL wait_for_gate(:'version');";
const note = (what: string): string => `INSERT INTO events (version, what) VALUES (:'version', '${what}');`;
const psql = (file: string): string[] => ['psql', '$DATABASE_URL', '--set=ON_ERROR_STOP=1', `--file=${file}`];
const placement = { hosts: ['host2', 'host3'] };

interface Migration extends AppOptions {
  /** SQL that runs inside the transaction, and after it. */
  beforeCommit?: string;
  afterCommit?: string;
}

describe('a migration', () => {
  const { hosts, at, roles } = useHosts(3, { also: ['postgresql'] });
  recoverAfterFailures(hosts);
  const servers = (): Host[] => hosts.slice(1);
  const url = (): string => `postgresql://shop:only-for-this-test@${at(0).address}/shop`;
  const sql = async (input: string): Promise<string> =>
    (await at(0).ok(['psql', url(), '-qAt', '--set=ON_ERROR_STOP=1'], { input })).trim();
  const eventsOf = ({ version }: App): Promise<string> =>
    sql(`SELECT string_agg(what, ' ' ORDER BY id) FROM events WHERE version = '${version}'`);
  const waitForEvents = (app: App, events: string) =>
    waitFor(`"${events}" of ${app.version}`, async () => (await eventsOf(app)) === events, {
      timeoutMs: 90_000,
      everyMs: 1_000,
    });
  const proceed = ({ version }: App): Promise<string> => sql(`INSERT INTO gates VALUES ('${version}')`);
  const answers = (): Promise<string[]> => Promise.all(servers().map((host) => answerOf(host)));

  function writeMigration({ beforeCommit = '', afterCommit = '', ...options }: Migration = {}): App {
    const commands = { releaseCommand: psql('migrate.sql'), afterCommand: psql('after.sql') };
    const app = writeApp(at(0), { ...options, manifest: { ...placement, ...commands, ...options.manifest } });
    const write = (file: string, ...lines: string[]): void =>
      writeFileSync(join(at(0).root, app.dir, file), [`\\set version ${app.version}`, ...lines].join('\n'));
    write(
      'migrate.sql',
      note('started'),
      'BEGIN;',
      'CREATE TABLE :"version" (id int);',
      note('migrated'),
      beforeCommit,
      'COMMIT;',
      afterCommit,
    );
    write('after.sql', note('after'));
    return app;
  }

  async function begin(migration?: Migration): Promise<App> {
    const app = writeMigration(migration);
    await at(0).ok(['claudecluster', ...deployWords(app), '--yes', '--detach']);
    return app;
  }

  /** Kills the leader's daemon, and starts it again when another node leads. */
  async function killLeader(): Promise<void> {
    const { leads, other } = await roles();
    await leads.ok(['sh', '-c', 'systemctl kill --signal=KILL claudecluster; systemctl stop claudecluster']);
    const replaced = async (): Promise<boolean> => ![null, leads.name].includes((await statusOf(other)).cluster.leader);
    await waitFor('another leader', replaced, { timeoutMs: 90_000, everyMs: 1_000 });
    await leads.ok(['systemctl', 'start', 'claudecluster']);
  }

  async function expectDeployed(app: App, events = 'started migrated after'): Promise<void> {
    expectCommitted(await waitForResult(at(0), 'shop'));
    await waitForState(at(0), 'shop', 'healthy');
    expect([await eventsOf(app), ...(await answers())]).toEqual([events, greetingOf(app), greetingOf(app)]);
  }

  async function cutPowerOfJob(): Promise<Host> {
    const query = "SELECT host(client_addr) FROM pg_stat_activity WHERE query LIKE 'CALL wait%' AND state = 'active'";
    const address = await waitFor('the migration to reach its gate', async () => (await sql(query)) || null, {
      timeoutMs: 60_000,
    });
    const host = servers().find((one) => one.address === address) as Host;
    await host.cutPower();
    return host;
  }

  async function expectUnknown(host: Host): Promise<void> {
    const result = await waitForResult(at(0), 'shop');
    expect(result, result.text).toMatchObject({
      code: 5,
      jobs: { releaseCommand: { nodeId: host.name, state: 'unknown' } },
    });
    expect(result.text).toContain('services answer shop');
  }

  let slow: App;
  beforeAll(async () => {
    for (const host of servers()) await host.ok(['systemctl', 'disable', '--now', 'postgresql']);
    const input = `CREATE USER shop PASSWORD 'only-for-this-test'; CREATE DATABASE shop OWNER shop;
      ALTER SYSTEM SET listen_addresses = '${at(0).address}';`;
    await at(0).ok(['runuser', '-u', 'postgres', '--', 'psql'], { input });
    await at(0).ok(['sh', '-c', 'tee -a /etc/postgresql/*/main/pg_hba.conf'], {
      input: 'host shop shop samenet scram-sha-256\n',
    });
    await at(0).ok(['systemctl', 'restart', 'postgresql@*']);
    await sql(schema);
    expectCommitted(await setSecret(at(0), 'reports', 'DATABASE_URL', url()));
    slow = await begin({ beforeCommit: 'SELECT pg_sleep(600);', manifest: { name: 'reports', hosts: ['host1'] } });
    expectCommitted(await setSecret(at(0), 'shop', 'DATABASE_URL', url()));
    await deployGood(at(0), { manifest: placement });
  });

  beforeEach(async () => {
    await waitUntilHealthy(at(0), 3);
    await waitForState(at(0), 'shop', 'healthy');
  });

  it('shows its output, and a rollback says that the schema stays', async () => {
    const app = writeMigration();
    const deployed = await at(0).run(['claudecluster', ...deployWords(app), '--yes']);
    expect(deployed.stdout + deployed.stderr).toContain('CREATE TABLE');
    await expectDeployed(app);
    const { code, stdout, stderr } = await at(0).run(['claudecluster', 'rollback', 'shop', '--yes']);
    expect(stdout + stderr).toContain('schema');
    expect([code, await eventsOf(app)]).toEqual([0, 'started migrated after']);
  });

  it('that fails leaves all hosts unchanged', async () => {
    const before = await answers();
    const app = writeMigration({ beforeCommit: 'DROP TABLE missing;' });
    const result = await deploy(at(0), app);
    expect(result, result.text).toMatchObject({
      code: 4,
      blocked: false,
      jobs: { releaseCommand: { why: 'exit code 3' } },
    });
    expect(result.jobs?.releaseCommand?.lines.at(-1)).toContain('table "missing" does not exist');
    expect([await eventsOf(app), await answers()]).toEqual(['started', before]);
  });

  it('runs once if the leader is killed before it', async () => {
    // The migration waits until this host has staged the release.
    const { other: late } = await roles();
    // Root's helper stays for a minute after the previous test's import.
    await late.ok(['systemctl', 'stop', 'claudecluster-queue@shop.path', 'claudecluster-queue@shop.service']);
    const app = await begin();
    await killLeader();
    expect(await eventsOf(app)).toBe('');
    await late.ok(['systemctl', 'start', 'claudecluster-queue@shop.path']);
    await expectDeployed(app);
  });

  it('runs once if the leader is killed during it', async () => {
    const before = await answers();
    const app = await begin({ beforeCommit: gate });
    await waitForEvents(app, 'started');
    await killLeader();
    expect(await answers()).toEqual(before);
    await proceed(app);
    await expectDeployed(app);
  });

  it('runs once if the leader is killed after it', async () => {
    const app = await begin({ gated: true, manifest: { ready: '5m' } });
    await waitForStart(servers(), app);
    await killLeader();
    expect(await eventsOf(app)).toBe('started migrated');
    for (const host of servers()) openGate(host, app);
    await expectDeployed(app);
  });

  it('whose host loses power before the commit runs again only after the answer `again`', async () => {
    const before = await answers();
    const app = await begin({ beforeCommit: gate });
    await waitForEvents(app, 'started');
    const host = await cutPowerOfJob();
    await host.boot();
    await expectUnknown(host);
    await proceed(app);
    await waitForState(at(0), 'shop', 'healthy');
    expect((await deploy(at(0), app)).outcome).toBe('refused');
    expect([await eventsOf(app), await answers()]).toEqual(['started', before]);
    expectCommitted(await change(at(0), 'services', 'answer', 'shop', 'again'));
    await expectDeployed(app, 'started started migrated after');
  });

  it('whose host stays without power after the commit is not repeated after the answer `done`', async () => {
    const app = await begin({ afterCommit: gate });
    await waitForEvents(app, 'started migrated');
    const host = await cutPowerOfJob();
    await expectUnknown(host).finally(() => host.boot());
    await proceed(app);
    await waitUntilHealthy(at(0), 3);
    expectCommitted(await change(at(0), 'services', 'answer', 'shop', 'done'));
    await expectDeployed(app);
  });

  it('that takes ten minutes runs once and is committed', { timeout: 900_000 }, async () => {
    const migrated = async (): Promise<boolean> => (await eventsOf(slow)).includes('migrated');
    await waitFor('the slow migration', migrated, { timeoutMs: 700_000, everyMs: 5_000 });
    expectCommitted(await waitForResult(at(0), 'reports'));
    expect([await eventsOf(slow), await answerOf(at(0))]).toEqual(['started migrated after', greetingOf(slow)]);
  });
});
