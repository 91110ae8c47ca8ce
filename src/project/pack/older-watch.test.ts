import { expect, it } from 'vitest';
import { parseVariants } from '../manifest/manifest.ts';
import { withSafeWatch } from './older-watch.ts';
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
    expect(withSafeWatch(parseVariants(text)[0], nodes).manifest.watchMs).toBe(watchMs);
  },
);
