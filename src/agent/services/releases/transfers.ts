/**
 * Moves the releases of services between nodes. The daemon receives a release in the service's inbox, and the host
 * imports it from there. It travels as a list with the missing contents.
 * Hashing yields to the event loop, so heartbeats continue.
 * This file serves the requests of clients and other nodes, with:
 * - transfer-staging.ts: fetches a release, and imports one from the inbox
 * - transfer-trust.ts: how a stored release is verified
 * - transfer-inboxes.ts: which inboxes are in use, and what is removed
 */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { orElse, readLinkHash } from '../../../base/files.ts';
import { isServiceName } from '../../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { InstanceSummary, ServiceSpec } from '../../../ports/services.ts';
import type { Progress } from '../../../ports/transfer.ts';
import { defaultPushBytesMax } from '../../../release/disk-space.ts';
import type { TransferIo } from '../../../release/exchange.ts';
import { readNodeMajor } from '../../../release/host-node.ts';
import { readImageSettings } from '../../../release/image-settings.ts';
import { brokenTransfer, incomingPath } from '../../../release/incoming.ts';
import { withPartialLock } from '../../../release/install.ts';
import { type ListJob, receiveIntoInbox, serveList } from '../../../release/list-transfer.ts';
import type { ReceiveOptions } from '../../../release/receive.ts';
import { readServiceVersion, readSpec, readStoredSpec } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { type ServedRelease, type ServeOptions, serveLimitMs, withTimeLimit } from '../../../release/transfer.ts';
import { emptyTrash } from '../../../release/trash.ts';
import { removeTree } from '../../../release/tree.ts';
import type { InstanceCommands, ServiceRelease } from '../../../services/messages.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import { type Derivation, derivedLink } from '../builds/build-derive.ts';
import type { Handlers } from '../commands/commands.ts';
import { createHostAssets } from './assets.ts';
import { createComparer } from './compare-releases.ts';
import { Inboxes, type InboxesDeps } from './transfer-inboxes.ts';
import { type StageRequest, Staging, type StagingDeps, type StagingParts } from './transfer-staging.ts';
import { ReleaseTrust } from './transfer-trust.ts';

type InspectRequest = InstanceCommands['inspect']['request'];
type WakeRequest = InstanceCommands['wake']['request'];

export interface ServiceTransfersDeps extends InboxesDeps, StagingDeps {
  /** Starts the sandboxes that the next jobs get. Default: a job needs none. */
  startSandboxes?: ((kind: ListJob['does'], count: number) => void) | undefined;
  /** On a voter: an upload or a build has begun to deliver a release. */
  onUpload?: ((service: string) => void) | undefined;
  /** On a voter: the release that the cluster runs ('' if none), and the nodes that run a known release. */
  locate?:
    | ((service: string) => Promise<{ current: string; holdersOf(release: string): Promise<StageRequest['from'][]> }>)
    | undefined;
  logger: Logger;
}

type ServeRequest = Pick<ServeOptions, 'direction' | 'hash' | 'input' | 'output' | 'signal'> &
  Pick<ReceiveOptions, 'isOnlyAttempt' | 'isSpooled'>;

export interface ServiceTransfers extends Handlers<'inspect' | 'stage'> {
  /** Starts a receiver before the service of an upload is known. Never throws. */
  expectUpload(): void;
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
  /** Has the host import a pushed release. Throws ClusterError. */
  finishPush(service: string, hash: string): Promise<void>;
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

interface Parts extends StagingParts {
  deps: ServiceTransfersDeps;
  staging: Staging;
  compare: ReturnType<typeof createComparer>;
}

/** The time for the leader to fetch the release that an upload is compared with. */
const catchUpMs = 300_000;

/** A client repeats an upload once after this code. */
const askForRepeat = (): Promise<never> =>
  Promise.reject(
    new ClusterError('verify-failed', 'the node had to free up disk space first', { next: 'deploy again' }),
  );

export function createServiceTransfers(deps: ServiceTransfersDeps): ServiceTransfers {
  const inboxes = new Inboxes(deps);
  const trust = new ReleaseTrust(deps, inboxes);
  const assets = createHostAssets(deps);
  const staging = new Staging(deps, { inboxes, trust, assets });
  const parts: Parts = { deps, inboxes, trust, assets, staging, compare: createComparer() };
  return {
    inspect: (service, request) => inspect(parts, service, request),
    async stage(service, request, signal) {
      const bytesTransferred = await staging.stage(service, request, signal);
      if (!request.asUpload) await assets.publish(service, request.release);
      return { bytesTransferred };
    },
    progress: (service) => staging.progressOf(service),
    expectUpload() {
      // The sandbox mounts only directories that exist at its start.
      if (existsSync(deps.inboxes)) deps.startSandboxes?.('receive', 1);
    },
    expectPush: (service) => startPrograms(parts, service, { receivers: 1, senders: 0 }),
    wake(service, sandboxes) {
      if (existsSync(deps.host.baseOf(service))) startPrograms(parts, service, sandboxes);
    },
    serve: (service, request) => serve(parts, service, request),
    derive: (service, derivation, io) =>
      staging.inTurn(service, derivation.order.source, () => derive(parts, service, derivation, io)),
    finishPush: (service, hash) =>
      staging.inTurn(service, hash, () =>
        trust.receiveUpload(service, hash, () => staging.importFromInbox(service, hash)),
      ),
    reserve: (service, forMs) => inboxes.reserve(service, forMs),
    awaitRestore(service) {
      inboxes.markUsed(service);
      inboxes.beginUpload(service, 'built');
    },
    withoutUploads: (instances) => inboxes.withoutUploads(instances),
    cleanUp: (exists) => cleanUp(parts, exists),
  };
}

function startPrograms({ deps, inboxes, staging }: Parts, service: string, { receivers, senders }: WakeRequest): void {
  if (deps.startSandboxes === undefined) return;
  // The sandbox mounts only directories that exist at its start.
  if (orElse(() => inboxes.open(service), null) === null) return;
  deps.startSandboxes('receive', receivers);
  staging.wakeHelper(service);
  deps.startSandboxes('send', senders);
}

async function serve(parts: Parts, service: string, request: ServeRequest): Promise<ServedRelease> {
  const { inboxes } = parts;
  request.input.on('error', () => {});
  request.output.on('error', () => {});
  if (request.direction === 'push') inboxes.beginUpload(service, inboxes.isReserved(service) ? 'built' : 'pushed');
  else inboxes.endUpload(service, 'pushed');
  return serveList(request, () => serveAsList(parts, service, request));
}

function serveAsList(parts: Parts, service: string, request: ServeRequest, derivation?: Derivation) {
  const { deps, inboxes, trust, staging, assets } = parts;
  const { direction, hash, input, output, signal, isOnlyAttempt, isSpooled } = request;
  return withTimeLimit(signal, serveLimitMs, async (limit) => {
    const run = deps.runListJob;
    const io = { input, output, signal: limit };
    if (direction === 'pull')
      return run({ does: 'send', store: deps.host.baseOf(service), hash }, io).catch((thrown) =>
        trust.noteDamage(service, thrown),
      );
    const { base: inbox, store } = inboxes.open(service);
    // An upload that is refused must not create the service here.
    if (existsSync(store)) staging.wakeHelper(service);
    deps.onUpload?.(service);
    const current = await catchUp(parts, service, hash, limit);
    // The trust is read only now, because that fetch may have found or repaired a damaged file.
    const options = {
      inbox,
      store,
      hash,
      bytesMax: deps.pushBytesMax ?? defaultPushBytesMax,
      reserveBytes: deps.reserveBytes,
      upload: { current, nowS: Math.floor(Date.parse(deps.clock.wallIso()) / 1_000) },
      isSpooled,
      isOnlyAttempt: isOnlyAttempt || trust.isSuspect(service),
      trustsLstat: trust.trustsLstat(service),
      ...(derivation && { derive: derivation }),
    };
    await assets.withRoom(() => receiveIntoInbox(run, options, io), askForRepeat);
  });
}

/**
 * Returns the release that the cluster runs. A leader that lacks it fetches it first, so that unchanged files keep
 * their times and need no upload. That is best effort.
 */
async function catchUp({ deps, staging }: Parts, service: string, hash: string, signal: AbortSignal): Promise<string> {
  const located = await deps.locate?.(service).catch(() => undefined);
  if (located === undefined) return '';
  for (const release of [hash, located.current]) {
    if (release === '' || existsSync(releasePath(deps.host.baseOf(service), release))) break;
    const [from] = await located.holdersOf(release).catch(() => []);
    if (from === undefined) continue;
    await staging.stage(service, { release, from, timeoutMs: catchUpMs }, signal).catch((thrown: unknown) => {
      const error = asClusterError(thrown).message;
      deps.logger.warn({ service, release, error }, 'cannot fetch the running release; the upload sends all files');
    });
    break;
  }
  return located.current;
}

async function derive(parts: Parts, service: string, derivation: Derivation, io: TransferIo): Promise<string> {
  const { inboxes, trust } = parts;
  if (trust.isSuspect(service)) throw new ClusterError('verify-failed', 'an earlier release may be damaged');
  const { base: inbox } = inboxes.open(service);
  const { source } = derivation.order;
  const received = incomingPath(inbox, source);
  inboxes.beginUpload(service, 'built');
  try {
    const push: ServeRequest = { ...io, direction: 'push', hash: source };
    await serveAsList(parts, service, push, derivation);
    const hash = readLinkHash(derivedLink(inbox, source));
    if (hash === null) throw brokenTransfer('the receiver has named no release');
    await withPartialLock(inbox, hash, io.signal, () => rename(received, incomingPath(inbox, hash)));
    return hash;
  } catch (thrown) {
    await removeTree(received);
    throw thrown;
  }
}

async function cleanUp(parts: Parts, exists: (service: string) => Promise<boolean>): Promise<void> {
  const { deps, inboxes, trust, staging, assets } = parts;
  const warn = (thrown: unknown): void =>
    deps.logger.warn({ error: asClusterError(thrown).message }, 'cannot clean up the releases of a service');
  const forget = (service: string): void => {
    staging.forget(service);
    trust.forgetUploads(service);
  };
  try {
    const withInbox = (await readdir(deps.inboxes).catch(() => [])).filter(isServiceName);
    for (const service of new Set([...withInbox, ...deps.host.names()]))
      await inboxes.cleanUp(service, exists, () => forget(service)).catch(warn);
    for (const service of deps.host.names()) await assets.expire(service).catch(warn);
    await emptyTrash(join(deps.inboxes, 'any'));
  } catch (thrown) {
    warn(thrown);
  }
}

async function inspect(
  { deps, trust, compare }: Parts,
  service: string,
  request: InspectRequest,
): Promise<ServiceRelease> {
  const { release, compareWith, rehash = false, withRepair } = request;
  const base = deps.host.baseOf(service);
  const path = releasePath(base, release);
  await trust.verifyForInspect(service, release, rehash);
  const spec = readSpec(path);
  if (spec === null)
    throw new ClusterError('not-found', `${service} has no such release`, {
      next: `claudecluster services show ${service}`,
    });
  const found = {
    ...describeRelease(path, spec),
    dataLayout: readDataLayout(path),
    ...(await compare(base, release, spec, compareWith)),
  };
  const isRepaired = withRepair && trust.takeRepair(service, release);
  return isRepaired ? { ...found, repaired: true } : found;
}

/** The leader compares the spec with the manifest, so it gets the settings of an image apart from it. */
function describeRelease(
  dir: string,
  spec: ServiceSpec,
): Pick<ServiceRelease, 'version' | 'spec' | 'image' | 'nodeMajor'> {
  const version = readServiceVersion(dir);
  if (spec.image === undefined) return { version, spec, ...(readNodeMajor(dir) === 26 && { nodeMajor: 26 }) };
  const { arch, id, origin, user, workdir, exposed, entrypoint, command } = readImageSettings(dir);
  const start = JSON.stringify([entrypoint, command, workdir, exposed]);
  const startDigest = createHash('sha256').update(start).digest('hex').slice(0, 16);
  const image = { arch, id, ...(origin && { origin }), user, workdir, exposed, startDigest };
  return { version, spec: readStoredSpec(dir) ?? spec, image };
}
