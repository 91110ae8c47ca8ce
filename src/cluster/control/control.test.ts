import { describe, expect, it } from 'vitest';
import { record as aRecord } from '../../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import { createJournal } from '../journal/journal.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { finish } from '../update/change.ts';
import type { UpdateRecord } from '../update/record.ts';
import { type ControlDeps, createControl } from './control.ts';

/** An in-memory journal with a Control for it. */
function operated() {
  const memory = memoryStore({ [keys.epoch]: '1' });
  const nothing = () => undefined;
  const logger = { debug: nothing, info: nothing, warn: nothing, error: nothing, child: nothing } as unknown as Logger;
  const journal = createJournal(memory.store, jumpingClock(), 'n1', logger);
  const control = createControl({ journal, updater: { wake: nothing } } as unknown as ControlDeps);
  return { journal, control };
}

async function resumed(phases: Parameters<typeof aRecord>[0], requested: UpdateRecord['requested']) {
  const { journal, control } = operated();
  await journal.create(aRecord(phases, { requested }), 'an update');
  return control.controlUpdate('', 'resume', 'operator/ann', '');
}

describe('revert', () => {
  it('of a finished update explains how to return to the previous release', async () => {
    const { journal, control } = operated();
    const { id, tasks } = await journal.create(aRecord({ n2: 'committed', n3: 'committed', n1: 'committed' }), 'one');
    await journal.change(id, 1, (now) => finish(now, 'committed', null));
    const before = tasks[0]?.from?.buildHash.slice(0, 12);
    await expect(control.controlUpdate(id, 'revert', 'operator/ann', '')).rejects.toMatchObject({
      code: 'not-found',
      detail: { seen: 'it has ended: committed', next: expect.stringContaining(`claudecluster update ${before}`) },
    });
    const unknown = control.controlUpdate('u-2', 'revert', 'operator/ann', '');
    await expect(unknown).rejects.toMatchObject({ code: 'not-found', message: 'update u-2 is not running' });
  });
});

it('a pause is refused once the last node of an update has begun', async () => {
  const { journal, control } = operated();
  await journal.create(aRecord({ n2: 'committed', n3: 'committed', n1: 'trial' }), 'an update');
  await expect(control.controlUpdate('', 'pause', 'operator/ann', '')).rejects.toThrow('cannot be paused');
});

describe('resume', () => {
  it('approves an updated canary, even if the update was paused there', async () => {
    const phases = { n2: 'committed', n3: 'staged', n1: 'staged' } as const;
    expect(await resumed(phases, null)).toMatchObject({ requested: null, canaryPassed: true });
    expect(await resumed(phases, 'pause')).toMatchObject({ requested: null, canaryPassed: true });
  });

  it('before the canary is updated does not approve the canary', async () => {
    const phases = { n2: 'staged', n3: 'staged', n1: 'staged' } as const;
    expect(await resumed(phases, 'pause')).toMatchObject({ requested: null, canaryPassed: false });
  });
});

describe('an update that has reached the event limit', () => {
  it('cannot be paused again, but can be resumed and aborted', async () => {
    const { journal, control } = operated();
    const paused = aRecord({ n2: 'staged', n1: 'staged' }, { requested: 'pause', lastEvent: 60_000 });
    await journal.create(paused, 'an update');
    const requestAction = (action: 'pause' | 'resume' | 'abort') =>
      control.controlUpdate('', action, 'deployer/bo', '');
    const refused = { code: 'refused', detail: { next: expect.stringContaining('updates abort') } };
    await expect(requestAction('pause')).rejects.toMatchObject(refused);
    await expect(requestAction('resume')).resolves.toMatchObject({ requested: null });
    await expect(requestAction('resume')).rejects.toMatchObject(refused);
    await expect(requestAction('pause')).rejects.toMatchObject(refused);
    await expect(requestAction('abort')).resolves.toMatchObject({ requested: 'abort' });
  });
});

describe('a request that only the leader can serve', () => {
  it('is not forwarded: the node names the leader', async () => {
    const control = createControl({
      selfNodeId: 'n2',
      raft: { leadership: async () => ({ leader: 'n1', epoch: 3 }) },
      membership: { getAllNodes: async () => [{ nodeId: 'n1', status: 'active', address: '10.0.0.1:7420' }] },
    } as unknown as ControlDeps);
    const named = { code: 'not-leader', detail: { leader: { nodeId: 'n1', address: '10.0.0.1:7420' } } };
    await expect(control.plan({ by: 'operator/ann' })).rejects.toMatchObject(named);
    await expect(control.start({ by: 'operator/ann' })).rejects.toMatchObject(named);
  });
});
