/** Chooses among the kept releases of a service (services/assets.ts). After a 404, the proxy asks the application. */
import { realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isServiceName } from '../../base/service-names.ts';
import { assetsHeader, assetsIndex, assetsOf, readKeptAssets } from '../../services/assets.ts';
import { findFile } from './find.ts';
import { mayBeHashed, outlivesRelease } from './names.ts';
import type { Resolver } from './respond.ts';
import { type Rules, readRules } from './rules.ts';

interface KeptRelease {
  release: string;
  dir: string;
  /** Each ends in a slash. */
  prefixes: string[];
  /** They are read when a request needs them. */
  rules?: Rules | null;
}

/** Every request searches this many of the latest releases, whose files a repair may restore. */
const latestReleases = 8;
const missesMax = 2_000;
const missLengthMax = 500;

export function createAssetsResolver(root: string): Resolver {
  const indexes = new Map<string, { identity: string; releases: KeptRelease[] }>();
  /** The paths that a service's older releases lack. */
  const misses = new Set<string>();
  /** Another host may switch as soon as this one has staged, so every request checks the index. */
  const releasesOf = (service: string): KeptRelease[] => {
    const stats = statSync(assetsIndex(root, service), { throwIfNoEntry: false });
    const identity = `${stats?.ino} ${stats?.size} ${stats?.ctimeMs}`;
    const known = indexes.get(service);
    if (known?.identity === identity) return known.releases;
    indexes.delete(service);
    const kept = readKeptAssets(root, service);
    if (kept.length === 0) return [];
    const top = assetsOf(realpathSync(root), service);
    const releases = kept.map(({ release, prefixes }) => ({
      release,
      dir: join(top, release),
      prefixes: prefixes.map((prefix) => `${prefix}/`),
    }));
    misses.clear();
    indexes.set(service, { identity, releases });
    return releases;
  };

  return (path, { headers }) => {
    const [service = '', release] = String(headers[assetsHeader] ?? '').split('/');
    if (!isServiceName(service)) return { status: 404 };
    const mapping = releasesOf(service).filter(({ prefixes }) => prefixes.some((prefix) => path.startsWith(prefix)));
    const named = mapping.find((one) => one.release === release);
    // The application serves this prefix itself, and another release's logo.png must not hide its own.
    if (named === undefined && !mayBeHashed(path)) return { status: 404 };
    const ruling = named ?? mapping[0];
    if (ruling === undefined) return { status: 404 };
    ruling.rules ??= readRules(ruling.dir);
    // The site's own server applies a forced rule.
    if (ruling.rules?.redirectFor(path, true)) return { status: 404 };
    const custom = ruling.rules?.headersFor(path);
    const own = named && findFile([named.dir], path);
    if (own) return { status: 200, file: own, custom };
    if (!outlivesRelease(path)) return { status: 404 };
    const dirs = mapping.map(({ dir }) => dir);
    const file = findFile(misses.has(service + path) ? dirs.slice(0, latestReleases) : dirs, path);
    if (misses.size >= missesMax) misses.clear();
    if (file === null && path.length <= missLengthMax) misses.add(service + path);
    return { status: file === null ? 404 : 200, file, custom };
  };
}
