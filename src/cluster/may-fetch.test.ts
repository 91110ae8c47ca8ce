import { describe, expect, it } from 'vitest';
import { record } from '../../test/scenarios/sample-record.ts';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { keys } from '../base/store-keys.ts';
import type { Logger } from '../ports/logger.ts';
import { createJournal } from './journal/journal.ts';
import { mayFetch } from './may-fetch.ts';
import { memoryStore } from './testing/memory-store.ts';
import type { NodeTask } from './update/record.ts';

const quiet = (): void => undefined;
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };

const release = (buildHash: string) => ({ buildHash, version: '1.0.0', gitCommit: '' });
const protocol = { min: 1, max: 1 };
const member = (role: string, ran: string): string =>
  JSON.stringify({ nodeId: 'x', address: '', role, approved: true, protocol, release: release(ran) });
const alive = (runs: string): string =>
  JSON.stringify({
    ...{ nodeId: 'w1', address: '', role: 'worker', status: 'active', incarnation: 'i', seq: 1, protocol },
    ...{ release: release(runs), leaseId: '', heartbeatMs: 1_000 },
  });
const quarantined = (buildHash: string) => ({ [keys.quarantined(buildHash)]: JSON.stringify({ buildHash }) });

/** The cluster runs `now`, and ran `before` previously. w1 was offline and runs `own`. */
const cluster = {
  [keys.member('n1')]: member('voter', 'now'),
  [keys.member('w1')]: member('worker', 'own'),
  [keys.release]: JSON.stringify({ buildHash: 'now', previous: 'before', history: ['long-ago', 'before'], at: '' }),
};
/** An update of w1, among others, from `own` to `next`. */
function updating(direction: 'forward' | 'back' = 'forward'): Record<string, string> {
  const begun = record();
  const [task] = begun.tasks as [NodeTask];
  const ways = direction === 'forward' ? { from: 'old', to: 'next' } : { from: 'next', to: 'old' };
  const own: NodeTask = { ...task, nodeId: 'w1', from: release(ways.from), to: ways.to, direction };
  const other: NodeTask = { ...task, from: release('of-another') };
  const target = { ...begun.target, buildHash: 'next' };
  return { [keys.update]: JSON.stringify({ ...begun, target, tasks: [other, own] }) };
}

const all = ['now', 'before', 'long-ago', 'own', 'old', 'next', 'of-another', 'waits'];
/** The releases that the node may fetch. */
async function served(entries: Record<string, string>, nodeId = 'w1', revoked = false): Promise<string[]> {
  const { store } = memoryStore(entries);
  const deps = { store, journal: createJournal(store, steppedClock(), 'n1', logger) };
  const answers = await Promise.all(all.map((one) => mayFetch(deps, { nodeId, release: one, revoked })));
  return all.filter((_, at) => answers[at]);
}

describe('a worker may fetch', () => {
  it('current and past releases of the cluster and its own, but no release whose update has not started', async () => {
    expect(await served(cluster)).toEqual(['now', 'before', 'long-ago', 'own']);
  });

  it('the release that it runs now, if an operator updated it separately', async () => {
    expect(await served({ ...cluster, [keys.node('w1')]: alive('old') })).toContain('old');
  });

  it.each(['forward', 'back'] as const)(
    'the source and target of its task in an update that goes %s',
    async (direction) => {
      const known = ['now', 'before', 'long-ago', 'own'];
      expect(await served({ ...cluster, ...updating(direction) })).toEqual([...known, 'old', 'next']);
    },
  );

  it('no quarantined or revoked release, unless it runs it or an update rolls back to it (P3)', async () => {
    const banned = { ...quarantined('before'), ...quarantined('own'), ...quarantined('old') };
    const entries = { ...cluster, ...updating('back'), ...banned };
    expect(await served(entries)).toEqual(['now', 'long-ago', 'own', 'old', 'next']);
    expect(await served(entries, 'w1', true)).toEqual(['own', 'old', 'next']);
  });

  it('only its own release in a cluster that has never been updated', async () => {
    const { [keys.release]: _, ...founded } = cluster;
    expect(await served(founded)).toEqual(['own']);
  });
});

it('a voter may fetch any release', async () => {
  expect(await served(cluster, 'n1', true)).toEqual(all);
});

it('the fetch permission check fails if the record of the update is unreadable', async () => {
  await expect(served({ ...cluster, [keys.update]: '{"v":99}' })).rejects.toMatchObject({ code: 'operator-needed' });
});
