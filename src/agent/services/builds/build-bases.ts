/**
 * Remembers the last build of each service as the basis from which build-derive.ts makes later releases, and checks the
 * causes for a new `install` that are not in the source. After a restart of the daemon, the next build has a sandbox.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { Readable, Writable } from 'node:stream';
import { asClusterError } from '../../../errors.ts';
import type { BuildBasis, BuildOrder, BuildResult } from '../../../ports/builds.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import { releasePath } from '../../../release/store.ts';
import type { BuildIo } from '../../../services/build-protocol.ts';
import { readSystem, systemDigest } from '../../../services/build-system.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { ServiceTransfers } from '../releases/transfers.ts';

export interface BasesDeps {
  host: Pick<ServiceHost, 'baseOf' | 'request' | 'buildSettings'>;
  releases: Pick<ServiceTransfers, 'derive' | 'finishPush'>;
  clock: Clock;
  logger: Logger;
}

export interface OrderedBuild {
  service: string;
  order: BuildOrder;
  /** The revision of the secrets. */
  secrets: string;
}

interface KeptBasis extends BuildBasis {
  /** The digest of the order and of the host's settings. */
  key: string;
  untilMs: number;
  notes: string[];
  /** The built release and those derived from it, the newest first. Any of them will do, and pruning may take some. */
  releases: string[];
}

export interface BuildBases {
  /** Call it before a sandbox starts, which may change the cache. The result records a build that has succeeded. */
  replace(build: OrderedBuild): (result: BuildResult, basis: BuildBasis) => void;
  /**
   * Returns the imported release. Otherwise the build needs its sandbox, and the result says whether the client's upload
   * is still unread. Never rejects.
   */
  derive(build: OrderedBuild, io: BuildIo): Promise<BuildResult | 'unread' | 'read'>;
}

const releasesKept = 8;

export function createBuildBases(deps: BasesDeps): BuildBases {
  const { host, clock, logger } = deps;
  const bases = new Map<string, KeptBasis>();

  const keyOf = ({ service, order: { spec, recipe, hosts }, secrets }: OrderedBuild): string => {
    const causes = [{ ...spec, version: '' }, recipe, hosts, secrets, host.buildSettings?.(service)];
    return createHash('sha256').update(JSON.stringify(causes)).digest('hex');
  };
  const storedRelease = (service: string, { releases }: KeptBasis): string | undefined =>
    releases.find((hash) => existsSync(releasePath(host.baseOf(service), hash)));
  const fits = (basis: KeptBasis, build: OrderedBuild): boolean =>
    !build.order.rebuild &&
    build.order.recipe.script === undefined &&
    clock.nowMs() < basis.untilMs &&
    basis.key === keyOf(build) &&
    basis.system === systemDigest(readSystem(basis.programs));

  return {
    replace(build) {
      for (const [service, basis] of bases) if (storedRelease(service, basis) === undefined) bases.delete(service);
      bases.delete(build.service);
      const key = keyOf(build);
      const startedMs = clock.nowMs();
      return ({ release, notes }, basis) => {
        const untilMs = startedMs + (basis.lastsMs ?? Number.POSITIVE_INFINITY);
        bases.set(build.service, { ...basis, key, untilMs, notes, releases: [release] });
      };
    },
    async derive(build, io) {
      const { service, order } = build;
      const basis = bases.get(service);
      const from = basis && fits(basis, build) ? storedRelease(service, basis) : undefined;
      if (basis === undefined || from === undefined) return 'unread';
      try {
        const release = await deriveAndImport(deps, service, { order, rules: basis.rules, from }, io);
        basis.releases = [release, ...basis.releases].slice(0, releasesKept);
        const lines = [...basis.lines, 'no command has to run, so the build needs no sandbox'];
        await io.log(Buffer.from(lines.map((line) => `claudecluster: ${line}\n`).join('')));
        return { release, notes: basis.notes };
      } catch (thrown) {
        logger.info({ service, id: order.id, why: asClusterError(thrown).message }, 'a build needs its sandbox');
        return 'read';
      }
    },
  };
}

async function deriveAndImport(
  { host, releases }: BasesDeps,
  service: string,
  derivation: Parameters<ServiceTransfers['derive']>[1],
  io: BuildIo,
): Promise<string> {
  const input = Readable.from(io.input, { objectMode: false }).on('error', () => {});
  const output = new Writable({ write: (chunk: Buffer, _encoding, done) => void io.output(chunk).then(() => done()) });
  // Operators delete the cache to get rid of its result. Root answers while the receiver works.
  const cached = host.request(service, { verb: 'reuse-install' });
  cached.catch(() => {});
  const release = await releases
    .derive(service, derivation, { input, output, signal: io.signal })
    .finally(() => input.destroy());
  await cached;
  await releases.finishPush(service, release);
  return release;
}
