/** Keeps credentials out of a release. Every host of a service, and every deployer, can read its files. */
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { decodeText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';

/** A client configuration with its key and certificates is much smaller. */
const keyFileBytesMax = 32 * 1024;
/** Packages are many, and some have keys for their tests. */
export const inPackage = /(^|\/)(node_modules|site-packages|vendor)\//;

const secretNames =
  /^\.env\.|\.env$|^\.(envrc|pgpass|htpasswd|my\.cnf)$|^(master|production)\.key$|^(secrets?|credentials)\.(json|ya?ml|toml)$|\.(p12|pfx|tfstate)$/;

/** Whether a file of this name usually has passwords or tokens. */
export function isNamedLikeSecret(path: string): boolean {
  const name = path.slice(path.lastIndexOf('/') + 1);
  return secretNames.test(name) && !/example|sample|template/.test(name) && !inPackage.test(path);
}

const otherPrivateNames =
  /(^|\/)(\.git\/(HEAD|config)|\.aws\/credentials|\.(netrc|npmrc|pypirc|git-credentials))$|\.(key|der|ppk|gpg|asc|pem)$/;

/** Whether packing reads a file of this name, to decide whether visitors may get it. */
export const hasPrivateName = (path: string): boolean =>
  isNamedLikeSecret(path) || (otherPrivateNames.test(path) && !inPackage.test(path));

/** In .npmrc: a password or token that is written out, and not the name of a variable. */
export const npmLogin = /^[^#;\n]*(?:_auth(?:Token)?|_password|\bkey)\s*=\s*(?!["']?\$\{)\S|^[^#;\n]*:\/\/[^\s/$]+@/im;

/** Throws ClusterError 'release-invalid' if `dir` is the user's home directory or contains it. */
export function refuseHome(dir: string, env: NodeJS.ProcessEnv): void {
  const home = (process.platform === 'win32' ? env.USERPROFILE : env.HOME) ?? '';
  if (!existsSync(home) || !join(realpathSync(home), '/').startsWith(join(realpathSync(dir), '/'))) return;
  // Containers and CI jobs often set HOME to the project.
  const personal = ['.ssh', '.gnupg', '.aws', '.bash_history', '.zsh_history', '.bashrc', '.profile', 'NTUSER.DAT'];
  const found = personal.find((name) => existsSync(join(home, name)));
  if (found === undefined) return;
  throw new ClusterError('release-invalid', `deploying ${dir} would upload your home directory`, {
    seen: join(home, found),
    wanted: 'a directory with only the application',
    next: 'pass that directory as the argument DIR',
  });
}

export const isSearched = (path: string, sizeBytes: number): boolean =>
  sizeBytes <= keyFileBytesMax && !inPackage.test(path);

/** Whether `findPrivateKey` finds a key in a file with this content. */
export const hasPrivateKey = (path: string, content: Buffer): boolean =>
  isSearched(path, content.length) && pemBlocks(decodeText(content), 'PRIVATE KEY').length > 0;

/** A block may be indented, as in YAML, or have escaped line breaks, as in JSON. */
export function pemBlocks(text: string, label: string): string[] {
  const blocks = text.matchAll(new RegExp(`-----BEGIN ([A-Z ]*${label})-----([\\w+/=\\s\\\\]{40,})-----END`, 'g'));
  return [...blocks].map(([, kind, body = '']) => {
    const lines = body.split(/\\[rn]|\s/).filter(Boolean);
    return [`-----BEGIN ${kind}-----`, ...lines, `-----END ${kind}-----`].join('\n');
  });
}
