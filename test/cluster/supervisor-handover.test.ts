/**
 * The supervisor of the installed release takes over from the previous one while the daemon keeps running
 * (design/releases.md).
 */
import { copyFileSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { activate, commit } from '../../src/agent/node/node-commands.ts';
import { nodePaths } from '../../src/base/paths.ts';
import {
  createSupervisorClient,
  createSupervisorServiceManager,
  type SupervisorStatus,
} from '../../src/supervisor/node/control-socket.ts';
import { alive, killHard } from '../support/processes.ts';
import { waitFor } from '../support/wait.ts';
import { bad, type FakeNode, fakeNode, good, old } from './fake-node.ts';
import {
  daemonPid,
  ended,
  healthyOn,
  type Supervised,
  type SupervisorLab,
  starts,
  supervisorLab,
  update,
} from './supervised.ts';

/** Short timeouts for successors that are expected to fail. A working successor gets the defaults. */
const shortTimeouts = { readyMs: 3000, takeOverMs: 2000 };

let lab: SupervisorLab;
beforeAll(() => {
  lab = supervisorLab();
});
afterAll(() => lab.remove());
afterEach(() => lab.clean());

/** A node whose supervisor is from its installed release, with this code for the supervisor of the next one. */
async function begin(next: { script: string } | { source: string }): Promise<Supervised> {
  const node = fakeNode(lab.guardFile);
  const supervisorOf = (hash: string): string => join(nodePaths(node.base).releases, hash, 'supervisor.js');
  for (const hash of [good, old]) copyFileSync(lab.driver, supervisorOf(hash));
  if ('script' in next) copyFileSync(next.script, supervisorOf(bad));
  else writeFileSync(supervisorOf(bad), next.source);
  const options = { pollMs: 100, ...('source' in next ? shortTimeouts : {}) };
  const supervised = lab.supervise(node, options, { script: supervisorOf(good) });
  await healthyOn(node, good);
  return supervised;
}

async function updateTo({ node, deps }: Supervised, release = bad, updateId = 'u1'): Promise<void> {
  await activate(deps, { ...update, release, updateId });
  await healthyOn(node, release);
  await commit(deps, { updateId, epoch: update.epoch });
}

/** Ends the probation, as the daemon does some time after the update. */
const endProbation = (node: FakeNode): void => rmSync(nodePaths(node.base).probation);

const status = (node: FakeNode): Promise<SupervisorStatus> => createSupervisorClient(node.base).status();

const supervisedBy = (node: FakeNode, what: Partial<SupervisorStatus>): Promise<SupervisorStatus> =>
  waitFor(
    `a supervisor with ${JSON.stringify(what)}`,
    async () => {
      const reported = await status(node);
      return (
        Object.entries(what).every(([name, value]) => reported[name as keyof SupervisorStatus] === value) && reported
      );
    },
    { timeoutMs: 25_000, everyMs: 20 },
  );

/** Commits a release, ends its probation, and waits until its supervisor has taken over. */
async function takenOver(): Promise<Supervised & { daemon: number; successor: number }> {
  const supervised = await begin({ script: lab.driver });
  await updateTo(supervised);
  const daemon = daemonPid(supervised.node) ?? 0;
  endProbation(supervised.node);
  const { pid } = await supervisedBy(supervised.node, { code: bad });
  return { ...supervised, daemon, successor: pid };
}

describe('the supervisor of the installed release', () => {
  it('takes over from the previous supervisor without a daemon restart or a failed request', async () => {
    const supervised = await begin({ script: lab.driver });
    const { node, child } = supervised;
    await updateTo(supervised);
    const daemon = daemonPid(node);
    let asked = 0;
    let stop = false;
    const asking = (async () => {
      for (; !stop; asked += 1) expect((await status(node)).daemonPid).toBe(daemon);
    })();
    endProbation(node);
    const after = await supervisedBy(node, { code: bad });
    stop = true;
    await asking;
    expect(asked).toBeGreaterThan(10);
    expect(after).toMatchObject({ daemonPid: daemon, release: bad, starts: 2, state: 'running' });
    expect(after.pid).not.toBe(child.pid);
    expect([starts(node), child.exitCode]).toEqual(['ab', null]);
  });

  it('does not take over before trial and probation end', async () => {
    const supervised = await begin({ script: lab.driver });
    const { node, child } = supervised;
    await updateTo(supervised);
    const briefly = { timeoutMs: 1500 };
    await expect(waitFor('nothing', async () => (await status(node)).code === bad, briefly)).rejects.toThrow();
    expect(await status(node)).toMatchObject({ pid: child.pid, code: good });
    expect(supervised.output()).not.toContain('starting the supervisor of the installed release');
  });

  it('records the exit of an inherited daemon, and restarts it', async () => {
    const { node, daemon } = await takenOver();
    process.kill(daemon, 'SIGKILL');
    await waitFor('another start', () => starts(node) === 'abb', { timeoutMs: 20_000 });
    expect(node.json('run/last-exit.json')).toMatchObject({ release: bad, pid: daemon, signal: 'SIGKILL' });
  });

  it('watches the deadlines of the next trial, and rolls back', async () => {
    const { node, deps, successor } = await takenOver();
    node.addRelease(old, 'hang');
    await activate(deps, { ...update, release: old, updateId: 'u2', healthTimeoutMs: 4000, trialMs: 60_000 });
    await waitFor('the rollback', () => starts(node) === 'abcb', { timeoutMs: 40_000 });
    await healthyOn(node, bad);
    expect(node.json('data/last-rollback.json')).toMatchObject({ updateId: 'u2', cause: 'healthy-deadline' });
    expect((await status(node)).pid).toBe(successor);
  });

  it('restarts the daemon on request', async () => {
    const { node } = await takenOver();
    await createSupervisorServiceManager(node.base).requestRestart('test');
    await waitFor('another start', () => starts(node) === 'abb', { timeoutMs: 20_000 });
  });

  it.each(['a stop request', 'SIGTERM to the previous supervisor', 'SIGTERM to itself'])(
    'exits together with the previous supervisor on %s',
    async (how) => {
      const { node, child, daemon, successor } = await takenOver();
      if (how === 'a stop request') await createSupervisorClient(node.base).stop();
      else process.kill(how === 'SIGTERM to itself' ? successor : (child.pid ?? 0), 'SIGTERM');
      expect(await ended(child)).toBe(0);
      expect([daemon, successor].map(alive)).toEqual([false, false]);
      expect(['run/supervisor.sock', 'run/supervisor.lock', 'run/daemon.json'].map(node.has)).toEqual([
        false,
        false,
        false,
      ]);
    },
  );

  it('hands over to the supervisor of the next release', async () => {
    const supervised = await takenOver();
    const { node, child, successor } = supervised;
    await updateTo(supervised, old, 'u2');
    const daemon = daemonPid(node);
    endProbation(node);
    expect(await supervisedBy(node, { code: old })).toMatchObject({ daemonPid: daemon, release: old });
    await waitFor('its end', () => !alive(successor), { timeoutMs: 10_000 });
    expect([starts(node), child.exitCode]).toEqual(['abc', null]);
  });

  it('keeps running and holds the lock when the previous supervisor is killed', async () => {
    const { node, child, daemon, successor } = await takenOver();
    child.kill('SIGKILL');
    await ended(child);
    const second = lab.supervise(node, { pollMs: 100 });
    expect(await ended(second.child)).toBe(3);
    expect(second.output()).toContain(`process ${successor} supervises ${node.base}`);
    process.kill(daemon, 'SIGKILL');
    await waitFor('another start', () => starts(node) === 'abb', { timeoutMs: 20_000 });
    expect(await status(node)).toMatchObject({ pid: successor, release: bad });
  });
});

const ready = `process.send({ t: 'ready' });`;
const beat = `process.send({ t: 'beat', withinMs: 1000, daemon: null, starts: 2 });`;
const onGo = (then: string): string => `process.on('message', (word) => { if (word.t === 'go') { ${then} } });`;

describe('a faulty new supervisor', () => {
  it.each([
    [
      'does not support the handover protocol',
      `console.error("error: unknown option '--take-over'"); process.exit(2);`,
    ],
    ['hangs before it is ready', 'setInterval(() => {}, 1000);'],
    ['exits on the first message', `${ready} ${onGo('process.exit(0);')}`],
    ['never takes over', `${ready} ${onGo('')} setInterval(() => {}, 1000);`],
    ['takes over and exits with 0', `${ready} ${onGo(`${beat} setTimeout(() => process.exit(0), 300);`)}`],
    ['takes over and hangs', `${ready} ${onGo(beat)} setInterval(() => {}, 1000);`],
  ])('that %s leaves the previous supervisor in charge', async (_, source) => {
    const supervised = await begin({ source });
    const { node, child, output } = supervised;
    await updateTo(supervised);
    const daemon = daemonPid(node);
    endProbation(node);
    const refusal = 'the supervisor of this release cannot take over';
    await waitFor('the refusal', () => output().includes(refusal), { timeoutMs: 20_000 });
    expect(await supervisedBy(node, { pid: child.pid ?? 0 }), output()).toMatchObject({
      daemonPid: daemon,
      code: good,
    });
    expect([starts(node), existsSync(nodePaths(node.base).supervisorSocket)]).toEqual(['ab', true]);
    killHard(daemon);
    await waitFor('another start', () => starts(node) === 'abb', { timeoutMs: 20_000 });
    // A failed handover is not retried.
    expect(output().split(refusal)).toHaveLength(2);
    child.kill('SIGTERM');
    expect(await ended(child)).toBe(0);
  });

  it('that is killed leaves its daemon to the previous supervisor', async () => {
    const { node, child, daemon, successor } = await takenOver();
    process.kill(daemon, 'SIGKILL');
    await waitFor('another start', () => starts(node) === 'abb', { timeoutMs: 20_000 });
    await healthyOn(node, bad);
    // The daemon may be healthy before its supervisor has recorded it.
    const its = await waitFor('the record of the daemon', () => daemonPid(node) ?? undefined, { timeoutMs: 20_000 });
    process.kill(successor, 'SIGKILL');
    expect(await supervisedBy(node, { pid: child.pid ?? 0 })).toMatchObject({ daemonPid: its, release: bad });
    expect(starts(node)).toBe('abb');
    killHard(its);
    await waitFor('another start', () => starts(node) === 'abbb', { timeoutMs: 20_000 });
    // The daemon's parent is gone, so its exit status is recorded as unknown.
    expect(node.json('run/last-exit.json')).toMatchObject({ pid: its, exitCode: null, signal: null });
  });
});
