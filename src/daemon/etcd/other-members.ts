/**
 * Keeps the client addresses of the other etcd members in `data/etcd-others.json`, as a fallback for this node's
 * member. The configuration has only the addresses from when the node joined.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { isAddress } from '../../base/address.ts';
import { readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { RaftAdmin } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import { logAsDebug, whenChanged } from '../polling.ts';

/** Poll interval, in ms. A voter that joins or leaves changes its record, which triggers a poll at once. */
const pollMs = 60_000;

const fileOf = (data: string): string => join(data, 'etcd-others.json');
const schema = z.looseObject({ clients: z.array(z.string()) });

/**
 * Returns the saved addresses, then the configured ones, because a new Raft group may not have reported all members.
 */
export function otherMembers(data: string, configured: readonly string[]): string[] {
  return [...new Set([...(readSeen(data) ?? []), ...configured])];
}

/** Whether this voter was the only one when it last reached its store. */
export const isOnlyMember = (data: string): boolean => readSeen(data)?.length === 0;

/** Returns null if the file is missing or invalid. */
function readSeen(data: string): string[] | null {
  try {
    const parsed = parseAs(readTextOrNull(fileOf(data)) ?? '', schema);
    return 'value' in parsed ? parsed.value.clients.filter(isAddress) : null;
  } catch {
    return null;
  }
}

export interface FollowOthersDeps {
  admin: Pick<RaftAdmin, 'members'>;
  store: Pick<Store, 'watch'>;
  /** This node's id. */
  nodeId: string;
  data: string;
  clock: Clock;
  logger: Logger;
}

/** Runs until `signal` aborts. Never rejects. */
export function followOtherMembers(deps: FollowOthersDeps, signal: AbortSignal): Promise<void> {
  const { admin, store, nodeId, data, clock, logger } = deps;
  const poll = async (): Promise<void> => {
    const members = await admin.members();
    const clients = members.filter((one) => one.name !== nodeId).flatMap((one) => one.addresses.slice(0, 1));
    if (clients.join() !== readSeen(data)?.join()) writeJsonAtomic(fileOf(data), { v: 1, clients });
  };
  const onFailure = logAsDebug(logger, 'cannot save the addresses of the other etcd members, retrying');
  return whenChanged({ store, prefix: keys.members, clock, everyMs: pollMs, poll, onFailure }, signal);
}
