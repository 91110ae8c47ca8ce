/**
 * Keeps an empty file while a collation has changed. The daemon, which cannot log in, sees whether the file exists.
 * A server loads its libraries once, so it is asked only at its start, after its own warning, and until the repair.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DatabaseServer, ServerOptions } from '../../databases/program.ts';
import { createClient } from '../load/client.ts';
import { startServer } from '../server.ts';
import { changedDatabases } from './versions.ts';

const pauseMs = 15_000;
const warning = /WARNING: .* has (a collation )?version mismatch/;

/** Like `startServer`, and keeps the file `collationMark` of the options. */
export async function startWatchedServer(state: string, options: ServerOptions): Promise<DatabaseServer> {
  const { collationMark } = options;
  if (collationMark === undefined) return startServer(state, options);
  let isDue = true;
  let lastFailure = '';
  const server = await startServer(state, {
    ...options,
    onLines(lines) {
      isDue ||= lines.some((line) => warning.test(line));
      options.onLines?.(lines);
    },
  });
  const ended = new AbortController();
  const { signal } = ended;
  void server.exited.then(() => ended.abort());

  const check = async (): Promise<void> => {
    isDue = false;
    const { done: isCurrent } = await changedDatabases(createClient(state, signal)).next();
    if (isCurrent) return rmSync(collationMark, { force: true });
    isDue = true;
    writeFileSync(collationMark, '');
  };
  const retryLater = (thrown: unknown): void => {
    isDue = true;
    const failure = `cannot check the versions of collations, retrying: ${String(thrown)}`;
    if (failure !== lastFailure && !signal.aborted) options.onLines?.([failure]);
    lastFailure = failure;
  };
  const watch = async (): Promise<void> => {
    while (!signal.aborted) {
      if (isDue) await check().catch(retryLater);
      await sleep(pauseMs, undefined, { signal }).catch(() => {});
    }
  };
  void watch();
  return server;
}
