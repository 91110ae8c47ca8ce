import { expect, it } from 'vitest';
import { fakeServices } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { MemberSummary } from '../../ports/quorum.ts';
import type { MemberReport } from '../../services/messages.ts';

const names = ['h1', 'h2', 'h3'];
const summaries = {
  leader: { leader: true, caughtUp: true },
  follower: { leader: false, caughtUp: true },
  behind: { leader: false, caughtUp: false },
  silent: { problem: 'timed out' },
} satisfies Record<string, MemberSummary>;
const up: MemberReport = { status: summaries.follower, problem: '', caughtUpForMs: 60_000, behindForMs: 0 };

/** Deploys "shop" with `quorum`. The `status` of each member prints the name of its host. */
async function clustered() {
  const world = fakeServices();
  for (const nodeId of names) {
    const host = world.host(nodeId);
    const [report, commands] = [host.report.bind(host), host.commands.bind(host)];
    host.report = (service) => ({ ...report(service), member: up });
    host.commands = (service) => ({
      ...commands(service),
      member: ({ withOutput }) => ({ ...up, ...(withOutput && { output: [nodeId] }) }),
    });
  }
  await world.deploy('1.0.0', { hosts: { names, roles: [] }, quorum: { status: ['status'] } });
  return world;
}

it.each([
  [['follower', 'leader', 'follower'], 'follower leader follower', { leader: 'h2', hasQuorum: true, canLose: 1 }],
  [['leader', 'follower', 'behind'], 'leader follower behind', { leader: 'h1', hasQuorum: true, canLose: 0 }],
  [['leader', 'leader', 'follower'], 'leader leader follower', { leader: null, hasQuorum: true, up: 3 }],
  [['leader', 'behind', 'stopped'], 'leader behind down', { leader: 'h1', hasQuorum: null, up: 1 }],
  [['leader', 'silent', 'offline'], 'leader unknown unknown', { leader: 'h1', hasQuorum: null, up: 1 }],
  [['leader', 'stopped', 'stopped'], 'leader down down', { leader: null, hasQuorum: false, up: 1 }],
  [['behind', 'behind', 'behind'], 'behind behind behind', { leader: null, hasQuorum: false, up: 0 }],
] as const)('members whose heartbeats say %j are shown as "%s" with %j', async (states, roles, expected) => {
  const world = await clustered();
  for (const [at, state] of states.entries()) {
    const nodeId = `h${at + 1}`;
    const host = world.host(nodeId);
    if (state === 'offline') host.online = false;
    else if (state === 'stopped') host.instance('shop').stopped = true;
    else {
      const { shop } = host.node(nodeId).services ?? {};
      host.info = { services: shop ? { shop: { ...shop, member: summaries[state] } } : {} };
    }
  }
  const { nodes, quorum } = await world.control.show('shop');
  expect(nodes.map(({ member }) => member?.role).join(' ')).toBe(roles);
  expect(quorum).toMatchObject({ members: 3, needed: 2, ...expected });
});

it('a live check returns what each member printed, or why it gave no answer', async () => {
  const world = await clustered();
  world.host('h2').commands = () => {
    throw new ClusterError('unavailable', 'the connection broke');
  };
  world.host('h3').online = false;
  expect(await world.control.askMembers('shop')).toMatchObject([
    { nodeId: 'h1', version: '1.0.0', status: up.status, problem: '', output: ['h1'] },
    { nodeId: 'h2', status: null, problem: 'the connection broke' },
    { nodeId: 'h3', status: null, problem: 'the node is offline' },
  ]);
});

it('a service without `quorum` shows none, and refuses a live check', async () => {
  const world = fakeServices();
  await world.deploy('1.0.0');
  expect(await world.control.show('shop')).not.toHaveProperty('quorum');
  await expect(world.control.askMembers('shop')).rejects.toMatchObject({ code: 'refused' });
});
