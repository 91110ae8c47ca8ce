/**
 * Finds the programs that the host must provide: etcd for a voter, and rsync for transfers. The check runs before
 * anything starts, and reports what is missing and how to install it (P8).
 */
import { execFile } from 'node:child_process';
import { accessSync, constants, statSync } from 'node:fs';
import { delimiter, isAbsolute, join, resolve } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { NextEtcd } from '../../ports/agent.ts';

export interface WantedProgram {
  name: 'etcd' | 'rsync';
  /** Name or path; `etcd.binary` of the configuration. Default: the name. */
  binary?: string;
}

export interface FoundProgram {
  name: WantedProgram['name'];
  /** Absolute. */
  path: string;
  /** From `--version` ('3.4.23'). Null if it printed none, which is accepted. */
  version: string | null;
}

export interface ProgramSearchPaths {
  /** PATH, as in the environment. */
  path: string | undefined;
  /** What a path in `binary` is relative to. */
  cwd: string;
}

interface Traits {
  /** Matches the output of `--version`. */
  version: RegExp;
  /** The lowest supported `major.minor`, or null for any. */
  atLeast: readonly [major: number, minor: number] | null;
  install: string;
}

const traits: Record<WantedProgram['name'], Traits> = {
  etcd: {
    version: /^etcd Version: (\d+\.\d+\.\d+\S*)/m,
    // 3.4, the version in Debian 12, introduced learners. Older versions are untested.
    atLeast: [3, 4],
    install:
      'install it: apt-get install etcd-server (Debian 12, Ubuntu 24.04; its own service is not needed: systemctl disable --now etcd), ' +
      'dnf install etcd (Fedora), or a release of https://github.com/etcd-io/etcd; if it is not in PATH, set etcd.binary in config.yaml',
  },
  rsync: {
    version: /^rsync\s+version v?(\d+\.\d+\.\d+\S*)/m,
    atLeast: null,
    install: 'install it: apt-get install rsync, or dnf install rsync',
  },
};

/** Timeout of `--version`, in ms. It normally takes 10 ms; after a timeout the version counts as unknown. */
const versionMs = 20_000;

/**
 * Returns the programs in the order of `wanted`. Throws one ClusterError 'operator-needed' (exit code 5) for all that
 * are missing, cannot run or are too old, with the searched paths and how to install them.
 */
export async function findPrograms(wanted: WantedProgram[], searchPaths: ProgramSearchPaths): Promise<FoundProgram[]> {
  const results = await Promise.all(wanted.map((one) => findProgram(one, searchPaths)));
  const problems = results.flatMap((one) => (one instanceof ClusterError ? [one] : []));
  const [first, ...others] = problems;
  if (first === undefined) return results.flatMap((one) => (one instanceof ClusterError ? [] : [one]));
  if (others.length === 0) throw first;
  const joined = (pick: (error: ClusterError) => string | undefined): string =>
    problems.map((one) => pick(one) ?? '').join('; ');
  throw new ClusterError(
    'operator-needed',
    problems.map((one) => one.message).join('; '),
    {
      seen: joined((one) => one.detail.seen),
      wanted: joined((one) => one.detail.wanted),
      next: joined((one) => one.detail.next),
    },
    first,
  );
}

/** Finds one program. Returns the error instead of throwing it. */
export async function findProgram(
  wanted: WantedProgram,
  { path, cwd }: ProgramSearchPaths,
): Promise<FoundProgram | ClusterError> {
  const { name, binary = name } = wanted;
  const file = lookUp(binary, path, cwd);
  const needed = wantedText(name);
  if (file === null) {
    const where = isPath(binary)
      ? `no program at ${resolve(cwd, binary)}`
      : `no ${binary} in PATH (${path ?? 'unset'})`;
    return unusable(name, `${name} is not installed on this host`, where, needed);
  }
  const asked = await askVersion(file);
  if ('problem' in asked) return unusable(name, `${name} cannot be run`, `${file}: ${asked.problem}`, needed);
  const version = traits[name].version.exec(asked.text)?.[1] ?? null;
  if (isTooOld(name, version)) return unusable(name, `${name} is too old`, `${file} is ${version}`, needed);
  return { name, path: file, version };
}

/** A cached `findProgram`. It runs the program again only when the file changes, as after an upgrade of the host. */
export function watchProgram(
  wanted: WantedProgram,
  searchPaths: ProgramSearchPaths,
): () => Promise<FoundProgram | ClusterError> {
  let last: { file: string; found: Promise<FoundProgram | ClusterError> } | null = null;
  return () => {
    const file = fileStamp(lookUp(wanted.binary ?? wanted.name, searchPaths.path, searchPaths.cwd));
    if (last?.file === file) return last.found;
    const asked = { file, found: findProgram(wanted, searchPaths) };
    last = asked;
    void asked.found.then((found) => {
      // Do not cache a timeout or a failure.
      if (last === asked && (found instanceof ClusterError || found.version === null)) last = null;
    });
    return asked.found;
  };
}

/** The etcd that a voter's next start would use, asked once. */
export async function findNextEtcd(binary: string): Promise<NextEtcd> {
  return toNextEtcd(await findProgram({ name: 'etcd', binary }, { path: process.env.PATH, cwd: process.cwd() }));
}

export function toNextEtcd(found: FoundProgram | ClusterError): NextEtcd {
  if (!(found instanceof ClusterError)) return { version: found.version };
  return { version: null, problem: [found.message, found.detail.seen].filter(Boolean).join(': ') };
}

/** Returns a value that changes whenever the file does. */
export function fileStamp(path: string | null): string {
  const stat = path === null ? undefined : statSync(path, { throwIfNoEntry: false });
  return stat === undefined ? '' : [path, stat.ino, stat.size, stat.mtimeMs, stat.ctimeMs].join();
}

function wantedText(name: WantedProgram['name']): string {
  const { atLeast } = traits[name];
  return atLeast === null ? name : `${name} ${atLeast.join('.')} or newer`;
}

function unusable(name: WantedProgram['name'], message: string, seen: string, wanted: string): ClusterError {
  return new ClusterError('operator-needed', message, { seen, wanted, next: traits[name].install });
}

function isTooOld(name: WantedProgram['name'], version: string | null): boolean {
  const { atLeast } = traits[name];
  if (atLeast === null || version === null) return false;
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return major < atLeast[0] || (major === atLeast[0] && minor < atLeast[1]);
}

const isPath = (binary: string): boolean => binary.includes('/');

/** Returns the absolute path that spawn(3) would use, or null if there is no executable. */
export function lookUp(binary: string, path: string | undefined, cwd: string): string | null {
  const candidates = isPath(binary)
    ? [resolve(cwd, binary)]
    : (path ?? '').split(delimiter).map((dir) => join(isAbsolute(dir) ? dir : resolve(cwd, dir), binary));
  return candidates.find(isRunnable) ?? null;
}

function isRunnable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  } catch {
    return false;
  }
}

/** Runs `--version`. A timeout returns the output so far; any other failure returns a problem. */
export function askVersion(file: string): Promise<{ text: string } | { problem: string }> {
  return new Promise((done) => {
    execFile(file, ['--version'], { timeout: versionMs, encoding: 'utf8' }, (error, stdout, stderr) => {
      if (error === null || error.killed) return done({ text: stdout });
      const firstLine = `${stderr}${stdout}`.trim().split('\n')[0] ?? '';
      done({ problem: firstLine === '' ? error.message : firstLine });
    });
  });
}
