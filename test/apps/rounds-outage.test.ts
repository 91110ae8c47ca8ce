/** The repository is away while the database writes far more log than its limit. */
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { missingBefore, readStore, services, underCountedWrites } from './support/counted-writes.ts';
import { slowly, startRoundsSite } from './support/rounds-site.ts';

const limitMb = 256;
/** Each fills the log with about 130 MB that do not compress. */
const batches = 8;
const batch = `TRUNCATE bulk; INSERT INTO bulk SELECT decode(string_agg(md5(random()::text), ''), 'hex')
  FROM generate_series(1, 1200) row, generate_series(1, 6400) GROUP BY row`;

it('an absent repository fails no write and fills no disk, and the rounds return by themselves after a gap', {
  timeout: 1_800_000 * patience,
}, async () => {
  const { fleet, laptop, bucket, type, roundsOf, untilCovered } = await startRoundsSite(1);
  const host = fleet.hosts[0] as Host;
  const sql = (text: string): Promise<string> => type(`claudecluster run shop -- psql -Atc "${text}"`);
  const conditions = async (): Promise<string> => (await laptop.run(['claudecluster', 'status', '--json'])).stdout;
  const usedMb = async (): Promise<number> =>
    Number.parseInt(
      await host.ok(['sh', '-c', 'du -smc /var/lib/private/claudecluster* /var/lib/claudecluster | tail -1']),
      10,
    );
  await untilCovered(0);
  await sql('CREATE TABLE bulk (bytes bytea)');
  await type(`claudecluster run shop -- psql -U postgres -c "ALTER SYSTEM SET max_slot_wal_keep_size = '${limitMb}MB'" \\
    -c "ALTER SYSTEM SET max_wal_size = '128MB'" -c 'SELECT pg_reload_conf()'`);
  const beforeMb = await usedMb();

  let [awayMs, backMs, peakMb] = [0, 0, 0];
  const writes = await underCountedWrites(fleet, host, async () => {
    await untilCovered(Date.now());
    fleet.shut(host, bucket.port);
    for (let count = 0; count < batches; count++) {
      await sql(batch);
      peakMb = Math.max(peakMb, (await usedMb()) - beforeMb);
    }
    awayMs = Date.now();
    await waitFor('the condition', async () => (await conditions()).includes('snapshot.behind'), slowly);
    expect(await type('claudecluster services || true')).toMatch(/the last restorable moment is \d+ minutes old/);
    await sql('DROP TABLE bulk');
    fleet.heal(host);
    backMs = Date.now();
    await untilCovered(backMs);
  });
  console.log(`The disk had at most ${peakMb} MB more, and the rounds returned after ${Date.now() - backMs} ms.`);
  // The slot and the spool each have the limit. PostgreSQL exceeds it until a checkpoint, and the table takes room too.
  expect(peakMb).toBeLessThan(3 * limitMb + 130);
  for (const service of services)
    expect(writes[service].slice(0, -1).filter(({ acknowledgedMs }) => acknowledgedMs === null)).toEqual([]);

  expect(await type('claudecluster snapshots status shop')).toContain('Gap: no moment between');
  await waitFor('the end of the condition', async () => !(await conditions()).includes('snapshot.behind'), slowly);
  const restoreAt = (atMs: number): string =>
    `claudecluster snapshots restore shop --at ${new Date(atMs).toISOString()} --yes`;
  expect(await type(restoreAt(awayMs), 3)).toContain('gap');
  const lastMs = Date.parse((await roundsOf('shop')).spans.at(-1)?.to ?? '');
  await type(restoreAt(lastMs));
  expect(missingBefore(writes.shop, await readStore(host, 'postgres'), lastMs)).toEqual([]);
});
