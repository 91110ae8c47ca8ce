import { mkdirSync, mkdtempSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { specOf } from '../../../guard/service/files.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import type { QuorumResult, ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import type { DiskFacts } from './instance-status.ts';
import { createMemberMonitor } from './member-monitor.ts';

const root = tempDir('member-monitor');
const saying = (caughtUp: boolean): QuorumResult => ({ status: { leader: false, caughtUp }, problem: '', output: [] });
const timedOut: QuorumResult = { status: null, problem: 'no result within 5s', output: [] };

function setUp({ hasQuorum = true, startedBefore = false } = {}) {
  const base = join(mkdtempSync(join(root, 'n')), 'services', 'shop');
  mkdirSync(dirname(base));
  createServiceBase(base);
  const hosts = { names: ['n1', 'n2', 'n3'], roles: [] };
  const plain = addServiceRelease(base);
  const clustered = addServiceRelease(base, { v: 2, version: '2.0.0', hosts, quorum: { status: ['status'] } });
  const clock = steppedClock();
  const installed = hasQuorum ? clustered : plain;
  const facts = { installed, spec: specOf(base, installed), onTrial: false } as DiskFacts;
  const start = (incarnation: string, startedAtMs = clock.nowMs()): void => {
    facts.process = { state: 'running', incarnation, release: installed, startedAtMs } as ServiceProcess;
  };
  start('first', startedBefore ? 0 : undefined);
  const quorum = vi.fn<Required<ServiceHost>['quorum']>(async () => saying(true));
  const host = { baseOf: () => base, quorum } as unknown as ServiceHost;
  const monitor = createMemberMonitor({ host, clock }, 'shop', () => monitor.observe(facts));
  const end = new AbortController();
  onTestFinished(() => end.abort());
  monitor.start(end.signal);
  const report = () => monitor.observe(facts)?.report;
  const pass = (ms: number): Promise<void> => {
    report();
    return clock.pass(ms);
  };
  /** The command takes this long. */
  const after = (ms: number, result: QuorumResult) => () => clock.sleep(ms).then(() => result);
  return { monitor, quorum, facts, start, report, pass, after, clustered, plain };
}

describe('the monitor of a member', () => {
  it('runs nothing for a service without `quorum`', async () => {
    const { quorum, report, pass } = setUp({ hasQuorum: false });
    await pass(60_000);
    expect([report(), quorum.mock.calls]).toEqual([undefined, []]);
  });

  it('asks twice a second until the member has caught up, and then every five seconds', async () => {
    const { quorum, pass } = setUp();
    quorum.mockResolvedValue(saying(false));
    await pass(4_900);
    expect(quorum).toHaveBeenCalledTimes(10);
    quorum.mockClear().mockResolvedValue(saying(true));
    await pass(60_000);
    expect(quorum).toHaveBeenCalledTimes(12);
  });

  it('begins the time that a member is caught up again after one missing answer', async () => {
    const { quorum, facts, report, pass } = setUp();
    facts.onTrial = true;
    await pass(3_000);
    expect(report()?.caughtUpForMs).toBe(3_000);
    quorum.mockRejectedValueOnce(new Error('the socket closed'));
    await pass(500);
    expect(report()).toMatchObject({ status: null, problem: expect.stringContaining('cannot be run') });
    await pass(1_000);
    expect(report()?.caughtUpForMs).toBe(500);
  });

  it('answers a question with a run that began after it', async () => {
    const { monitor, quorum, pass, after } = setUp();
    quorum.mockImplementationOnce(after(1_000, saying(true))).mockResolvedValue(saying(false));
    await pass(500);
    const answer = monitor.ask();
    await pass(500);
    expect((await answer).status?.caughtUp).toBe(false);
  });

  it('runs one `status` at a time, and waits only once for one that hangs', async () => {
    const { monitor, quorum, pass, after } = setUp();
    quorum.mockImplementation(after(5_000, timedOut));
    await pass(1_000);
    const answers = Promise.all([monitor.ask(), monitor.ask()]);
    await pass(4_000);
    expect(await answers).toMatchObject([timedOut, timedOut]);
    expect(quorum).toHaveBeenCalledTimes(1);
  });

  it('forgets an answer when no new one comes', async () => {
    const { quorum, report, pass } = setUp();
    await pass(1_000);
    quorum.mockReturnValue(new Promise(() => {}));
    await pass(20_000);
    expect(report()).toMatchObject({ status: null, caughtUpForMs: 0 });
  });

  it('does not take the answer of an ended process for that of the next one', async () => {
    const { quorum, start, report, pass, after } = setUp();
    quorum.mockImplementationOnce(after(1_000, saying(true))).mockImplementation(after(5_000, timedOut));
    await pass(500);
    start('second');
    await pass(1_000);
    expect(report()).toMatchObject({ status: null, problem: 'not checked yet' });
  });

  it('tells a member in an election from one that has never been caught up', async () => {
    const { quorum, start, report, pass } = setUp();
    await pass(1_000);
    quorum.mockResolvedValue(saying(false));
    await pass(10_000);
    expect(report()).toEqual({ status: saying(false).status, problem: '', caughtUpForMs: 0, behindForMs: 6_000 });
    start('second');
    await pass(1_000);
    expect(report()?.neverCaughtUp).toBe(true);
  });

  it('assumes that a process from before the daemon has been caught up', async () => {
    const { quorum, report, pass } = setUp({ startedBefore: true });
    quorum.mockResolvedValue(saying(false));
    await pass(1_000);
    expect(report()).toEqual({ status: saying(false).status, problem: '', caughtUpForMs: 0, behindForMs: 1_000 });
  });

  it('assumes the same of a process that has run before any release had `quorum`', async () => {
    const { monitor, quorum, pass, clustered } = setUp({ hasQuorum: false });
    quorum.mockResolvedValue(saying(false));
    await pass(3_000);
    expect(await monitor.ask(clustered)).not.toHaveProperty('neverCaughtUp');
  });

  it('reports a member whose process has exited as down at once, and runs nothing for it', async () => {
    const { monitor, quorum, facts, pass } = setUp();
    await pass(1_000);
    Object.assign(facts.process ?? {}, { state: 'exited' });
    quorum.mockClear();
    expect(await monitor.ask()).toMatchObject({ status: null, neverCaughtUp: true });
    await pass(10_000);
    expect(quorum).not.toHaveBeenCalled();
  });

  it('uses a staged release only if the running one has no `quorum`, and only while the leader asks', async () => {
    const { monitor, quorum, report, pass, clustered, plain } = setUp({ hasQuorum: false });
    expect((await monitor.ask(plain)).problem).toContain('has `quorum`');
    expect((await monitor.ask(clustered)).status?.caughtUp).toBe(true);
    expect(quorum).toHaveBeenLastCalledWith('shop', { command: 'status', release: clustered });
    await pass(70_000);
    quorum.mockClear();
    await pass(60_000);
    expect([report(), quorum.mock.calls]).toEqual([undefined, []]);
  });

  it('lets a repeated `stepDown` join the one that runs', async () => {
    const { monitor, quorum, pass, after } = setUp();
    await monitor.ask();
    quorum.mockClear().mockImplementationOnce(after(400, { ...timedOut, problem: 'exit code 1' }));
    const problems = Promise.all([monitor.stepDown('n2'), monitor.stepDown('n2')]);
    await pass(400);
    expect([await problems, quorum.mock.calls.length]).toEqual([['exit code 1', 'exit code 1'], 1]);
  });
});
