/**
 * Keeps the `assets` of one service on this host (design/traffic.md). Only the service's queue writes them, so they need
 * no lock, and each run completes an interrupted one. Builtins only.
 * - trees.ts: the files of one release
 * - retention.ts: which releases stay
 * - services/assets.ts: the layout and the index
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { namesIn, writeJsonAtomic } from '../../base/files.ts';
import { committedHere } from '../../release/committed.ts';
import { releasePath } from '../../release/store.ts';
import { deleteTrees, discard } from '../../release/trash.ts';
import { inSlices } from '../../release/tree-hash.js';
import { assetsBeside, assetsIndex, assetsOf, type KeptAssets, readKeptAssets } from '../../services/assets.ts';
import type { HostRequest } from '../../services/service-host.ts';
import { specOf } from '../service/files.ts';
import type { ServiceGuardDeps } from '../service/ports.ts';
import { applyRequest, asRequestError } from '../service/requests/requests.ts';
import { readBeside } from '../service/slots/slots.ts';
import { tryRouting } from '../service/slots/traffic.ts';
import { readInstalled } from '../trial/trial-view.ts';
import { selectKept, updateAges } from './retention.ts';
import { isUpToDate, measureTree, publishTree, readPublished } from './trees.ts';

type Order = Omit<HostRequest & { verb: 'assets' }, 'verb'>;

const dirOf = ({ base, service }: ServiceGuardDeps): string => assetsOf(assetsBeside(base), service);

/** These change the releases in use, or repair one. An import publishes nothing, because nobody has confirmed it yet. */
const followed: HostRequest['verb'][] = ['import', 'start-beside', 'activate', 'commit', 'rollback'];

/** `applyRequest`, after which the assets follow. Their failure only refuses to stage a release that is new here (P3). */
export async function applyWithAssets(
  deps: ServiceGuardDeps,
  request: HostRequest,
  log: (line: string) => void,
): Promise<void> {
  await applyRequest(deps, request);
  if (request.verb !== 'assets' && !followed.includes(request.verb)) return;
  const order: Order = request.verb === 'assets' ? request : {};
  try {
    await keepAssets(deps, order);
  } catch (thrown) {
    const message = `cannot keep the assets of ${deps.service}`;
    if (order.release !== undefined && !committedHere(deps.base).includes(order.release))
      throw asRequestError(thrown, message);
    log(`${message} (${String(thrown)}); retrying within an hour`);
  }
}

/** The installed release, the one beside it, and the rollback target. */
function releasesInUse(deps: ServiceGuardDeps): string[] {
  const all = [readBeside(deps)?.release, readInstalled(deps.base), ...committedHere(deps.base).slice(0, 2)];
  return [...new Set(all)].filter(isBuildHash);
}

async function keepAssets(deps: ServiceGuardDeps, { release: staged, lackBytes }: Order): Promise<void> {
  const { base, service, clock, disk } = deps;
  const [root, dir] = [assetsBeside(base), dirOf(deps)];
  const inUse = releasesInUse(deps);
  const before = readKeptAssets(root, service);
  // A short disk must first get its space back.
  const wanted = lackBytes ? [] : [staged ?? [], inUse, before.map(({ release }) => release)].flat();
  for (const release of new Set(wanted)) {
    const [tree, from, spec] = [join(dir, release), releasePath(base, release), specOf(base, release)];
    if (spec?.assets && (release === staged || !isUpToDate(tree, from)))
      await publishTree(tree, { base, release }, spec, disk);
  }
  if (!existsSync(dir)) return;
  const aged = updateAges(listTrees(dir, before, staged), inUse, Date.parse(clock.wallIso()));
  const kept = selectKept(await withSizes(dir, aged), lackBytes);
  // The trees go first, because a full disk has no room for the index. The server skips a missing tree.
  const names = new Set(['index.json', ...kept.map(({ release }) => release)]);
  const gone = kept.length === 0 ? [dir] : namesIn(dir).flatMap((name) => (names.has(name) ? [] : join(dir, name)));
  if (lackBytes) await deleteTrees(gone);
  else for (const path of gone) await discard(base, path);
  if (kept.length > 0 && JSON.stringify(kept) !== JSON.stringify(before))
    writeJsonAtomic(assetsIndex(root, service), kept, disk);
  // Any route makes the proxy derive its maps again.
  if (staged !== undefined || prefixesOf(kept) !== prefixesOf(before)) await tryRouting(deps);
}

const prefixesOf = (index: KeptAssets[]): string =>
  [...new Set(index.flatMap(({ prefixes }) => prefixes))].sort().join();

/** The complete trees decide what exists, and the index adds their order and ages. So a lost index loses no file. */
function listTrees(dir: string, index: KeptAssets[], staged: string | undefined): KeptAssets[] {
  const trees = namesIn(dir)
    .filter(isBuildHash)
    .flatMap((release) => {
      const published = readPublished(join(dir, release));
      return published === null ? [] : { release, ...published, at: index.findIndex((one) => one.release === release) };
    });
  const latest = staged ?? index.find(({ isLatest }) => isLatest)?.release;
  trees.sort((a, b) => Number(b.release === latest) - Number(a.release === latest) || a.at - b.at || b.atMs - a.atMs);
  return trees.map(({ release, prefixes, at }) => {
    const unused = index[at]?.unused;
    return { release, prefixes, ...(release === latest && { isLatest: true }), ...(unused && { unused }) };
  });
}

/** A tree is measured again only if the next newer one has changed, so 200 releases cost no more than two. */
async function withSizes(dir: string, index: KeptAssets[]): Promise<KeptAssets[]> {
  const sized = [...index];
  for (const [at, entry] of index.entries()) {
    const beyond = index[at - 1]?.release ?? '';
    if (entry.unused === undefined || entry.unused.beyond === beyond) continue;
    const bytes = await inSlices(measureTree(join(dir, entry.release), beyond ? join(dir, beyond) : undefined));
    sized[at] = { ...entry, unused: { ...entry.unused, bytes, beyond } };
  }
  return sized;
}
