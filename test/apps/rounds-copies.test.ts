/** Everything that replays rounds, in the sandboxes of an installed host: `run --at`, the weekly test and a restore. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { guideBlock } from '../support/manual.ts';
import { patience } from '../support/patience.ts';
import { loseSegment } from '../support/rounds.ts';
import { readStore, services } from './support/counted-writes.ts';
import { startRoundsSite } from './support/rounds-site.ts';

const copies = '/var/lib/private/claudecluster-services/.snapshots/*/run-at/*';

it('a moment is read by `run --at`, tested and restored, and no copy stays', {
  timeout: 1_800_000 * patience,
}, async () => {
  const { fleet, laptop, bucket, type, untilCovered } = await startRoundsSite(1);
  const host = fleet.hosts[0] as Host;
  const sh = (script: string): Promise<string> => host.ok(['sh', '-ec', script]);
  const write = (id: string) => sh(`curl -fsS 127.0.0.1:8000/add/${id} '127.0.0.1:8080/cgi-bin/add?${id}'`);
  const stored = async (): Promise<string[]> => {
    const all = [await readStore(host, 'postgres'), await readStore(host, 'sqlite')];
    return all.map((ids) => [...ids].sort().join());
  };
  const leftovers = () =>
    sh(`ls -d ${copies} 2>/dev/null || true; pgrep -au cct-shop 2>/dev/null || true
      systemctl list-units --plain --no-legend --failed 'claudecluster*'`);
  const expectNoLeftovers = () => expect.poll(leftovers, { timeout: 120_000, interval: 1_000 }).toBe('');
  for (const service of services) await type(`claudecluster snapshots setup ${service} --every 5s`);
  await write('early');
  await untilCovered(Date.now());
  const at = new Date().toISOString();
  await type("claudecluster run shop -- psql -c 'DELETE FROM orders'");
  await write('late');
  await untilCovered(Date.now());

  await type(guideBlock('snapshots.md', 'Bring deleted rows back').replace('2027-01-08 14:06', at));
  expect(await stored()).toEqual(['early,late', 'early,late']);
  const probe = `cat; id -un; tail -n +3 /proc/net/dev | cut -d: -f1 | tr -d " "; echo $SECRET_KEY; cat media/early > /dev/null; touch media/added
    psql $DATABASE_URL -Atc "SELECT id FROM orders" -qc "DROP TABLE orders"`;
  expect(await type(`echo typed | claudecluster run shop --at ${at} -- sh -ec '${probe}'`)).toMatch(
    /\ntyped\ncct-shop\nlo\nfirst\nearly\n$/,
  );
  const select = `claudecluster run notes --at ${at} -- sqlite3 /data/notes.db 'SELECT id FROM notes'`;
  expect(await type(select)).toMatch(/\nearly\n$/);
  expect(await type(`claudecluster run notes --at ${at} --outside -- id -un`)).toMatch(/\ncct-notes\n$/);
  expect(await type(`script -qec 'claudecluster run shop --at ${at} -- tty' /dev/null`)).toContain('/dev/pts/');
  expect([await stored(), (await readStore(host, 'uploads')).size]).toEqual([['early,late', 'early,late'], 2]);
  await expectNoLeftovers();

  await type(`claudecluster run shop --at ${at} -- sh -c 'echo open; exec sleep 1000' > output &
    until grep -q open output; do kill -0 $!; sleep 0.2; done; claudecluster snapshots save shop; kill -9 $!`);
  await expectNoLeftovers();

  expect(await type('claudecluster snapshots test shop')).toContain('data and last round verified');
  const [, password = ''] =
    /RESTIC_PASSWORD='?([^'\n]+)/.exec(readFileSync(join(laptop.home, 'shop.restore'), 'utf8')) ?? [];
  const damaged = loseSegment(
    { ...bucket.env, RESTIC_REPOSITORY: `${bucket.url}/shop`, RESTIC_PASSWORD: password },
    fleet.inLan,
  );
  expect(await type('claudecluster snapshots test shop', 4)).toContain('the log of PostgreSQL is incomplete');
  damaged.undo();

  for (const service of services) await type(`claudecluster snapshots restore ${service} --at ${at} --yes`);
  expect(await stored()).toEqual(['early', 'early']);
  await expectNoLeftovers();
});
