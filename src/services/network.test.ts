import { lutimesSync, symlinkSync } from 'node:fs';
import { expect, it } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { loopbackAddressOf } from '../release/parts.ts';
import { hasLostNetwork, innerTargetVariables, lossMarkOf, planNetwork } from './network.ts';

const network = { port: 7080, hostPorts: [3306] };
const spec = { network, uses: { API_URL: 'api' } } as unknown as ServiceSpec;
const input = { keeper: [], access: { postgres: { port: 17_000, password: 'swordfish' } } };
const onLoopback = (port: number) => ({ address: '127.0.0.1', port, hostPort: port });

it('an image reaches its database, its `hostPorts`, and `uses` on a port that it leaves free', () => {
  const plan = planNetwork(spec, input);
  const address = loopbackAddressOf('api');
  expect(plan?.passages).toEqual([onLoopback(17_000), onLoopback(3306), { address, port: 7081, hostPort: 80 }]);
  expect(innerTargetVariables(spec)).toEqual({ API_URL: `http://${address}:7081` });
  expect(JSON.stringify(plan)).not.toContain('swordfish');
});

it('a copy reaches only its own database', () => {
  expect(planNetwork(spec, { ...input, reach: 'copy' })?.passages).toEqual([onLoopback(17_000)]);
});

it('a failure of pasta excuses only the release that it has hit, and only for minutes', () => {
  const state = tempDir('state');
  expect(hasLostNetwork(state, 'one')).toBe(false);
  symlinkSync('one', lossMarkOf(state));
  expect([hasLostNetwork(state, 'one'), hasLostNetwork(state, 'two')]).toEqual([true, false]);
  const earlier = new Date(Date.now() - 600_000);
  lutimesSync(lossMarkOf(state), earlier, earlier);
  expect(hasLostNetwork(state, 'one')).toBe(false);
});
