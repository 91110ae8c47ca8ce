/** A watch that reconnects whenever it ends. etcd3's own watch can die silently (its issues #31, #72, #110). */
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ChangedKey, Store, Watch } from '../../ports/store.ts';
import type { Endpoint } from './connect.ts';
import type { EtcdFailover } from './failover.ts';
import { endOfPrefix } from './range.ts';

const backoffFirstMs = 50;
const backoffMaxMs = 1_000;

/** `onChange` is called for every answer with events, and after every gap. Throws ClusterError 'unavailable'. */
export async function watchPrefix(
  failover: EtcdFailover,
  clock: Clock,
  prefix: string,
  onChange: OnChange,
  startTimeoutMs: number,
): Promise<Watch> {
  const stop = new AbortController();
  const started = new AbortController();
  let gap = false;

  const run = async (): Promise<void> => {
    let backoffMs = backoffFirstMs;
    while (!stop.signal.aborted) {
      const endpoint = failover.inOrder()[0];
      if (!endpoint) return;
      await oneWatch(endpoint, prefix, stop.signal, {
        onCreated: () => {
          backoffMs = backoffFirstMs;
          started.abort();
          if (gap) onChange(); // Changes during the gap were missed.
        },
        onEvents: onChange,
      });
      if (stop.signal.aborted) return;
      gap = true;
      failover.suspect(endpoint);
      await clock.sleep(backoffMs, stop.signal);
      backoffMs = Math.min(backoffMs * 2, backoffMaxMs);
    }
  };
  const running = run();
  await clock.sleep(startTimeoutMs, started.signal);
  if (!started.signal.aborted) {
    stop.abort();
    throw new ClusterError('unavailable', `the store did not accept a watch on ${prefix} within ${startTimeoutMs} ms`);
  }
  return {
    close: async () => {
      stop.abort();
      await running;
    },
  };
}

type OnChange = (changed?: ChangedKey[]) => void;

export interface SharedWatches {
  watch: Store['watch'];
  closeAll(): Promise<void>;
}

interface Stream {
  watchers: Set<{ onChange: OnChange }>;
  opening: Promise<Watch>;
  /** Null until the store has accepted it. */
  watch: Watch | null;
}

/** Gives all watchers of a prefix one stream, so that each change is sent and decoded once. */
export function shareWatches(open: Store['watch']): SharedWatches {
  const streams = new Map<string, Stream>();
  const openStream = (prefix: string): Stream => {
    const watchers: Stream['watchers'] = new Set();
    const opening = open(prefix, (changed) => {
      for (const { onChange } of [...watchers]) onChange(changed);
    });
    return { watchers, opening, watch: null };
  };
  return {
    async watch(prefix, onChange) {
      const stream = streams.getOrInsertComputed(prefix, () => openStream(prefix));
      const watcher = { onChange };
      stream.watchers.add(watcher);
      const close = async (): Promise<void> => {
        if (!stream.watchers.delete(watcher) || stream.watchers.size > 0) return;
        streams.delete(prefix);
        await stream.watch?.close();
      };
      try {
        stream.watch = await stream.opening;
      } catch (thrown) {
        await close();
        throw thrown;
      }
      return { close };
    },
    closeAll: async () => void (await Promise.all([...streams.values()].map(({ watch }) => watch?.close()))),
  };
}

interface WatchEvents {
  onCreated(): void;
  onEvents(changed: ChangedKey[]): void;
}

/** Resolves when the stream has ended, for whatever reason. */
async function oneWatch(endpoint: Endpoint, prefix: string, stop: AbortSignal, events: WatchEvents): Promise<void> {
  try {
    const stream = await endpoint.client.watchClient.watch();
    await new Promise<void>((ended) => {
      const cancel = (): void => {
        stream.cancel();
        ended();
      };
      const finish = (): void => {
        stop.removeEventListener('abort', cancel);
        ended();
      };
      stop.addEventListener('abort', cancel, { once: true });
      stream.on('error', finish);
      stream.on('end', finish);
      stream.on('data', (answer) => {
        if (answer.created) events.onCreated();
        const changed = answer.events.map(({ kv }) => ({
          key: kv.key.toString(),
          value: kv.value.toString(),
          modRevision: Number(kv.mod_revision),
        }));
        if (changed.length > 0) events.onEvents(changed);
        if (answer.canceled) {
          stream.cancel();
          finish();
        }
      });
      if (stop.aborted) return cancel();
      stream.write({
        create_request: { key: Buffer.from(prefix), range_end: endOfPrefix(prefix), progress_notify: true },
      });
    });
  } catch {
    // The stream could not be opened. The caller retries.
  }
}
