/**
 * The step 'collect', which puts one part of a round into a directory. It runs as the service, beside the application.
 * - log.ts receives PostgreSQL's log into the directory of spool.ts, through the replication slot of slot.ts
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { sum } from '../../../base/sum.ts';
import { ClusterError } from '../../../errors.ts';
import type { CollectionKind, Collections } from '../../../services/rounds/steps.ts';
import type { Step, StepInput } from '../../../services/snapshots/steps.ts';
import { createClient } from '../../postgres/load/client.ts';
import { copySqlite } from '../data/dump.ts';
import { databaseSizes } from '../data/postgres.ts';
import { dumpRedis } from '../data/redis.ts';
import { collectLog } from './log.ts';
import { dropSlot, writeLimit } from './slot.ts';

type Collector<Kind extends CollectionKind> = (
  order: Collections[Kind]['order'],
  dirs: StepInput<'collect'>['dirs'],
  signal: AbortSignal,
) => Promise<Collections[Kind]['result']>;

const base: Collector<'base'> = async ({ limitBytes, spareBytes }, { state, out }, signal) => {
  const client = createClient(state, signal);
  const bytes = sum(Object.values(await databaseSizes(client)));
  if (bytes > spareBytes) {
    const [needed, spare] = [Math.ceil(bytes / 1e6), Math.floor(spareBytes / 1e6)];
    const message = `a copy of PostgreSQL needs ${needed} MB of disk space, and ${spare} MB are free above the reserve`;
    throw new ClusterError('disk', message, { next: 'free up disk space on the host' });
  }
  await writeLimit(client, state, limitBytes);
  const dir = join(out, 'base');
  await client.run(['pg_basebackup', `--pgdata=${dir}`, '--wal-method=none', '--checkpoint=fast', '--no-sync']);
  const [, segment = ''] = /\(file (\w{24})\)/.exec(readFileSync(join(dir, 'backup_label'), 'utf8')) ?? [];
  const systemId = await client.sql('SELECT system_identifier FROM pg_control_system()');
  return { major: client.major, systemId, bytes, segment };
};

/** The daily snapshot checks their pages, which takes too long for a round. */
const sqlite: Collector<'sqlite'> = async ({ paths, waitMs }, { state, out }, signal) => {
  const copied: string[] = [];
  for (const path of paths) if (await copySqlite({ state, dumps: out }, path, signal, waitMs)) copied.push(path);
  return { paths: copied };
};

const collectors: { [Kind in CollectionKind]: Collector<Kind> } = {
  log: collectLog,
  base,
  sqlite,
  redis: async ({ access }, { state, out }, signal) => ({ redis: await dumpRedis(state, out, access, signal) }),
  async 'drop-slot'(_order, { state }, signal) {
    await dropSlot(createClient(state, signal));
    return {};
  },
};

export const collect: Step<'collect'> = ({ order, dirs }, { signal }) =>
  (collectors[order.kind] as Collector<CollectionKind>)(order, dirs, signal);
