import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import {
  findLaterGeneration,
  isLaterGeneration,
  nextGeneration,
  readGeneration,
  readOtherVoters,
  recoveredGeneration,
  saveGeneration,
  saveOtherVoters,
} from './generation.ts';
import { type RecoverFacts, refuseRecovery } from './may-recover.ts';

let data: string;
beforeEach(() => {
  data = mkdtempSync(join(tmpdir(), 'founding-'));
});
afterEach(() => rmSync(data, { recursive: true, force: true }));

describe('a cluster generation', () => {
  it('supersedes the previous one, and concurrent recoveries have a fixed order', () => {
    const second = nextGeneration('1', 'aaaaaaaa');
    expect([second, isLaterGeneration(second, '1'), isLaterGeneration('1', second)]).toEqual([
      '2-aaaaaaaa',
      true,
      false,
    ]);
    expect(isLaterGeneration(nextGeneration('9-ffffffff', '00000000'), '9-ffffffff')).toBe(true);
    expect([
      isLaterGeneration('2-bbbbbbbb', second),
      isLaterGeneration(second, '2-bbbbbbbb'),
      isLaterGeneration(second, second),
    ]).toEqual([true, false, false]);
  });

  it('is known after the first read of the store, and reported only after a recovery', () => {
    expect([readGeneration(data), recoveredGeneration(data)]).toEqual([null, undefined]);
    saveGeneration(data, '1');
    expect([readGeneration(data), recoveredGeneration(data)]).toEqual(['1', undefined]);
    saveGeneration(data, '2-aaaaaaaa');
    expect(recoveredGeneration(data)).toBe('2-aaaaaaaa');
  });
});

describe('asking the other voters for their generation', () => {
  const otherVoters = [
    { nodeId: 'n2', address: 'h2:7420' },
    { nodeId: 'n3', address: 'h3:7420' },
  ];

  it('finds a later generation, even in the refusal of a removed node', async () => {
    const later = { nodeId: 'n3', address: 'h3:7420', founding: '2-aaaaaaaa' };
    expect(
      await findLaterGeneration('1', otherVoters, async ({ nodeId }) => (nodeId === 'n3' ? '2-aaaaaaaa' : undefined)),
    ).toEqual(later);
    const refusing = async ({ nodeId }: { nodeId: string }): Promise<undefined> => {
      throw new ClusterError('denied', 'no', nodeId === 'n3' ? { founding: '2-aaaaaaaa' } : {});
    };
    expect(await findLaterGeneration('1', otherVoters, refusing)).toEqual(later);
  });

  it('ignores voters that are offline, have the same generation, or send an invalid one', async () => {
    const away = async (): Promise<never> => Promise.reject(new Error('away'));
    expect(await findLaterGeneration('1', otherVoters, away)).toBeNull();
    expect(await findLaterGeneration('2-aaaaaaaa', otherVoters, async () => '2-aaaaaaaa')).toBeNull();
    expect(await findLaterGeneration('1', otherVoters, async () => 'the 7th')).toBeNull();
  });

  it('uses the last known voters, and keeps them when the membership is empty', () => {
    const node = (nodeId: string, role: string) => ({ nodeId, role, address: `${nodeId}:7420` }) as NodeInfo;
    saveOtherVoters(data, [node('n1', 'voter'), node('n2', 'voter'), node('w1', 'worker')], 'n1');
    saveOtherVoters(data, [node('n1', 'voter')], 'n1');
    expect(readOtherVoters(data)).toEqual([{ nodeId: 'n2', address: 'n2:7420' }]);
  });
});

describe('a cluster may be recovered', () => {
  const lost: RecoverFacts = {
    nodeId: 'n1',
    onTrial: false,
    despiteTrial: false,
    serving: [],
    members: null,
    ownIndex: 100,
    others: [],
    later: null,
    from: 'survivor',
  };
  const may = (change: Partial<RecoverFacts>) => () => refuseRecovery({ ...lost, ...change });

  it.each<[string, Partial<RecoverFacts>]>([
    ['when its quorum is lost', {}],
    ['from a backup by a voter that is alone', { from: 'snapshot', serving: ['h1:2379'], members: 1 }],
    ['with a build on trial, when that is wanted', { onTrial: true, despiteTrial: true }],
    ['beside a survivor that has less', { others: [{ address: 'h2:2379', index: 99 }] }],
  ])('%s', (_, change) => expect(may(change)).not.toThrow());

  it.each<[string, Partial<RecoverFacts>, string]>([
    ['while it has a quorum', { serving: ['h2:2379'], members: 3 }, 'still has a quorum'],
    [
      'from a backup while it has a quorum',
      { from: 'snapshot', serving: ['h1:2379'], members: 3 },
      'still has a quorum',
    ],
    ['with a build on trial', { onTrial: true }, 'on trial'],
    ['if another voter has newer data', { others: [{ address: 'h2:2379', index: 101 }] }, 'has newer data'],
    [
      'a second time, elsewhere',
      { later: { founding: '2-aaaaaaaa', nodeId: 'n2', address: 'h2:7420' } },
      'has already been recovered',
    ],
  ])('and not %s', (_, change, why) => expect(may(change)).toThrow(why));
});
