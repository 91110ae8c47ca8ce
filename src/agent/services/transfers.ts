/**
 * Moves the releases of services between nodes. The daemon receives a release in the service's inbox, and the host
 * imports it from there. It travels as a list with the missing contents, or by rsync if one side is too old for that.
 * Hashing yields to the event loop, so heartbeats continue.
 */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { orElse, readLinkHash } from '../../base/files.ts';
import { errorLine } from '../../base/process-output.ts';
import { createKeyedQueue } from '../../base/queue.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { hasMarks } from '../../guard/service/damage.ts';
import { importList } from '../../guard/service/import.ts';
import { readDamage } from '../../guard/trial/release-integrity.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { InstanceSummary, ServiceSpec } from '../../ports/services.ts';
import type { OpenPipe, Progress, Transfer } from '../../ports/transfer.ts';
import { purgeStale } from '../../release/cleanup.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { listCapability, type TransferIo } from '../../release/exchange.ts';
import { removeManifest } from '../../release/hash.ts';
import { readImageSettings } from '../../release/image-settings.ts';
import { brokenTransfer, incomingFiles, incomingPath } from '../../release/incoming.ts';
import { withPartialLock } from '../../release/install.ts';
import {
  fetchIntoInbox,
  isResumable,
  type ListJob,
  type RunListJob,
  receiveIntoInbox,
  serveList,
} from '../../release/list-transfer.ts';
import type { ReceiveOptions } from '../../release/receive.ts';
import { readServiceVersion, readSpec, readStoredSpec } from '../../release/service-tree.ts';
import { stageRelease } from '../../release/stage.ts';
import { releasePath } from '../../release/store.ts';
import { compareRelease } from '../../release/stored-list.ts';
import {
  finishPush,
  finishWaitMs,
  refusedExit,
  type ServedRelease,
  type ServeOptions,
  serveLimitMs,
  serveRelease,
  withTimeLimit,
} from '../../release/transfer.ts';
import { discard, emptyTrash } from '../../release/trash.ts';
import { removeTree } from '../../release/tree.ts';
import { retryIfDamaged } from '../../release/upload.ts';
import { verifyRelease } from '../../release/verify.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { InstanceCommands, ServiceRelease } from '../../services/messages.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import { createHostAssets } from './assets.ts';
import { type Derivation, derivedLink } from './build-derive.ts';
import type { Handlers } from './commands.ts';
import { createComparer } from './compare-releases.ts';

type StageRequest = InstanceCommands['stage']['request'];
type WakeRequest = InstanceCommands['wake']['request'];

export interface ServiceTransfersDeps {
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'inboxOf' | 'request' | 'adoption'>;
  nodeId: string;
  /** The directory that contains all inboxes. */
  inboxes: string;
  transfer: Transfer;
  /** Returns null if this host's package is too old for lists. */
  listJobs(): RunListJob | null;
  /** Starts the sandboxes that the next jobs get. Default: a job needs none. */
  startSandboxes?: ((kind: ListJob['does'], count: number) => void) | undefined;
  /** On a voter: an upload or a build has begun to deliver a release. */
  onUpload?: ((service: string) => void) | undefined;
  /** On a voter: the release that the cluster runs ('' if none), and the nodes that run a known release. */
  locate?:
    | ((service: string) => Promise<{ current: string; holdersOf(release: string): Promise<StageRequest['from'][]> }>)
    | undefined;
  clock: Clock;
  logger: Logger;
  reserveBytes: number | undefined;
  pushBytesMax: number | undefined;
  transfersWith(service: string, from: StageRequest['from']): OpenPipe;
  /** Throws ClusterError 'refused' if this host cannot run services. */
  requireSupport(): void;
}

type ServeRequest = Pick<ServeOptions, 'direction' | 'hash' | 'capabilities' | 'input' | 'output' | 'signal'> &
  Pick<ReceiveOptions, 'isOnlyAttempt' | 'isSpooled'>;

export interface ServiceTransfers extends Handlers<'inspect' | 'stage'> {
  /** Starts the programs that a push needs, while a build packs. Never throws. */
  expectPush(service: string): void;
  /** See the command `wake`. It does nothing for a service that this host does not have. Never throws. */
  wake(service: string, sandboxes: WakeRequest): void;
  /** Never rejects. */
  serve(service: string, request: ServeRequest): Promise<ServedRelease>;
  /** Receives a source, and returns the release that `finishPush` can import. Throws ClusterError, or errno errors. */
  derive(service: string, derivation: Derivation, io: TransferIo): Promise<string>;
  /** How far the service's running `stage` has come. Returns null if there is none, or if it has no figures. */
  progress(service: string): Progress | null;
  /** Throws as `finishPush`. */
  finishPush(service: string, hash: string, capabilities: string): Promise<void>;
  /** Protects the service's files for a build, until `forMs` has passed or the returned function is called. */
  reserve(service: string, forMs: number): () => void;
  /**
   * Leaves out absent instances that are reserved, or have a pushed release that waits for its deployment. The leader
   * would take them for the remains of a removed service.
   */
  withoutUploads(instances: Record<string, InstanceSummary>): Record<string, InstanceSummary>;
  /** A restore may bring the service to this host, so its base directory stays like that of an upload. */
  awaitRestore(service: string): void;
  /**
   * Removes the remains of interrupted transfers, and pushed releases of services that were never created. It leaves a
   * service alone for an hour after a transfer. Never rejects.
   */
  cleanUp(exists: (service: string) => Promise<boolean>): Promise<void>;
}

const keepMs = 3_600_000;
/** The time for the leader to fetch the release that an upload is compared with. */
const catchUpMs = 300_000;
/** A release that was imported this recently is not verified again: its deployment follows its upload. */
const freshMs = 300_000;

/** Root's queue stays longer than this after it was woken. */
const awakeMs = 1_000;

/** Clients of every release repeat an upload once after this code. */
const askForRepeat = (): Promise<never> =>
  Promise.reject(
    new ClusterError('verify-failed', 'the node had to free up disk space first', { next: 'deploy again' }),
  );

export function createServiceTransfers(deps: ServiceTransfersDeps): ServiceTransfers {
  const { nodeId, host, transfer, clock, logger, reserveBytes, pushBytesMax } = deps;
  const startedMs = clock.nowMs();
  const usedMs = new Map<string, number>();
  /**
   * The services whose release waits here for its deployment. A fetch of a pushed release shows that this has begun. The
   * leader fetches a built one before that, so only its `stage` does.
   */
  const uploads = new Map<string, 'pushed' | 'built'>();
  // One import must not delete the inbox copy of another.
  const { run: inTurn } = createKeyedQueue();
  const reservations = new Set<{ service: string; untilMs: number }>();
  const isReserved = (service: string): boolean =>
    [...reservations].some((one) => one.service === service && clock.nowMs() < one.untilMs);
  const isIdle = (service: string): boolean =>
    !isReserved(service) && clock.nowMs() - (usedMs.get(service) ?? startedMs) > keepMs;
  /** On an installed host, root imports from the inbox. Without a sandbox, the inbox is the base directory itself. */
  const hasSeparateInbox = (service: string): boolean => join(deps.inboxes, service) !== host.baseOf(service);
  const openInbox = (service: string): { base: string; store: string } => {
    deps.requireSupport();
    usedMs.set(service, clock.nowMs());
    return { base: host.inboxOf(service), store: host.baseOf(service) };
  };

  const assets = createHostAssets(deps);
  const compare = createComparer();
  const progress = new Map<string, Progress>();
  /** By service: the last upload that no `stage` has used. */
  const imported = new Map<string, { hash: string; atMs: number }>();
  // A lower limit applies to uploads only.
  const fetchBytesMax = Math.max(pushBytesMax ?? 0, defaultPushBytesMax);

  /** The services in which a transfer has found a damaged file since the last import. Only root can mark a release. */
  const suspects = new Set<string>();
  const noteDamage = (service: string, thrown: unknown): never => {
    if (asClusterError(thrown).code === 'verify-failed') suspects.add(service);
    throw thrown;
  };
  const isSuspect = (service: string): boolean => suspects.has(service) || hasMarks(host.baseOf(service));
  const trustsLstat = (service: string): boolean =>
    hasSeparateInbox(service) && host.adoption?.(service)?.asRoot !== true && !isSuspect(service);

  const isFresh = (service: string, hash: string): boolean => {
    const last = imported.get(service);
    if (last?.hash !== hash || clock.nowMs() - last.atMs >= freshMs) return false;
    return !isSuspect(service) && existsSync(releasePath(host.baseOf(service), hash));
  };

  const wokenMs = new Map<string, number>();
  /** Root's helper starts while the transfer runs, and stays for the import. Importing the empty release does no more. */
  const wakeHelper = (service: string): void => {
    const isAwake = clock.nowMs() - (wokenMs.get(service) ?? Number.NEGATIVE_INFINITY) < awakeMs;
    if (isAwake || !hasSeparateInbox(service)) return;
    wokenMs.set(service, clock.nowMs());
    host.request(service, { verb: 'import', release: emptyRelease }).catch(() => {});
  };

  const startPrograms = (service: string, { receivers, senders }: WakeRequest): void => {
    if (deps.startSandboxes === undefined || deps.listJobs() === null) return;
    // The sandbox mounts only directories that exist at its start.
    if (orElse(() => openInbox(service), null) === null) return;
    deps.startSandboxes('receive', receivers);
    wakeHelper(service);
    deps.startSandboxes('send', senders);
  };

  const importFromInbox = (service: string, hash: string): Promise<void> => {
    const { base } = openInbox(service);
    return withPartialLock(base, hash, AbortSignal.timeout(finishWaitMs), async () => {
      let resumes = false;
      try {
        // Without a sandbox an application can write to its release, so releases share no files.
        if (!hasSeparateInbox(service) && existsSync(incomingFiles(base, hash).list))
          await assets.withRoom(() =>
            importList({ base, inbox: base, hash, bytesMax: fetchBytesMax, reserveBytes, share: false }),
          );
        await assets.withRoom(() => host.request(service, { verb: 'import', release: hash }));
        suspects.delete(service);
      } catch (thrown) {
        resumes = isResumable(asClusterError(thrown));
        noteDamage(service, thrown);
      } finally {
        // After a failure here, `cleanUp` removes them.
        const tree = hasSeparateInbox(service)
          ? [discard(base, releasePath(base, hash)), removeManifest(base, hash)]
          : [];
        await Promise.allSettled([...tree, resumes || removeTree(incomingPath(base, hash))]);
        void emptyTrash(base);
      }
    });
  };

  /** By service: the release that an upload has repaired, until a plan reports that. */
  const repairs = new Map<string, string>();
  const receiveUpload = async <Result>(
    service: string,
    hash: string,
    install: () => Promise<Result>,
  ): Promise<Result> => {
    const base = host.baseOf(service);
    const isIntact = (): Promise<boolean> =>
      verifyRelease(base, hash).then(
        () => true,
        () => false,
      );
    const wasDamaged = (existsSync(releasePath(base, hash)) || readInstalled(base) === hash) && !(await isIntact());
    const result = await install();
    if (wasDamaged && (await isIntact())) repairs.set(service, hash);
    imported.set(service, { hash, atMs: clock.nowMs() });
    return result;
  };

  const fetch = (service: string, { release: hash, from, timeoutMs }: StageRequest, signal?: AbortSignal) =>
    retryIfDamaged(async (): Promise<number> => {
      const { base, store } = openInbox(service);
      const openPipe = deps.transfersWith(service, from);
      const run = deps.listJobs();
      if (run !== null) wakeHelper(service);
      const options = {
        inbox: base,
        store,
        hash,
        bytesMax: fetchBytesMax,
        reserveBytes,
        isOnlyAttempt: isSuspect(service),
      };
      const onProgress = (now: Progress): void => void progress.set(service, now);
      const bytes = await withTimeLimit(signal, timeoutMs, async (limit) => {
        const byList = run && (await fetchIntoInbox(run, options, { openPipe, signal: limit, onProgress }));
        if (byList !== null) return byList;
        return (await stageRelease({ base, store, transfer, openPipe, timeoutMs, signal: limit, hash, reserveBytes }))
          .bytesTransferred;
      });
      await importFromInbox(service, hash);
      return bytes;
    }).finally(() => progress.delete(service));

  const stage = (service: string, request: StageRequest, signal?: AbortSignal): Promise<number> =>
    inTurn(`${service}/${request.release}`, async () => {
      const { release: hash, from, builtAt, asUpload } = request;
      const store = host.baseOf(service);
      // Only an import clears the guard's mark on a damaged release.
      const isMarked = readDamage(store).some((one) => one.release === hash);
      // Deploying a release again repairs it, if there is another node to fetch it from.
      const mayRepair = builtAt !== undefined && from.nodeId !== nodeId;
      const verify = async (): Promise<void> => {
        if (!isFresh(service, hash))
          await (trustsLstat(service) && !mayRepair ? compareRelease : verifyRelease)(store, hash);
        else if (!asUpload) imported.delete(service);
      };
      if (asUpload) {
        uploads.set(service, 'pushed');
        usedMs.set(service, clock.nowMs());
      } else if (uploads.get(service) === 'built') uploads.delete(service);
      if (from.nodeId === nodeId) return verify().then(() => 0);
      const isIntact =
        !isMarked &&
        (await verify().then(
          () => true,
          () => false,
        ));
      if (!isIntact) {
        const install = (): Promise<number> => assets.withRoom(() => fetch(service, request, signal));
        return asUpload ? receiveUpload(service, hash, install) : install();
      }
      const { builtAt: own } = readServiceVersion(releasePath(store, hash));
      if (builtAt === undefined || builtAt === own || deps.listJobs() === null) return 0;
      // Another leader has assigned its times. The copy works with them too.
      return fetch(service, request, signal).catch(() => 0);
    });

  /**
   * Returns the release that the cluster runs. A leader that lacks it fetches it first, so that unchanged files keep
   * their times and need no upload. That is best effort.
   */
  const catchUp = async (service: string, hash: string, signal: AbortSignal): Promise<string> => {
    const located = await deps.locate?.(service).catch(() => undefined);
    if (located === undefined) return '';
    for (const release of [hash, located.current]) {
      if (release === '' || existsSync(releasePath(host.baseOf(service), release))) break;
      const [from] = await located.holdersOf(release).catch(() => []);
      if (from === undefined) continue;
      await stage(service, { release, from, timeoutMs: catchUpMs }, signal).catch((thrown: unknown) => {
        const error = asClusterError(thrown).message;
        logger.warn({ service, release, error }, 'cannot fetch the running release; the upload sends all files');
      });
      break;
    }
    return located.current;
  };

  const serveAsList = (
    service: string,
    { direction, hash, input, output, signal, isOnlyAttempt, isSpooled }: ServeRequest,
    derivation?: Derivation,
  ) =>
    withTimeLimit(signal, serveLimitMs, async (limit) => {
      const run = deps.listJobs();
      if (run === null) throw new ClusterError('usage', 'the package of this host transfers releases only with rsync');
      const io = { input, output, signal: limit };
      if (direction === 'pull')
        return run({ does: 'send', store: host.baseOf(service), hash }, io).catch((thrown) =>
          noteDamage(service, thrown),
        );
      const { base: inbox, store } = openInbox(service);
      // An upload that is refused must not create the service here.
      if (existsSync(store)) wakeHelper(service);
      deps.onUpload?.(service);
      const upload = {
        current: await catchUp(service, hash, limit),
        nowS: Math.floor(Date.parse(clock.wallIso()) / 1_000),
      };
      const bytesMax = pushBytesMax ?? defaultPushBytesMax;
      const checks = { isOnlyAttempt: isOnlyAttempt || isSuspect(service), trustsLstat: trustsLstat(service) };
      const options = {
        inbox,
        store,
        hash,
        bytesMax,
        reserveBytes,
        upload,
        isSpooled,
        ...checks,
        ...(derivation && { derive: derivation }),
      };
      await assets.withRoom(() => receiveIntoInbox(run, options, io), askForRepeat);
    });

  const derive: ServiceTransfers['derive'] = async (service, derivation, io) => {
    if (isSuspect(service)) throw new ClusterError('verify-failed', 'an earlier release may be damaged');
    const { base: inbox } = openInbox(service);
    const { source } = derivation.order;
    const received = incomingPath(inbox, source);
    uploads.set(service, 'built');
    try {
      await serveAsList(service, { ...io, direction: 'push', hash: source, capabilities: listCapability }, derivation);
      const hash = readLinkHash(derivedLink(inbox, source));
      if (hash === null) throw brokenTransfer('the receiver has named no release');
      await withPartialLock(inbox, hash, io.signal, () => rename(received, incomingPath(inbox, hash)));
      return hash;
    } catch (thrown) {
      await removeTree(received);
      throw thrown;
    }
  };

  const cleanUpOne = async (service: string, exists: (service: string) => Promise<boolean>): Promise<void> => {
    const inbox = join(deps.inboxes, service);
    const installed = readInstalled(host.baseOf(service));
    const isOrphan = (installed ?? emptyRelease) === emptyRelease && isIdle(service) && !(await exists(service));
    if (!isIdle(service)) return;
    usedMs.delete(service);
    wokenMs.delete(service);
    uploads.delete(service);
    imported.delete(service);
    repairs.delete(service);
    if (hasSeparateInbox(service) || (isOrphan && installed === null)) await removeTree(inbox);
    else await purgeStale(inbox, { reserveBytes });
    // Only `services remove` deletes data, which an earlier service of this name may have left.
    if (isOrphan && installed !== null) await host.request(service, { verb: 'remove', keepData: true });
  };

  return {
    async inspect(service, { release, compareWith, rehash, withRepair }) {
      const base = host.baseOf(service);
      const path = releasePath(base, release);
      if (rehash) await verifyRelease(base, release).catch((thrown) => noteDamage(service, thrown));
      // The leader must not reuse a damaged build: on a single host, only another build repairs it.
      else if (!isFresh(service, release)) await (isSuspect(service) ? verifyRelease : compareRelease)(base, release);
      const spec = readSpec(path);
      if (spec === null)
        throw new ClusterError('not-found', `${service} has no such release`, {
          next: `claudecluster services show ${service}`,
        });
      const found = { ...describeRelease(path, spec), ...(await compare(base, release, spec, compareWith)) };
      if (!withRepair || repairs.get(service) !== release) return found;
      repairs.delete(service);
      return { ...found, repaired: true };
    },
    async stage(service, request, signal) {
      const bytesTransferred = await stage(service, request, signal);
      if (!request.asUpload) await assets.publish(service, request.release);
      return { bytesTransferred };
    },
    progress: (service) => progress.get(service) ?? null,
    expectPush: (service) => startPrograms(service, { receivers: 1, senders: 0 }),
    wake(service, sandboxes) {
      if (existsSync(host.baseOf(service))) startPrograms(service, sandboxes);
    },
    async serve(service, request) {
      request.input.on('error', () => {});
      request.output.on('error', () => {});
      if (request.direction === 'push') uploads.set(service, isReserved(service) ? 'built' : 'pushed');
      else if (uploads.get(service) === 'pushed') uploads.delete(service);
      if (request.capabilities === listCapability) return serveList(request, () => serveAsList(service, request));
      try {
        const where = request.direction === 'pull' ? { base: host.baseOf(service) } : openInbox(service);
        return await serveRelease({ ...request, ...where, transfer, reserveBytes, pushBytesMax });
      } catch (thrown) {
        request.output.end();
        return { exitCode: refusedExit, stderr: errorLine(asClusterError(thrown, 'disk')) };
      }
    },
    derive: (service, derivation, io) =>
      inTurn(`${service}/${derivation.order.source}`, () => derive(service, derivation, io)),
    finishPush: (service, hash, capabilities) =>
      inTurn(`${service}/${hash}`, () =>
        receiveUpload(service, hash, async () => {
          if (capabilities !== listCapability) await finishPush(openInbox(service).base, hash, pushBytesMax);
          await importFromInbox(service, hash);
        }),
      ),
    reserve(service, forMs) {
      const reservation = { service, untilMs: clock.nowMs() + forMs };
      reservations.add(reservation);
      usedMs.set(service, clock.nowMs());
      return () => {
        if (reservations.delete(reservation) && clock.nowMs() < reservation.untilMs) usedMs.set(service, clock.nowMs());
      };
    },
    awaitRestore(service) {
      usedMs.set(service, clock.nowMs());
      uploads.set(service, 'built');
    },
    withoutUploads(instances) {
      for (const service of uploads.keys())
        if ((instances[service]?.state ?? 'absent') !== 'absent') uploads.delete(service);
      // After a first deployment that failed, the leader must see the site and the process beside to end them.
      const shown = Object.entries(instances).filter(
        ([name, { state, site, beside }]) =>
          state !== 'absent' || site || beside || !(uploads.has(name) || isReserved(name)),
      );
      return Object.fromEntries(shown);
    },
    async cleanUp(exists) {
      const warn = (thrown: unknown): void =>
        logger.warn({ error: asClusterError(thrown).message }, 'cannot clean up the releases of a service');
      try {
        const inboxes = (await readdir(deps.inboxes).catch(() => [])).filter(isServiceName);
        for (const service of new Set([...inboxes, ...host.names()])) await cleanUpOne(service, exists).catch(warn);
        for (const service of host.names()) await assets.expire(service).catch(warn);
        await emptyTrash(join(deps.inboxes, 'any'));
      } catch (thrown) {
        warn(thrown);
      }
    },
  };
}

/** The leader compares the spec with the manifest, so it gets the settings of an image apart from it. */
function describeRelease(dir: string, spec: ServiceSpec): Pick<ServiceRelease, 'version' | 'spec' | 'image'> {
  const version = readServiceVersion(dir);
  if (spec.image === undefined) return { version, spec };
  const { arch, id, origin, user, workdir, exposed, entrypoint, command } = readImageSettings(dir);
  const start = JSON.stringify([entrypoint, command, workdir, exposed]);
  const startDigest = createHash('sha256').update(start).digest('hex').slice(0, 16);
  const image = { arch, id, ...(origin && { origin }), user, workdir, exposed, startDigest };
  return { version, spec: readStoredSpec(dir) ?? spec, image };
}
