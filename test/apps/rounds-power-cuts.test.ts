/**
 * The server loses its power at a random moment under writes, and never returns. The next server has only the restore
 * files and the bucket, and is the one that the next run loses. ROUNDS_RUNS sets the number of runs.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { patience } from '../support/patience.ts';
import {
  missingBefore,
  readStore,
  type Store,
  serviceOfStore,
  services,
  stores,
  underCountedWrites,
} from './support/counted-writes.ts';
import { startRoundsSite, untilWallClock } from './support/rounds-site.ts';

const runs = Number(process.env.ROUNDS_RUNS ?? 20);
const promisedMs = 90_000;
/** The cuts meet the first round of a server, its next two, and the pauses between them. */
const cutAfterMs = { least: 10_000, most: 130_000 };

it(`a lost server loses at most 90 s of writes, in each of ${runs} runs`, {
  timeout: (runs + 1) * 600_000 * patience,
}, async () => {
  const { fleet, laptop, random, type, untilCovered, reinstall } = await startRoundsSite(2);
  await untilCovered(0);
  /** For each run and store, how long before the cut its oldest lost write was acknowledged. */
  const lossesMs: Record<Store, number>[] = [];
  const restored = new Map<Store, Set<string>>();

  for (let run = 0; run < runs; run++) {
    const [lost, next] = [fleet.hosts[run % 2], fleet.hosts[(run + 1) % 2]] as [Host, Host];
    let cutMs = Date.now() + random.int(cutAfterMs.least, cutAfterMs.most);
    const writing = underCountedWrites(fleet, lost, async () => {
      await untilWallClock(cutMs);
      cutMs = Date.now();
      await lost.cutPower();
    });
    // The next server is installed meanwhile, which halves the time of a run. It knows nothing of the other one.
    const installing = reinstall(next).then(() => {
      rmSync(join(laptop.home, '.config/claudecluster'), { recursive: true });
      return type(`claudecluster setup root@${next.name} --yes`);
    });
    const [writes] = await Promise.all([writing, installing]);
    for (const service of services) {
      const ended = writes[service].filter(({ sentMs }) => sentMs < cutMs).slice(0, -1);
      expect(ended.length).toBeGreaterThan(0);
      expect(ended.filter(({ acknowledgedMs }) => acknowledgedMs === null)).toEqual([]);
    }

    const restore = (service: string): Promise<string> =>
      type(`claudecluster snapshots restore ${service} --from ~/${service}.restore --yes
        claudecluster snapshots resume ${service}`);
    await Promise.all(services.map(restore));

    const lossMs = { postgres: 0, uploads: 0, sqlite: 0 };
    for (const store of stores) {
      const stored = await readStore(next, store);
      expect([...(restored.get(store)?.difference(stored) ?? [])], `${store} of the earlier servers`).toEqual([]);
      restored.set(store, stored);
      const [oldest] = missingBefore(writes[serviceOfStore[store]], stored, Infinity);
      lossMs[store] = cutMs - (oldest?.acknowledgedMs ?? cutMs);
    }
    lossesMs.push(lossMs);
    console.log(`run ${run + 1}: the oldest lost writes, in ms: ${JSON.stringify(lossMs)}`);
    const withoutUpload = restored.get('postgres')?.difference(restored.get('uploads') ?? new Set());
    expect([...(withoutUpload ?? [])], 'orders without their upload').toEqual([]);
  }

  console.table(lossesMs);
  const oldestMs = Math.max(...lossesMs.flatMap((lossMs) => Object.values(lossMs)));
  console.log(`The oldest lost write of ${runs} runs was ${(oldestMs / 1_000).toFixed(1)} s old.`);
  expect(oldestMs).toBeLessThanOrEqual(promisedMs);
});
