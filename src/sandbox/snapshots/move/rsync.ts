/** The arguments of rsync for the two parts of a state directory, and what its end means. */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Readable } from 'node:stream';
import { relayingShell, rshOption } from '../../../base/rsync-shell.ts';
import { ClusterError } from '../../../errors.ts';
import type { Pass } from '../../../ports/moves.ts';
import { postgres, redis, rootOf } from '../../../services/databases.ts';
import { withoutFileNames } from '../../../services/written-names.ts';
import { redisSocket } from '../../databases/redis.ts';
import { readLines } from '../../read-lines.ts';

export const parts = ['files', 'postgres'] as const;
export type Part = (typeof parts)[number];

/** From the state directory. */
export const directoryOf: Record<Part, string> = { files: '.', postgres: rootOf(postgres, '') };

/**
 * PostgreSQL changes a few pages of large files, so its files change in place. That would corrupt a file behind a hard
 * link, and a hole in its log could fail a write, so its copy gets neither.
 */
const lettersOf: Record<Part, string> = { files: '-rlptHSX', postgres: '-rlpt' };
const common = ['--specials', '--numeric-ids'];

/** The receiver contributes only the letters with which rsync announces its features. */
export const senderArgs = (part: Part, capabilities: string): string[] => [
  ...['--server', '--sender', `${lettersOf[part]}e.${capabilities.replaceAll('i', '')}`],
  ...[...common, '.', `${directoryOf[part]}/`],
];

/** With `hasPostgres`, the part 'files' leaves that directory alone. */
export function receiverArgs(part: Part, hasPostgres: boolean): string[] {
  const ofRedis = [redis.pidFile, redisSocket].map((name) => `--exclude=/${rootOf(redis, '')}/${name}`);
  const own = {
    files: [...ofRedis, ...(hasPostgres ? [`--exclude=/${directoryOf.postgres}`] : [])],
    postgres: ['--inplace', `--exclude=/${postgres.pidFile}`, '--exclude=/.s.PGSQL.*'],
  };
  return [
    ...[lettersOf[part], ...common, ...own[part], '--delete', '--no-inc-recursive', '--modify-window=-1'],
    // No sandbox may set these bits.
    '--chmod=ug-s',
    ...['--info=progress2', '--stats', '--no-human-readable', '--blocking-io', rshOption(relayingShell)],
    ...['source:.', `${directoryOf[part]}/`],
  ];
}

/** 23 and 24 mean that some files were not copied. */
const incomplete: unknown[] = [23, 24];
const summary = /^rsync (error|warning): /;
/** The service has deleted or changed a file or its extended attributes while rsync read it. The next pass copies it. */
const byChange =
  /^(file|directory) has vanished: |^failed to re-read xattr |failed verification -- update|: (No such file or directory|Not a directory|Is a directory|No data available|Too many levels of symbolic links|Invalid argument|Numerical result out of range) \(\d+\)$/;

/** Returns why rsync has failed, or null. `problem` is the first of its errors that no change of a file explains. */
export function judgeRsync(pass: Pass, code: number | string, problem: string, lastLine: string): ClusterError | null {
  if (code === 0 || (pass === 'hot' && incomplete.includes(code) && problem === '')) return null;
  const message = `rsync failed (${typeof code === 'number' ? `exit code ${code}` : code})`;
  const seen = withoutFileNames(problem || lastLine).slice(0, 500);
  if (/No space left|quota exceeded/.test(problem))
    return new ClusterError('disk', message, { seen, next: 'free up disk space on the target, and move again' });
  if (/lsetxattr\(.*: Operation not supported/.test(problem)) {
    const next = "put the target's data on a file system with extended attributes, and move again";
    return new ClusterError('transfer-failed', message, { seen, next });
  }
  const next = /Permission denied/.test(problem)
    ? "let the service's user read that file, and move again"
    : 'move again';
  return new ClusterError('transfer-failed', message, { seen, next });
}

export interface Rsync {
  child: ChildProcess;
  /** Resolves when it has exited and its pipes have closed. Never rejects. */
  failure: Promise<ClusterError | null>;
}

export function startRsync(args: string[], cwd: string, pass: Pass, pipes: number): Rsync {
  const env = { PATH: process.env.PATH, LC_ALL: 'C' };
  const child = spawn('rsync', args, { cwd, env, stdio: Array(pipes).fill('pipe') });
  for (const stream of child.stdio) stream?.on('error', () => {});
  let problem = '';
  let lastLine = '';
  void readLines(child.stderr as Readable, (lines) => {
    for (const line of lines) {
      if (!summary.test(line) || lastLine === '') lastLine = line;
      if (!summary.test(line) && !byChange.test(line)) problem ||= line;
    }
  });
  const failure = new Promise<ClusterError | null>((resolve) => {
    child.once('error', ({ message }) =>
      resolve(new ClusterError('operator-needed', 'rsync did not start', { seen: message, next: 'install rsync' })),
    );
    child.once('close', (code, signal) => resolve(judgeRsync(pass, code ?? String(signal), problem, lastLine)));
  });
  return { child, failure };
}
