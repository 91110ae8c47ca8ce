import { describe, expect, it } from 'vitest';
import { createNode, observe, type World } from '../../../test/scenarios/world.ts';
import { upgradeThroughAdvice } from '../../base/previous-release.ts';
import type { ReleaseNeeds, VersionInfo } from '../../ports/release-info.ts';
import { lowestProtocol } from './features.ts';
import type { NodeObservation } from './observation.ts';
import { refuseIncompatible } from './refusals.ts';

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
    return { ...node, protocol: { min: 1, max: 8 }, release, health: null, status: 'offline', ...change };
  });
}

const target = (needs?: ReleaseNeeds): VersionInfo => ({
  buildHash: 'b'.repeat(64),
  builtAt: '2026-01-01T00:00:00Z',
  gitCommit: 'abc',
  version: '0.4.0',
  protocol: { min: 8, max: 9 },
  node: '*',
  ...(needs === undefined ? {} : { needs }),
});

const old = { n1: '0.2.0', n2: '0.1.0', n3: '0.3.0' };

describe('the check of release requirements (P11)', () => {
  it('accepts a release without requirements', () => {
    expect(refuseIncompatible(nodes(old), target())).toEqual([]);
    expect(refuseIncompatible(nodes(old), target({}))).toEqual([]);
  });

  it('refuses a node on an unsupported version and names the intermediate release', () => {
    expect(refuseIncompatible(nodes(old), target({ from: '>=0.2.0 <0.5.0', through: '0.3.0' }))).toEqual([
      {
        code: 'needs',
        nodeId: 'n2',
        seen: 'runs 0.1.0',
        wanted: '>=0.2.0 <0.5.0, which can be updated directly to 0.4.0',
        next: 'update to 0.3.0 first, and then to 0.4.0',
      },
    ]);
    const [unnamed] = refuseIncompatible(nodes(old), target({ from: '>=0.2.0' }));
    expect(unnamed?.next).toBe('update to a version in >=0.2.0 first, and then to 0.4.0');
  });

  it('requires the protocol on every node, including offline nodes', () => {
    const behind = nodes(old).map((node) => (node.nodeId === 'n3' ? node : { ...node, protocol: { min: 8, max: 9 } }));
    expect(refuseIncompatible(behind, target({ protocol: 9 }))).toMatchObject([
      { nodeId: 'n3', seen: 'runs 0.3.0 with protocol 1-8', wanted: 'protocol 9, which 0.4.0 requires on every node' },
    ]);
    expect(refuseIncompatible(behind, target({ protocol: 8 }))).toEqual([]);
  });

  it('refuses a node that never reported its version or protocol, and says to start or remove it', () => {
    const next = 'start its daemon, or run `claudecluster nodes remove n2`';
    const joined = nodes({ n1: '0.3.0', n2: null, n3: '0.3.0' });
    expect(refuseIncompatible(joined, target({ from: '>=0.3.0' }))).toMatchObject([{ nodeId: 'n2', next }]);
    const silent = nodes(old, { protocol: { min: 0, max: 0 } });
    expect(refuseIncompatible(silent, target({ protocol: 8 }))).toMatchObject([{}, { nodeId: 'n2', next }, {}]);
  });

  it('refuses each node or package before 0.9.0 once, and says how to upgrade through 0.9.0', () => {
    const hostOf = (version: string, contract: number) => ({
      package: version,
      helper: version,
      guard: version,
      contract,
    });
    const [n1, n2, n3] = nodes({ n1: '0.8.0', n2: '0.9.0', n3: '0.9.0' }) as [
      NodeObservation,
      NodeObservation,
      NodeObservation,
    ];
    const members = [
      { ...n1, protocol: { min: 1, max: 7 }, host: hostOf('0.8.0', 6) },
      { ...n2, host: hostOf('0.8.0', 6) },
      { ...n3, host: hostOf('0.9.0', 7) },
    ];
    const release = { ...target({ protocol: 8, from: '>=0.9.0', through: '0.9.0' }), host: 7 };
    expect(refuseIncompatible(members, release)).toMatchObject([
      { nodeId: 'n1', code: 'needs', seen: 'runs 0.8.0 with protocol 1-7', next: upgradeThroughAdvice },
      { nodeId: 'n2', code: 'package', seen: 'package 0.8.0: contract 6', next: upgradeThroughAdvice },
    ]);
  });

  it('skips nodes that are pending approval or already run the release', () => {
    const waiting = nodes(old).map((node): NodeObservation => {
      if (node.nodeId === 'n2') return { ...node, status: 'pending_approval' };
      return { ...node, release: { buildHash: 'b'.repeat(64), version: '0.0.1', gitCommit: '' } };
    });
    expect(refuseIncompatible(waiting, target({ from: '>=0.4.0' }))).toEqual([]);
  });

  it('refuses a requirement that only a newer leader can check', () => {
    const needs = { etcd: '>=3.5', through: '0.3.0' } as ReleaseNeeds;
    expect(refuseIncompatible(nodes(old), target(needs))).toMatchObject([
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
