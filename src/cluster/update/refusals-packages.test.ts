import { expect, it } from 'vitest';
import { observation } from '../../../test/scenarios/sample-record.ts';
import { versionOf } from '../../../test/scenarios/world.ts';
import type { NodeObservation } from './observation.ts';
import { refuseIncompatible } from './refusals.ts';

const [node] = observation().nodes as [NodeObservation];
const host = (nodeId: string, contract: number, guard = '0.10.0') => ({
  ...node,
  nodeId,
  host: { package: '0.10.0', helper: '0.10.0', guard, contract },
});
const target = (needs?: number) => ({ ...versionOf('B'), version: '0.11.0', ...(needs ? { host: needs } : {}) });

it('preflight refuses each host whose package is too old for the release, and names the package to install', () => {
  const refusals = refuseIncompatible([host('h1', 9), host('h2', 8), host('h3', 7, '0.9.0')], target(9));
  expect(refusals.map(({ nodeId }) => nodeId)).toEqual(['h2', 'h3']);
  expect(refusals[0]).toMatchObject({
    code: 'package',
    seen: 'package 0.10.0: contract 8',
    next: expect.stringContaining('apt install the claudecluster package of 0.11.0 on h2'),
  });
  expect(refusals[1]?.seen).toContain('guard of 0.9.0');
});

it('preflight refuses a release without support for installed hosts if the cluster has any', () => {
  expect(refuseIncompatible([host('h1', 8)], target())).toMatchObject([{ code: 'package', nodeId: 'h1' }]);
  expect(refuseIncompatible([node], target())).toEqual([]);
});
