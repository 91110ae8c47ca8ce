import { describe, expect, it } from 'vitest';
import { observation } from '../../../test/scenarios/sample-record.ts';
import { versionOf } from '../../../test/scenarios/world.ts';
import { updateProtocol } from './features.ts';
import type { NodeObservation } from './observation.ts';
import { defaultOptions } from './options.ts';
import { newRecord, preflight } from './preflight.ts';

const protocol = (max: number) => ({ protocol: { min: Math.min(1, max), max } });
const member = (max: number, status: NodeObservation['status'] = 'active') => ({ ...protocol(max), status });

describe('the protocol of an update (P11)', () => {
  it('is the lowest of all nodes and the target, including offline nodes but not those pending approval', () => {
    expect(updateProtocol([member(3), member(4)], protocol(5))).toBe(3);
    expect(updateProtocol([member(3), member(2, 'offline')], protocol(5))).toBe(2);
    expect(updateProtocol([member(3), member(1, 'pending_approval')], protocol(5))).toBe(3);
    expect(updateProtocol([member(3), member(4)], protocol(1))).toBe(1);
    expect(updateProtocol([member(3), member(0)], protocol(3))).toBe(0);
  });

  it('is written into the record when the update begins', () => {
    const seen = observation();
    for (const node of seen.nodes) node.protocol = { min: 8, max: node.nodeId === 'n3' ? 9 : 11 };
    const version = { ...versionOf('B'), protocol: { min: 9, max: 10 } };
    const none = { running: null, quarantine: null, leader: 'n1', planHash: null };
    const plan = preflight({ observation: seen, options: defaultOptions, release: { version, sizeBytes: 1 }, ...none });
    expect(plan).toMatchObject({ protocol: 9, refusals: [] });
    const beginning = { service: 's', startedAt: '2026', suffix: 'a', by: 'ops', leader: 'n1', epoch: 1 };
    expect(newRecord(plan, defaultOptions, { ...beginning, kind: 'update' })).toMatchObject({ v: 1, protocol: 9 });
  });
});
