import { describe, expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import { createJournal } from './journal/journal.ts';
import { memoryStore } from './testing/memory-store.ts';
import { recordInternalError } from './update/change.ts';
import {
  acquireVoterHold,
  cancelRestartHold,
  caRotationHold,
  isRestartHold,
  parseVoterHold,
  readVoterHold,
  voterChangeOf,
} from './voter-hold.ts';

const clock = { nowMs: () => 0, wallIso: () => '2026-01-01T00:00:00.000Z', randomId: () => '' } as unknown as Clock;
const logger = { warn: () => undefined } as unknown as Logger;
const storedHold = JSON.stringify({ v: 1, nodeId: 'n2', updateId: 'by-hand-1', at: 'then' });
const began = JSON.stringify(aRecord({}, { id: 'u-1' }));

describe('the voter hold and an update exclude each other (P1)', () => {
  it('no update starts while a voter has the hold, even if preflight passed earlier', async () => {
    const { store, held } = memoryStore({ [keys.epoch]: '1', [keys.voterHold]: storedHold });
    await expect(
      createJournal(store, clock, 'n1', logger).create(aRecord({}, { id: 'u-1' }), 'go'),
    ).rejects.toMatchObject({
      code: 'quorum-unsafe',
      message: 'n2 is out of service for maintenance',
      detail: {
        seen: 'n2 has the voter hold for by-hand-1 since then',
        next: expect.stringContaining('clear-hold n2'),
      },
    });
    expect(held[keys.update]).toBeUndefined();
  });

  it('an update that ends during a trial leaves the hold to a voter, but not to a worker', async () => {
    for (const [role, holder] of [
      ['voter', 'n2'],
      ['worker', null],
    ] as const) {
      const { store } = memoryStore({ [keys.epoch]: '1' });
      const journal = createJournal(store, clock, 'n1', logger);
      const begun = aRecord({ n2: 'trial' }, { id: 'u-1' });
      await journal.create({ ...begun, tasks: begun.tasks.map((task) => ({ ...task, role })) }, 'go');
      await journal.change('u-1', 1, (now) => recordInternalError(now, 'a line threw', []));
      expect((await readVoterHold(store))?.nodeId ?? null).toBe(holder);
    }
  });

  it('a running update is reported before the hold', async () => {
    const { store } = memoryStore({ [keys.epoch]: '1', [keys.voterHold]: storedHold, [keys.update]: began });
    const journal = createJournal(store, clock, 'n1', logger);
    await expect(journal.create(aRecord({}, { id: 'u-2' }), 'go')).rejects.toMatchObject({ code: 'update-running' });
  });

  it('the hold cannot be acquired once an update has started', async () => {
    const { store, held } = memoryStore({ [keys.update]: began });
    await expect(acquireVoterHold({ store, clock }, 'n1', { trial: 'by-hand-1' })).rejects.toMatchObject({
      code: 'unavailable',
    });
    expect(held[keys.voterHold]).toBeUndefined();
  });

  it('a retry after a lost response finds that the node has the hold already', async () => {
    const { store, held } = memoryStore();
    const deaf = {
      ...store,
      txn: async (...args: Parameters<typeof store.txn>) => {
        await store.txn(...args);
        throw new ClusterError('unavailable', 'the store does not answer');
      },
    };
    await expect(acquireVoterHold({ store: deaf, clock }, 'n1', { trial: 'by-hand-1' })).rejects.toMatchObject({
      code: 'unavailable',
    });
    expect(await acquireVoterHold({ store, clock }, 'n1', { trial: 'by-hand-1' })).toBe(false);
    expect(parseVoterHold(held[keys.voterHold] ?? '')).toMatchObject({ nodeId: 'n1', updateId: 'by-hand-1' });
  });

  it('a second restart acquires the hold again, so that the first restart cannot release it', async () => {
    const { store } = memoryStore({ [keys.epoch]: '1' });
    for (const at of ['one', 'two']) {
      await acquireVoterHold({ store, clock: { wallIso: () => at } }, 'n1', caRotationHold);
      expect(await readVoterHold(store)).toMatchObject({ nodeId: 'n1', at });
    }
    await cancelRestartHold(store, 'n2', caRotationHold);
    expect(await readVoterHold(store)).toMatchObject({ nodeId: 'n1' });
    await cancelRestartHold(store, 'n1', caRotationHold);
    expect(await readVoterHold(store)).toBeNull();
    await acquireVoterHold({ store, clock }, 'n1', { trial: 'by-hand-1' });
    await cancelRestartHold(store, 'n1', caRotationHold);
    expect(await readVoterHold(store)).toMatchObject({ updateId: 'by-hand-1' });
  });

  it('the key of the hold is outside every prefix that nodes list', async () => {
    const { store } = memoryStore({ [keys.voterHold]: storedHold, [keys.epoch]: '1' });
    for (const prefix of [keys.nodes, keys.members, keys.update, keys.updates, keys.quarantine, keys.events('u-1')]) {
      expect(await store.list(prefix), prefix).toEqual([]);
    }
    expect(await readVoterHold(store)).toMatchObject({ nodeId: 'n2' });
  });
});

describe('the kind of a voter hold', () => {
  const reserved = ['voter-join', 'voter-promote', 'voter-demote', 'voter-remove', 'readvertise', 'new-cas'] as const;
  const stored = (fields: object): string => JSON.stringify({ v: 1, nodeId: 'n1', at: 'then', ...fields });

  it.each(reserved)('%s is stored beside the updateId that 0.9.0 expects', async (kind) => {
    const { store, held } = memoryStore();
    await acquireVoterHold({ store, clock }, 'n1', kind);
    expect(JSON.parse(held[keys.voterHold] ?? '')).toEqual({
      v: 1,
      nodeId: 'n1',
      kind,
      updateId: kind,
      at: clock.wallIso(),
    });
  });

  it('is derived from the updateId of a hold that 0.4.0 wrote', () => {
    for (const updateId of reserved) expect(parseVoterHold(stored({ updateId })).kind).toBe(updateId);
    for (const updateId of ['by-hand-1', 'u-1']) expect(parseVoterHold(stored({ updateId })).kind).toBe('trial');
  });

  it('is trial for a trial that 0.9.0 stored under a prefixed name', () => {
    const text = stored({ kind: 'trial', updateId: 'trial-readvertise', trial: 'readvertise' });
    expect(parseVoterHold(text)).toMatchObject({ kind: 'trial', updateId: 'readvertise' });
  });

  it('is derived from the updateId if a newer release wrote an unknown kind', () => {
    expect(parseVoterHold(stored({ kind: 'newer', updateId: 'readvertise' })).kind).toBe('readvertise');
  });

  it.each(reserved)('is trial for a manual trial named %s', async (trial) => {
    const { store, held } = memoryStore();
    await acquireVoterHold({ store, clock }, 'n1', { trial });
    const text = held[keys.voterHold] ?? '';
    const hold = parseVoterHold(text);
    expect(hold).toMatchObject({ kind: 'trial', updateId: trial });
    expect([voterChangeOf(hold), isRestartHold(hold)]).toEqual([null, false]);
    expect(await acquireVoterHold({ store, clock }, 'n1', { trial })).toBe(false);
    await cancelRestartHold(store, 'n1', caRotationHold);
    expect(held[keys.voterHold]).toBe(text);
  });

  it('keeps a manual trial from sharing the hold of a voter change with the same name', async () => {
    const { store } = memoryStore();
    await acquireVoterHold({ store, clock }, 'n1', 'voter-remove');
    const trial = acquireVoterHold({ store, clock }, 'n1', { trial: 'voter-remove' });
    await expect(trial).rejects.toMatchObject({ code: 'quorum-unsafe' });
  });
});
