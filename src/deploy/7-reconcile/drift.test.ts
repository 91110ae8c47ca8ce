import { expect, it } from 'vitest';
import type { NodeInfo, NodeRole } from '../../ports/membership.ts';
import { newDefinition } from '../model/definition.ts';
import { findCorrection } from './drift.ts';

it.each([
  ['worker', 0, undefined],
  ['worker', 2, 'follow'],
  ['voter', 0, 'follow'],
] as const)(
  'an unknown service that a %s reports in generation %i leads to: %s (P9)',
  (role: NodeRole, generation, kind) => {
    const services: NodeInfo['services'] = { shop: { release: 'a'.repeat(64), version: '1', state: 'healthy' } };
    const members = [{ nodeId: 'h1', role, status: 'active', services } as NodeInfo];
    const definition = newDefinition('shop', '', null);
    expect(findCorrection({ definition, members, generation, mayTry: () => true })?.kind).toBe(kind);
  },
);
