/** Sets a mark in PostgreSQL's log, and fills the spool up to it. */
import { withSignals } from '../../../base/signals.ts';
import { type Collections, type Mark, slotName } from '../../../services/rounds/steps.ts';
import { type Client, createClient } from '../../postgres/load/client.ts';
import { findUnloggedTables } from '../data/unlogged.ts';
import { createSlot, dropSlot, inspectSlot } from './slot.ts';
import { bytesOfSpool, dropAside, isUnbroken, lastSegment, removeSegments, setAside, takeBack } from './spool.ts';

const sizeCheckMs = 200;

/**
 * Only the first message is a transaction. Its commit lets a replay stop at any earlier time. The others leave the list of
 * transactions as it is, so an unchanged list later means that the mark is still current. A replay to the mark needs a
 * record after it, and pg_receivewal ends only beyond `end`.
 */
const marking = `SET synchronous_commit = local;
SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')
  FROM pg_logical_emit_message(true, 'claudecluster', 'round'::text);
SELECT pg_current_snapshot();
SELECT pg_logical_emit_message(false, 'claudecluster', 'mark'::text);
SELECT pg_logical_emit_message(false, 'claudecluster', 'end'::text) - 1;`;

async function setMark(client: Client): Promise<Mark & { end: string }> {
  const [markAt = '', transactions = '', mark = '', end = ''] = (await client.sql(marking)).split('\n');
  return { markAt, transactions, mark, end };
}

/** Returns false if it stopped because the spool has reached `bytesMax`. Throws ClusterError. */
async function receive({ state, out }: Dirs, end: string, bytesMax: number, stopped: AbortSignal): Promise<boolean> {
  const full = new AbortController();
  const timer = setInterval(() => bytesOfSpool(out) > bytesMax && full.abort(), sizeCheckMs);
  const options = [`--directory=${out}`, `--slot=${slotName}`, '--no-loop', '--compress=gzip:1', `--endpos=${end}`];
  try {
    await withSignals([stopped, full.signal], (signal) =>
      createClient(state, signal).run(['pg_receivewal', ...options]),
    );
    return bytesOfSpool(out) <= bytesMax;
  } catch (thrown) {
    if (full.signal.aborted) return false;
    throw thrown;
  } finally {
    clearInterval(timer);
  }
}

type Dirs = Record<'state' | 'out', string>;
type Result = Collections['log']['result'];

/** Throws ClusterError and errno errors. */
export async function collectLog(order: Collections['log']['order'], dirs: Dirs, signal: AbortSignal): Promise<Result> {
  const { from } = order;
  const spool = dirs.out;
  const client = createClient(dirs.state, signal);
  if (order.begins) await createSlot(client, dirs.state, order.limitBytes);
  takeBack(spool);
  const trim = (): void => removeSegments(spool, (segment) => segment < (from ?? ''));
  trim();
  const last = lastSegment(spool);
  const giveUp = async (why: string): Promise<Result> => {
    takeBack(spool);
    removeSegments(spool, (segment) => segment > last);
    await dropSlot(client);
    return { kind: 'lost', why, isIntact: isUnbroken(spool, from) };
  };

  const slot = await inspectSlot(client);
  const limitBytes = slot.limitBytes ?? order.limitBytes;
  const overLimit = `PostgreSQL wrote more log than its limit of ${Math.round(limitBytes / 1024 ** 2)} MB allows`;
  if (!slot.isUsable) return giveUp(`${overLimit}, or its replication slot was dropped`);
  if (slot.transactions === order.transactions && isUnbroken(spool, from)) return { kind: 'idle' };

  const roomBytes = bytesOfSpool(spool) + order.spareBytes;
  const { end, ...mark } = await setMark(client);
  setAside(spool);
  try {
    if (!(await receive(dirs, end, Math.min(limitBytes, roomBytes), signal)))
      return await giveUp(roomBytes < limitBytes ? "the disk has no room for PostgreSQL's log" : overLimit);
  } catch (thrown) {
    takeBack(spool);
    // PostgreSQL may have recycled a segment since the slot was inspected.
    if (/has already been removed/.test(String(thrown))) return giveUp(overLimit);
    throw thrown;
  }
  dropAside(spool);
  trim();
  if (!isUnbroken(spool, from)) return giveUp("a part of PostgreSQL's log is missing on this host");
  // A database that refuses the query must not cost the round.
  const unlogged = await findUnloggedTables(dirs.state, signal).catch(() => []);
  return { kind: 'marked', ...mark, bytes: bytesOfSpool(spool), limitBytes, ...(unlogged.length > 0 && { unlogged }) };
}
