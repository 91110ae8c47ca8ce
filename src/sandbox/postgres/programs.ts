/** Finds the machine's PostgreSQL programs. Several major versions may be installed, and each reads only its own files. */
import { execFileSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { namesIn, orElse, readOrEmpty } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { debianPostgresRoot, hasDatabase, postgresRoot } from '../../services/postgres.ts';

export interface Programs {
  major: number;
  /** The directory of postgres, pg_dump, pg_restore, psql and the others. */
  bin: string;
}

/** Newest first. Other systems than Debian have them in PATH. */
export function installedPrograms(): Programs[] {
  const hasServer = (bin: string): boolean => isAbsolute(bin) && existsSync(join(bin, 'postgres'));
  const ofDebian = namesIn(debianPostgresRoot).map((name) => ({
    major: Number(name),
    bin: join(debianPostgresRoot, name, 'bin'),
  }));
  const inPath = (process.env.PATH ?? '').split(':').filter(hasServer).map(askVersion);
  return [...ofDebian, ...inPath]
    .filter(({ major, bin }) => major > 0 && hasServer(bin))
    .sort((a, b) => b.major - a.major);
}

export const installedMajors = (): number[] => [...new Set(installedPrograms().map(({ major }) => major))];

function askVersion(dir: string): Programs {
  const server = realpathSync(join(dir, 'postgres'));
  const version = orElse(() => execFileSync(server, ['--version'], { encoding: 'utf8' }), '');
  return { major: Number(/\d+/.exec(version)?.[0]), bin: dirname(server) };
}

/** Those of the database in this state directory, or the newest if it has none. Throws ClusterError 'operator-needed'. */
export function programsFor(state: string, installed: Programs[] = installedPrograms()): Programs {
  const root = postgresRoot(state);
  if (!hasDatabase(state)) {
    if (installed[0] !== undefined) return installed[0];
    const next = 'run `claudecluster setup` for this host; for `dev up`, install the package postgresql';
    throw new ClusterError('operator-needed', 'PostgreSQL is not installed', { next });
  }
  const major = Number(readOrEmpty(join(root, 'PG_VERSION')));
  const found = installed.find((one) => one.major === major);
  if (found !== undefined) return found;
  const [problem, next] =
    major > 0
      ? [
          `needs PostgreSQL ${major}, which is not installed`,
          `install postgresql-${major} again, or restore a snapshot`,
        ]
      : ['is damaged: it has no valid PG_VERSION', 'restore a snapshot'];
  throw new ClusterError('operator-needed', `the database in ${root} ${problem}`, { next });
}
