/** The local copy before a migration, under systemd. Each test continues from the one before. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { initCluster, useHosts } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { type AppOptions, deploy, deployGood, expectCommitted, writeApp } from './support/services.ts';

const store = '/var/lib/private/claudecluster-services/.snapshots/shop';
/** The application keeps its SQLite file open, with a write-ahead log. */
const first = `const db = new (await import('node:sqlite')).DatabaseSync('uploads/app.db');
  db.exec("pragma journal_mode=wal; create table if not exists orders as select 'tea' as item");`;
const sqlite = (statement: string): string =>
  `node --no-warnings -e "for (const row of new (require('node:sqlite').DatabaseSync)('uploads/app.db').prepare('${statement}').all()) console.log(row.item)"`;
const shop = (migration: string, more: AppOptions = {}): AppOptions => ({
  first,
  ...more,
  manifest: { data: ['uploads'], database: 'postgres', releaseCommand: ['sh', '-ec', migration], rehearse: false },
});

describe('the local copies of a service on an installed host', () => {
  const { at } = useHosts(1, { voters: 0 });
  const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: 300_000 });
  const asService = (script: string): Promise<string> =>
    at(0).ok(['claudecluster', 'run', 'shop', '--', 'sh', '-ec', script]);
  const rows = (): Promise<string> => asService(`psql -Atc 'TABLE users'; ${sqlite('select * from orders')}`);

  beforeAll(async () => {
    // Unlike the host's overlay, this small disk has ID-mapped mounts.
    await at(0).cutPower();
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=500M,mode=0700', 'data', join(at(0).root, 'var/lib/private')]);
    await at(0).boot();
    await offerPackages(at(0), ['postgresql']);
    await sh(
      'apt-get update -qq; apt-get install -qq -y --no-install-recommends postgresql; systemctl stop postgresql',
    );
    await initCluster(at(0));
  }, 600_000);

  it('a first deployment that has failed after its migration can be repeated', async () => {
    const migration = `psql -c "CREATE TABLE IF NOT EXISTS users AS SELECT 1 AS id, '555' AS phone"`;
    expect((await deploy(at(0), writeApp(at(0), shop(`${migration}; exit 1`)))).code).toBe(4);
    await deployGood(at(0), shop(migration));
  });

  it('a restore brings PostgreSQL and SQLite back, and like its undo keeps the other files', async () => {
    const damage = `psql -c 'ALTER TABLE users DROP phone'; ${sqlite('delete from orders')}; exit 1`;
    const failed = await deploy(at(0), writeApp(at(0), shop(damage)));
    expect(failed, failed.text).toMatchObject({ code: 4, localCopies: true });
    await asService('umask 077; mkdir uploads/new; echo later > uploads/new/file');

    await sh(`claudecluster snapshots restore shop ${failed.snapshots?.[0]?.id} --yes`);
    expect(await rows()).toBe('1|555\ntea\n');
    await asService(`echo restored >> uploads/new/file; echo last > uploads/new/other; ${sqlite('vacuum')}`);
    await sh('claudecluster snapshots restore shop --undo --yes');
    expect([await rows(), await asService('cat uploads/new/*')]).toEqual(['1\n', 'later\nrestored\nlast\n']);
    expect(await sh(`find ${store} -name new`)).toBe('');
  });

  it('the service cannot reach its copies, and `status --disk` shows them', async () => {
    expect(await asService(`ls ${store}/local-copies 2>/dev/null || echo hidden`)).toBe('hidden\n');
    expect(await sh('claudecluster status --disk')).toContain('local database copies of shop');
  });

  it('a deployment whose copy does not fit is refused, and --skip-snapshot lets it pass', async () => {
    await sh(`fallocate -l $(($(df -B1 --output=avail ${store} | tail -1) - 20000000)) /var/lib/private/filler`);
    const app = writeApp(at(0), shop('true'));
    const refused = await deploy(at(0), app);
    expect([refused.code, refused.text]).toEqual([3, expect.stringContaining('--skip-snapshot')]);
    expectCommitted(await deploy(at(0), app, '--skip-snapshot'));
    await sh('rm /var/lib/private/filler');
  });

  it('the removal of the service deletes them', async () => {
    await sh(`claudecluster services remove shop --yes; test ! -e ${store}/local-copies`);
    expect(await sh("systemctl list-units --plain --no-legend --failed 'claudecluster-remove*'")).toBe('');
  });
});
