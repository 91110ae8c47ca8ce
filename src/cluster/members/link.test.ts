import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { createVoterList } from './ask-voters.ts';
import { createLink, type Link, type VoterConnection } from './link.ts';
import type { News } from './news.ts';
import type { NodeRecord } from './records.ts';

const logger = { debug: () => undefined, info: () => undefined, warn: () => undefined } as unknown as Logger;
const root = tempDir('link');
let made = 0;
let ending = new AbortController();
afterEach(() => {
  ending.abort();
  ending = new AbortController();
});

const record = (seq: number) => ({ nodeId: 'w1', seq }) as NodeRecord;
const unavailable = (why: string) => new ClusterError('unavailable', why);

/** Fake voters by address. Records what they receive, in order. */
type Voter = 'hears' | 'refuses' | 'hangs';

function setup(voters: Record<string, Voter>, options: { configured?: string[] } = {}) {
  const clock = steppedClock();
  made += 1;
  const base = join(root, String(made));
  mkdirSync(join(base, 'data'), { recursive: true });
  const callLog: string[] = [];
  const open = new Map<string, AbortController>();
  const state: { news?: News; answer: string | null } = { answer: '{"ok":true,"epoch":7}' };

  const dial = (address: string): VoterConnection => {
    callLog.push(`dial ${address}`);
    const ended = new AbortController();
    return {
      address,
      async attach() {
        if (voters[address] === 'refuses') throw unavailable(`${address} does not know the call`);
        open.set(address, ended);
        return {
          ended: ended.signal,
          async report({ seq }) {
            if (voters[address] === 'hangs') return new Promise(() => undefined);
            callLog.push(`${address} heard ${seq}`);
            return { recorded: seq, wall: clock.wallIso(), ...(state.news === undefined ? {} : { news: state.news }) };
          },
          goodbye: async () => void callLog.push(`goodbye ${address}`),
        };
      },
      async ask() {
        callLog.push(`ask ${address}`);
        if (voters[address] === 'refuses' || state.answer === null) throw unavailable(`${address} is silent`);
        return state.answer;
      },
      close: () => ended.abort(unavailable('closed')),
    };
  };
  const voterList = createVoterList({
    base,
    configured: { voters: options.configured ?? Object.keys(voters) },
    clock,
    logger,
  });
  let ways = 0;
  const link: Link = createLink({
    clock,
    logger,
    book: voterList,
    leaseMs: 5_000,
    dial,
    onConnected: () => {
      ways += 1;
    },
  });
  void link.run(ending.signal);
  const lose = (address: string): void => open.get(address)?.abort(unavailable('the voter was killed'));
  return { link, clock, told: callLog, voters, lose, state, base, ways: () => ways };
}

const heardBy = (callLog: string[]): string | undefined =>
  callLog.findLast((one) => one.includes(' heard '))?.split(' ')[0];

it('a worker connects to one voter, and to another as soon as its stream ends', async () => {
  const { link, clock, told: callLog, lose, ways } = setup({ 'n1:1': 'hears', 'n2:1': 'hears', 'n3:1': 'hears' });
  await link.report(record(1));
  const first = heardBy(callLog) ?? '';
  await clock.pass(2_000);
  expect(callLog.filter((one) => one.startsWith('dial'))).toEqual([`dial ${first}`]);
  lose(first);
  await clock.pass(0);
  expect(ways()).toBe(2);
  await link.report(record(2));
  expect(heardBy(callLog)).not.toBe(first);
});

it('a worker that reaches no voter retries indefinitely with backoff', async () => {
  const { link, clock, told: callLog, voters } = setup({ 'n1:1': 'refuses', 'n2:1': 'refuses' });
  await expect(link.report(record(1))).rejects.toMatchObject({
    code: 'unavailable',
    detail: { seen: expect.stringContaining('does not know the call') },
  });
  expect(callLog).toHaveLength(2);
  await clock.pass(60_000);
  const rounds = callLog.length / 2;
  expect(rounds).toBeGreaterThan(25);
  expect(rounds).toBeLessThan(70);
  voters['n2:1'] = 'hears';
  await clock.pass(4_000);
  await link.report(record(1));
  expect(heardBy(callLog)).toBe('n2:1');
});

it('a worker leaves a voter that does not acknowledge a report within the lease', async () => {
  const { link, clock, told: callLog, voters } = setup({ 'n1:1': 'hangs' });
  const hanging = expect(link.report(record(1))).rejects.toMatchObject({ code: 'unavailable' });
  await clock.pass(5_000);
  await hanging;
  voters['n1:1'] = 'hears';
  await clock.pass(2_000);
  await link.report(record(1));
  expect(callLog.at(-1)).toBe('n1:1 heard 1');
});

it('a worker backs off when its streams close immediately', async () => {
  const { link, clock, told: callLog, lose } = setup({ 'n1:1': 'hears' });
  for (let round = 0; round < 20; round += 1) {
    await link.report(record(round)).catch(() => undefined);
    lose('n1:1'); // Another daemon of the same name has connected.
    await clock.pass(10);
  }
  expect(callLog.filter((one) => one.startsWith('dial')).length).toBeLessThan(5);
});

it('a worker keeps its stream, and says goodbye when it stops', async () => {
  const { link, clock, told: callLog } = setup({ 'n1:1': 'hears' });
  await link.report(record(1));
  await clock.pass(60_000);
  ending.abort();
  await link.goodbye();
  expect(callLog).toEqual(['dial n1:1', 'n1:1 heard 1', 'goodbye n1:1']);
});

it('a worker queries its own voter first, then the others; no answer counts as a refusal (P1)', async () => {
  const { link, told: callLog, voters, state } = setup({ 'n1:1': 'hears', 'n2:1': 'hears' });
  await link.report(record(1));
  const first = heardBy(callLog) ?? '';
  const other = Object.keys(voters).find((one) => one !== first) ?? '';
  callLog.length = 0;
  expect(await link.queries.storeEpoch()).toBe(7);
  expect(callLog).toEqual([`ask ${first}`]);
  voters[first] = 'refuses';
  callLog.length = 0;
  expect(await link.queries.storeEpoch()).toBe(7);
  expect(callLog).toEqual([`ask ${first}`, `dial ${other}`, `ask ${other}`]);
  state.answer = null;
  const asked = { updateId: 'u-1', acceptDowntime: false, epoch: 7 };
  await expect(link.queries.quorumCheck(asked)).rejects.toMatchObject({
    code: 'unavailable',
    detail: { seen: expect.stringContaining(`${other} is silent`) },
  });
});

it('a worker saves the addresses that voters send, and ignores an unreadable voters.json', async () => {
  const { link, state, base, clock } = setup({ 'n1:1': 'hears' });
  const file = join(base, 'data', 'voters.json');
  state.news = { voters: ['n3:1', 'n1:1'], voterIds: ['n3', 'n1'], holders: [], update: { id: 'u-1', target: 'a' } };
  const receivedNews: unknown[] = [];
  link.onNews((news) => receivedNews.push(news));
  await link.report(record(1));
  expect([receivedNews, link.news()]).toEqual([[state.news], state.news]);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual({ v: 1, voters: ['n1:1', 'n3:1'], voterIds: ['n1', 'n3'] });
  const voterList = () => createVoterList({ base, configured: { voters: ['n2:1'], voterIds: ['n2'] }, clock, logger });
  expect(voterList().dialOrder('n1:1')).toEqual(['n3:1', 'n2:1', 'n1:1']);
  expect(voterList().voterIds(), 'no other node may answer there').toEqual(['n1', 'n3']);
  writeFileSync(file, '{"voters":[');
  expect([voterList().dialOrder(), voterList().voterIds()]).toEqual([['n2:1'], ['n2']]);
});
