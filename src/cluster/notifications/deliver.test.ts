/** Notifications from event to receiver, with leader changes and failing receivers. */
import { beforeEach, describe, expect, it } from 'vitest';
import { type SteppedClock, steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Delivery } from '../../ports/webhooks.ts';
import type { ClusterStatus } from '../control/status.ts';
import type { Journal } from '../journal/journal.ts';
import { memoryStore } from '../testing/memory-store.ts';
import type { UpdateEvent } from '../update/record.ts';
import { changeReceivers } from './change-receivers.ts';
import { runNotifications } from './deliver.ts';
import type { ClusterNotification, NotificationDraft } from './notification.ts';
import { append, lastNotifications } from './outbox.ts';
import type { Receiver } from './receivers.ts';
import { type NotificationRequest, notificationRequestSchema } from './request.ts';

const logger = { info: () => undefined, warn: () => undefined } as unknown as Logger;
const healthy = {
  cluster: { id: 'c', leader: 'n1', epoch: 1, raftLeader: 'n1', term: 2, voters: 3, healthyVoters: 3, quorum: 2 },
  nodes: ['n1', 'n2', 'n3'].map((nodeId) => ({
    nodeId,
    status: 'active',
    healthy: true,
    reasons: [],
    certificate: { until: '2026-02-01', daysLeft: 29 },
  })),
  update: null,
  release: null,
} as unknown as ClusterStatus;

let clock: SteppedClock;
let world: ReturnType<typeof memoryStore>;
let before: (call: string, key: string) => void;
let status: ClusterStatus;
/** Whether the nodes' own records say that they are healthy. */
let areNodesHealthy: boolean;
let statusReads: number;
let timelines: Record<string, UpdateEvent[]>;
let running: string | null;
/** Runs between a read of the events and its answer. */
let afterEventsRead: () => void;
/** Received notifications by receiver, in order of arrival. */
let received: Record<string, ClusterNotification[]>;
let answers: Record<string, (notification: ClusterNotification) => Delivery | Promise<Delivery>>;

beforeEach(() => {
  clock = steppedClock();
  before = () => undefined;
  world = memoryStore({}, (call, key) => before(call, key));
  status = healthy;
  areNodesHealthy = false;
  statusReads = 0;
  timelines = {};
  running = null;
  afterEventsRead = () => undefined;
  received = {};
  answers = {};
});

async function readStatus(): Promise<ClusterStatus> {
  statusReads += 1;
  return status;
}

const send = async ({ url }: Receiver, notification: ClusterNotification): Promise<Delivery> => {
  const name = new URL(url).hostname;
  received[name] = [...(received[name] ?? []), notification];
  return (await answers[name]?.(notification)) ?? { kind: 'delivered' };
};

/** A receiver that fails this many times in a row. */
function failing(times: number): () => Delivery {
  let left = times;
  return () => {
    left -= 1;
    return left >= 0 ? { kind: 'failed', seen: 'HTTP 503' } : { kind: 'delivered' };
  };
}

/** Runs a leader until the returned function is called. */
function lead(
  hook: ((notification: ClusterNotification) => Promise<Delivery>) | null = null,
  everyMs = 1_000,
): () => void {
  const ending = new AbortController();
  const journal: Pick<Journal, 'list' | 'current' | 'get' | 'events'> = {
    get: async () => null,
    current: async () => (running === null ? null : ({ id: running } as never)),
    list: async () =>
      Object.keys(timelines)
        .toSorted()
        .reverse()
        .slice(0, 1)
        .map((id) => ({ id }) as never),
    events: async (id, after) => {
      const events = (timelines[id] ?? []).filter(({ number }) => number > after);
      afterEventsRead();
      return events;
    },
  };
  const deps = { store: world.store, journal, clock, logger, status: readStatus, hook, send, everyMs };
  const knownNodes = () => status.nodes.map((node) => ({ ...node, healthy: areNodesHealthy }));
  const createServiceGatherer = () => async () => {};
  void runNotifications(
    { ...deps, knownNodes, createServiceGatherer, leads: () => !ending.signal.aborted },
    ending.signal,
  );
  return () => ending.abort();
}

const noPings = (): never => expect.unreachable();
const receiverDeps = () => ({ store: world.store, clock, send, nodes: noPings, leadersPinger: noPings });

const add = (name: string, more: Partial<NotificationRequest> = {}) =>
  changeReceivers(
    receiverDeps(),
    { do: 'add', name, url: `https://${name}/secret/path`, types: [], waitMinutes: 10, ...more } as NotificationRequest,
    'operator/ann',
  );

function emit(updateId: string, event: Partial<UpdateEvent>): void {
  const timeline = timelines[updateId] ?? [];
  const number = timeline.length + 1;
  const rest = { at: '', by: 'n1', epoch: 1, nodeId: null, text: event.kind ?? '' };
  timelines[updateId] = [...timeline, { ...rest, number, updateId, kind: 'step', ...event }];
  if (event.kind === 'started') running = updateId;
  if (event.kind !== 'ended') return;
  running = null;
  world.put(keys.updateRecord(updateId), '{}');
}

const typesOf = (name: string): string[] => (received[name] ?? []).map(({ type }) => type);

it.each([
  ['node.disk-low', { lowDisks: [{ path: '/my data', lacks: 'bytes', free: 1, total: 100, critical: false }] }],
  ['node.overloaded', { pressures: [{ resource: 'cpu', percent: 97, service: 'shop', process: 'worker' }] }],
  ['node.old-release', { trial: null, release: { version: '0.6.0', buildHash: 'old' } }],
])('%s begins and ends once, despite a flap and a reboot, without a stored end', async (code, finding) => {
  lead(null, 3_000);
  const last = async (change: object, seconds: number): Promise<void> => {
    const nodes = healthy.nodes.map((node, at) => ({ ...node, ...(at === 1 && change) }));
    status = { ...healthy, release: 'new', nodes };
    await clock.pass(seconds * 1_000);
  };
  await last({}, 3);
  await add('chat', { types: [code] });
  await last(finding, 150);
  expect(world.held[keys.notices.state]).not.toContain('-ended');
  await last({}, 15);
  await last({ status: 'offline' }, 60);
  await last(finding, 30);
  expect(typesOf('chat')).toEqual([code]);
  await last({}, 60);
  expect(typesOf('chat')).toEqual([code, `${code}-ended`]);
});

describe('notifications of an update', () => {
  it('report an end that falls between the reads of its events and of its record', async () => {
    lead();
    await clock.pass(1_000);
    await add('chat');
    emit('u-1', { kind: 'started' });
    await clock.pass(3_000);
    emit('u-1', { kind: 'step' });
    await clock.pass(3_000);
    afterEventsRead = () => {
      afterEventsRead = () => undefined;
      emit('u-1', { kind: 'ended', outcome: 'committed' });
    };
    await clock.pass(3_000);
    expect(typesOf('chat')).toEqual(['update.started', 'update.ended']);
  });

  it('report its important events from start to end, in order', async () => {
    lead();
    await clock.pass(1_000);
    await add('chat');
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'step' });
    emit('u-1', { kind: 'phase', phase: 'rolled-back', nodeId: 'n2' });
    await clock.pass(2_000);
    emit('u-1', { kind: 'ended', outcome: 'rolled-back' });
    await clock.pass(2_000);
    expect(typesOf('chat')).toEqual(['update.started', 'update.node-went-back', 'update.ended']);
    expect(received.chat?.[1]?.data).toEqual({ updateId: 'u-1', nodeId: 'n2' });
  });

  it.each(['update.action-required', 'update.needs-somebody'])(
    'reach a receiver of %s under the original type',
    async (type) => {
      lead();
      await clock.pass(1_000);
      const request = { do: 'add', name: 'on-call', url: 'https://on-call/', types: [type], waitMinutes: 10 };
      await add('on-call', notificationRequestSchema.parse(request));
      expect(JSON.parse(world.held[keys.notices.receiver('on-call')] ?? '').types).toEqual(['update.needs-somebody']);
      emit('u-1', { kind: 'started' });
      emit('u-1', { kind: 'ended', outcome: 'failed', operatorMust: 'see the log of n2' });
      await clock.pass(2_000);
      expect(received['on-call']?.map(({ text }) => text)).toEqual(['update u-1: see the log of n2']);
      expect(typesOf('on-call')).toEqual(['update.needs-somebody']);
    },
  );

  it('are sent if it ran between two polls, but not if it ended before the first poll', async () => {
    emit('u-0', { kind: 'started' });
    emit('u-0', { kind: 'ended', outcome: 'committed' });
    lead();
    await clock.pass(1_000);
    await add('chat');
    for (const id of ['u-1', 'u-2']) {
      emit(id, { kind: 'started' });
      emit(id, { kind: 'ended', outcome: 'committed' });
    }
    await clock.pass(3_000);
    expect((received.chat ?? []).map(({ type, subject }) => `${subject} ${type}`)).toEqual([
      'u-1 update.started',
      'u-1 update.ended',
      'u-2 update.started',
      'u-2 update.ended',
    ]);
  });

  it('are sent by the same leader once the store responds again', async () => {
    lead();
    await clock.pass(1_000);
    await add('chat');
    emit('u-1', { kind: 'started' });
    await clock.pass(2_000);
    before = (call) => {
      if (call === 'txn') throw new ClusterError('unavailable', 'no quorum');
    };
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(3_000);
    expect(typesOf('chat')).toEqual(['update.started']);
    before = () => undefined;
    await clock.pass(3_000);
    expect(typesOf('chat')).toEqual(['update.started', 'update.ended']);
  });

  it('are not overwritten by a late write of a former leader', async () => {
    const { store } = world;
    const after = { update: { id: '', after: 0, ended: true }, told: {}, members: null };
    const draft = (text: string): NotificationDraft => ({ type: 'test', subject: 'c', text, data: {} });
    const seen = await append(store, null, after, [], 'noon');
    expect(await append(store, seen, after, [draft('new')], 'noon')).not.toBeNull();
    expect(await append(store, seen, after, [draft('late')], 'noon')).toBeNull();
    expect((await lastNotifications(store, 5)).map(({ text }) => text)).toEqual(['new']);
  });

  it('survive a crash of the leader at any write', async () => {
    for (let dies = 1; dies <= 6; dies += 1) {
      const stop = lead();
      await clock.pass(1_000);
      const name = `chat${dies}`;
      await add(name);
      let writes = 0;
      before = (call) => {
        if (call === 'txn') writes += 1;
        if (writes < dies) return;
        stop();
        throw new ClusterError('unavailable', 'it is dead');
      };
      const id = `u-${dies}`;
      emit(id, { kind: 'started' });
      await clock.pass(2_000);
      emit(id, { kind: 'ended', outcome: 'committed' });
      await clock.pass(2_000);
      before = () => undefined;
      stop();
      const stopNext = lead();
      await clock.pass(3_000);
      stopNext();
      const once = [
        ...new Set((received[name] ?? []).map((notification) => `${notification.subject} ${notification.type}`)),
      ];
      expect(once, `dies at write ${dies}`).toEqual([`${id} update.started`, `${id} update.ended`]);
    }
  });
});

describe('a notification receiver', () => {
  beforeEach(async () => {
    lead();
    await clock.pass(1_000);
  });

  it('that fails is retried with the same id and a growing backoff, then gets the rest in order', async () => {
    await add('flaky');
    await add('calm');
    answers.flaky = failing(3);
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(3_000);
    expect([typesOf('calm'), typesOf('flaky')]).toEqual([['update.started', 'update.ended'], ['update.started']]);
    await clock.pass(200_000);
    expect(typesOf('flaky')).toEqual([...Array(4).fill('update.started'), 'update.ended']);
    expect(new Set(received.flaky?.slice(0, 4).map(({ id }) => id)).size).toBe(1);
  });

  it('that passes a test or is added again gets notifications without delay', async () => {
    await add('mended');
    answers.mended = failing(4);
    emit('u-1', { kind: 'started' });
    // The next try would be two minutes away, and the one after that ten.
    await clock.pass(60_000);
    expect(typesOf('mended')).toHaveLength(3);
    const ask = (request: NotificationRequest) => changeReceivers(receiverDeps(), request, 'ann');
    await ask({ do: 'test', name: 'mended' });
    await clock.pass(10_000);
    expect(typesOf('mended')).toHaveLength(4);
    await ask({ do: 'test', name: 'mended' });
    await clock.pass(3_000);
    expect(typesOf('mended').slice(4)).toEqual(['test', 'update.started']);
    answers.mended = failing(3);
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(60_000);
    await ask({ do: 'remove', name: 'mended' });
    await add('mended');
    emit('u-2', { kind: 'started' });
    await clock.pass(3_000);
    expect(received.mended?.at(-1)?.subject).toBe('u-2');
  });

  it('that hangs does not delay other receivers', async () => {
    await add('hangs');
    await add('calm');
    answers.hangs = () => new Promise(() => undefined);
    emit('u-1', { kind: 'started' });
    await clock.pass(5_000);
    expect([typesOf('hangs').length, typesOf('calm').length]).toEqual([1, 1]);
  });

  it('has each missed notification counted once, even while the next one is retried', async () => {
    await add('flaky');
    answers.flaky = failing(3);
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(2_000);
    // Simulates a receiver that was unreachable until the notification was pruned.
    delete world.held[keys.notices.notification(1)];
    await clock.pass(300_000);
    const { receivers } = await changeReceivers(receiverDeps(), { do: 'list' }, '');
    expect([typesOf('flaky').at(-1), receivers?.[0]?.missed]).toEqual(['update.ended', 1]);
  });

  it('gets new notifications even if the state of the outbox is damaged', async () => {
    await add('chat');
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(3_000);
    world.put(keys.notices.state, '{"next":');
    await clock.pass(2_000);
    emit('u-2', { kind: 'started' });
    await clock.pass(3_000);
    expect(received.chat?.at(-1)?.subject).toBe('u-2');
  });

  it('that responds with HTTP 410 gets no more notifications', async () => {
    await add('gone');
    answers.gone = () => ({ kind: 'gone' });
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(10_000);
    expect(typesOf('gone')).toEqual(['update.started']);
  });

  it('gets only the types that it subscribed to', async () => {
    await add('ended', { types: ['update.ended'] } as Partial<NotificationRequest>);
    emit('u-1', { kind: 'started' });
    emit('u-1', { kind: 'ended', outcome: 'committed' });
    await clock.pass(3_000);
    expect(typesOf('ended')).toEqual(['update.ended']);
  });

  it('is listed without its secrets, and has two of them during a rotation', async () => {
    const { secret } = await add('chat');
    expect(secret).toMatch(/^whsec_/);
    const ask = (request: NotificationRequest) => changeReceivers(receiverDeps(), request, 'ann');
    const { secret: second } = await ask({ do: 'rotate', name: 'chat', finish: false });
    const { receivers = [] } = await ask({ do: 'list' });
    expect(receivers[0]).toMatchObject({ url: 'https://chat/…', secrets: 2 });
    expect(JSON.stringify(receivers)).not.toContain('whsec_');
    await ask({ do: 'rotate', name: 'chat', finish: true });
    expect(world.held[keys.notices.receiver('chat')]).toContain(second);
    expect(world.held[keys.notices.receiver('chat')]).not.toContain(secret);
    await expect(ask({ do: 'rotate', name: 'chat', finish: true })).rejects.toMatchObject({ code: 'refused' });
    await expect(add('chat')).rejects.toMatchObject({ code: 'refused' });
    await expect(ask({ do: 'test', name: 'chta' })).rejects.toMatchObject({ code: 'not-found' });
  });

  it('keeps its earlier secret if a newer one was lost', async () => {
    const { secret = '' } = await add('chat');
    const ask = (request: NotificationRequest) => changeReceivers(receiverDeps(), request, 'ann');
    const secrets = (): string[] => JSON.parse(world.held[keys.notices.receiver('chat')] ?? '').secrets;
    const rotate = async () => (await ask({ do: 'rotate', name: 'chat', finish: false })).secret ?? '';
    const lost = await rotate();
    const second = await rotate();
    expect(secrets()).toEqual([second, lost, secret]);
    // Revoking is idempotent.
    for (const _ of [1, 2]) await ask({ do: 'revoke-secret', name: 'chat', secret: second });
    expect(secrets()).toEqual([lost, secret]);
    await ask({ do: 'revoke-secret', name: 'chat', secret: lost });
    await expect(ask({ do: 'revoke-secret', name: 'chat', secret })).rejects.toMatchObject({ code: 'refused' });
    expect(secrets()).toEqual([secret]);
  });
});

describe('notifications about the cluster', () => {
  const without = (healthyVoters: number): ClusterStatus => ({
    ...healthy,
    cluster: { ...healthy.cluster, healthyVoters },
  });

  it('report nodes that joined or left, but not existing nodes', async () => {
    lead();
    await clock.pass(1_000);
    await add('chat');
    await clock.pass(5_000);
    const nodes = ['n2', 'n3', 'n4'].map((nodeId) => ({ nodeId, status: 'active', reasons: [] }));
    status = {
      ...healthy,
      nodes: [...nodes, { nodeId: 'n9', status: 'pending_approval', reasons: [] }],
    } as unknown as ClusterStatus;
    await clock.pass(5_000);
    expect((received.chat ?? []).map(({ type, subject }) => `${subject} ${type}`)).toEqual([
      'n4 node.joined',
      'n1 node.left',
    ]);
  });

  it('ignore a brief loss of the quorum margin, and report a longer loss and its end once each', async () => {
    lead();
    await clock.pass(1_000);
    await add('chat');
    status = without(2);
    await clock.pass(10_000);
    status = healthy;
    await clock.pass(10_000);
    expect(typesOf('chat')).toEqual([]);
    status = without(2);
    await clock.pass(120_000);
    status = healthy;
    await clock.pass(5_000);
    expect(typesOf('chat')).toEqual(['quorum.margin-lost', 'quorum.margin-back']);
  });

  it('report an offline node, an expiring certificate and a failed backup once, across a leader change', async () => {
    const stop = lead();
    await clock.pass(1_000);
    await add('chat');
    status = {
      ...healthy,
      nodes: [
        { nodeId: 'n1', status: 'offline', reasons: [] },
        { nodeId: 'n2', status: 'active', reasons: [], certificate: { until: '2026-01-03', daysLeft: 2 } },
        { nodeId: 'n3', status: 'active', reasons: [] },
      ],
      backup: { last: null, problem: { nodeId: 'n1', at: '', seen: 'the disk is full', next: 'make room' } },
    } as unknown as ClusterStatus;
    await clock.pass(60_000);
    stop();
    lead();
    await clock.pass(60_000);
    expect(typesOf('chat').toSorted()).toEqual(['backup.failed', 'certificate.ends-soon', 'node.away']);
  });

  it('report a long wait from the threshold of each receiver, and a wait for an operator immediately', async () => {
    lead();
    await clock.pass(1_000);
    await add('soon', { waitMinutes: 1 } as Partial<NotificationRequest>);
    await add('late', { waitMinutes: 60 } as Partial<NotificationRequest>);
    const waits = (waitedMs: number, what: string): ClusterStatus => {
      const waiting = { nodeId: 'n2', what, seen: 'no answer', waitedMs, atMostMs: 0 };
      return { ...healthy, update: { id: 'u-1', waiting } } as unknown as ClusterStatus;
    };
    await add('odd', { waitMinutes: 7 } as Partial<NotificationRequest>);
    const minutesOf = (name: string) => received[name]?.map(({ data }) => data.minutes);
    status = waits(6 * 60_000, 'n2 to be healthy');
    await clock.pass(5_000);
    expect([minutesOf('soon'), typesOf('late'), typesOf('odd')]).toEqual([[1, 5], [], []]);
    // A custom threshold notifies only the receiver that set it.
    status = waits(11 * 60_000, 'n2 to be healthy');
    await clock.pass(5_000);
    expect([minutesOf('soon'), typesOf('late'), minutesOf('odd')]).toEqual([[1, 5, 10], [], [7, 10]]);
    status = waits(10, 'an operator to resume');
    await clock.pass(5_000);
    expect(typesOf('late')).toEqual(['update.needs-somebody']);
  });
});

it('a receiver that is unreachable for three days misses only the notifications older than that', async () => {
  lead(null, 600_000);
  await clock.pass(600_000);
  await add('away');
  answers.away = () => ({ kind: 'failed', seen: 'nobody there' });
  emit('u-1', { kind: 'started' });
  await clock.pass(3 * 86_400_000 + 7_200_000);
  emit('u-1', { kind: 'ended', outcome: 'committed' });
  answers.away = () => ({ kind: 'delivered' });
  await clock.pass(7_200_000);
  expect(typesOf('away').at(-1)).toBe('update.ended');
  const { receivers } = await changeReceivers(receiverDeps(), { do: 'list' }, '');
  expect(receivers).toEqual([expect.objectContaining({ missed: 1, problem: null })]);
});

it('the notification hook gets every notification', async () => {
  const hookCalls: string[] = [];
  lead(async ({ type }) => {
    hookCalls.push(type);
    return { kind: 'delivered' };
  });
  await clock.pass(2_000);
  emit('u-1', { kind: 'started' });
  await clock.pass(3_000);
  expect(hookCalls).toEqual(['update.started']);
});

it('a calm leader reads the status a quarter as often, until a node changes or an update stalls', async () => {
  const readsIn12Polls = async () => {
    statusReads = 0;
    await clock.pass(12_000);
    return statusReads;
  };
  const withLast = (...last: object[]) => ({ ...healthy, nodes: [...healthy.nodes.slice(0, 2), ...last] }) as never;
  areNodesHealthy = true;
  const stop = lead();
  await clock.pass(12_000);
  expect(await readsIn12Polls()).toBe(1);
  await clock.pass(3_000); // The next regular read is now far away.
  status = withLast({ nodeId: 'n3', status: 'offline' });
  expect(await readsIn12Polls()).toBe(4);
  status = healthy;
  await clock.pass(3_000);
  expect(await readsIn12Polls()).toBe(1);
  for (const changed of [withLast({ nodeId: 'n4', status: 'active' }), withLast()]) {
    [status, statusReads] = [changed, 0];
    await clock.pass(3_000);
    expect(statusReads).toBe(1);
  }
  areNodesHealthy = false;
  expect(await readsIn12Polls()).toBe(4);
  areNodesHealthy = true;
  emit('u-1', { kind: 'started' });
  statusReads = 0;
  for (let polls = 0; polls < 12; polls += 1) {
    emit('u-1', { kind: 'step' });
    await clock.pass(1_000);
  }
  expect(statusReads).toBe(1);
  await clock.pass(3_000);
  expect(await readsIn12Polls()).toBe(4);
  stop();
});

it('a node that an update restarts causes no extra read of the status, unless it stays away', async () => {
  const readsWhileAt = async (nodeId: string): Promise<number> => {
    statusReads = 0;
    for (let polls = 0; polls < 3; polls += 1) {
      emit('u-1', { kind: 'step', nodeId });
      await clock.pass(1_000);
    }
    return statusReads;
  };
  areNodesHealthy = true;
  lead();
  await clock.pass(14_000);
  emit('u-1', { kind: 'started' });
  status = {
    ...healthy,
    nodes: healthy.nodes.map((one) => (one.nodeId === 'n3' ? { ...one, status: 'offline' } : one)),
  };
  expect(await readsWhileAt('n3')).toBe(0);
  await readsWhileAt('n2');
  expect(await readsWhileAt('n2')).toBe(1);
});
