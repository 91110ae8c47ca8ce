import { expect, it } from 'vitest';
import type { DeployOptions, DeployPlan } from '../../deploy/service-api.ts';
import { paint } from '../render/text.ts';
import { fakeDeployPlan } from '../testing/services.ts';
import { deployPlanLines } from './plan-text.ts';

function planText(quorum: Partial<DeployPlan['quorum']>, options: DeployOptions = {}): string {
  const plan = fakeDeployPlan({ quorum: { members: 3, needed: 2, stepDown: true, together: [], ...quorum } });
  const order = plan.order.map((host) => ({ ...host, member: host.nodeId === 'n3' ? 'leader' : 'follower' }) as const);
  return deployPlanLines({ ...plan, order }, { options })
    .map((row) => paint(row, false))
    .join('\n');
}

it.each([
  ['One member at a time: n1 (follower), n2 (follower) and n3 (leader).', {}, {}],
  ['A member stops only while 2 others of the 3 are up.\nn3 hands its leadership over before it stops.', {}, {}],
  ['the stop of n3 may cause an election', { stepDown: false }, {}],
  ['so n1 and n2 start together.\nThen one member at a time: n3 (leader).', { together: ['n1', 'n2'] }, {}],
  ['members stop even if that loses the quorum.\nn3 hands', {}, { acceptDowntime: true }],
])('the plan of a service with a quorum says %j', (wanted, quorum, options) => {
  expect(planText(quorum, options)).toContain(wanted);
});
