/**
 * Per-role quotas for concurrent connections and calls on one node, so that no role can starve another, especially
 * nodes.
 */
import type { Identity, Role } from './identity.ts';

export interface Share {
  /** The limit per name. */
  each: number;
  /** The limit for the whole role. */
  all: number;
}

export type Shares = Record<Role, Share>;

/** Admission already limits the number of nodes, so their role has no total limit. */
const boundless = Number.POSITIVE_INFINITY;

export const connectionShares: Shares = {
  viewer: { each: 16, all: 64 },
  deployer: { each: 16, all: 64 },
  operator: { each: 32, all: 64 },
  node: { each: 64, all: boundless },
};

export const callShares: Shares = {
  viewer: { each: 16, all: 64 },
  deployer: { each: 32, all: 64 },
  operator: { each: 64, all: 128 },
  node: { each: 512, all: boundless },
};

/** Tracks the use of quotas. */
export interface Taken {
  /** Takes one slot and returns an idempotent release function, or null if the quota is exhausted. */
  take(caller: Pick<Identity, 'role' | 'name'>): (() => void) | null;
}

export function createTaken(shares: Shares): Taken {
  const counts = new Map<string, number>();
  const add = (key: string, more: number): void => {
    const count = (counts.get(key) ?? 0) + more;
    if (count === 0) counts.delete(key);
    else counts.set(key, count);
  };
  return {
    take({ role, name }) {
      const { each, all } = shares[role];
      const own = `${role}/${name}`;
      if ((counts.get(own) ?? 0) >= each || (counts.get(role) ?? 0) >= all) return null;
      for (const key of [own, role]) add(key, 1);
      let held = true;
      return () => {
        if (held) for (const key of [own, role]) add(key, -1);
        held = false;
      };
    },
  };
}
