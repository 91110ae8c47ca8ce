import { expect, it } from 'vitest';
import { refusal } from '../../base/refusal.ts';
import { fakeServices } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const base = fakeServices();

async function rotate(overrides: Partial<ServiceControl>, ...flags: string[]) {
  const steps: string[] = [];
  const services = fakeServices({
    async changePasswords({ step }) {
      steps.push(step);
      return { nodeId: 'host1', holders: step === 'add' ? [] : null };
    },
    ...overrides,
  });
  const result = await run(['database', 'rotate', 'shop', ...flags], fakeWorld(fakeSession({}, { services })));
  return { ...result, hasAdded: steps.includes('add') };
}

it('`database rotate` adds no password without a confirmation, or if the restart is refused', async () => {
  expect(await rotate({})).toMatchObject({ code: 2, hasAdded: false });
  const refusals = [refusal('update-running', null, 'a deployment is running', 'none', 'wait')];
  const plan: ServiceControl['plan'] = async (request) => ({ ...(await base.plan(request)), refusals });
  expect(await rotate({ plan }, '--yes')).toMatchObject({ code: 3, hasAdded: false });
});

it('`database rotate` does not start a stopped service', async () => {
  const show: ServiceControl['show'] = async (name) => ({ ...(await base.show(name)), stopped: true });
  const result = await rotate({ show, plan: () => expect.unreachable() }, '--yes', '--json');
  expect([result.code, JSON.parse(result.out()).oldPasswords]).toEqual([0, 'refused']);
});
