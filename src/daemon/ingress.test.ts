import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { loadNodeConfig } from '../config/node.ts';
import { followIngress } from './ingress.ts';

const dir = tempDir('ingress');
afterAll(() => removeDir(dir));

it('a running node reports the public addresses of its last valid configuration', () => {
  const file = join(dir, 'config.yaml');
  const node =
    'nodeId: w1\nrole: worker\nown: node\nlisten: w1:7420\nvoters: [n1:7420]\ntls: {ca: a, cert: b, key: c}\n';
  writeFileSync(file, node);
  const ingress = followIngress(loadNodeConfig(file));
  const after = (lines: string): unknown => {
    writeFileSync(file, node + lines);
    return ingress().ingress?.publicAddresses;
  };
  expect(after('publicAddress: 192.0.2.1')).toEqual(['192.0.2.1']);
  expect(after('publicAddress: [')).toEqual(['192.0.2.1']);
  expect(after('')).toBeUndefined();
});
