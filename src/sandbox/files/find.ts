/**
 * Decides which file a URL path may reach. The calls are synchronous, because the kernel answers them from its cache
 * faster than Node.js can hand them to a thread.
 */
import { realpathSync, statSync } from 'node:fs';
import { errno } from '../../base/files.ts';
import { isNetlifyConfig, isRuleSource } from '../../services/site-rules.ts';

export interface PublicFile {
  /** The decoded URL path. */
  name: string;
  /** On disk, without links. */
  path: string;
  sizeBytes: number;
  /** Changes with the content. A file can change in a `writable` directory, or in a repair. */
  identity: string;
}

/** Returns the decoded path of a request's target, or null if it is malformed or leads upwards. */
export function decodePath(target: string): string | null {
  try {
    const path = decodeURIComponent(target.replace(/^https?:\/\/[^/?]*|\?.*/gs, '')).replace(/\/{2,}/g, '/');
    return path.startsWith('/') && !path.includes('\0') && !/\\|\/\.\.(\/|$)/.test(path) ? path : null;
  } catch {
    return null;
  }
}

export const encodePath = (path: string): string => path.split('/').map(encodeURIComponent).join('/');

/** Dotfiles, which include a release's metadata and its Node.js, rules, and manifests with their variants and backups. */
export const isHidden = (path: string): boolean =>
  isRuleSource(path) ||
  isNetlifyConfig(path) ||
  /\/\.(?!well-known\/)/.test(path) ||
  path.split('/').some((name) => /claudecluster/i.test(name) && /\.ya?ml/i.test(name));

/** Returns the first of `roots` that has this regular file. A root must have no link in its path. Throws errno errors. */
export function findFile(roots: string[], name: string): PublicFile | null {
  if (isHidden(name)) return null;
  // macOS may store an accent as a character of its own, while the page's link has the composed one.
  const spellings = new Set([name, name.normalize('NFC'), name.normalize('NFD')]);
  for (const root of roots)
    for (const spelling of spellings) {
      const file = inspect(root, spelling);
      if (file !== null) return file;
    }
  return null;
}

function inspect(root: string, name: string): PublicFile | null {
  try {
    const stats = statSync(root + name, { throwIfNoEntry: false });
    if (!stats?.isFile()) return null;
    const path = realpathSync.native(root + name);
    if (!path.startsWith(`${root}/`) || isHidden(path.slice(root.length))) return null;
    return { name, path, sizeBytes: stats.size, identity: `${stats.dev} ${stats.ino} ${stats.size} ${stats.ctimeMs}` };
  } catch (thrown) {
    if (['ENOENT', 'ENOTDIR', 'ENAMETOOLONG', 'ELOOP', 'EACCES'].includes(errno(thrown) ?? '')) return null;
    throw thrown;
  }
}
