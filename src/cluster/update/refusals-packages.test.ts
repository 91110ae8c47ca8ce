import { expect, it } from 'vitest';
import { versionOf } from '../../../test/scenarios/world.ts';
import { refusePackages } from './refusals.ts';

const host = (nodeId: string, contract: number, guard = '0.4.0') => ({
  nodeId,
  host: { package: '0.4.0', helper: '0.4.0', guard, contract },
});
const target = (needs?: number) => ({ ...versionOf('B'), version: '0.5.0', ...(needs ? { host: needs } : {}) });

it('preflight refuses each host whose package is too old for the release, and names the package to install', () => {
  const refusals = refusePackages([host('h1', 2), host('h2', 1), host('h3', 1, '0.3.9')], target(2));
  expect(refusals.map(({ nodeId }) => nodeId)).toEqual(['h2', 'h3']);
  expect(refusals[0]).toMatchObject({
    code: 'package',
    seen: 'package 0.4.0: contract 1',
    next: expect.stringContaining('apt install the claudecluster package of 0.5.0 on h2'),
  });
  expect(refusals[1]?.seen).toContain('guard of 0.3.9');
});

it('preflight refuses a release without support for installed hosts if the cluster has any', () => {
  expect(refusePackages([host('h1', 1)], target())).toMatchObject([{ code: 'package', nodeId: 'h1' }]);
  expect(refusePackages([{ nodeId: 'n1' }], target())).toEqual([]);
});
