/** Finds the running databases whose server or loaded modules are no longer those on the disk. */
import { isServiceName } from '../../base/service-names.ts';
import { type DatabaseKind, engines } from '../../services/databases.ts';
import { findReplacedCode } from '../replaced-code.ts';

export interface Outdated {
  service: string;
  kind: DatabaseKind;
  unit: string;
  /** The program that its next start runs. */
  server: string;
  /** The paths that a package has replaced or removed. */
  files: Set<string>;
}

/** Any user can give a unit of their own such a name, but it has more than slices above it. */
const databaseGroups = /^\d+:[^:\n]*:(?:\/[^/\n]+\.slice)+\/claudecluster-(?:postgres|redis)@[^/\n]+$/m;

/** Returns the server that a file belongs to. packaging/files/debian/triggers names the same paths. */
const serverOf: Record<DatabaseKind, (path: string) => string | undefined> = {
  postgres(path) {
    const home = /^(\/usr\/lib\/postgresql\/\d+)\/(?:bin\/postgres|lib\/[\w./+-]{1,80})$/.exec(path)?.[1];
    return home && `${home}/bin/postgres`;
  },
  // Debian's redis-server is a link to redis-check-rdb.
  redis: (path) => (/^\/usr\/bin\/redis-(?:server|check-rdb)$/.test(path) ? '/usr/bin/redis-server' : undefined),
};

/** They are sorted by unit. Never throws. @param root the root directory */
export function findOutdated(root: string): Outdated[] {
  const found = new Map<string, Outdated>();
  for (const { unit, path } of findReplacedCode(root, databaseGroups)) {
    const [, template, service = ''] = /^claudecluster-(\w+)@(.+)\.service$/.exec(unit) ?? [];
    const kind = engines.find((engine) => engine.kind === template)?.kind;
    const server = kind && serverOf[kind](path);
    if (kind === undefined || server === undefined || !isServiceName(service)) continue;
    found.getOrInsert(unit, { service, kind, unit, server, files: new Set() }).files.add(path);
  }
  return [...found.values()].sort((one, two) => one.unit.localeCompare(two.unit, 'en'));
}
