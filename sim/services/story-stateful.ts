/** The parts of a story that only services with `quorum` or `oneWay` have. */
import { awaitsApproval } from '../../src/deploy/4-plan/plan-one-way.ts';
import { oneWayMoments } from '../../src/ports/quorum.ts';
import type { ServiceSpec } from '../../src/ports/services.ts';
import type { Flaw } from './applications.ts';
import { floor } from './check-one-way.ts';
import type { UserRequest, World } from './types.ts';
import { atLeader, controlDeployment, pause } from './user.ts';

export const memberFlaws: Flaw[] = ['never catches up', 'never catches up', 'no status'];

type Fields = Partial<
  Pick<ServiceSpec, 'v' | 'version' | 'hosts' | 'atOnce' | 'readyMs' | 'quorum' | 'oneWay' | 'releaseCommand'>
>;

/** @param label 'v1' and 'v2' are deployed before the story, 'v3' and 'v4' in it */
export const pickStateful = (world: World, service: string, label: string): Fields => ({
  ...pickQuorum(world, service, label),
  ...(world.features.oneWay && pickOneWay(world, service, label)),
});

function pickQuorum({ quorums, random, releases }: World, service: string, label: string): Fields {
  const model = quorums.get(service);
  if (model === undefined) return {};
  const hosts = { names: model.members.map(({ instance }) => instance.host.id), roles: [] };
  const fields = { hosts, atOnce: 1, readyMs: 4_000 };
  // Some services ran before their manifest had `quorum`.
  const hadQuorum = [...releases.values()].some(({ spec }) => spec.name === service && spec.quorum !== undefined);
  if (!hadQuorum && label < 'v3' && random.chance(label === 'v1' ? 0.2 : 0.5)) return fields;
  return {
    ...fields,
    v: 2,
    quorum: { status: ['status'], ...(model.stepDown !== 'absent' && { stepDown: ['step-down'] }) },
  };
}

/** The last release is a fix of the upgrade, or one of the old line. */
function pickOneWay({ random, releases }: World, service: string, label: string): Fields {
  const version = `${label.slice(1)}.0.0`;
  if (label < 'v3') return random.chance(0.8) ? { version } : {};
  if (label === 'v4' && random.chance(0.25)) return { version: '2.0.1' };
  const before = [...releases.values()].find(({ spec }) => spec.name === service && spec.oneWay !== undefined);
  const oneWay = before?.spec.oneWay ?? { below: floor, at: random.pick(oneWayMoments) };
  return { v: 2, version, oneWay, ...(oneWay.at === 'release-command' && { releaseCommand: ['migrate'] }) };
}

export function pickMemberOptions({ features, random }: World, request: UserRequest): UserRequest {
  const mayAccept = ['deploy', 'rollback', 'restart', 'secrets'].includes(request.action);
  if (features.quorum === 0 || !mayAccept || !random.chance(features.quorum === 2 ? 0.6 : 0.06)) return request;
  return { ...request, options: { ...request.options, acceptDowntime: true } };
}

/** Approves each one-way upgrade after a while, or ends it. A deployer may try `resume` first. */
export async function actAsOperator(world: World, service: string): Promise<void> {
  const { random, checker } = world;
  for (;;) {
    await pause(world, 300);
    const record = checker.running.get(service);
    if (record === undefined || !awaitsApproval(record) || record.requested !== null) continue;
    world.unfinished += 1;
    world.reach('approval', random.pick(world.instancesOf(service)));
    if (random.chance(0.3)) await controlDeployment(world, record, 'resume');
    // Some pauses outlast every deadline of the leader.
    await pause(world, random.chance(0.03) ? 130_000 : random.pick([0, 700, 4_000]));
    if (random.chance(0.8)) {
      world.oneWay.approved(service);
      const approval = { service, updateId: record.id, by: 'operator' };
      await atLeader(world, `approve ${service}`, ({ deployments }) => deployments.control.approve(approval));
    } else {
      world.count('not approved');
      await controlDeployment(world, record, random.pick(['abort', 'revert'] as const));
    }
    world.unfinished -= 1;
  }
}
