/**
 * The leader derives notifications from the events of updates and the conditions of the cluster, and appends them to
 * the outbox.
 */
import { keys } from '../../base/store-keys.ts';
import { asClusterError, type ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import type { ClusterStatus } from '../control/status.ts';
import type { Journal } from '../journal/journal.ts';
import type { UpdateEvent } from '../update/record.ts';
import { membersChanged, membersOf, notifiablesOf, unstoredEnd } from './conditions.ts';
import type { NotificationDraft } from './notification.ts';
import { append, type OutboxState, readState } from './outbox.ts';
import { listReceivers } from './receivers.ts';

export interface GatherDeps {
  store: Pick<Store, 'get' | 'list' | 'txn'>;
  journal: Pick<Journal, 'list' | 'current' | 'get' | 'events'>;
  clock: Clock;
  logger: Pick<Logger, 'info'>;
  /** Throws ClusterError. */
  status(): Promise<ClusterStatus>;
  /** The nodes as this one last saw them, which costs no request. */
  knownNodes(): Pick<NodeInfo, 'nodeId' | 'status' | 'healthy' | 'lowDisks' | 'pressures'>[];
}

/** A store transaction allows 128 operations. The next poll handles the rest. */
const maxDrafts = 25;

/**
 * Conditions are checked at every Nth poll: the status costs a request to every voter, and a few seconds do not matter.
 */
const conditionsEvery = 3;
/** The same while nothing hints at a condition. The nodes' records say nothing about backups and certificates. */
const idleConditionsEvery = 12;

/** How long a condition with an `unstoredEnd` must be gone, ms. A daemon that has just started may not report it yet. */
const goneMs = 20_000;

interface Conditions extends Pick<OutboxState, 'told' | 'members'> {
  drafts: NotificationDraft[];
}

/** Applies the joins and departures in `drafts` to the list of nodes. */
const applyMemberChanges = (members: string[], drafts: NotificationDraft[]): string[] => {
  const left = drafts.filter(({ type }) => type === 'node.left').map(({ subject }) => subject);
  const joined = drafts.filter(({ type }) => type === 'node.joined').map(({ subject }) => subject);
  return [...members.filter((nodeId) => !left.includes(nodeId)), ...joined];
};

type Position = OutboxState['update'];

interface EventsRead {
  /** The position after the events. */
  at: Position;
  drafts: NotificationDraft[];
  /** The nodes that the events name. */
  nodeIds: string[];
}

/** Returns a poll function that appends new notifications to the outbox. It throws ClusterError 'unavailable'. */
export function createGatherer(deps: GatherDeps): () => Promise<void> {
  const { store, journal, clock, logger } = deps;
  /** When each condition began, by key. A condition is reported only after its `holdsMs`. */
  const since = new Map<string, number>();
  /** Since when each reported condition has been gone. */
  let gone = new Map<string, number>();
  let polls = 0;
  /** The position after events that caused no notification. It is kept only in memory, to avoid reading them again. */
  let read: Position | null = null;
  /** The nodes that the running update has worked on since the last call of `isIdle`. */
  const inUpdate = new Set<string>();

  /** An unreadable record is returned as an error, because it must not hold up the events of updates that have ended. */
  const runningId = (): Promise<string | ClusterError> =>
    journal.current().then((record) => record?.id ?? '', asClusterError);

  /** The id of the next update (ids sort by time); null if there is none yet. */
  const nextUpdate = async (id: string): Promise<string | null> => {
    const [[ended], current] = await Promise.all([
      store.list(keys.updates, { after: keys.updateRecord(id), limit: 1, keysOnly: true }),
      runningId(),
    ]);
    if (ended !== undefined) return ended.key.slice(keys.updates.length);
    if (typeof current !== 'string') throw current;
    return current > id ? current : null;
  };

  /** The next events of an update; null if it is over and its last events were pruned with it. */
  const eventsAfter = async ({ id, after }: Position): Promise<UpdateEvent[] | null> => {
    const [events, current] = await Promise.all([journal.events(id, after), runningId()]);
    if (events.length > 0 || current === id) return events;
    if (typeof current !== 'string') throw current;
    // The update may have ended between the two reads.
    const last = await journal.events(id, after);
    return last.length > 0 ? last : null;
  };

  const readEvents = async (from: Position): Promise<EventsRead> => {
    const found: EventsRead = { at: from, drafts: [], nodeIds: [] };
    while (found.drafts.length < maxDrafts) {
      if (found.at.ended) {
        const next = await nextUpdate(found.at.id);
        if (next === null) break;
        found.at = { id: next, after: 0, ended: false };
      }
      const events = await eventsAfter(found.at);
      if (events === null) found.at = { ...found.at, ended: true };
      for (const event of events ?? []) {
        const isEdge = event.kind === 'started' || event.kind === 'ended';
        const record = isEdge ? await journal.get(event.updateId).catch(() => null) : null;
        found.drafts.push(...notificationsOf(event, record?.kind === 'reboot' ? 'reboot' : 'update'));
        if (event.nodeId !== null) found.nodeIds.push(event.nodeId);
        found.at = { id: found.at.id, after: event.number, ended: event.kind === 'ended' };
        if (found.drafts.length >= maxDrafts) break;
      }
      if (!found.at.ended) break;
    }
    return found;
  };

  const readConditions = async ({
    told: reported,
    members,
  }: Pick<OutboxState, 'told' | 'members'>): Promise<Conditions> => {
    const nowMs = clock.nowMs();
    const [status, receivers] = await Promise.all([deps.status(), listReceivers(store)]);
    const conditions = notifiablesOf(
      status,
      [...receivers.values()].map(({ waitMinutes }) => waitMinutes),
    );
    const held = new Set(conditions.map(({ key }) => key));
    for (const key of since.keys()) if (!held.has(key)) since.delete(key);
    const currentMembers = membersOf(status);
    const changed = membersChanged(members, currentMembers);
    // Changes that do not fit into one transaction are reported at the next poll.
    const drafts = changed.slice(0, maxDrafts);
    const isAll = drafts.length === changed.length;
    const now: OutboxState['told'] = {};
    const earlier = gone;
    gone = new Map();
    for (const [key, stored] of Object.entries(reported)) {
      const end = held.has(key) ? 'unknown' : unstoredEnd(key, status);
      if (end !== 'unknown' && end !== null) gone.set(key, earlier.get(key) ?? nowMs);
      const waits = end === 'unknown' || (end !== null && nowMs - (gone.get(key) ?? nowMs) < goneMs);
      if (waits || drafts.length >= maxDrafts) now[key] = stored;
      else if (end ?? stored) drafts.push(end ?? (stored as NotificationDraft));
    }
    for (const { key, holdsMs, begins, ends } of conditions) {
      if (key in reported || key in now) continue;
      const from = since.getOrInsert(key, nowMs);
      if (nowMs - from < holdsMs || drafts.length >= maxDrafts) continue;
      now[key] = ends;
      drafts.push(begins);
    }
    return { told: now, members: isAll ? currentMembers : applyMemberChanges(members ?? [], drafts), drafts };
  };

  /** The last event that `isIdle` has seen. */
  let lastSeenEvent = '';
  /**
   * Whether no condition holds, no update has stalled since the last call, and the same nodes are all healthy. A node
   * that an update has just worked on may be restarting. If it stays away, the next call finds it.
   */
  const isIdle = ({ update, told: reported, members }: Omit<OutboxState, 'next'>): boolean => {
    const isStalled = !update.ended && lastSeenEvent === `${update.id} ${update.after}`;
    lastSeenEvent = `${update.id} ${update.after}`;
    const mayRestart = new Set(update.ended ? [] : inUpdate);
    inUpdate.clear();
    if (isStalled || since.size > 0 || Object.keys(reported).length > 0) return false;
    const nodes = deps.knownNodes().filter(({ status }) => status !== 'pending_approval');
    const same = new Set(members);
    const areHealthy = nodes.every(
      ({ nodeId, status, healthy, lowDisks, pressures }) =>
        same.has(nodeId) && !lowDisks && !pressures && (mayRestart.has(nodeId) || (status !== 'offline' && healthy)),
    );
    return areHealthy && nodes.length === members?.length;
  };

  return async () => {
    // Most polls continue where the last one stopped, so both reads begin together and share a request.
    const guess = read;
    const [before, early] = await Promise.all([readState(store), guess && readEvents(guess).catch(() => null)]);
    if (before === null) {
      // Finished updates are not reported. A running update is reported from its start.
      const [last] = await journal.list(1);
      const runs = (await journal.current())?.id === last?.id && last !== undefined;
      await append(
        store,
        null,
        { update: { id: last?.id ?? '', after: 0, ended: !runs }, told: {}, members: null },
        [],
        clock.wallIso(),
      );
      return;
    }
    const { update, told, members } = before.state;
    const goesOn = guess?.id === update.id && guess.after >= update.after;
    const fromEvents = (goesOn ? early : null) ?? (await readEvents(goesOn ? guess : update));
    // Events that cause notifications are read again until these are stored.
    if (fromEvents.drafts.length === 0) read = fromEvents.at;
    for (const nodeId of fromEvents.nodeIds) inUpdate.add(nodeId);
    polls += 1;
    const isDue =
      polls % conditionsEvery === 1 &&
      (!isIdle({ update: fromEvents.at, told, members }) || polls % idleConditionsEvery === 1);
    const conditions = isDue ? await readConditions(before.state) : { told, members, drafts: [] };
    const drafts = [...fromEvents.drafts, ...conditions.drafts];
    const isSame =
      (members !== null) === (conditions.members !== null) &&
      Object.keys(conditions.told).join('\n') === Object.keys(told).join('\n');
    if (drafts.length === 0 && isSame) return;
    // Log first: a duplicate line is better than a missing one.
    for (const { type, text, data } of drafts) logger.info({ notice: type, ...data }, text);
    const after = { update: fromEvents.at, told: conditions.told, members: conditions.members };
    await append(store, before, after, drafts, clock.wallIso());
  };
}

/** The notifications that an event of an update causes. Pure. */
function notificationsOf(event: UpdateEvent, noun: 'update' | 'reboot'): NotificationDraft[] {
  const { kind, updateId, nodeId, phase, text, outcome, operatorMust: requiredAction, by } = event;
  const about = { subject: updateId, data: { updateId, ...(noun === 'reboot' && { kind: noun }) } };
  if (kind === 'started') return [{ ...about, type: 'update.started', text }];
  if (kind === 'phase' && phase === 'rolled-back') {
    return [{ ...about, type: 'update.node-went-back', text, data: { updateId, nodeId } }];
  }
  if (kind === 'ended') {
    const data = { ...about.data, outcome: outcome ?? null, by };
    const ended: NotificationDraft = { ...about, type: 'update.ended', text: `${noun} ${updateId}: ${text}`, data };
    if (requiredAction === undefined) return [ended];
    // A separate notification, for receivers that subscribe only to required actions.
    return [ended, { ...about, type: 'update.needs-somebody', text: `${noun} ${updateId}: ${requiredAction}`, data }];
  }
  return [];
}
