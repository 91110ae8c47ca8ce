import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, type World } from '../../../test/support/fake-services.ts';
import { refuseNewerRecord } from '../../cluster/update/features.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { MemberStatus } from '../../ports/quorum.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { MemberReport } from '../../services/messages.ts';
import { awaitsApproval } from '../4-plan/plan-one-way.ts';
import { waitCode } from '../4-plan/waits.ts';
import type { DeployRequest } from '../service-api.ts';

const names = ['h1', 'h2', 'h3'];
const placed = (...hosts: string[]): Partial<ServiceSpec> => ({ hosts: { names: hosts, roles: [] } });
const clustered = { ...placed(...names), quorum: { status: ['status'], stepDown: ['step-down'] } };

/** Makes "shop" a Raft group whose leader is h1. */
function cluster(members = names) {
  const world = fakeServices();
  const raft = {
    leader: 'h1',
    /** Each start or stop of a process, and each `stepDown`. */
    log: [] as string[],
    /** The members whose stop ended the quorum. */
    losses: [] as string[],
    /** The versions that never catch up. */
    lagging: new Set<string>(),
    /** What `status` prints on a host instead. With null it gives no answer. */
    says: new Map<string, Partial<MemberStatus> | null>(),
    stepDownProblem: '',
  };
  const reports = new Map(members.map((nodeId) => [nodeId, world.host(nodeId).report.bind(world.host(nodeId))]));
  const votes = (nodeId: string): boolean => {
    const report = reports.get(nodeId)?.('shop');
    return world.host(nodeId).online && report?.state === 'healthy' && !raft.lagging.has(report.release.version);
  };
  const hasQuorum = (): boolean => members.filter(votes).length > members.length / 2;
  for (const [nodeId, report] of reports) {
    const host = world.host(nodeId);
    const [commands, run] = [host.commands.bind(host), host.run.bind(host)];
    let since = { incarnation: '', caughtUp: false, atMs: 0, ever: false };
    const member = (): MemberReport => {
      const [{ incarnation }, says, nowMs] = [report('shop'), raft.says.get(nodeId), world.clock.nowMs()];
      const caughtUp = says !== null && (says?.caughtUp ?? (votes(nodeId) && hasQuorum()));
      const isSame = since.incarnation === incarnation;
      if (!isSame || since.caughtUp !== caughtUp)
        since = { incarnation, caughtUp, atMs: nowMs, ever: caughtUp || (isSame && since.ever) };
      return {
        status: says === null ? null : { leader: caughtUp && raft.leader === nodeId, caughtUp, ...says },
        problem: says === null ? 'timed out' : '',
        caughtUpForMs: caughtUp ? nowMs - since.atMs : 0,
        behindForMs: caughtUp ? 0 : nowMs - since.atMs,
        ...(!since.ever && { neverCaughtUp: true }),
      };
    };
    host.report = (service) => ({ ...report(service), member: member() });
    host.commands = (service) => ({
      ...commands(service),
      member,
      stepDown: ({ to }) => {
        raft.log.push(`${nodeId}>${to}`);
        if (raft.stepDownProblem === '') raft.leader = to;
        return { problem: raft.stepDownProblem };
      },
    });
    host.run = (...given) => {
      const [instance] = given;
      const { trial } = instance;
      // A report would roll the trial back for the state of the process before it.
      instance.trial = null;
      const had = hasQuorum();
      instance.trial = trial;
      run(...given);
      raft.log.push(nodeId);
      if (had && !hasQuorum()) raft.losses.push(nodeId);
      if (raft.leader === nodeId) raft.leader = members.find(votes) ?? nodeId;
    };
  }
  const upload = (version: string, spec: Partial<ServiceSpec> = {}): DeployRequest =>
    world.upload(version, { ...clustered, ...placed(...members), ...spec });
  return {
    world,
    raft,
    upload,
    deploy: (version: string, spec?: Partial<ServiceSpec>) => world.run(upload(version, spec)),
    blocked: async (version: string) =>
      (await world.plan(upload(version))).refusals.some(({ code }) => code === 'quarantined'),
  };
}

async function running(members = names, spec: Partial<ServiceSpec> = {}) {
  const made = cluster(members);
  await made.deploy('1.0.0', spec);
  made.raft.log.length = 0;
  made.raft.leader = 'h1';
  return made;
}

async function requestOf(world: World, action: 'rollback' | 'restart' | 'secrets') {
  const keys = (await world.control.recipients('shop')).map(({ publicKey }) => [publicKey, 'k'.repeat(107)]);
  const secrets = { set: [{ name: 'A', box: 'b'.repeat(64), keys: Object.fromEntries(keys) }], remove: [] };
  return { action, ...(action === 'secrets' && { secrets }) };
}

const waitsFor =
  (code: string) =>
  ({ waiting }: UpdateRecord): boolean =>
    waiting !== null && waitCode(waiting) === code;
const committed = { outcome: 'committed' };

describe('a deployment of a service with a quorum', () => {
  it('changes the followers first, and its leader after one hand-over to an updated member', async () => {
    const { world, raft, upload } = await running();
    const { order, quorum } = await world.plan(upload('2.0.0'));
    expect(order.map(({ nodeId, member }) => `${nodeId} ${member}`)).toEqual([
      'h2 follower',
      'h3 follower',
      'h1 leader',
    ]);
    expect(quorum).toEqual({ members: 3, needed: 2, stepDown: true, together: [] });
    expect(await world.run(upload('2.0.0'))).toMatchObject(committed);
    expect([raft.log, raft.losses]).toEqual([['h2', 'h3', 'h1>h2', 'h1'], []]);
  });

  it('lets each member settle in the load balancer, also if the roles have changed since the plan', async () => {
    const { world, raft, upload } = await running();
    for (const nodeId of names) world.host(nodeId).readiness = { listens: true, asked: true };
    const record = await world.control.start(upload('2.0.0', { drainMs: 1_000, settleMs: 10_000 }));
    raft.leader = 'h3';
    expect(await world.until(record)).toMatchObject(committed);
    expect(raft.log).toEqual(['h1', 'h2', 'h3>h1', 'h3']);
    const [firstMs = 0, secondMs = 0, thirdMs = 0] = names.map((nodeId) => world.host(nodeId).stops.at(-1)?.atMs);
    expect(Math.min(secondMs - firstMs, thirdMs - secondMs)).toBeGreaterThan(11_000);
  });

  it.each(['rollback', 'restart', 'secrets'] as const)('keeps that order for %s', async (action) => {
    const { world, raft, deploy } = await running();
    await deploy('2.0.0');
    Object.assign(raft, { log: [], leader: 'h1' });
    expect(await world.run(await requestOf(world, action))).toMatchObject(committed);
    expect([raft.log, raft.losses]).toEqual([['h2', 'h3', 'h1>h2', 'h1'], []]);
  });

  it.each([
    ['', ["h2 is now the service's leader"]],
    [
      'exit code 1',
      ['h1: stepDown failed: exit code 1', 'no other member has taken over, so h1 stops without a hand-over'],
    ],
  ])('reports the hand-over and its result if the problem of stepDown is "%s"', async (problem, result) => {
    const { world, raft, deploy } = await running();
    raft.stepDownProblem = problem;
    const { id } = await deploy('2.0.0');
    const texts = (await world.deployments.journalOf('shop').events(id, 0)).map(({ text }) => text);
    expect(texts.filter((text) => /leader|hand-over|^h1: stepDown/.test(text))).toEqual([
      "ask the service's leader h1 to hand over to h2",
      ...result,
    ]);
  });

  it('counts the soak of a member from when it has caught up', async () => {
    const { world, raft, upload } = await running();
    raft.lagging.add('2.0.0');
    const started = await world.control.start(upload('2.0.0', { soakMs: 5_000, readyMs: 10_000 }));
    await world.clock.pass(7_000);
    raft.lagging.clear();
    await world.clock.pass(4_000);
    expect(raft.log).toEqual(['h2']);
    expect(await world.until(started)).toMatchObject(committed);
  });

  it('follows a change of the roles', async () => {
    const { world, raft, deploy } = await running();
    intercept(world, 'h2', 'commit', () => Object.assign(raft, { leader: 'h3' }));
    await deploy('2.0.0');
    expect(raft.log).toEqual(['h2', 'h1', 'h3>h1', 'h3']);
  });

  it('changes a member that is down first', async () => {
    const { world, raft, deploy } = await running();
    world.host('h3').broken.add('1.0.0');
    expect(await deploy('2.0.0')).toMatchObject(committed);
    expect([raft.log, raft.losses]).toEqual([['h3', 'h2', 'h1>h2', 'h1'], []]);
  });

  it('continues after a stepDown that fails, and says so', async () => {
    const { raft, deploy } = await running();
    raft.stepDownProblem = 'exit code 1';
    const record = await deploy('2.0.0');
    expect(record).toMatchObject(committed);
    expect(record.tasks.at(-1)).toMatchObject({
      handOver: { problem: 'stepDown failed: exit code 1', result: 'stayed' },
    });
    expect(raft.log).toEqual(['h2', 'h3', 'h1>h2', 'h1']);
  });

  it('is reverted if it fails on a former leader that the hand-over made unhealthy for a moment', async () => {
    const { world, raft, deploy } = await running();
    const { broken } = world.host('h1');
    intercept(world, 'h1', 'stepDown', () => broken.add('1.0.0').add('2.0.0'));
    intercept(world, 'h1', 'activate', () => broken.delete('1.0.0'));
    expect(await deploy('2.0.0')).toMatchObject({ outcome: 'reverted', failure: { nodeId: 'h1' } });
    expect(raft.losses).toEqual([]);
  });

  it('asks the running members with the commands of the first release that has a quorum', async () => {
    const { world, raft, deploy } = cluster();
    await world.deploy('1.0.0', placed(...names));
    Object.assign(raft, { log: [], leader: 'h1' });
    expect(await deploy('2.0.0')).toMatchObject(committed);
    expect(raft.log).toEqual(['h2', 'h3', 'h1>h2', 'h1']);
  });

  it('has a record on which the leaders of released versions refuse to act', async () => {
    const { world, upload } = await running();
    const record = await world.control.start(upload('2.0.0'));
    expect(() => refuseNewerRecord(record, 'h2')).toThrow('newer build');
  });

  it('says that the quorum is why a service with a domain restarts in place', async () => {
    const { world, upload } = await running();
    const { notes } = await world.plan(upload('2.0.0', { v: 2, domain: ['shop.test'] }));
    expect(notes).toContainEqual(expect.stringContaining('restarts in place, because it has `quorum`'));
  });

  it.each([
    ['h2', 'hold'],
    ['h2', 'activate'],
    ['h3', 'commit'],
    ['h1', 'stepDown'],
    ['h1', 'activate'],
  ] as const)("keeps the order if the cluster's leader changes when %s gets %s", async (nodeId, command) => {
    const { world, raft, deploy } = await running();
    let epoch = 1;
    intercept(world, nodeId, command, () => epoch++ === 1 && world.elect('h3', 2));
    expect(await deploy('2.0.0')).toMatchObject({ ...committed, leaderMoves: 1 });
    expect([raft.log, raft.losses]).toEqual([['h2', 'h3', 'h1>h2', 'h1'], []]);
  });
});

describe('preflight for a service with a quorum', () => {
  it.each(['deploy', 'rollback', 'restart', 'secrets'] as const)(
    'refuses %s with a host down, and names it',
    async (action) => {
      const { world, upload, deploy } = await running();
      await deploy('2.0.0');
      world.host('h3').online = false;
      const request = action === 'deploy' ? upload('3.0.0') : await requestOf(world, action);
      const { refusals } = await world.plan(request);
      expect(refusals).toMatchObject([{ code: 'quorum-unsafe', nodeId: 'h3' }]);
      expect(refusals[0]?.seen).toContain('1 of 3 members are up, and 2 are needed (h3: offline)');
      expect(await world.run({ ...request, options: { acceptDowntime: true } })).toMatchObject(committed);
    },
  );

  it.each([
    [null, 'h3: its status command gave no answer (timed out)'],
    [{ mayStop: false }, 'h3: its status command says mayStop: false'],
  ])('refuses if a status is %j', async (says, seen) => {
    const { world, raft, upload } = await running();
    raft.says.set('h3', says);
    const { refusals } = await world.plan(upload('2.0.0'));
    expect(refusals).toMatchObject([{ code: 'quorum-unsafe', nodeId: 'h3' }]);
    expect(refusals[0]?.seen).toContain(seen);
  });

  it('allows a fix for a member that is behind, although the others object until it has caught up', async () => {
    const { world, raft, deploy } = await running();
    raft.says.set('h3', { caughtUp: false }).set('h1', { mayStop: false }).set('h2', { mayStop: false });
    intercept(world, 'h3', 'activate', () => raft.says.clear());
    expect(await deploy('2.0.0')).toMatchObject(committed);
    expect(raft.log).toEqual(['h3', 'h2', 'h1>h2', 'h1']);
  });

  it('allows one member with a note, and two only with --accept-downtime', async () => {
    const one = await running(['h1']);
    const { refusals, notes } = await one.world.plan(one.upload('2.0.0'));
    expect([refusals, notes?.join()]).toEqual([[], expect.stringContaining('one member')]);
    const two = await running(['h1', 'h2']);
    expect((await two.world.plan(two.upload('2.0.0'))).refusals[0]?.next).toContain('add a third one');
    expect(await two.world.run({ ...two.upload('2.0.0'), options: { acceptDowntime: true } })).toMatchObject(committed);
  });

  it('refuses other members unless an operator passes --members-changed', async () => {
    const { world, upload } = await running();
    world.host('h4');
    const request = upload('2.0.0', placed(...names, 'h4'));
    const codes = async (more: Partial<DeployRequest>) =>
      (await world.plan({ ...request, ...more })).refusals.map(({ code }) => code);
    expect(await codes({ options: { acceptDowntime: true } })).toEqual(['members-changed']);
    expect(await codes({ options: { membersChanged: true }, isOperator: false })).toContain('denied');
    expect(await codes({ options: { membersChanged: true } })).toEqual([]);
  });
});

describe('the gate before a member stops', () => {
  it('closes between the hold and the stop, and opens when the member returns', async () => {
    const { world, raft, upload } = await running();
    let holds = 0;
    intercept(world, 'h2', 'hold', () => holds++ === 0 && Object.assign(world.host('h3'), { online: false }));
    const record = await world.until(await world.control.start(upload('2.0.0')), waitsFor('member-quorum'));
    await world.clock.pass(10_000);
    expect(raft.log).toEqual([]);
    world.host('h3').online = true;
    expect(await world.until(record)).toMatchObject(committed);
    expect(raft.losses).toEqual([]);
  });

  it('ends the deployment without a revert or a block if it stays closed', async () => {
    const { world, raft, deploy, blocked } = await running();
    intercept(world, 'h2', 'commit', () => Object.assign(world.host('h3'), { online: false }));
    const record = await deploy('2.0.0');
    expect(record).toMatchObject({ outcome: 'failed', revertBegun: false, failure: { kind: 'quorum' } });
    expect(record.failure?.seen).toContain('h3: offline');
    expect([raft.log, await blocked('2.0.0')]).toEqual([['h2'], false]);
  });

  it.each([
    ['the running release', { readyMs: 120_000 }, {}],
    ['the new release', {}, { readyMs: 120_000 }],
  ])('waits for a member as long as the `ready` of %s, if that is more than 60 s', async (_, before, after) => {
    const { world, raft, upload } = await running(names, before);
    intercept(world, 'h2', 'commit', () => raft.says.set('h3', { mayStop: false }));
    const record = await world.until(await world.control.start(upload('2.0.0', after)), waitsFor('member-quorum'));
    expect(record.waiting?.atMostMs).toBe(120_000);
    await world.clock.pass(70_000);
    raft.says.clear();
    expect(await world.until(record)).toMatchObject(committed);
  });

  it('keeps the order in a revert', async () => {
    const { world, raft, deploy } = await running();
    world.host('h1').broken.add('2.0.0');
    expect(await deploy('2.0.0')).toMatchObject({ outcome: 'reverted' });
    expect(raft.log.join(' ')).toMatch(/^h2 h3 h1>h2 h1 h1 h3 h2>h[13] h2$/);
    expect([world.runs(), raft.losses]).toEqual(['1.0.0 1.0.0 1.0.0', []]);
  });

  it.each([
    ['the quorum depends on it', 'h3', null],
    ['it says mayStop: false', 'h2', { mayStop: false }],
  ])('lets an abort leave the member on trial running if %s', async (_, nodeId, says) => {
    const { world, raft, upload } = await running();
    const started = await world.control.start(upload('2.0.0', { soakMs: 5_000 }));
    await world.until(started, waitsFor('member-catch-up'));
    raft.says.set(nodeId, says);
    await world.updates.controlUpdate(started.id, 'abort', 'ann', '');
    await world.until(started);
    expect([raft.log, world.runs()]).toEqual([['h2'], '1.0.0 2.0.0 1.0.0']);
  });

  it.each([
    ['rolls a watched release back if it opens after 20 s', 20_000, false],
    ['reports the refused rollback of a watched release, and retries it, if it is closed for 70 s', 70_000, true],
  ])('%s', async (_, closedMs, isReported) => {
    const { world, raft, deploy } = await running();
    await deploy('2.0.0', { v: 2, watchMs: 600_000 });
    world.host('h3').online = false;
    const node = world.host('h2').node.bind(world.host('h2'));
    world.host('h2').node = (nodeId) => {
      const info = node(nodeId);
      if (info.services?.shop?.version === '2.0.0') info.services.shop.restarts = 3;
      return info;
    };
    await world.clock.pass(closedMs);
    const { notes = [] } = await world.control.show('shop');
    expect(notes.join().includes('refused (quorum-unsafe)')).toBe(isReported);
    expect(world.runs()).toBe('2.0.0 2.0.0 2.0.0');
    world.host('h3').online = true;
    await world.clock.pass(30_000);
    expect([world.runs(), raft.losses]).toEqual(['1.0.0 1.0.0 1.0.0', []]);
  });

  it('holds back a host that catches up', async () => {
    const { world, raft, upload } = await running();
    world.host('h3').online = false;
    await world.run({ ...upload('2.0.0'), options: { acceptDowntime: true } });
    world.host('h3').online = true;
    world.host('h2').online = false;
    await world.clock.pass(30_000);
    expect(world.runs()).toBe('2.0.0 2.0.0 1.0.0');
    raft.losses.length = 0;
    world.host('h2').online = true;
    await world.clock.pass(30_000);
    expect([world.runs(), raft.losses]).toEqual(['2.0.0 2.0.0 2.0.0', []]);
  });
});

describe('a member that does not catch up', () => {
  it('is rolled back, and its release is blocked', async () => {
    const { world, raft, deploy, blocked } = await running();
    raft.lagging.add('2.0.0');
    const failure = { kind: 'join', nodeId: 'h2', wanted: 'shop to catch up on h2' };
    expect(await deploy('2.0.0')).toMatchObject({ outcome: 'rolled-back', failure });
    expect([world.runs(), raft.log, await blocked('2.0.0')]).toEqual(['1.0.0 1.0.0 1.0.0', ['h2', 'h2'], true]);
  });

  it('blocks no release if the others have regained their quorum only at the end of its time', async () => {
    const { world, raft, deploy, blocked } = await running();
    raft.lagging.add('2.0.0');
    intercept(world, 'h2', 'activate', () => {
      for (const nodeId of ['h1', 'h3']) {
        raft.says.set(nodeId, { caughtUp: false });
        world.host(nodeId).report('shop');
        intercept(world, nodeId, 'member', () => raft.says.clear());
      }
    });
    expect((await deploy('2.0.0')).failure?.seen).toContain('the other members had only just regained their quorum');
    expect([world.runs(), await blocked('2.0.0')]).toEqual(['1.0.0 1.0.0 1.0.0', false]);
  });

  it('is rolled back without permission, and blocks no release, while the others have no quorum', async () => {
    const { world, raft, deploy, blocked } = await running();
    raft.lagging.add('2.0.0');
    intercept(world, 'h2', 'activate', () => Object.assign(world.host('h3'), { online: false }));
    expect((await deploy('2.0.0')).failure?.seen).toContain('the other members had no quorum (');
    expect([world.host('h2').report('shop').release.version, await blocked('2.0.0')]).toEqual(['1.0.0', false]);
  });
});

describe('a member that fails while the others are slow to answer', () => {
  it.each([
    ['blocks its release if they had their quorum all the time', true],
    ['blocks no release if they regain their quorum only then', false],
  ])('%s', async (_, hadQuorum) => {
    const { world, raft, deploy } = await running();
    world.host('h2').broken.add('2.0.0');
    intercept(world, 'h2', 'activate', () => {
      for (const nodeId of ['h1', 'h3']) {
        raft.says.set(nodeId, { caughtUp: hadQuorum });
        world.host(nodeId).report('shop');
        intercept(world, nodeId, 'member', () => world.clock.sleep(3_000).then(() => raft.says.clear()));
      }
    });
    const { outcome, deployment } = await deploy('2.0.0');
    expect([outcome, deployment?.blocked === true]).toEqual(['rolled-back', hadQuorum]);
  });
});

describe('without a quorum', () => {
  const changes = (calls: string[]): string[] => calls.filter((call) => /^(hold|activate|operate)/.test(call));

  it('a first deployment holds all hosts in order of name, and then starts all members', async () => {
    const { world, deploy } = cluster();
    expect(await deploy('1.0.0')).toMatchObject(committed);
    expect(changes(world.calls).slice(0, 6).join()).toBe('hold h1,hold h2,hold h3,activate h1,activate h2,activate h3');
    const members = names.map((nodeId) => ({ nodeId, host: nodeId }));
    expect(names.map((nodeId) => world.host(nodeId).instance('shop').assignment?.members)).toEqual(
      names.map(() => members),
    );
  });

  it('no member starts, and no later host is held, while another service holds a host', async () => {
    const { world, raft, upload } = cluster();
    world.host('h2').heldBy = { service: 'other', updateId: 'x' };
    const record = await world.control.start(upload('1.0.0'));
    await world.clock.pass(20_000);
    expect([raft.log, world.host('h3').heldBy]).toEqual([[], null]);
    world.host('h2').heldBy = null;
    expect(await world.until(record)).toMatchObject(committed);
  });

  it('a hold is renewed only while all earlier hosts are held, so that two services never wait for each other', async () => {
    const { world, upload } = cluster();
    const holds = async (): Promise<string[]> => {
      world.calls.length = 0;
      await world.clock.pass(15_000);
      return ['hold h1', 'hold h2'].filter((call) => world.calls.includes(call));
    };
    world.host('h3').heldBy = { service: 'other', updateId: 'x' };
    await world.control.start(upload('1.0.0'));
    await world.clock.pass(2_000);
    expect(await holds()).toEqual(['hold h1', 'hold h2']);
    world.host('h1').heldBy = { service: 'other', updateId: 'x' };
    expect(await holds()).toEqual([]);
  });

  it('five members whose status takes 4 s are held in time, and start together', async () => {
    const members = [...names, 'h4', 'h5'];
    const { world, raft, upload } = await running(members);
    raft.lagging.add('1.0.0');
    for (const nodeId of members) world.host(nodeId).report('shop');
    await world.clock.pass(30_000);
    const started = await world.control.start(upload('2.0.0'));
    for (const nodeId of members) intercept(world, nodeId, 'member', () => world.clock.sleep(4_000));
    await world.clock.pass(25_000);
    expect(raft.log).toEqual(members);
    expect(await world.until(started)).toMatchObject(committed);
  });

  it('a host that stays held ends the deployment, which frees the other hosts', async () => {
    const { world, upload } = cluster();
    world.host('h2').heldBy = { service: 'claudecluster', updateId: '' };
    const started = await world.control.start(upload('1.0.0'));
    // Slow answers save rounds of the leader's loop.
    for (const nodeId of names) intercept(world, nodeId, 'member', () => world.clock.sleep(10_000));
    await world.clock.pass(600_000);
    const { outcome, failure } = await world.until(started);
    expect([outcome, failure?.seen, world.host('h1').heldBy]).toEqual(['failed', expect.stringContaining('h2'), null]);
  });

  it('members that recover before their repeated activation go one at a time', async () => {
    const { world, raft, upload } = await running();
    raft.lagging.add('1.0.0');
    for (const nodeId of names)
      intercept(world, nodeId, 'activate', () => {
        if (raft.lagging.size > 0) throw new ClusterError('unavailable', 'lost');
      });
    const started = await world.control.start(upload('2.0.0'));
    await world.until(started, ({ tasks }) => tasks.every(({ phase }) => phase === 'activating'));
    raft.lagging.clear();
    world.elect('h3', 2);
    expect(await world.until(started)).toMatchObject(committed);
    expect(raft.losses).toEqual([]);
  });

  it('a fix for members that pass their health check but give no status works after a stop', async () => {
    const { world, raft, upload, deploy } = await running();
    for (const nodeId of names) {
      raft.says.set(nodeId, null);
      intercept(world, nodeId, 'activate', () => raft.says.delete(nodeId));
    }
    world.runs();
    await world.clock.pass(30_000);
    expect((await world.plan(upload('2.0.0'))).refusals).toMatchObject([{ code: 'quorum-unsafe' }]);
    await world.run({ action: 'stop' });
    expect([(await deploy('2.0.0')).outcome, world.runs()]).toEqual(['committed', '2.0.0 2.0.0 2.0.0']);
  });

  it('--accept-downtime changes members together whose health checks notice the outage after their status', async () => {
    const { world, raft, upload } = await running();
    raft.lagging.add('1.0.0');
    for (const nodeId of names) {
      raft.says.set(nodeId, null);
      intercept(world, nodeId, 'activate', () => raft.says.delete(nodeId));
    }
    const started = await world.control.start({ ...upload('2.0.0'), options: { acceptDowntime: true } });
    await world.clock.pass(12_000);
    for (const nodeId of names) world.host(nodeId).broken.add('1.0.0');
    await world.clock.pass(3_000);
    expect(raft.log).toEqual(names);
    expect(await world.until(started)).toMatchObject(committed);
  });

  it('--accept-downtime does not wait for healthy members whose status has long been broken', async () => {
    const { world, raft, upload } = await running();
    for (const nodeId of names) {
      raft.says.set(nodeId, null);
      intercept(world, nodeId, 'activate', () => raft.says.delete(nodeId));
    }
    world.runs();
    await world.clock.pass(50_000);
    const started = await world.control.start({ ...upload('2.0.0'), options: { acceptDowntime: true } });
    await world.clock.pass(3_000);
    expect(raft.log).toContain('h1');
    expect([(await world.until(started)).outcome, raft.losses]).toEqual(['committed', []]);
  });

  it("stop ends with the service's leader, and start begins with all members", async () => {
    const { world, raft } = await running();
    expect(await world.run({ action: 'stop' })).toMatchObject(committed);
    expect(raft.log).toEqual(['h2', 'h3', 'h1']);
    expect(await world.run({ action: 'start' })).toMatchObject(committed);
    expect(world.runs()).toBe('1.0.0 1.0.0 1.0.0');
  });

  it('a fix changes all members together, but only after an election would have ended', async () => {
    const { world, raft, upload } = await running();
    raft.lagging.add('1.0.0');
    const record = await world.control.start(upload('2.0.0'));
    await world.clock.pass(25_000);
    expect(raft.log).toEqual([]);
    expect(await world.until(record)).toMatchObject(committed);
    expect(raft.log).toEqual(names);
  });

  it('a fix does not wait for the status of members that hang', async () => {
    const { world, raft, upload } = await running();
    for (const nodeId of names) {
      world.host(nodeId).broken.add('1.0.0');
      raft.says.set(nodeId, null);
      intercept(world, nodeId, 'member', () => raft.says.has(nodeId) && world.clock.sleep(11_000));
      intercept(world, nodeId, 'activate', () => raft.says.delete(nodeId));
    }
    world.runs();
    await world.clock.pass(30_000);
    const starting = world.control.start(upload('2.0.0'));
    await world.clock.pass(10_000);
    expect(raft.log).toEqual(names);
    expect(await world.until(await starting)).toMatchObject(committed);
  });
});

describe('a one-way upgrade at the last member', () => {
  const lastMember = { oneWay: { below: '2', at: 'last-member' } } as const;
  const floors = (world: World): string =>
    [...world.hosts.values()].map((host) => host.instance('shop').floor ?? '-').join(' ');
  const pause = async ({ world, upload }: ReturnType<typeof cluster>): Promise<UpdateRecord> =>
    world.until(await world.control.start(upload('2.0.0', lastMember)), awaitsApproval);
  const approve = async (world: World, { id }: UpdateRecord): Promise<UpdateRecord> =>
    world.until(await world.control.approve({ service: 'shop', updateId: id, by: 'bob' }));

  it.each([
    ['all members up', [], ['h2', 'h3']],
    ['a member down', ['h3'], ['h3', 'h2']],
  ])("pauses before the hand-over of the service's leader, with %s", async (_, down, first) => {
    const made = await running();
    const { world, raft } = made;
    for (const nodeId of down) world.host(nodeId).broken.add('1.0.0');
    const record = await pause(made);
    expect([raft.log, floors(world)]).toEqual([first, '- - -']);
    const seen: string[] = [];
    intercept(world, 'h1', 'activate', () => seen.push(floors(world)));
    expect(await approve(world, record)).toMatchObject(committed);
    expect([raft.log, raft.losses, seen]).toEqual([[...first, 'h1>h2', 'h1'], [], ['2 2 2']]);
  });

  it('pauses before the last member that responds, and an offline one catches up later', async () => {
    const made = await running([...names, 'h4', 'h5']);
    const { world, raft } = made;
    world.host('h5').online = false;
    const record = await pause(made);
    expect(raft.log).toEqual(['h2', 'h3', 'h4']);
    expect(await approve(world, record)).toMatchObject(committed);
    world.host('h5').online = true;
    await world.clock.pass(30_000);
    expect([raft.log.at(-1), raft.losses, floors(world)]).toEqual(['h5', [], '2 2 2 2 2']);
  });

  it('says that it records the minimum version while a host is slow to do so', async () => {
    const made = await running();
    const { world } = made;
    const { id } = await pause(made);
    intercept(world, 'h3', 'floor', () => Promise.reject(new ClusterError('unavailable', 'lost')));
    const record = await world.control.approve({ service: 'shop', updateId: id, by: 'bob' });
    const { waiting } = await world.until(record, (now) => now.waiting?.seen.includes('lost') === true);
    expect(waiting?.what).toContain('record the minimum version 2 on all hosts');
  });

  it('sets no floor while the gate of the last member is closed, so that the old release can still restart', async () => {
    const made = await running();
    const record = await pause(made);
    made.world.host('h3').online = false;
    expect(await approve(made.world, record)).toMatchObject({ outcome: 'failed', failure: { kind: 'quorum' } });
    expect([made.raft.log, floors(made.world)]).toEqual([['h2', 'h3'], '- - -']);
  });

  it('pauses before the first member of a group, which then changes together', async () => {
    const made = await running();
    const { world, raft } = made;
    raft.lagging.add('1.0.0');
    world.runs();
    await world.clock.pass(30_000);
    const record = await pause(made);
    expect([raft.log, names.map((nodeId) => world.host(nodeId).heldBy)]).toEqual([[], [null, null, null]]);
    expect(await approve(world, record)).toMatchObject(committed);
    expect([raft.log, floors(world)]).toEqual([names, '2 2 2']);
  });

  it('does not start the last member without the approval if it goes down while another one is held', async () => {
    const { world, raft, upload } = await running();
    let holds = 0;
    intercept(world, 'h3', 'hold', () => {
      if (holds++ === 0) for (const nodeId of ['h1', 'h2']) world.host(nodeId).instance('shop').stopped = true;
    });
    await world.control.start(upload('2.0.0', lastMember));
    await world.clock.pass(60_000);
    expect([holds > 0, raft.log.includes('h1')]).toEqual([true, false]);
  });
});
