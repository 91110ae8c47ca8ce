/** Interprets the result of rsync: how much it transferred, or why it failed. Pure. */
import { errorIn } from '../../base/process-output.ts';
import { ClusterError, type ErrorCode } from '../../errors.ts';

/** How a process ended. */
export interface Ended {
  /** null when a signal ended it. */
  exitCode: number | null;
  signal: string | null;
  stdout: string;
  /** Only the end of the output. */
  stderr: string;
}

/** rsync has no exit code for these causes: they also end in 12 or 23. It runs with LC_ALL=C, so the texts are stable. */
const noSpace = /No space left on device|Read-only file system|Disk quota exceeded|Input\/output error/;

/** rsync labels each line with its end of the transfer. Errors of the sender say nothing about the receiving disk. */
const isOfSender = (line: string): boolean => /\[sender(=[^\]]*)?\]/.test(line);

/** True if the receiving disk failed. Exit code 11 is rsync's "error in file I/O". */
export function isDiskFailure({ exitCode, stderr }: Ended): boolean {
  if (exitCode === 0) return false;
  const lines = stderr.split('\n');
  const ofReceiver = lines.filter((line) => !isOfSender(line));
  return noSpace.test(ofReceiver.join('\n')) || (exitCode === 11 && !lines.some(isOfSender));
}

/** Returns the last lines, for an error message. */
export function tail(stderr: string, lines = 5): string {
  return stderr.trim().split('\n').slice(-lines).join('\n');
}

/** A lost peer says nothing about the release, so these codes count as a failed transfer. */
const broken: ErrorCode[] = ['unavailable', 'internal', 'transfer-failed'];

function interrupted(remoteError: ClusterError): ClusterError {
  const { seen = remoteError.message, ...detail } = remoteError.detail;
  const next = 'try again: the transfer resumes where it stopped';
  return new ClusterError('transfer-failed', `the transfer of the release failed: ${remoteError.message}`, {
    next,
    ...detail,
    seen,
  });
}

export function notStarted(cause: Error): ClusterError {
  return new ClusterError(
    'transfer-failed',
    'rsync could not be started',
    {
      seen: cause.message,
      wanted: 'rsync and nice in PATH',
      next: 'install rsync on this host',
    },
    cause,
  );
}

/** Returns the error of a failed rsync: the other end's error if it sent one, otherwise 'disk' or 'transfer-failed'. */
export function failureOf(ended: Ended): ClusterError {
  // nice starts rsync, so a missing rsync shows only in its exit code.
  if (ended.exitCode === 127 && ended.stderr.startsWith('nice:')) return notStarted(new Error(tail(ended.stderr)));
  const remoteError = errorIn(ended.stderr);
  const disk = isDiskFailure(ended);
  if (remoteError !== null && !broken.includes(remoteError.code)) return remoteError;
  // The remote shell also reports a disconnect when rsync itself gave up. Then rsync knows the real cause.
  if (remoteError !== null && !disk) return interrupted(remoteError);
  const how = ended.signal === null ? `exit code ${ended.exitCode}` : ended.signal;
  const code = disk ? 'disk' : 'transfer-failed';
  const words = tail(ended.stderr);
  const isUnreadable = ended.stderr.split('\n').some((line) => isOfSender(line) && noSpace.test(line));
  return new ClusterError(
    code,
    code === 'disk' ? 'cannot write the release to disk' : 'the transfer of the release failed',
    {
      seen: words === '' ? `rsync: ${how}` : `rsync: ${how}: ${words}`,
      wanted: 'exit code 0',
      next: nextAfter(disk, isUnreadable),
    },
  );
}

function nextAfter(disk: boolean, isUnreadable: boolean): string {
  if (disk) return 'free disk space, then try again';
  if (isUnreadable)
    return 'the sender cannot read its copy of the release: check the disk there, or send it from another node';
  return 'try again: the transfer resumes where it stopped';
}

function figure(stdout: string, label: string): number {
  const match = new RegExp(`^${label}: ([\\d,]+)`, 'm').exec(stdout);
  return match?.[1] === undefined ? 0 : Number(match[1].replaceAll(',', ''));
}

/** Bytes sent and received, from the output of `--stats`. */
export function bytesMoved(stdout: string): number {
  return figure(stdout, 'Total bytes sent') + figure(stdout, 'Total bytes received');
}

/** The names that `--itemize-changes` printed, as rsync spells them; directories are left out. */
export function changedNames(stdout: string): string[] {
  return stdout.split('\n').flatMap((line) => /^(?:\*deleting|[<>c.][fLDS]\S{9}) +(.+)$/.exec(line)?.[1] ?? []);
}
