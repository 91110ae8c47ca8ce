/** How the others see this voter and how it sees them: heartbeat and membership, beside what it knows of itself. */
import { createHeartbeat, type Heartbeat } from '../../members/heartbeat.ts';
import { createMembership, type LiveMembership } from '../../members/membership.ts';
import type { StoreContext } from './context.ts';
import { composeSelf, type Self, type SelfDeps } from './self.ts';
import type { Stores } from './stores.ts';

export interface Presence extends Self {
  heartbeat: Heartbeat;
  membership: LiveMembership;
}

export interface PresenceDeps extends Omit<SelfDeps, 'written'> {
  stores: Stores;
}

export function composePresence(context: StoreContext, { stores, ...own }: PresenceDeps): Presence {
  const { config, clock, logger, managed, incarnation } = context;
  const { nodeId, heartbeatMs, leaseMs } = config;
  const self = composeSelf(context, { ...own, written: () => heartbeat.written() });
  const heartbeat = createHeartbeat({
    store: stores.own,
    clock,
    logger,
    nodeId,
    incarnation,
    heartbeatMs,
    leaseMs,
    // A new Raft leader extends every lease by the election timeout. That must not delay the detection of a dead node.
    leaseTtlMs: Math.max(leaseMs - (managed?.electionMs ?? 1_000), leaseMs / 2),
    describe: self.describe,
  });
  return { ...self, heartbeat, membership: createMembership({ store: stores.store, clock, logger, heartbeatMs }) };
}
