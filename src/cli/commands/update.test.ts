import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { refusedBy } from '../../base/refusal.ts';
import type { Session } from '../../client/session.ts';
import type { Control, StartRequest } from '../../cluster/control/control-api.ts';
import { refuseIncompatible } from '../../cluster/update/refusals.ts';
import { ClusterError } from '../../errors.ts';
import {
  fakeEvent,
  fakeEvents,
  fakePlan,
  fakeRecord,
  fakeSession,
  fakeStatus,
  fakeTask,
  fakeWorld,
  newVersion,
  planHash,
  run,
} from '../testing/fakes.ts';

const refusal = { code: 'node-stale' as const, nodeId: 'n3', seen: 'silent', wanted: 'heartbeats', next: 'look at n3' };

/** A session that records start requests and the addresses of pushes. */
function recordingSession(control: Partial<Control> = {}, change: Partial<Session> = {}) {
  const started: StartRequest[] = [];
  const pushed: string[] = [];
  const session = fakeSession(
    {
      start: async (request) => {
        started.push(request);
        return fakeRecord({ state: 'running', outcome: null, lastEvent: 0 });
      },
      ...control,
    },
    {
      push: async ({ address }) => {
        pushed.push(address);
        return { bytesTransferred: 5000 };
      },
      ...change,
    },
  );
  return { session, started, pushed };
}

describe('update', () => {
  it("without a directory updates to the leader's own build, and follows it to its end", async () => {
    const { session, started, pushed } = recordingSession();
    const { code, out } = await run(['update', '--yes'], fakeWorld(session));
    expect(code).toBe(0);
    expect(started).toEqual([{ by: 'op@host', options: {} }]);
    expect(pushed).toEqual([]);
    expect(out()).toContain('n2 is committed (1 of 3 done)\n');
    expect(out()).toContain('update u-1 committed: every node runs the new release\n');
  });

  it('is refused if a node is too old for the target, and names the intermediate release (P11)', async () => {
    const needs = { from: '>=0.10.0', through: '0.10.0' };
    const target = { ...newVersion, version: '0.11.0', protocol: { min: 9, max: 10 }, needs };
    const old = { buildHash: 'c'.repeat(64), version: '0.9.0', gitCommit: '' };
    const offlineNode = {
      nodeId: 'n2',
      status: 'offline' as const,
      protocol: { min: 1, max: 8 },
      release: old,
      health: null,
    };
    const plan = { ...fakePlan(), refusals: refuseIncompatible([offlineNode], target) };
    const { session } = recordingSession({
      plan: async () => plan,
      start: async () => Promise.reject(refusedBy(plan)),
    });
    const hop = 'update to 0.10.0 first, and then to 0.11.0';
    const dry = await run(['update', '--dry-run'], fakeWorld(session));
    expect([dry.code, dry.out()]).toEqual([3, expect.stringContaining(`next:   ${hop}`)]);
    expect(dry.out()).toContain('needs n2: runs 0.9.0');
    const plain = await run(['update', '--yes'], fakeWorld(session));
    expect([plain.code, plain.out() + plain.err()]).toEqual([3, expect.stringContaining(hop)]);
  });

  it('accepts a hash prefix that matches one release on the leader', async () => {
    const row = { version: '', gitCommit: '', builtAt: '', runningOn: [], committed: false, quarantine: null };
    const there = { ...row, buildHash: newVersion.buildHash, onNodes: ['n1', 'n2'] };
    const elsewhere = { ...row, buildHash: `1f3c1f3c1f3c${'0'.repeat(52)}`, onNodes: ['n3'] };
    const { session, started } = recordingSession({ listReleases: async () => [there, elsewhere] });
    const world = () => fakeWorld(session);
    expect((await run(['update', '1f3c1f3c', '--yes'], world())).code).toBe(0);
    expect(started).toEqual([expect.objectContaining({ buildHash: newVersion.buildHash })]);
    const [short, unknown] = [
      await run(['update', '1f3c1f3', '--yes'], world()),
      await run(['update', '00000000', '--yes'], world()),
    ];
    expect([short.code, short.err()]).toEqual([2, expect.stringContaining('8 ')]);
    expect([unknown.code, unknown.err()]).toEqual([2, expect.stringContaining('no release with this prefix')]);
    const short2 = await run(['update', '--plan', 'c0dec0d', '--yes'], world());
    expect([short2.code, short2.err()]).toEqual([2, expect.stringContaining('8 to 64')]);
    expect(started).toHaveLength(1);
  });

  it('pushes a directory to the leader first, and updates to that build', async () => {
    const { session, started, pushed } = recordingSession();
    const { code } = await run(['update', '/tmp', '--yes', '--trial', '3m', '--plan', planHash], fakeWorld(session));
    expect(code).toBe(0);
    expect(pushed).toEqual(['127.0.0.1:21001']);
    expect(started).toEqual([
      { by: 'op@host', options: { trialMs: 180_000 }, buildHash: newVersion.buildHash, planHash },
    ]);
  });

  it('pushes again when the leadership moved while it pushed', async () => {
    const leaders = ['n1', 'n2', 'n2', 'n2'];
    const status = async () => {
      const seen = fakeStatus();
      seen.cluster.leader = leaders.shift() ?? 'n2';
      return seen;
    };
    const { session, pushed } = recordingSession({ status });
    expect((await run(['update', '/tmp', '--yes'], fakeWorld(session))).code).toBe(0);
    expect(pushed).toEqual(['127.0.0.1:21001', '127.0.0.1:21002']);
  });

  it('does not mistake a Node.js runtime with a wrong hash for a build that changed', async () => {
    const message = 'the Node.js runtime does not match its hash';
    const forged = new ClusterError('verify-failed', message, { wanted: 'f'.repeat(64) });
    const session = fakeSession({}, { push: async () => Promise.reject(forged) });
    const { json } = await run(['update', '/tmp', '--yes', '--json'], fakeWorld(session));
    expect(json().at(-1)).toMatchObject({ error: { code: 'verify-failed', message } });
  });

  it('pushes the Node.js runtime of a release only if the leader lacks it', async () => {
    const runtimes = tempDir('runtimes');
    const wanted = 'd'.repeat(64);
    mkdirSync(join(runtimes, wanted));
    const sent: string[] = [];
    const push = async (_: unknown, dir: string, hash: string) => {
      sent.push(`${dir} ${hash}`);
      if (sent.length === 1) throw new ClusterError('not-found', 'no such Node', { wanted });
      return { bytesTransferred: 1 };
    };
    const inspectRelease = async (dir: string) => ({ dir, version: newVersion, runtimes, done: async () => undefined });
    const { session } = recordingSession({}, { push });
    expect((await run(['update', '/tmp', '--yes'], fakeWorld(session, { inspectRelease }))).code).toBe(0);
    const release = `/tmp ${newVersion.buildHash}`;
    expect(sent).toEqual([release, `${join(runtimes, wanted)} ${wanted}`, release]);
    expect((await run(['update', '/tmp', '--yes'], fakeWorld(session, { inspectRelease }))).code).toBe(0);
    expect(sent.slice(3)).toEqual([release]);
    removeDir(runtimes);
  });

  it('exits with 4 and starts nothing if the push fails, and reports it in the last JSON line', async () => {
    const push = async () => Promise.reject(new ClusterError('transfer-failed', 'cut off'));
    const { session, started } = recordingSession({}, { push });
    const { code, json } = await run(['update', '/tmp', '--yes', '--json'], fakeWorld(session));
    expect(code).toBe(4);
    expect(json().at(-1)).toMatchObject({
      outcome: 'failed',
      updateId: null,
      nodes: [],
      error: { code: 'transfer-failed' },
    });
    expect(started).toEqual([]);
  });

  it.each<[what: string, code: 'verify-failed' | 'transfer-failed', after: () => unknown]>([
    ['other content', 'verify-failed', () => Promise.reject(new ClusterError('release-invalid', 'another tree'))],
    [
      'one with a missing file',
      'transfer-failed',
      () => Promise.reject(new ClusterError('release-invalid', 'another tree')),
    ],
    ['a newer build', 'transfer-failed', () => ({ version: { ...newVersion, buildHash: 'e'.repeat(64) } })],
    ['what it was before', 'verify-failed', () => ({ version: newVersion })],
  ])('exits with 3 and asks for another push if the build changes to %s during the push', async (_, code, after) => {
    const session = fakeSession({}, { push: async () => Promise.reject(new ClusterError(code, 'another tree')) });
    let inspections = 0;
    const inspectRelease = async (dir: string) => {
      const seen = { version: newVersion, ...(inspections++ === 0 ? {} : ((await after()) as object)) };
      return { dir, runtimes: null, done: async () => undefined, ...seen };
    };
    const { code: exitCode, json } = await run(
      ['update', '/tmp', '--yes', '--json'],
      fakeWorld(session, { inspectRelease }),
    );
    expect(exitCode).toBe(3);
    expect(json().at(-1)).toMatchObject({ error: { code: 'refused', next: expect.stringContaining('push again') } });
  });

  it('exits with 3 and pushes nothing if the directory is not a release', async () => {
    const inspectRelease = async () => Promise.reject(new ClusterError('release-invalid', 'no version.json'));
    const { session, pushed } = recordingSession();
    const { code, json } = await run(['update', '/tmp', '--yes', '--json'], fakeWorld(session, { inspectRelease }));
    expect(code).toBe(3);
    expect(json().at(-1)).toMatchObject({ outcome: 'refused', error: { code: 'release-invalid' } });
    expect(pushed).toEqual([]);
  });

  it('reports a usage error for an argument that is neither a path nor a buildHash', async () => {
    expect((await run(['update', 'no-such-thing', '--yes'])).code).toBe(2);
  });

  it('takes a buildHash that the leader has', async () => {
    const { session, started } = recordingSession();
    await run(['update', newVersion.buildHash, '--yes'], fakeWorld(session));
    expect(started[0]?.buildHash).toBe(newVersion.buildHash);
  });
});

describe('update --dry-run', () => {
  it('prints the plan and starts nothing', async () => {
    const { session, started } = recordingSession();
    const { code, out } = await run(['update', '--dry-run'], fakeWorld(session));
    expect(code).toBe(0);
    expect(out()).toContain(`Plan hash: ${planHash}`);
    expect(started).toEqual([]);
  });

  it('exits with 3 and still prints the plan hash if the update would be refused', async () => {
    const { session, started } = recordingSession({ plan: async () => fakePlan({ refusals: [refusal] }) });
    const plain = await run(['update', '--dry-run'], fakeWorld(session));
    expect(plain.code).toBe(3);
    expect(plain.out()).toContain('node-stale n3: silent');
    expect(plain.out()).toContain(`Plan hash: ${planHash}`);
    const { code, json } = await run(['update', '--dry-run', '--json'], fakeWorld(session));
    expect(code).toBe(3);
    expect(json()).toEqual([fakePlan({ refusals: [refusal] })]);
    expect(started).toEqual([]);
  });
});

describe('confirmation of an update', () => {
  it('prompts on a terminal, and starts nothing if the user declines', async () => {
    const { session, started } = recordingSession();
    const asked: string[] = [];
    const ask = async (question: string) => {
      asked.push(question);
      return false;
    };
    const { code, err } = await run(['update'], fakeWorld(session, { canAsk: true, ask }));
    expect(code).toBe(0);
    expect(asked).toEqual(['Start the update? [y/N] ']);
    expect(err()).toContain('Update cancelled.');
    expect(started).toEqual([]);
  });

  it('applies only to the plan that was shown', async () => {
    const { session, started } = recordingSession();
    await run(['update'], fakeWorld(session, { canAsk: true, ask: async () => true }));
    expect(started[0]?.planHash).toBe(planHash);
  });

  it.each([[['--yes']], [['--plan', planHash]], [['--yes', '--json']], [['--dry-run']]])(
    'is not prompted for with %j',
    async (flags) => {
      const ask = async () => Promise.reject(new Error('asked'));
      expect((await run(['update', ...flags], fakeWorld(recordingSession().session, { canAsk: true, ask }))).code).toBe(
        0,
      );
    },
  );

  it.each([
    ['without a terminal', [], false],
    ['with --json', ['--json'], true],
  ])('%s requires --yes or --plan before connecting', async (_, flags, canAsk) => {
    const { session, started, pushed } = recordingSession();
    const touched: string[] = [];
    const connect = async (file: string) => {
      touched.push(file);
      return session;
    };
    const world = fakeWorld(session, { canAsk, connect, ask: async () => true });
    const { code, out, err } = await run(['update', '/tmp', ...flags], world);
    expect(code).toBe(2);
    expect(`${out()}${err()}`).toMatch(/--yes.*--plan HASH/);
    expect(`${out()}${err()}`).toContain('claudecluster update /tmp --dry-run');
    expect([touched, pushed, started]).toEqual([[], [], []]);
  });
});

describe('update --json', () => {
  it('prints the plan, every event, and last the report', async () => {
    const { code, json, err } = await run(['update', '--yes', '--json'], fakeWorld(recordingSession().session));
    expect(code).toBe(0);
    expect(json().slice(0, -1)).toEqual([{ plan: fakePlan() }, ...fakeEvents.map((event) => ({ event }))]);
    expect(json().at(-1)).toMatchObject({
      outcome: 'committed',
      updateId: 'u-1',
      raftLeaderChanges: 1,
      bytesTransferred: 3000,
      nodes: [
        {
          nodeId: 'n2',
          before: { version: '0.1.0' },
          after: { version: '0.2.0' },
          durationsMs: { stage: 350, health: 1200 },
        },
        { nodeId: 'n3' },
        { nodeId: 'n1' },
      ],
    });
    expect(err()).toBe('');
  });

  it('a refusal is the outcome of the last line', async () => {
    const { session, started } = recordingSession({ plan: async () => fakePlan({ refusals: [refusal] }) });
    const { code, json } = await run(['update', '--yes', '--json'], fakeWorld(session));
    expect(code).toBe(3);
    expect(json().at(-1)).toMatchObject({ outcome: 'refused', updateId: null, refusals: [refusal] });
    expect(started).toEqual([]);
  });

  it('reports a refusal between plan and start in the last line', async () => {
    const start = async () => Promise.reject(new ClusterError('update-running', 'u-0 runs'));
    const { code, json } = await run(['update', '--yes', '--json'], fakeWorld(recordingSession({ start }).session));
    expect(code).toBe(3);
    expect(json().at(-1)).toMatchObject({ outcome: 'refused', error: { code: 'update-running', message: 'u-0 runs' } });
  });
});

describe('the result of an update', () => {
  it.each([
    ['committed', null, 0],
    ['refused', null, 3],
    ['rolled-back', null, 4],
    ['reverted', null, 4],
    ['failed', null, 4],
    ['failed', 'look at n2', 5],
  ] as const)('%s, required action: %s → exit code %d', async (outcome, operatorMust, wanted) => {
    const getUpdate = async () => fakeRecord({ outcome, operatorMust });
    expect((await run(['update', '--yes'], fakeWorld(recordingSession({ getUpdate }).session))).code).toBe(wanted);
  });

  it('is polled until the record has an outcome', async () => {
    let asked = 0;
    const getUpdate = async () => {
      asked += 1;
      if (asked === 1) throw new ClusterError('unavailable', 'the leader changes');
      return fakeRecord(asked === 2 ? { outcome: null } : {});
    };
    expect((await run(['update', '--yes'], fakeWorld(recordingSession({ getUpdate }).session))).code).toBe(0);
    expect(asked).toBe(3);
  });
});

describe('detaching from an update', () => {
  it('handles Ctrl-C before the update starts, so that it cannot kill the process in between', async () => {
    let listening = false;
    const start = async () => {
      expect(listening).toBe(true);
      return fakeRecord({ state: 'running', outcome: null });
    };
    const interrupts = () => {
      listening = true;
      return new AbortController().signal;
    };
    expect((await run(['update', '--yes'], fakeWorld(recordingSession({ start }).session, { interrupts }))).code).toBe(
      0,
    );
  });

  it('Ctrl-C stops watching, never the update: exit code 6, and how to watch it again', async () => {
    const controlled: string[] = [];
    const world: ReturnType<typeof fakeWorld> = fakeWorld(
      recordingSession(
        { controlUpdate: async (_id, action) => Promise.reject(controlled.push(action)) },
        {
          async *watch() {
            yield fakeEvent(1);
            world.interrupt.abort();
          },
        },
      ).session,
    );
    const { code, err } = await run(['update', '--yes'], world);
    expect(code).toBe(6);
    expect(err()).toContain('you stopped watching: the update continues in the cluster.');
    expect(err()).toContain('claudecluster updates watch u-1 --from 1');
    expect(controlled).toEqual([]);
  });

  it('exits with 5 and the next step if the record is unreadable', async () => {
    const next = 'have another node lead';
    // biome-ignore lint/correctness/useYield: it fails before the first event
    const watch: Session['watch'] = async function* () {
      throw new ClusterError('operator-needed', 'its record cannot be read', { next });
    };
    const { code, err } = await run(['update', '--yes'], fakeWorld(recordingSession({}, { watch }).session));
    expect([code, err()]).toEqual([5, expect.stringContaining(next)]);
  });

  it('exits with 6 and reports it in JSON if no node responds', async () => {
    // biome-ignore lint/correctness/useYield: it fails before the first event
    const watch: Session['watch'] = async function* () {
      throw new ClusterError('unavailable', 'no node answered for 60 s');
    };
    const { code, json } = await run(['update', '--yes', '--json'], fakeWorld(recordingSession({}, { watch }).session));
    expect(code).toBe(6);
    expect(json().at(-1)).toMatchObject({ outcome: null, updateId: 'u-1', why: 'no node answered for 60 s' });
  });

  it.each([
    [[], ''],
    [['--verbose'], 'looking for the leader: connection refused\n'],
  ])('reconnects after a leader restart and prints no event twice, with flags %j', async (flags, stderr) => {
    const watch: Session['watch'] = async function* (_id, _after, _signal, onReconnect) {
      yield* fakeEvents.slice(0, 2);
      onReconnect('connection refused');
      yield* fakeEvents.slice(1);
    };
    const { code, out, err } = await run(
      ['update', '--yes', ...flags],
      fakeWorld(recordingSession({}, { watch }).session),
    );
    expect(code).toBe(0);
    expect(err()).toBe(stderr);
    expect(out().match(/n2 is committed/g)).toHaveLength(1);
  });
});

describe('--verbose', () => {
  const waiting = { nodeId: 'n2', what: 'n2 to be stable', seen: '', waitedMs: 0, atMostMs: 1000 };
  const watch: Session['watch'] = async function* () {
    for (const number of [1, 2]) yield fakeEvent(number, { kind: 'waiting', waiting, text: 'still waiting' });
    yield* fakeEvents.slice(2);
  };
  const outputOf = async (argv: string[], isTty = false): Promise<string> =>
    (await run(argv, fakeWorld(recordingSession({}, { watch }).session, { isTty }))).out();
  const commands = [[['update', '--yes']], [['updates', 'watch', 'u-1']]];

  it.each(commands)('makes %j print repeated waits, on a terminal too', async (argv) => {
    const line = /^ +\d+ms {2}n2: still waiting$/gm;
    expect((await outputOf(argv)).match(line)).toHaveLength(1);
    expect((await outputOf([...argv, '--verbose'])).match(line)).toHaveLength(2);
    expect((await outputOf([...argv, '--verbose'], true)).match(line)).toHaveLength(2);
  });

  it.each(commands)('does not change the JSON of %j', async (argv) => {
    expect(await outputOf([...argv, '--json', '--verbose'])).toBe(await outputOf([...argv, '--json']));
  });

  it('makes update print the plan hash', async () => {
    expect(await outputOf(['update', '--yes'])).not.toContain(planHash);
    expect(await outputOf(['update', '--yes', '--verbose'])).toContain(planHash);
  });
});

describe('update on a terminal', () => {
  it('redraws a line per node with quorum and leader above, and leaves the cursor as it was', async () => {
    const status = async () =>
      fakeStatus({ update: fakeRecord({ state: 'running', outcome: null, lastEvent: 2, tasks: [fakeTask('n2')] }) });
    const watch: Session['watch'] = async function* () {
      for (const event of fakeEvents) {
        await new Promise((done) => setTimeout(done, 5));
        yield event;
      }
    };
    const world = fakeWorld(recordingSession({ status }, { watch }).session, { isTty: true });
    const { code, out } = await run(['update', '--yes'], world);
    expect(code).toBe(0);
    expect(out()).toContain('\u001b[?25l');
    expect(out()).toContain('quorum 3 of 3 voters healthy');
    expect(out()).toContain('✓ n2  committed');
    expect(out().indexOf('\u001b[?25h')).toBeGreaterThan(out().lastIndexOf('\u001b[?25l'));
  });
});
