import { expect, it } from 'vitest';
import { parseVariants } from '../manifest/manifest.ts';
import { forOlderNodes } from './older-nodes.ts';
import type { TargetNode } from './target-nodes.ts';

const site = 'name: shop\nrun: a\ndomain: shop.test\nreleaseCommand: b\n';
const rehearsed = `${site}rehearse: true\n`;

it.each([
  [rehearsed, {}, undefined],
  [rehearsed, { outdatedFor9: 'release' }, undefined],
  [rehearsed, { outdatedFor9: 'release', role: 'worker' }, 600_000],
  [rehearsed, { outdatedFor9: 'package' }, 600_000],
  [rehearsed, { outdatedFor9: null }, 600_000],
  [`${rehearsed}watch: 5m`, {}, 300_000],
  [site, {}, 600_000],
] satisfies [string, Partial<TargetNode>, unknown][])(
  '%j on the node %j is watched for %s ms',
  (text, node, watchMs) => {
    const nodes: TargetNode[] = [{ nodeId: 'n1', role: 'voter', labels: {}, ...node }];
    expect(forOlderNodes(parseVariants(text)[0], nodes).manifest.watchMs).toBe(watchMs);
  },
);

it('the client itself checks a name under .internal for older nodes, which cannot read `access: public`', () => {
  const manifestFor = (access: string, node: Partial<TargetNode>): object => {
    const [variant] = parseVariants(`name: wiki\nrun: a\ndomain: wiki.internal\n${access}`);
    return forOlderNodes(variant, [{ nodeId: 'n1', role: 'voter', labels: {}, ...node }]).manifest;
  };
  expect(() => manifestFor('', { outdatedFor9: 'package' })).toThrow('could visit wiki.internal');
  expect(manifestFor('access: {password: LOGIN}', {})).toHaveProperty('access');
  expect(manifestFor('access: public', {})).not.toHaveProperty('isPublic');
  expect(manifestFor('access: public', { outdatedFor9: null })).toHaveProperty('isPublic', true);
});
