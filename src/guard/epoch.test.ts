import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { identify } from '../base/boot.ts';
import { createDisk } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import { admitEpoch, type EpochDeps, readEpoch, refuseStaleEpoch, repairEpoch } from './epoch.ts';

let base = '';
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'epoch-'));
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

const far = Number.MAX_SAFE_INTEGER;

/** A node in a cluster at this epoch; null means that the store does not respond. `asked` counts queries. */
function nodeAt(present: number | null, change: Partial<EpochDeps> = {}): EpochDeps & { asked: () => number } {
  let asked = 0;
  return {
    base,
    nodeId: 'n1',
    storeEpoch: async () => {
      asked += 1;
      if (present === null) throw new ClusterError('unavailable', 'the store does not answer');
      return present;
    },
    asked: () => asked,
    ...change,
  };
}

function keep(text: string): void {
  mkdirSync(join(base, 'data'), { recursive: true });
  writeFileSync(join(base, 'data/epoch.json'), text);
}

it('a node starts at epoch 0 and saves the highest epoch that the store confirms', async () => {
  expect(readEpoch(base)).toBe(0);
  await admitEpoch(nodeAt(3), 3);
  await admitEpoch(nodeAt(7), 7);
  expect(JSON.parse(readFileSync(join(base, 'data/epoch.json'), 'utf8'))).toEqual({ epoch: 7 });
});

it('the saved epoch is accepted without querying the store', async () => {
  await admitEpoch(nodeAt(7), 7);
  const storeDown = nodeAt(null);
  await admitEpoch(storeDown, 7);
  expect(storeDown.asked()).toBe(0);
});

it('a command of a former leader is refused with both epochs named, also when the store is not responding (P6)', async () => {
  await admitEpoch(nodeAt(7), 7);
  for (const present of [7, 9, null]) {
    await expect(admitEpoch(nodeAt(present), 6)).rejects.toMatchObject({
      code: 'stale-epoch',
      message: 'n1 has seen epoch 7; this command has epoch 6',
    });
  }
  expect(readEpoch(base)).toBe(7);
});

it('the store exposes a former leader before the node has seen the new epoch (P6)', async () => {
  await admitEpoch(nodeAt(3), 3);
  await expect(admitEpoch(nodeAt(9), 8)).rejects.toMatchObject({
    code: 'stale-epoch',
    detail: { seen: 'epoch 8', wanted: 'epoch 9 or higher' },
  });
  expect(readEpoch(base)).toBe(3);
});

it('an epoch unknown to the store is refused and not saved, so a typo cannot lock out every leader', async () => {
  for (const epoch of [8, far]) {
    await expect(admitEpoch(nodeAt(7), epoch)).rejects.toMatchObject({
      code: 'refused',
      detail: { seen: `epoch ${epoch}`, wanted: 'epoch 7, as recorded in the store' },
    });
  }
  expect(readEpoch(base)).toBe(0);
  await admitEpoch(nodeAt(7), 7);
});

it('a higher epoch can be retried if the store is not responding', async () => {
  await admitEpoch(nodeAt(3), 3);
  await expect(admitEpoch(nodeAt(null), 4)).rejects.toMatchObject({ code: 'unavailable' });
  expect(readEpoch(base)).toBe(3);
});

describe('a node with a saved epoch that the cluster never reached', () => {
  beforeEach(() => keep(`{"epoch":${far}}`));

  it('accepts the current leader automatically', async () => {
    await admitEpoch(nodeAt(7), 7);
    expect(readEpoch(base)).toBe(7);
  });

  it('still refuses former leaders, and all leaders while the store is not responding', async () => {
    await expect(admitEpoch(nodeAt(7), 6)).rejects.toMatchObject({ code: 'stale-epoch' });
    await expect(admitEpoch(nodeAt(null), 7)).rejects.toMatchObject({ code: 'stale-epoch' });
    await expect(admitEpoch(nodeAt(7), 8)).rejects.toMatchObject({ code: 'refused' });
  });

  it('corrects the epoch when it connects to its cluster', async () => {
    expect(await repairEpoch(nodeAt(7))).toBe(far);
    expect(readEpoch(base)).toBe(7);
    expect(await repairEpoch(nodeAt(7))).toBeNull();
    expect(await repairEpoch(nodeAt(9))).toBeNull();
    expect(readEpoch(base)).toBe(7);
  });
});

it('an epoch saved by a concurrent command is checked again and never lowered', async () => {
  await admitEpoch(nodeAt(3), 3);
  let present = 4;
  const overtaken = nodeAt(4, {
    storeEpoch: async () => {
      const read = present;
      present = 5; // The next leader's command is accepted while the reply is in flight.
      keep('{"epoch":5}');
      return read;
    },
  });
  await expect(admitEpoch(overtaken, 4)).rejects.toMatchObject({ code: 'stale-epoch' });
  expect(readEpoch(base)).toBe(5);
});

it('a rollback refuses a former leader without querying the store or saving the epoch', async () => {
  await admitEpoch(nodeAt(5), 5);
  refuseStaleEpoch(base, 9, 'n1');
  expect(readEpoch(base)).toBe(5);
  expect(() => refuseStaleEpoch(base, 4, 'n1')).toThrow(expect.objectContaining({ code: 'stale-epoch' }));
});

it('an invalid epoch file refuses every epoch and explains the fix', async () => {
  for (const text of ['', '{', '{"epoch":-1}', '{"epoch":"7"}', 'null']) {
    keep(text);
    await expect(admitEpoch(nodeAt(100), 100), text).rejects.toMatchObject({ code: 'operator-needed' });
  }
});

it('an epoch lock left over by this process does not block a later epoch', async () => {
  mkdirSync(join(base, 'data'), { recursive: true });
  const lock = join(base, 'data/epoch.json.lock');
  writeFileSync(lock, JSON.stringify({ ...identify(process.pid), what: 'epoch' }));
  await admitEpoch(nodeAt(7), 7);
  expect([readEpoch(base), existsSync(lock)]).toEqual([7, false]);
});

it('a newer epoch is refused if it cannot be saved', async () => {
  const full = createDisk((change) => {
    if (change === 'create') throw Object.assign(new Error('full'), { code: 'ENOSPC' });
  });
  await expect(admitEpoch(nodeAt(5, { disk: full }), 5)).rejects.toMatchObject({ code: 'disk' });
  expect(readEpoch(base)).toBe(0);
});

it.each([-1, 1.5, Number.NaN])('%s is not a valid epoch', async (epoch) => {
  await expect(admitEpoch(nodeAt(5), epoch)).rejects.toMatchObject({ code: 'usage' });
});
