/** Knows which paths of an image never hold data, which files always do, and the directory to list for a file. Pure. */
import { posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { companions } from '../snapshots/sqlite-files.ts';
import { isCache } from '../writable-paths.ts';

/** s6, runit and daemontools keep the state of their processes in `supervise`. */
const disposableDirectory = /\/(_?logs?|sessions?|locks?|supervise|templates_c|framework\/views)$/i;
/** The numbered logs of LevelDB and its relatives are data. */
const logFile = /^(?!\d+\.log$).*[._]log(\.\d+|[.-]\d[\d-]+)?(\.gz)?$|^(nohup\.out|log\.txt)$/i;
const lockFile = /\.(pid|lock|lck|sock)$|^(lock|pid)$/i;
const ofOneProcess = /\.pyc$|^sess_|^\.\w+_history$/i;

/** Whether the path is a cache, a log, a session or a lock, or a directory for those. */
export function isDisposable(path: string, isDirectory: boolean): boolean {
  if (isCache(path)) return true;
  const name = posix.basename(path);
  return isDirectory
    ? disposableDirectory.test(path)
    : [logFile, lockFile, ofOneProcess].some((kind) => kind.test(name));
}

/** Whether a file of this name tells a second process that another one runs. */
export const isLock = (path: string): boolean => lockFile.test(posix.basename(path));

export const sqliteJournal = new RegExp(`(${companions.join('|')})$`);
/** A database that is a whole directory must get no file of another one. */
export const databaseMarkers = ['CURRENT', 'PG_VERSION', 'WiredTiger', 'ibdata1'];

/** A new database is empty until its first transaction. */
export const isDatabase = (path: string, head: string): boolean =>
  head.startsWith('SQLite format 3\0') || /\.sqlite3?$/.test(path);

/** These hold other programs' files too, or cannot be listed under `data`. */
const ofSystem =
  /^\/(etc|home|media|mnt|opt|var(\/(lib|local|opt|spool|www))?|(usr(\/local)?\/)?(s?bin|lib|lib64)|usr(\/local)?(\/(etc|share|src))?|home\/[^/]+)$/;
const namedForData = /^\.?(data|storage|content|uploads?|media|files|db|databases?|instance|state)$/i;

/** Projects commit such files to keep a directory, or to close it to a web server. */
export const isPlaceholder = (name: string): boolean =>
  /^(\.git\w+|\.keep|\.empty|\.htaccess|index\.html?|web\.config|readme(\.\w+)?)$/i.test(name);

/**
 * Returns the directory to list under `data` for a file, or undefined if none can have it. It is the outermost one
 * without code, so that it also has the configuration and the keys beside the file. Later images do not replace the
 * files in `data`, so a directory with code is the last choice, and the WORKDIR is none.
 * @param hasCode whether the image has other files than placeholders in or below a directory
 */
export function coverOf(path: string, workdir: string, hasCode: (dir: string) => boolean): string | undefined {
  const names = path.split('/').slice(1, -1);
  const candidates = names
    .map((_, at) => `/${names.slice(0, at + 1).join('/')}`)
    .filter((dir) => isDataPath(dir.slice(1)) && dir.length <= 150 && !ofSystem.test(dir))
    .filter((dir) => !isWithin(workdir, dir) || !hasCode(dir));
  return candidates.find((dir) => namedForData.test(posix.basename(dir)) || !hasCode(dir)) ?? candidates.at(-1);
}
