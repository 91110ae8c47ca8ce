import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type Ca, createCa, issueCert } from '../../api/ca.ts';
import type { CaStep } from '../../cluster/members/ca-steps.ts';
import { fakeSession, fakeStatus, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const root = tempDir('ca');
const config = join(root, 'config.yaml');
let ca: Ca;
let newCa: Ca;
beforeAll(async () => {
  [ca, newCa] = await Promise.all([createCa('dev-1'), createCa('dev-1')]);
  const { certPem: cert, keyPem: key } = await issueCert(ca, { role: 'operator', name: 'ann', days: 10 });
  writeFileSync(config, stringify({ addresses: ['n1:1'], tls: { ca: ca.certPem, cert, key } }));
});
afterAll(() => removeDir(root));

/** A cluster whose nodes complete each step immediately, except those in `late`. */
function clusterAt(step: CaStep | 'never', late: string[] = []) {
  const asked: string[] = [];
  const state = {
    cas: step === 'never' ? undefined : { id: 'c1', step },
    late,
    onLook: (): void => undefined,
    lostRenewals: 0,
  };
  const session = fakeSession({
    status: async () => {
      state.onLook();
      const { cas } = state;
      const certificate = { until: '', daysLeft: 9, cas: `c1 ${cas?.step}` };
      const nodes = fakeStatus().nodes.map((one) => (state.late.includes(one.nodeId) ? one : { ...one, certificate }));
      return fakeStatus({ nodes, ...(cas && { cas }) });
    },
    changeMembers: async (request) => {
      if (request.do === 'certify') {
        if (state.lostRenewals-- > 0) throw unavailable;
        const { certPem: certificate } = await issueCert(newCa, request);
        return { certificate, ca: state.cas?.step === 'done' ? newCa.certPem : `${ca.certPem}${newCa.certPem}` };
      }
      if (request.do !== 'change-cas') throw new Error(request.do);
      asked.push(request.step);
      state.cas = { id: 'c1', step: request.step };
      return { cas: state.cas };
    },
  });
  const world = () => fakeWorld(session, { cwd: root, env: { CLAUDECLUSTER_CONFIG: config } });
  return {
    state,
    /** Steps that the cluster was asked to take. */
    asked,
    ask: (...argv: string[]) => run(['ca', ...argv], world()),
    /** Simulates Ctrl-C after this number of status polls. */
    async interrupted(polls: number, ...argv: string[]) {
      const interruptedWorld = world();
      let left = polls;
      state.onLook = () => {
        left -= 1;
        if (left === 0) interruptedWorld.interrupt.abort();
      };
      return run(['ca', ...argv], interruptedWorld);
    },
  };
}

describe('an interrupted CA rotation', () => {
  it.each([
    ['trust', ['rotate'], 'claudecluster ca rotate\n', ['people']],
    ['reissue', ['rotate', '--continue'], 'claudecluster ca rotate --continue\n', ['drop', 'done']],
  ] as const)(
    'at "%s" prints the command that continues it and takes no further step',
    async (step, argv, next, rest) => {
      for (const late of [['n3'], []]) {
        const { state, asked, ask, interrupted } = clusterAt(step, late);
        const { code, err } = await interrupted(2, ...argv);
        expect([code === 0, err(), asked]).toEqual([false, expect.stringContaining(`continue with: ${next}`), []]);
        state.late = [];
        expect((await ask('status')).out()).toContain(`next    ${next}`);
        expect((await ask(...argv)).code).toBe(0);
        expect(asked).toEqual(rest);
      }
    },
  );

  it('removes the old CAs from the configuration of the operator who completes it', async () => {
    const trusted = (): unknown => parse(readFileSync(config, 'utf8')).tls.ca;
    await clusterAt('trust').ask('rotate');
    expect(trusted()).toBe(`${ca.certPem}${newCa.certPem}`);
    await clusterAt('people').ask('rotate', '--continue');
    expect(trusted()).toBe(newCa.certPem);
  });

  it('is reported as complete by --continue after its last step, and no new rotation starts', async () => {
    const { asked, ask } = clusterAt('done');
    const { code, out } = await ask('rotate', '--continue');
    expect([code, out(), asked]).toEqual([0, expect.stringContaining('Nothing to do'), []]);
    const never = await clusterAt('never').ask('rotate', '--continue');
    expect([never.code, never.err()]).toEqual([3, expect.stringContaining('no CA rotation is ready to continue')]);
  });

  it.each([
    [5, 0, ['people']],
    [1_000, 1, []],
  ])('retries for a minute when a restarting voter fails to respond %i times', async (times, code, taken) => {
    const { state, asked, ask } = clusterAt('trust');
    let left = times;
    state.onLook = () => {
      left -= 1;
      if (left >= 0) throw unavailable;
    };
    const ended = await ask('rotate');
    expect([ended.code, asked, ended.err()]).toEqual([code, taken, expect.stringContaining('may be restarting')]);
  });

  it("continues when the voter restarts just as the operator's certificate is renewed", async () => {
    const { state, asked, ask } = clusterAt('people');
    state.lostRenewals = 3;
    expect([(await ask('rotate', '--continue')).code, asked]).toEqual([0, ['reissue', 'drop', 'done']]);
  });

  it('tells operators to renew their certificates before --continue', async () => {
    expect((await clusterAt('people').ask('status')).out()).toContain('claudecluster operator renew');
  });

  it('does not begin when the recovery key of the new root could not be shown', async () => {
    const asked: string[] = [];
    const session = fakeSession({
      changeMembers: async (request) => {
        asked.push(request.do);
        return {};
      },
    });
    const stderrFailure = { seen: 'ENOSPC: no space left on device', readerGone: false };
    const world = fakeWorld(session, { cwd: root, env: { CLAUDECLUSTER_CONFIG: config }, stderrFailure });
    const { code } = await run(['ca', 'rotate', '--root-key', 'unseen.key'], world);
    expect([code, asked, existsSync(join(root, 'unseen.key'))]).toEqual([4, [], false]);
  });

  it('does not overwrite the root key of an earlier attempt', async () => {
    const { asked, ask } = clusterAt('never');
    writeFileSync(join(root, 'ca-root.key'), 'of another one');
    const { code, err } = await ask('rotate');
    expect([code, err(), asked]).toEqual([2, expect.stringContaining('--root-key'), []]);
    expect(readFileSync(join(root, 'ca-root.key'), 'utf8')).toBe('of another one');
  });
});

describe('ca rotate --abort', () => {
  it('succeeds before the new CAs have issued a certificate, even if a node is never ready', async () => {
    const { asked, ask } = clusterAt('trust', ['n3']);
    const { code, out } = await ask('rotate', '--abort');
    expect([code, out(), asked]).toEqual([0, expect.stringContaining('The CAs are unchanged'), ['done']]);
    expect((await ask('rotate', '--abort')).code).toBe(0);
    expect(asked).toEqual(['done']);
  });

  it.each(['people', 'reissue', 'drop'] as const)('is refused at "%s"', async (step) => {
    const { asked, ask } = clusterAt(step);
    const { code, err } = await ask('rotate', '--abort');
    expect([code, err(), asked]).toEqual([3, expect.stringContaining('claudecluster ca rotate --continue'), []]);
  });

  it('fails another command that is waiting for the rotation', async () => {
    const { state, ask } = clusterAt('trust', ['n3']);
    let polls = 0;
    state.onLook = () => {
      polls += 1;
      if (polls === 3) state.cas = { id: 'c1', step: 'done' };
    };
    const { code, err } = await ask('rotate');
    expect([code, err()]).toEqual([3, expect.stringContaining('aborted the CA rotation')]);
  });
});
