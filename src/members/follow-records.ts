/**
 * The records below one prefix, kept by what changed: a question says since when, and its answer grows with what is new and
 * not with the cluster (P12). A count that is lower than what is known says that some are gone: then all of it is read.
 */
import type { z } from 'zod';
import { parseAs } from '../base/parse-as.ts';
import type { Logger } from '../ports/logger.ts';
import type { Changes, Store } from '../ports/store.ts';

export interface FollowDeps<T extends { nodeId: string }> {
  store: Pick<Store, 'changes'>;
  logger: Logger;
  prefix: string;
  schema: z.ZodType<T>;
}

/** Records by nodeId. null stands for an invalid record. */
export type Records<T> = ReadonlyMap<string, T | null>;

export interface FollowedRecords<T> {
  /** Returns the store query whose result `take` expects. */
  question(): { prefix: string; since: number };
  /** Applies the changes and returns all records. Calls must not overlap. Throws ClusterError 'unavailable'. */
  take(news: Changes): Promise<Records<T>>;
}

/**
 * Follows the records below one prefix incrementally, so the cost grows with the changes and not with the cluster
 * (P12). If the store counts fewer records than are known, some were deleted, and all are read again.
 */
export function followRecords<T extends { nodeId: string }>(deps: FollowDeps<T>): FollowedRecords<T> {
  const { store, logger, prefix, schema } = deps;
  let known: Records<T> = new Map();
  let since = 0;
  const complained = new Map<string, string>();

  const parse = (nodeId: string, text: string): T | null => {
    const parsed = parseAs(text, schema);
    if ('value' in parsed && parsed.value.nodeId === nodeId) {
      complained.delete(nodeId);
      return parsed.value;
    }
    const problem = 'problem' in parsed ? parsed.problem : `it names ${parsed.value.nodeId}`;
    // Once per problem: a record may be written every heartbeat.
    if (complained.get(nodeId) !== problem) logger.warn({ nodeId, prefix, problem }, 'record cannot be used');
    complained.set(nodeId, problem);
    return null;
  };

  const merge = (before: Records<T>, { changed }: Changes): Records<T> => {
    if (changed.length === 0) return before;
    const entries = changed.map(({ key, value }): [string, T | null] => {
      const nodeId = key.slice(prefix.length);
      return [nodeId, parse(nodeId, value)];
    });
    return new Map([...before, ...entries]);
  };

  return {
    question: () => ({ prefix, since }),
    async take(news) {
      const merged = merge(known, news);
      // A store that was restored from a backup continues from an earlier revision.
      const whole = merged.size === news.count && news.revision >= since;
      const all = whole ? news : await store.changes(prefix, 0);
      known = whole ? merged : merge(new Map(), all);
      since = all.revision;
      return known;
    },
  };
}
