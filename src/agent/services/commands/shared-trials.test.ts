import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { tempDir } from '../../../../test/support/temp.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { withExcuses } from '../../../services/blame/excuses.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { DiskFacts } from '../health/instance-status.ts';
import { createHostHold, type Holder } from './hold.ts';
import { SharedTrials } from './shared-trials.ts';

const root = tempDir('shared-trials');
const mebibyte = 2 ** 20;
const onlyWeb = { run: ['node', 'server.js'] } as ServiceSpec;
const who = (service: string): Holder => ({ service, updateId: `d-${service}` });
const busy = expect.objectContaining({ code: 'unavailable' });

/** Each service has an old process of 100 MiB, and a new one beside it. */
function setUp() {
  const own = mkdtempSync(join(root, 'n'));
  mkdirSync(join(own, 'data'));
  const memory = { availableBytes: 1_000 * mebibyte, freeSwapBytes: 0, kills: 0 };
  const specs = new Map<string, ServiceSpec>();
  const trials = new Set<string>();
  const host = {
    names: () => ['a', 'b', 'c', 'd'],
    baseOf: (service: string) => join(own, service),
    memoryUse: () => ({ ...memory, bytes: new Map([['web.1', 100 * mebibyte]]) }),
  };
  const factsOf = (service: string) =>
    ({
      spec: specs.get(service) ?? onlyWeb,
      process: { slot: 'web.1' },
      beside: { spec: onlyWeb, process: { slot: 'web.2' } },
    }) as DiskFacts;
  const startDaemon = () => {
    const shared = new SharedTrials({ own, host, factsOf });
    const servicesOnTrial = (): Holder[] => [...trials].map(who);
    const hold = createHostHold({
      nodeId: 'n1',
      clock: { nowMs: () => 0 },
      shared,
      servicesOnTrial,
      ownUpdate: () => null,
    });
    const begin = (service: string, sharesHost = true): void => {
      hold.take(who(service), { sharesHost });
      hold.use(who(service), () => !trials.has(service), sharesHost);
      trials.add(service);
    };
    return { shared, hold, begin };
  };
  return { own, memory, specs, trials, startDaemon, ...startDaemon() };
}

const crashOf = (service: string): ServiceRollback => ({
  ...{ updateId: `d-${service}`, release: '', knownGood: '', cause: 'boots', why: 'it has exited', at: '' },
  ...{ exitCode: 1, signal: null, logTail: [], facts: { crashes: 1 }, excuse: null, starts: 1, lastCheck: '' },
});

describe('side-by-side trials', () => {
  it('share a host, and each service sees its own hold', () => {
    const { begin, hold } = setUp();
    for (const service of ['a', 'b', 'c']) begin(service);
    expect(['a', 'b', 'c', 'd'].map((service) => hold.deployment(service)?.service)).toEqual(['a', 'b', 'c', 'a']);
  });

  it('stay shared after a restart of the daemon, also the first one, and for a leader of 0.9.0', () => {
    const { begin, startDaemon } = setUp();
    begin('a');
    begin('b');
    const { shared } = startDaemon();
    const { lastRollback } = withExcuses('a', { lastRollback: shared.complete('a', crashOf('a')) });
    expect(lastRollback).toMatchObject({ facts: { sharedWith: ['b'] }, excuse: { code: 'by-hand' } });
    expect(shared.complete('a', crashOf('later'))).toEqual(crashOf('later'));
  });

  it('do not join a trial that must run alone, also after a restart of the daemon', () => {
    const { begin, startDaemon } = setUp();
    begin('a', false);
    expect(() => begin('b')).toThrow(busy);
    expect(() => startDaemon().begin('b')).toThrow(busy);
  });

  it('do not join one that has failed alone', () => {
    const { begin, shared } = setUp();
    begin('a');
    vi.spyOn(shared, 'hasFailed').mockReturnValue(true);
    expect(() => begin('b')).toThrow(busy);
  });

  it('run alone if the previous release has workers', () => {
    const { begin, specs } = setUp();
    specs.set('b', { ...onlyWeb, processes: {} });
    begin('a');
    expect(() => begin('b')).toThrow(busy);
  });

  it('wait until memory without swap is spare, and are then invited', () => {
    const { begin, hold, memory } = setUp();
    Object.assign(memory, { availableBytes: 900 * mebibyte, freeSwapBytes: 500 * mebibyte });
    begin('a');
    begin('b');
    expect(() => begin('c')).toThrow(busy);
    expect(hold.invites('c')).toBe(false);
    memory.freeSwapBytes = 0;
    expect(hold.invites('c')).toBe(true);
  });

  it('wait if the host cannot record that they are shared', () => {
    const { begin, hold, own, shared } = setUp();
    begin('a');
    rmSync(join(own, 'data'), { recursive: true });
    expect(() => hold.take(who('b'), { sharesHost: true })).toThrow(busy);
    expect(shared.isShared(who('a'))).toBe(false);
  });

  it('let a disruption that waits go first, and invite it again if it has lost its place', () => {
    const { begin, startDaemon, trials } = setUp();
    begin('a');
    begin('b');
    const daemon = startDaemon();
    expect(daemon.hold.invites('c')).toBe(true);
    expect(() => daemon.begin('c', false)).toThrow(busy);
    expect(daemon.hold.invites('c')).toBe(false);
    expect(() => daemon.begin('d')).toThrow(busy);
    trials.clear();
    expect(() => daemon.begin('d')).toThrow(busy);
    daemon.begin('c', false);
  });

  it('do not pass their hold to a change that needs the host alone', () => {
    const { begin, hold, shared, trials } = setUp();
    begin('a');
    hold.take(who('b'), { sharesHost: true });
    expect(() => begin('b', false)).toThrow(busy);
    expect(hold.deployment('b')).toEqual(who('a'));
    trials.clear();
    begin('b', false);
    expect(shared.isShared(who('b'))).toBe(false);
  });
});
