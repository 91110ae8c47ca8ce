import { describe, expect, it } from 'vitest';
import { createNode, observe, type World } from '../../../test/scenarios/world.ts';
import type { ReleaseNeeds, VersionInfo } from '../../ports/release-info.ts';
import { lowestProtocol } from './features.ts';
import type { NodeObservation } from './observation.ts';
import { refuseNeeds } from './refusals.ts';

const world: World = {
  nodes: ['n1', 'n2', 'n3'].map((id) => createNode(id, 'voter', 'A')),
  self: 'n1',
  epoch: 1,
  raftLeader: 'n1',
  heartbeatMs: 1_000,
  foreignPeers: [],
  nowMs: 0,
  since: new Map(),
};

/** The test cluster's nodes, each with its own version and either online or offline. */
function nodes(versions: Record<string, string | null>, change: Partial<NodeObservation> = {}): NodeObservation[] {
  return observe(world).nodes.map((node) => {
    const version = versions[node.nodeId] ?? null;
    const release = version === null ? null : { buildHash: `build of ${version}`, version, gitCommit: '' };
    return { ...node, protocol: { min: 1, max: 1 }, release, health: null, status: 'offline', ...change };
  });
}

const target = (needs?: ReleaseNeeds): VersionInfo => ({
  buildHash: 'b'.repeat(64),
  builtAt: '2026-01-01T00:00:00Z',
  gitCommit: 'abc',
  version: '0.4.0',
  protocol: { min: 1, max: 4 },
  node: '*',
  ...(needs === undefined ? {} : { needs }),
});

const old = { n1: '0.2.0', n2: '0.1.0', n3: '0.3.0' };

describe('the check of release requirements (P11)', () => {
  it('accepts a release without requirements', () => {
    expect(refuseNeeds(nodes(old), target())).toEqual([]);
    expect(refuseNeeds(nodes(old), target({}))).toEqual([]);
  });

  it('refuses a node on an unsupported version and names the intermediate release', () => {
    expect(refuseNeeds(nodes(old), target({ from: '>=0.2.0 <0.5.0', through: '0.3.0' }))).toEqual([
      {
        code: 'needs',
        nodeId: 'n2',
        seen: 'runs 0.1.0',
        wanted: '>=0.2.0 <0.5.0, which can be updated directly to 0.4.0',
        next: 'update to 0.3.0 first, and then to 0.4.0',
      },
    ]);
    const [unnamed] = refuseNeeds(nodes(old), target({ from: '>=0.2.0' }));
    expect(unnamed?.next).toBe('update to a version in >=0.2.0 first, and then to 0.4.0');
  });

  it('requires the protocol on every node, including offline nodes', () => {
    const behind = nodes(old).map((node) => (node.nodeId === 'n3' ? node : { ...node, protocol: { min: 1, max: 2 } }));
    expect(refuseNeeds(behind, target({ protocol: 2 }))).toMatchObject([
      { nodeId: 'n3', seen: 'speaks protocol 1-1', wanted: 'protocol 2, which 0.4.0 requires on every node' },
    ]);
    expect(refuseNeeds(behind, target({ protocol: 1 }))).toEqual([]);
  });

  it('refuses a node that never reported its version or protocol', () => {
    const silent = nodes({ n1: '0.3.0', n2: null, n3: '0.3.0' }, { protocol: { min: 0, max: 0 } });
    const found = refuseNeeds(silent, target({ from: '>=0.3.0', protocol: 1 }));
    expect(found.map(({ nodeId, seen }) => [nodeId, seen])).toContainEqual(['n2', 'has never reported its version']);
    expect(found.filter(({ seen }) => seen.includes('protocol'))).toHaveLength(3);
  });

  it('skips nodes that are pending approval or already run the release', () => {
    const waiting = nodes(old).map((node): NodeObservation => {
      if (node.nodeId === 'n2') return { ...node, status: 'pending_approval' };
      return { ...node, release: { buildHash: 'b'.repeat(64), version: '0.0.1', gitCommit: '' } };
    });
    expect(refuseNeeds(waiting, target({ from: '>=0.4.0' }))).toEqual([]);
  });

  it('refuses a requirement that only a newer leader can check', () => {
    const needs = { etcd: '>=3.5', through: '0.3.0' } as ReleaseNeeds;
    expect(refuseNeeds(nodes(old), target(needs))).toMatchObject([
      { code: 'needs', nodeId: null, seen: expect.stringContaining('etcd'), next: expect.stringContaining('0.3.0') },
    ]);
  });
});

describe('the lowest protocol', () => {
  it('is the minimum over all nodes, and 0 if one never reported or there are none', () => {
    const speaks = (...most: number[]) => most.map((max) => ({ protocol: { min: Math.min(1, max), max } }));
    expect(lowestProtocol(speaks(3, 2, 4))).toBe(2);
    expect(lowestProtocol(speaks(3, 0))).toBe(0);
    expect(lowestProtocol([])).toBe(0);
  });
});
