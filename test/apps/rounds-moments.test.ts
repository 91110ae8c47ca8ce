/** Restores to random moments, and compares each with the test's own record of its writes. */
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { patience } from '../support/patience.ts';
import {
  missingBefore,
  presentAfter,
  readStore,
  type Store,
  serviceOfStore,
  services,
  stores,
  underCountedWrites,
} from './support/counted-writes.ts';
import { startRoundsSite, untilWallClock } from './support/rounds-site.ts';

const moments = 10;
const writingMs = 200_000;
const roundMs = 90_000;

/** How far before and after the moment each store may be. Every restored order has its upload. */
const toleranceMs: Record<Store, { before: number; after: number }> = {
  postgres: { before: 0, after: 0 },
  uploads: { before: 0, after: roundMs },
  sqlite: { before: roundMs, after: 0 },
};

it('ten random moments each have the writes and the release of their time', {
  timeout: 1_800_000 * patience,
}, async () => {
  const { fleet, random, type, untilCovered } = await startRoundsSite(1);
  const host = fleet.hosts[0] as Host;
  await untilCovered(0);
  const startMs = Date.now();
  const deployment = { beganMs: startMs + writingMs / 2, endedMs: Infinity };
  const writes = await underCountedWrites(fleet, host, async () => {
    await untilWallClock(deployment.beganMs);
    await type('cd shop; echo 2 > CHANGES; claudecluster deploy --yes --version 2.0.0');
    deployment.endedMs = Date.now();
    await untilWallClock(startMs + writingMs);
  });
  await untilCovered(startMs + writingMs);
  expect(await type('claudecluster snapshots status shop')).toMatch(
    /shop can be restored to any moment from .*\(UTC\)\./,
  );

  for (let count = 0; count < moments; count++) {
    const atMs = Math.floor(random.int(startMs + 1_000, startMs + writingMs) / 1_000) * 1_000;
    const at = new Date(atMs).toISOString().slice(0, 19).replace('T', ' ');
    for (const service of services) await type(`claudecluster snapshots restore ${service} --at '${at}' --yes`);
    for (const store of stores) {
      const [stored, own] = [await readStore(host, store), writes[serviceOfStore[store]]];
      expect(missingBefore(own, stored, atMs - toleranceMs[store].before), `${store} at ${at}`).toEqual([]);
      expect(presentAfter(own, stored, atMs + toleranceMs[store].after), `${store} at ${at}`).toEqual([]);
    }
    const { release } = JSON.parse(await type('claudecluster services show shop --json'));
    if (atMs < deployment.beganMs) expect(release.version).toBe('1.0.0');
    // The host needs a few seconds to notice its new release.
    if (atMs > deployment.endedMs + 15_000) expect(release.version).toBe('2.0.0');
  }
});
