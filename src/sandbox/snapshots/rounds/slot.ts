/** The replication slot that keeps PostgreSQL's log until a round has received it. The promises reject with ClusterError. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeTextAtomic } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import { slotName } from '../../../services/rounds/steps.ts';
import type { Client } from '../../postgres/load/client.ts';

const mebibyte = 1024 ** 2;
/** Before, pg_receivewal does not start at the position of its slot. */
const majorMin = 15;

const limitComment = '# for the rounds of claudecluster; change it with ALTER SYSTEM';
const limitLine = new RegExp(`^max_slot_wal_keep_size = \\w+ ${limitComment}\n`, 'm');

/** The limit is in postgresql.conf, because a start by 0.9.0 rewrites our own file. A later line of the user wins. */
export async function writeLimit(client: Client, state: string, limitBytes: number): Promise<void> {
  const file = join(postgresRoot(state), 'postgresql.conf');
  const before = readFileSync(file, 'utf8');
  const line = `max_slot_wal_keep_size = ${Math.ceil(limitBytes / mebibyte)}MB ${limitComment}\n`;
  const after = line + before.replace(limitLine, '');
  if (after !== before) writeTextAtomic(file, after);
  await client.sql('SELECT pg_reload_conf()');
}

export async function dropSlot(client: Client): Promise<void> {
  const own = `FROM pg_replication_slots WHERE slot_name = '${slotName}'`;
  await client.sql(`SELECT pg_terminate_backend(active_pid, 10000) ${own} AND active;
    SELECT pg_drop_replication_slot(slot_name) ${own};`);
}

/** The slot never exists without its limit. */
export async function createSlot(client: Client, state: string, limitBytes: number): Promise<void> {
  if (client.major < majorMin) {
    const next = `restore a snapshot on a host with PostgreSQL ${majorMin} or newer; until then only snapshots save this database`;
    throw new ClusterError('operator-needed', `rounds cannot save PostgreSQL ${client.major}`, { next });
  }
  await dropSlot(client);
  await writeLimit(client, state, limitBytes);
  // The slot begins at the last checkpoint, which may precede the very writes that have ended the last slot.
  await client.sql(`CHECKPOINT; SELECT pg_create_physical_replication_slot('${slotName}', true)`);
}

export interface SlotFacts {
  /** It exists, and PostgreSQL has not given up its log. */
  isUsable: boolean;
  /** null if the user has turned the limit off. */
  limitBytes: number | null;
  transactions: string;
}

export async function inspectSlot(client: Client): Promise<SlotFacts> {
  const facts = await client.sql(`SELECT json_build_object(
    'isUsable', EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '${slotName}' AND wal_status <> 'lost'),
    'limitBytes', nullif(pg_size_bytes(current_setting('max_slot_wal_keep_size')), -1),
    'transactions', pg_current_snapshot()::text)`);
  return JSON.parse(facts);
}
