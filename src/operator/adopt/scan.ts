/** Divides a code directory into the first release and the entries that stay on the host. It only reads. */

import { lstatSync, readdirSync, readlinkSync, type Stats } from 'node:fs';
import { basename, dirname, isAbsolute, join, relative } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { findPrivateKey } from '../../project/pack/key-owner.ts';
import { metadataDir, serviceDepthMax } from '../../release/service-tree.ts';
import { hostDirectories } from '../../release/tree-hash.js';
import { sourceFile } from '../../root/adopted/find-code.ts';
import { kindOf } from '../../root/adopted/host-files.ts';
import { isPlainPath, isWithin, type Kept } from '../../systemd/adoption-record.ts';
import type { Account } from '../../systemd/unit-settings.ts';

export interface ScanRequest extends Account {
  /** A real path. All other paths are relative to it. */
  code: string;
  /** The files that the unit has open for writing, and its PID file. */
  written: string[];
  /** From ReadWritePaths=. */
  declared: string[];
  envFiles: string[];
  /** The operator's corrections. */
  keep: string[];
  asCode: string[];
}

export interface CodeEntry extends Pick<Kept, 'path' | 'kind' | 'target'> {
  mode: number;
  size: number;
}

export interface Scan {
  /** Each directory precedes its content. */
  entries: CodeEntry[];
  kept: Kept[];
}

/** The first names hold data unless they are a module. The others do only if they have no source file at all. */
const certainNames = /^(uploads?|var|tmp|temp|\.cache|\.npm)$/;
const likelyNames = /^(logs?|cache|storage|data|media|sessions|pids|sockets|backups?)$/;
const moduleFile = /^(__init__\.py|(index|route|page)\.[cm]?[jt]sx?)$/;
const inSources = /(^|\/)(node_modules|site-packages|vendor|src|lib|tests?|dist|build|static|templates|views)\//;
const privateNames = /^\.(env(\.(?!example|sample|template).*)?|ssh|aws|netrc|npmrc|pypirc|git-credentials)$/;
const database = /\.(sqlite3?|db)$/;
/** They stay on the host, and the unit no longer sees them. */
const leftOut = ['.git', '__pycache__', metadataDir];
const keptMax = 200;

/** `bit` is 4 to read and 2 to write. */
function may({ uid, groups }: ScanRequest, stats: Stats, bit: number): boolean {
  const shift = stats.uid === uid ? 6 : groups.some(({ gid }) => gid === stats.gid) ? 3 : 0;
  return uid === 0 || ((stats.mode >> shift) & bit) !== 0;
}

/** Throws ClusterError 'usage' or 'refused', or errno errors. */
export function scanCode(request: ScanRequest): Scan {
  const scan: Scan = { entries: [], kept: [] };
  const walk = (dir: string, parent: Stats): void => {
    if (dir.split('/').length > serviceDepthMax) throw cannotAdopt(request, dir, 'it is nested too deeply');
    for (const name of readdirSync(join(request.code, dir)).sort()) visit(join(dir, name), parent);
  };
  const visit = (path: string, parent: Stats): void => {
    if (leftOut.includes(basename(path)) && !request.keep.includes(path)) return;
    if (path.includes('\uFFFD')) throw cannotAdopt(request, path, 'its name is not UTF-8');
    const stats = lstatSync(join(request.code, path));
    const kind = kindOf(stats);
    const entry = { path, kind, ...(kind === 'link' && { target: readlinkSync(join(request.code, path)) }) };
    const reason = whyKept(request, entry, stats, parent);
    if (reason !== null) scan.kept.push({ ...entry, ...reason });
    else scan.entries.push({ ...entry, mode: stats.mode, size: stats.size });
    if (reason === null && kind === 'directory') walk(path, stats);
  };
  walk('.', lstatSync(request.code));
  checkKept(request, scan.kept);
  return scan;
}

function cannotAdopt({ code }: ScanRequest, path: string, seen: string): ClusterError {
  const next =
    dirname(path) === '.'
      ? 'move it into a directory of its own, such as var/, then adopt again'
      : `move it, or keep its whole directory on the host with --keep ${JSON.stringify(dirname(path))}`;
  return new ClusterError('refused', `cannot adopt ${JSON.stringify(join(code, path))}`, { seen, next });
}

function checkKept(request: ScanRequest, kept: Kept[]): void {
  const missing = request.keep.find((path) => !kept.some((one) => isWithin(one.path, path)));
  if (missing !== undefined)
    throw new ClusterError('usage', `${request.code} has no ${missing}`, { next: 'create it, or correct --keep' });
  const odd = kept.find(({ path, kind }) => kind !== 'link' && !isPlainPath(path));
  if (odd !== undefined) throw cannotAdopt(request, odd.path, 'its name has spaces or special characters');
  const surplus = kept[keptMax];
  if (surplus !== undefined)
    throw cannotAdopt(request, surplus.path, `more than ${keptMax} entries would stay on the host (${surplus.why})`);
}

type Reason = Pick<Kept, 'why' | 'writable'> | null;
const written = (why: string): Reason => ({ why, writable: true });
const local = (why: string): Reason => ({ why, writable: false });

function whyKept(
  request: ScanRequest,
  { path, target }: Omit<CodeEntry, 'mode' | 'size'>,
  stats: Stats,
  parent: Stats,
): Reason {
  if (request.keep.includes(path)) return written('named with --keep');
  if (target !== undefined) return isPortable(path, target) ? null : local(`a link to ${target}`);
  if (!stats.isDirectory() && !stats.isFile()) throw cannotAdopt(request, path, 'it is a socket, pipe or device');
  if (request.asCode.some((one) => isWithin(path, one))) return null;
  if (request.declared.includes(path)) return written('listed in ReadWritePaths=');
  if (request.envFiles.includes(path)) return local('an environment file');
  if (privateNames.test(basename(path)) && !path.includes('node_modules/')) return local('it may have secrets');
  // The unit's user can read every file of a release.
  if (!may(request, stats, 4)) return local("the unit's user cannot read it");
  return stats.isDirectory() ? whyDirectoryIsKept(request, path, stats, parent) : whyFileIsKept(request, path, stats);
}

function isPortable(path: string, target: string): boolean {
  if (!isAbsolute(target)) return !isWithin('..', join(dirname(path), target));
  return !target.includes('..') && hostDirectories.some((dir) => isWithin(dir, target));
}

function whyDirectoryIsKept(request: ScanRequest, path: string, stats: Stats, parent: Stats): Reason {
  if (stats.dev !== parent.dev) return written('a mount point');
  if (!may(request, stats, 2)) return null;
  const content = () => readdirSync(join(request.code, path), { withFileTypes: true });
  const hasCode = (): boolean => content().some(({ name }) => sourceFile.test(name));
  if (request.written.some((file) => dirname(file) === path) && !hasCode()) return written('the unit writes to it now');
  if (inSources.test(`${path}/`) || path.split('/').length > 3) return null;
  if (content().some(({ name }) => moduleFile.test(name))) return null;
  if (certainNames.test(basename(path)) || (likelyNames.test(basename(path)) && !hasCode()))
    return written('a usual name for data');
  if (hasCode() || /^\.?venv$/.test(basename(path))) return null;
  if (content().some((entry) => entry.isSocket() || database.test(entry.name)))
    return written('it has a database or a socket');
  return may(request, parent, 2) ? null : written("the unit's user can write to it, but not to the code");
}

function whyFileIsKept(request: ScanRequest, path: string, stats: Stats): Reason {
  const isOpen = request.written.includes(path);
  const isWritable = isOpen || (may(request, stats, 2) && !inSources.test(path));
  // A mounted file can be written, but no journal or replacement can be created beside it.
  if (isWritable && (database.test(path) || path.endsWith('.pid')))
    throw cannotAdopt(
      request,
      path,
      'a database or PID file among the code, which becomes read-only; if it is only read, use --as-code',
    );
  if (isOpen) return written('the unit writes to it now');
  if (isWritable && path.endsWith('.log')) return written('a log file');
  if (sourceFile.test(path)) return null;
  const isKey = basename(path) === 'master.key' || findPrivateKey(request.code, path, stats.size) !== null;
  return isKey ? local('it has a private key') : null;
}

/** Of these absolute paths, returns those inside `code`, relative to it. */
export const pathsInside = (code: string, paths: string[]): string[] =>
  paths.filter((path) => path !== code && isWithin(code, path)).map((path) => relative(code, path));
