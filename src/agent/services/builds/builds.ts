/**
 * The builds of a host's daemon (design/hosts.md). It keeps the leader's orders in memory, runs one build at a time for
 * the client that has its ticket, and imports the result like an upload. build-relay.ts passes the streams, and
 * build-bases.ts does without the sandbox where no command has to run.
 */

import type { Socket } from 'node:net';
import { createQueue } from '../../../base/queue.ts';
import { whenAborted } from '../../../base/signals.ts';
import { asClusterError, ClusterError, type ErrorDetail } from '../../../errors.ts';
import type { BuildResult } from '../../../ports/builds.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import { diskSpaceError, readDiskSpace, withPeriodicCheck } from '../../../release/disk-space.ts';
import type { BuildIo, RunBuild } from '../../../services/build-protocol.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { BuildOrders } from '../commands/commands.ts';
import { resultWait } from '../commands/one-off.ts';
import { connectTo } from '../commands/sockets.ts';
import type { ServiceTransfers } from '../releases/transfers.ts';
import { type BasesDeps, createBuildBases, type OrderedBuild } from './build-bases.ts';
import { type Relayed, relayBuild } from './build-relay.ts';

export interface BuildDeps {
  nodeId: string;
  host: BasesDeps['host'] & Pick<ServiceHost, 'buildSocket' | 'buildEnd'>;
  releases: BasesDeps['releases'] & Pick<ServiceTransfers, 'expectPush' | 'serve' | 'reserve'>;
  clock: Clock;
  logger: Logger;
  /** The daemon's own directory. A build must leave the reserve of its disk free. */
  own: string;
  reserveBytes: number | undefined;
}

interface Entry extends OrderedBuild {
  state: 'prepared' | 'started' | 'ended';
  /** When it is forgotten. */
  untilMs: number;
  result?: BuildResult;
  unreserve(): void;
}

const ticketMs = 300_000;
const resultMs = 3_600_000;
/** The bound is for each service, so that the deployer of one cannot displace the tickets of another. */
const entriesPerService = 16;
/** The program enforces `buildTimeout`. The host ends it this much later, which leaves time for both transfers. */
const transfersMs = 900_000;
/** The daemon ends a build this much later, if the host has not. */
const timeoutMarginMs = 30_000;

export function createBuilds(deps: BuildDeps): BuildOrders & { run: RunBuild } {
  const { nodeId, releases, clock } = deps;
  const entries = new Map<string, Entry>();
  const turns = createQueue();
  const bases = createBuildBases(deps);

  const forget = (entry: Entry): void => {
    entry.unreserve();
    entries.delete(entry.order.id);
  };
  /** Oldest first. */
  const entriesOf = (service?: string): Entry[] => {
    for (const entry of entries.values()) if (clock.nowMs() >= entry.untilMs) forget(entry);
    return [...entries.values()].filter((entry) => service === undefined || entry.service === service);
  };
  const find = (service: string, id: string): Entry | undefined =>
    entriesOf(service).find(({ order }) => order.id === id);

  const notFound = (message: string, seen: string): ClusterError =>
    new ClusterError('not-found', message, { nodeId, seen, next: 'deploy again; no service was changed' });

  /** A client that leaves gives up its place at once. */
  const inTurn = (io: BuildIo, work: () => Promise<BuildResult>): Promise<BuildResult> =>
    new Promise((resolve, reject) => {
      if (turns.size() > 0) void io.log(Buffer.from(`claudecluster: waiting for another build on ${nodeId} to end\n`));
      let waits = true;
      void whenAborted(io.signal).then(() => waits && reject(cancelled()));
      void turns.run(() => {
        waits = false;
        return io.signal.aborted ? reject(cancelled()) : work().then(resolve, reject);
      });
    });

  const buildInSandbox = async (entry: Entry, io: BuildIo): Promise<BuildResult> => {
    const record = bases.replace(entry);
    const { basis, ...result } = await build(deps, entry, io);
    if (basis !== null) record(result, basis);
    return result;
  };

  /** Protects the service's files for as long as the entry stays in that state. */
  const hold = (entry: Entry, state: 'prepared' | 'started'): void => {
    const forMs = state === 'prepared' ? ticketMs : Number.POSITIVE_INFINITY;
    entry.unreserve();
    entry.unreserve = releases.reserve(entry.service, forMs);
    entry.state = state;
    entry.untilMs = clock.nowMs() + forMs;
  };

  return {
    async prepare(service, order, secrets) {
      if (deps.host.buildSocket === undefined) throw new ClusterError('refused', `${nodeId} cannot build`);
      const short = await diskShortage(deps);
      if (short !== null) throw new ClusterError('unavailable', short.message, short.detail);
      const own = entriesOf(service);
      if (entries.has(order.id)) return;
      if (own.length >= entriesPerService) {
        const oldest = own.find(({ state }) => state !== 'started');
        const next = 'wait until they have ended, or cancel some of them';
        if (oldest === undefined)
          throw new ClusterError('unavailable', `${own.length} builds of ${service} wait on ${nodeId}`, { next });
        forget(oldest);
      }
      const [untilMs, unreserve] = [clock.nowMs() + ticketMs, releases.reserve(service, ticketMs)];
      entries.set(order.id, { service, order, secrets, state: 'prepared', untilMs, unreserve });
    },
    async run({ service, id, mayRepeat }, io) {
      const entry = find(service, id);
      if (entry?.state !== 'prepared') {
        const seen = entry ? 'it was started before' : `it did not start within 5 minutes, or the daemon has restarted`;
        throw notFound(`${nodeId} has no build ${id} of ${service} to start`, seen);
      }
      hold(entry, 'started');
      const derived = mayRepeat ? await bases.derive(entry, io) : 'unread';
      if (derived === 'read' && !io.signal.aborted) {
        hold(entry, 'prepared');
        return 'repeat';
      }
      try {
        const result = typeof derived === 'string' ? await inTurn(io, () => buildInSandbox(entry, io)) : derived;
        entry.result = result;
        deps.logger.info({ service, id, release: result.release }, 'built a release');
        return result;
      } catch (thrown) {
        const { code, message, detail } = asClusterError(thrown);
        deps.logger.info({ service, id, error: message }, 'a build has ended without a release');
        throw new ClusterError(code, message, { ...detail, nodeId }, thrown);
      } finally {
        entry.unreserve();
        entry.state = 'ended';
        entry.untilMs = clock.nowMs() + resultMs;
      }
    },
    result(service, id) {
      const entry = find(service, id);
      if (entry?.result !== undefined) return entry.result;
      const seen = entry ? 'it has not succeeded' : 'it ended over an hour ago, or the daemon has restarted';
      throw notFound(`${nodeId} has no result of build ${id} of ${service}`, seen);
    },
    isActive: (service) => entriesOf(service).some(({ state }) => state !== 'ended'),
  };
}

const cancelled = (): ClusterError => new ClusterError('unavailable', 'the client has cancelled the build');

async function build(deps: BuildDeps, entry: Entry, io: BuildIo): Promise<Relayed> {
  const { host, clock, logger } = deps;
  const { service, order, secrets } = entry;
  const { id, recipe } = order;
  const { timeoutMs, memoryBytes } = recipe;
  const timeoutAtMs = clock.nowMs() + timeoutMs + transfersMs;
  const check = async (): Promise<ClusterError | null> =>
    clock.nowMs() >= timeoutAtMs + timeoutMarginMs ? timedOut(timeoutMs) : diskShortage(deps);
  let socket: Socket | null = null;
  try {
    const limits = { timeoutMs: Math.ceil(timeoutMs + transfersMs), ...(memoryBytes !== undefined && { memoryBytes }) };
    await host.request(service, { verb: 'start-build', id, secrets, names: recipe.secrets, ...limits });
    socket = await connectTo(host.buildSocket?.(service, id) ?? '');
    const result = await withPeriodicCheck(
      io.signal,
      check,
      async (signal) => socket && relay(deps, entry, socket, { ...io, signal }),
    );
    if (io.signal.aborted) throw cancelled();
    if (result === null) {
      socket?.destroy();
      throw await explainEnd(deps, entry);
    }
    // The sandbox has the contents, and its cleanup would slow the import.
    await deps.releases.finishPush(service, result.release);
    return result;
  } finally {
    socket?.destroy();
    await host.request(service, { verb: 'stop-build', id }).catch((thrown: unknown) => {
      const error = asClusterError(thrown).message;
      logger.warn({ service, id, error }, 'cannot stop a build; it ends with its timeout at the latest');
    });
  }
}

function relay(
  { clock, releases }: BuildDeps,
  { service, order }: Entry,
  socket: Socket,
  io: BuildIo,
): Promise<Relayed | null> {
  const asUpload = { direction: 'push', isOnlyAttempt: true } as const;
  let isExpected = false;
  return relayBuild(socket, order, io, {
    clock,
    onPacking() {
      if (!isExpected) releases.expectPush(service);
      isExpected = true;
    },
    receive: (hash, streams) => releases.serve(service, { ...asUpload, ...streams, hash }),
  });
}

async function diskShortage({ own, reserveBytes, nodeId }: BuildDeps): Promise<ClusterError | null> {
  const short = diskSpaceError(await readDiskSpace(own, reserveBytes), 0);
  return short && diskFull(nodeId, short.detail);
}

function diskFull(nodeId: string, detail: ErrorDetail): ClusterError {
  const next = `free up disk space on ${nodeId}, or make the build write less`;
  return new ClusterError('disk', `${nodeId} has too little disk space for the build`, { ...detail, next });
}

function timedOut(timeoutMs: number): ClusterError {
  const next = 'raise `buildTimeout` in the manifest, or see in its last output what the script waits for';
  return new ClusterError('release-invalid', `the build did not end within ${Math.round(timeoutMs / 1_000)}s`, {
    next,
  });
}

/** Says why the socket has closed without a result. */
async function explainEnd({ host, clock, nodeId }: BuildDeps, { service, order }: Entry): Promise<ClusterError> {
  let end = host.buildEnd?.(service, order.id);
  for (let poll = 0; end === null && poll < resultWait.polls; poll += 1) {
    await clock.sleep(resultWait.everyMs);
    end = host.buildEnd?.(service, order.id);
  }
  if (end?.cause === 'timeout') return timedOut(order.recipe.timeoutMs);
  if (end?.cause === 'disk') return diskFull(nodeId, {});
  if (end?.cause === 'host-memory') {
    return new ClusterError('release-invalid', 'the build ran out of memory', {
      seen: `${nodeId} had none left before the build reached its limit`,
      next: `add or free memory on ${nodeId}; or build elsewhere and deploy without \`build\``,
    });
  }
  if (end?.cause === 'memory') {
    const isCut = (order.recipe.memoryBytes ?? 0) > end.limitBytes;
    return new ClusterError('release-invalid', 'the build ran out of memory', {
      wanted: `at most ${Math.round(end.limitBytes / 2 ** 20)} MiB${isCut ? ', and the rest of `buildMemory` as swap' : ''}`,
      next: `raise \`buildMemory\`, and add swap or memory if ${nodeId} has too little; or build elsewhere and deploy without \`build\``,
    });
  }
  const seen = end?.cause === 'other' ? end.why : 'the host has recorded no cause';
  const next = 'deploy again; no service was changed';
  return new ClusterError('unavailable', `the build ended on ${nodeId} without a result`, { seen, next });
}
