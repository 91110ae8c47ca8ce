/** Refuses an update if a node's clock is wrong (P8). Pure. */
import type { NodeObservation } from './observation.ts';
import type { Refusal } from './refusal.ts';
import { refusal } from './refuse-cluster.ts';

/** Certificates are backdated by an hour. With more clock skew than this, a node rejects valid certificates, ms. */
const refuseMs = 3_660_000;

/** Returns text such as "3 h 0 min behind the other nodes". */
export function clockText(aheadMs: number): string {
  const minutes = Math.round(Math.abs(aheadMs) / 60_000);
  const hours = Math.floor(minutes / 60);
  const long = hours === 0 ? `${minutes} min` : `${hours} h ${minutes % 60} min`;
  return `${long} ${aheadMs < 0 ? 'behind' : 'ahead of'} the other nodes`;
}

const next = (nodeId: string): string => `set the clock of ${nodeId}: \`timedatectl\` shows whether it is synchronised`;

export function refuseClock({ nodeId, clockAheadMs = 0 }: NodeObservation): Refusal[] {
  if (Math.abs(clockAheadMs) < refuseMs) return [];
  return [refusal('clock', nodeId, `its clock is ${clockText(clockAheadMs)}`, 'less than an hour', next(nodeId))];
}

/** Returns warnings about clock skew that is too small for a refusal. */
export function noteClocks(nodes: readonly NodeObservation[]): string[] {
  return nodes.flatMap(({ nodeId, clockAheadMs = 0 }) => {
    if (clockAheadMs === 0 || Math.abs(clockAheadMs) >= refuseMs) return [];
    return [`the clock of ${nodeId} is ${clockText(clockAheadMs)}: ${next(nodeId)}`];
  });
}
