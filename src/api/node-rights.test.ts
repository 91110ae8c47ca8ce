/** Tests which gRPC methods each kind of node may call, with real TLS. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createFixture, type Fixture, methodRoles, tlsFor } from '../../test/support/grpc-fixture.ts';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import type { KnownNode } from '../agent/node/cluster-queries.ts';
import { keys } from '../base/store-keys.ts';
import { callersFromStore, callersFromVoters } from '../cluster/members/callers.ts';
import { memoryStore } from '../cluster/testing/memory-store.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { type Channel, createChannel } from './channel.ts';
import { GrpcClientPool } from './client-pool.ts';
import { checkNode, type NodeRights } from './node-rights.ts';
import { loadProto } from './proto.ts';
import { openTransferPipe } from './transfer-client.ts';

const member = (role: string, approved = true) =>
  JSON.stringify({ nodeId: 'x', address: '', role, approved, protocol: { min: 1, max: 1 } });
const cluster = {
  [keys.member('n1')]: member('voter'),
  [keys.member('n2')]: member('voter'),
  [keys.member('w1')]: member('worker'),
  [keys.member('w2')]: member('worker', false),
  [keys.leader]: JSON.stringify({ node: 'n1', epoch: 3 }),
};

/** Reads callers from the store, because the cached membership is empty. */
function rightsBy(entries: Record<string, string>, isInstalled = true): NodeRights {
  const { store } = memoryStore(entries);
  return {
    callers: callersFromStore({
      store,
      membership: { member: () => ({ role: null, approved: false }) },
      lastLeader: () => null,
    }),
    isInstalled,
  };
}

/** Returns the result of each gRPC method for this node: 'yes', or the code of the refusal. */
async function allowed(nodeId: string, rights: NodeRights): Promise<Record<string, string>> {
  const outcomes = [...methodRoles]
    .filter(([path, roles]) => path.startsWith('/claudecluster') && roles.includes('node'))
    .map(async ([path]) => {
      const verdict = await checkNode(nodeId, path, rights).then(
        () => 'yes',
        (thrown: unknown) => asClusterError(thrown).code,
      );
      return [path.split('/')[2] ?? '', verdict];
    });
  return Object.fromEntries(await Promise.all(outcomes)) as Record<string, string>;
}

const readCalls = {
  HealthCheck: 'yes',
  GetStatus: 'yes',
  WatchUpdate: 'yes',
  ListUpdates: 'yes',
  GetUpdate: 'yes',
  ListReleases: 'yes',
  ListServices: 'yes',
  GetService: 'yes',
  ListSchedules: 'yes',
};
// The handler of ReadMovingData admits only the recorded target of a move.
const reports = { Transfer: 'yes', TransferService: 'yes', ReadMovingData: 'yes', Attach: 'yes', Ask: 'yes' };
const userCalls = { PlanUpdate: 'denied', StartUpdate: 'denied' };

describe('node permissions', () => {
  it('the leader may read status, fetch releases and send update commands', async () => {
    const commandCalls = {
      ExecuteTask: 'yes',
      Drain: 'yes',
      CommandInstance: 'yes',
      CommandReboot: 'yes',
      ReportInstance: 'yes',
      ReportTraffic: 'yes',
      ReportTop: 'yes',
    };
    expect(await allowed('n1', rightsBy(cluster))).toEqual({ ...readCalls, ...reports, ...userCalls, ...commandCalls });
  });

  it("another voter's update commands are refused like those of a former leader (P6)", async () => {
    const commandCalls = {
      ExecuteTask: 'stale-epoch',
      Drain: 'stale-epoch',
      CommandInstance: 'stale-epoch',
      CommandReboot: 'stale-epoch',
      ReportInstance: 'yes',
      ReportTraffic: 'yes',
      ReportTop: 'yes',
    };
    expect(await allowed('n2', rightsBy(cluster))).toEqual({ ...readCalls, ...reports, ...userCalls, ...commandCalls });
  });

  it('a worker may only report its state, fetch releases and read status', async () => {
    const commandCalls = {
      ExecuteTask: 'denied',
      Drain: 'denied',
      CommandInstance: 'denied',
      CommandReboot: 'denied',
      ReportInstance: 'denied',
      ReportTraffic: 'denied',
      ReportTop: 'denied',
    };
    expect(await allowed('w1', rightsBy(cluster))).toEqual({ ...readCalls, ...reports, ...userCalls, ...commandCalls });
  });

  it('a node that awaits approval may only register', async () => {
    const { Attach, ...others } = await allowed('w2', rightsBy(cluster));
    expect([Attach, new Set(Object.values(others))]).toEqual(['yes', new Set(['denied'])]);
  });

  it('an unknown worker may only register, and not on installed hosts', async () => {
    const { Attach, ...others } = await allowed('w9', rightsBy(cluster, false));
    expect([Attach, new Set(Object.values(others))]).toEqual(['yes', new Set(['denied'])]);
  });

  it('a removed node is refused every call', async () => {
    expect(new Set(Object.values(await allowed('n9', rightsBy(cluster))))).toEqual(new Set(['denied']));
  });

  it("only voters may forward an operator's request, as those of 0.9.0 do, and not on installed hosts", async () => {
    expect(await allowed('n2', rightsBy(cluster, false))).toMatchObject({ PlanUpdate: 'yes', StartUpdate: 'yes' });
    expect(await allowed('w1', rightsBy(cluster, false))).toMatchObject(userCalls);
  });
});

describe('node permissions over gRPC', () => {
  let fixture: Fixture;
  let channel: Channel;
  let pool: GrpcClientPool;
  const drained: string[] = [];
  const proto = loadProto();
  const limits = { timeoutMs: 5_000 };
  const served = (rights: NodeRights) =>
    fixture.serve({
      rights,
      agent: {
        drain: ({ updateId }) => {
          drained.push(updateId);
          return { runningTasks: 0 };
        },
      },
    });
  beforeAll(async () => {
    fixture = await createFixture();
    const { address } = await served(rightsBy(cluster));
    const stolen = await tlsFor(fixture.ca, 'node', 'w1');
    channel = createChannel(address, stolen);
    pool = new GrpcClientPool({ tls: stolen });
  });
  afterAll(async () => {
    channel.close();
    pool.closeAll();
    await fixture.close();
  });

  it("a worker's stolen key cannot run commands, drain nodes, control updates or change the membership", async () => {
    const update = { buildHash: '', planHash: '', optionsJson: '', by: 'operator/ann' };
    const calls = [
      pool.getConnection(channel.address).executeTask({ argv: ['claudecluster', 'node', 'status'], timeoutMs: 5_000 }),
      channel.unary(proto.agent.Drain, { draining: true, updateId: 'u', epoch: 3 }, limits),
      channel.unary(proto.cluster.PlanUpdate, update, limits),
      channel.unary(proto.cluster.StartUpdate, update, limits),
      channel.unary(proto.cluster.ControlUpdate, { updateId: '', action: 'abort', by: '', why: '' }, limits),
      channel.unary(proto.cluster.SetQuarantine, { buildHash: '', quarantined: true, by: '', why: '' }, limits),
      channel.unary(proto.cluster.ApproveNode, { nodeId: 'w1' }, limits),
      channel.unary(proto.cluster.ChangeMembers, { json: '{}' }, limits),
    ];
    const denied = { status: 'rejected', reason: { code: 'denied', message: expect.stringContaining('may not call') } };
    expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => denied));
    expect(drained).toEqual([]);
  });

  it('a node may not push a release', async () => {
    const call = await channel.duplex(proto.agent.Transfer, limits);
    const ended = new Promise((done) => call.once('error', done));
    call.on('data', () => undefined);
    call.write({ open: { direction: 'PUSH', buildHash: 'a'.repeat(64), rsyncCapabilities: '', service: '' } });
    expect(String(await ended)).toContain('node w1 may not push');
  });

  it('a worker may neither fetch a release that it does not need nor push one', async () => {
    const sent: string[] = [];
    const { address } = await fixture.serve({
      rights: rightsBy(cluster),
      agent: {
        needFetchRight: async (nodeId, hash) => {
          if (hash === 'b'.repeat(64)) throw new ClusterError('denied', `${nodeId} may not fetch it`);
        },
        serveRsync: async ({ hash, output }) => {
          sent.push(hash);
          output.end();
          return { exitCode: 0, stderr: '' };
        },
      },
    });
    const stolen = await tlsFor(fixture.ca, 'node', 'w1');
    const transfer = async (direction: 'pull' | 'push', hash: string): Promise<unknown> => {
      const pipe = await openTransferPipe(address, stolen, { direction, hash, capabilities: '' });
      pipe.output.resume();
      return pipe.end;
    };
    await expect(transfer('pull', 'a'.repeat(64))).resolves.toMatchObject({ exitCode: 0 });
    await expect(transfer('pull', 'b'.repeat(64))).rejects.toMatchObject({ code: 'denied' });
    await expect(transfer('push', 'a'.repeat(64))).rejects.toMatchObject({ code: 'denied' });
    expect(sent).toEqual(['a'.repeat(64)]);
  });

  it('the leader may run only the node commands of an update', async () => {
    const { address } = await served(rightsBy(cluster));
    const leader = new GrpcClientPool({ tls: fixture.node });
    const run = (...argv: string[]) => leader.getConnection(address, 'n1').executeTask({ argv, timeoutMs: 5_000 });
    await expect(run('claudecluster', 'node', 'status', '--json')).resolves.toMatchObject({ exitCode: 0 });
    await expect(run('id')).rejects.toMatchObject({ code: 'denied' });
    leader.closeAll();
  });

  it('a removed node learns whether the cluster was recovered without it', async () => {
    const { address } = await served({ ...rightsBy({}), generation: () => '2-aaaaaaaa' });
    const former = new GrpcClientPool({ tls: fixture.node });
    const refusal = { code: 'denied', detail: { founding: '2-aaaaaaaa' } };
    await expect(former.getConnection(address, 'n1').healthCheck(5_000)).rejects.toMatchObject(refusal);
    former.closeAll();
  });
});

describe('a node without a store', () => {
  const known: KnownNode = { role: 'voter', approved: true, leader: 'n1' };

  it('looks up the leader before each command, and uses the last answer if no voter responds', async () => {
    let answer: () => Promise<KnownNode> = async () => known;
    const rights = { callers: callersFromVoters(() => answer(), steppedClock()), isInstalled: true };
    const sendCommand = () => checkNode('n1', '/claudecluster.v1.AgentService/ExecuteTask', rights);
    await expect(sendCommand()).resolves.toBeUndefined();
    answer = async () => ({ ...known, leader: 'n2' });
    await expect(sendCommand()).rejects.toMatchObject({ code: 'stale-epoch' });
    answer = async () => known;
    await sendCommand();
    answer = async () => Promise.reject(new ClusterError('unavailable', 'no voter answers'));
    await expect(sendCommand()).resolves.toBeUndefined();
  });

  it('answers health checks before its first membership read, and checks commands against the store', async () => {
    const { store } = memoryStore(cluster);
    const callers = callersFromStore({ store, membership: { member: () => null }, lastLeader: () => null });
    const { HealthCheck, ExecuteTask, Drain, CommandInstance, CommandReboot, ...others } = await allowed('n1', {
      callers,
      isInstalled: true,
    });
    expect([HealthCheck, ExecuteTask, Drain, CommandInstance, CommandReboot]).toEqual([
      'yes',
      'yes',
      'yes',
      'yes',
      'yes',
    ]);
    expect(new Set(Object.values(others))).toEqual(new Set(['unavailable', 'denied']));
  });

  it.each([true, false])(
    'refuses all but health checks to an unverified caller (installed: %s)',
    async (isInstalled) => {
      const noAnswer = () => Promise.reject(new ClusterError('unavailable', 'no voter answers'));
      const callers = callersFromVoters(noAnswer, steppedClock());
      const results = Object.entries(await allowed('n1', { callers, isInstalled }));
      expect(results.filter(([, result]) => result === 'yes')).toEqual([['HealthCheck', 'yes']]);
    },
  );

  it("detects a node's removal within two seconds, and caches lookups between health checks", async () => {
    const clock = steppedClock();
    let asked = 0;
    const callers = callersFromVoters(async () => {
      asked += 1;
      return asked === 1 ? known : { role: null, approved: false, leader: 'n1' };
    }, clock);
    const checkHealth = () =>
      checkNode('n2', '/claudecluster.v1.AgentService/HealthCheck', { callers, isInstalled: true });
    await checkHealth();
    await checkHealth();
    expect(asked).toBe(1);
    await clock.pass(2_001);
    await expect(checkHealth()).rejects.toMatchObject({ code: 'denied' });
  });
});
