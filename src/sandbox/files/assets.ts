/** Chooses among the kept releases of a service (services/assets.ts). After a 404, the proxy asks the application. */
import { realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isServiceName } from '../../base/service-names.ts';
import { assetsHeader, assetsIndex, assetsOf, readKeptAssets } from '../../services/assets.ts';
import { findFile } from './find.ts';
import { mayBeHashed } from './names.ts';
import type { Resolver } from './respond.ts';

interface KeptRelease {
  release: string;
  dir: string;
  /** Each ends in a slash. */
  prefixes: string[];
}

export function createAssetsResolver(root: string): Resolver {
  const indexes = new Map<string, { identity: string; releases: KeptRelease[] }>();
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
    const file =
      (named && findFile([named.dir], path)) ??
      findFile(
        mapping.map(({ dir }) => dir),
        path,
      );
    return { status: file === null ? 404 : 200, file };
  };
}
