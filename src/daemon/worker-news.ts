/** Maintains the cluster state that a voter sends its workers: nodes, running update, revocations and CA rotation. */
import { z } from 'zod';
import { parseAs } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import type { LiveMembership } from '../cluster/members/membership.ts';
import { holdersOf, type News, votersOf } from '../cluster/members/news.ts';
import { maxReportBytes } from '../cluster/members/records.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Store } from '../ports/store.ts';
import { keepPolling, logAsDebug } from './polling.ts';

export interface WorkerNewsDeps {
  store: Pick<Store, 'get'>;
  membership: Pick<LiveMembership, 'onChange'>;
  clock: Clock;
  logger: Logger;
  heartbeatMs: number;
}

export interface WorkerNews {
  /** Returns the same object until its content changes. */
  news(): News;
  /** Sets the current revocations. */
  revoked(list: NonNullable<News['revoked']>): void;
  /** Sets the current step of a CA rotation. */
  cas(cas: NonNullable<News['cas']>): void;
  /** The running update may have changed. */
  hint(): void;
  /** Runs until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

/** Only the head of the record is parsed, so the cost does not grow with the cluster. */
const headSchema = z.looseObject({ id: z.string(), target: z.looseObject({ buildHash: z.string() }) });

export function createWorkerNews(deps: WorkerNewsDeps): WorkerNews {
  const { store, membership, clock, logger, heartbeatMs } = deps;
  let news: News = { voters: [], holders: [], reportBytes: maxReportBytes };
  let isStale = true;

  const applyChange = (change: Partial<News>): void => {
    const next = { ...news, ...change };
    if (JSON.stringify(next) !== JSON.stringify(news)) news = next;
  };
  membership.onChange((nodes) => applyChange({ ...votersOf(nodes), holders: holdersOf(nodes) }));

  const poll = async (): Promise<void> => {
    if (!isStale) return;
    isStale = false;
    const kv = await store.get(keys.update).catch((thrown: unknown) => {
      isStale = true;
      throw thrown;
    });
    if (kv === null) return applyChange({ update: null });
    const head = parseAs(kv.value, headSchema);
    // An unreadable record counts as an unknown update, so that workers clean nothing up.
    applyChange({ update: 'value' in head ? { id: head.value.id, target: head.value.target.buildHash } : undefined });
  };
  const onFailure = logAsDebug(logger, 'cannot read the cluster state for workers, retrying');

  return {
    news: () => news,
    revoked: (list) => applyChange({ revoked: list }),
    cas: (cas) => applyChange({ cas }),
    hint: () => {
      isStale = true;
    },
    run: (signal) => keepPolling({ clock, everyMs: heartbeatMs, poll, onFailure }, signal),
  };
}
