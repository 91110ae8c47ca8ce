/** Explains why restic failed. Before 0.17 every failure has exit code 1, so only the text tells them apart. Pure. */
import { ClusterError, type ErrorCode } from '../../../errors.ts';

interface Cause {
  pattern: RegExp;
  code: ErrorCode;
  /** Follows "the repository X". */
  says: string;
  next: string;
  /** restic would retry for up to 15 minutes, in vain. */
  isFinal?: boolean;
}

/** The first match wins. */
const causes = {
  locked: {
    pattern: /repository is already locked/,
    code: 'conflict',
    says: 'is locked',
    next:
      'try again later: the lock of a lost server expires after 30 minutes. ' +
      'If no restic uses the repository, `restic unlock --remove-all` removes it now',
  },
  password: {
    pattern: /wrong password or no key found/,
    code: 'refused',
    says: 'does not accept the password',
    next: 'use the restore file that was written for this repository, or choose an empty repository',
  },
  full: {
    pattern: /no space left on device|quota exceeded|cap exceeded|minimum free (disk|drive)|insufficient storage/i,
    code: 'disk',
    says: 'cannot be used, because a disk is full',
    next: "free space on the host or in the repository's storage, and try again",
    isFinal: true,
  },
  clock: {
    pattern: /difference between the request time and/i,
    code: 'refused',
    says: "refuses the host's time",
    next: "correct the host's clock, and try again",
    isFinal: true,
  },
  keys: {
    pattern:
      /access denied|access key id|signature we calculated|signature validation|40[13] (forbidden|unauthorized)/i,
    code: 'refused',
    says: 'does not accept the S3 keys',
    next: 'check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that they may list, read, write and delete in the bucket',
    isFinal: true,
  },
  bucket: {
    pattern: /specified bucket does not exist/i,
    code: 'not-found',
    says: 'is in a bucket that does not exist',
    next: "check the bucket's name, or create it at your provider",
    isFinal: true,
  },
  certificate: {
    pattern: /x509: |HTTP response to HTTPS client/,
    code: 'refused',
    says: 'has no TLS certificate that the host trusts',
    next: 'check the address. Add a private CA to the host with update-ca-certificates',
    isFinal: true,
  },
  unreachable: {
    pattern: /dial tcp|i\/o timeout|handshake timeout|connection (reset|closed)|no answer for|service unavailable/i,
    code: 'unavailable',
    says: 'is unreachable',
    next: "check its address, the host's network and the provider's status, and try again",
  },
  permission: {
    pattern: /: (permission denied|read-only file system)/,
    code: 'disk',
    says: 'cannot be used, because restic may not access a file',
    next: 'check the owner and the mount of that path, and try again',
    isFinal: true,
  },
  missing: {
    pattern: /repository does not exist|unable to open config file: .*(no such file|key does not exist)/,
    code: 'not-found',
    says: 'does not exist',
    next: 'check its address, and that its disk is mounted. `claudecluster snapshots setup` creates a new one',
  },
  snapshot: {
    pattern: /no matching ID found|failed to (find|load) snapshot/,
    code: 'not-found',
    says: 'has no such complete snapshot',
    next: 'choose one from `claudecluster snapshots list`',
  },
  crashed: {
    pattern: /^panic: /m,
    code: 'transfer-failed',
    says: 'could not be used, because restic crashed',
    next: "check the free space on the host and in the repository's storage, and try again",
  },
  other: {
    pattern: /^/,
    code: 'transfer-failed',
    says: 'could not be read or written',
    next: 'try again. If it fails again, run `restic check` on the repository',
  },
} satisfies Record<string, Cause>;

type Kind = keyof typeof causes;

const kindOf = (text: string): Kind =>
  (Object.keys(causes) as Kind[]).find((kind) => causes[kind].pattern.test(text)) ?? 'other';

/** Whether this line on standard error makes it pointless to let restic go on. */
export const isFinal = (line: string): boolean =>
  line.startsWith('ignoring error for ') || (line.includes(', retrying after ') && 'isFinal' in causes[kindOf(line)]);

/** A restore without root cannot set every extended attribute, and its sandbox refuses the setuid and setgid bits. */
export const isRefusedAttribute = (line: string): boolean =>
  /^ignoring error for .*: (chmod|xattr\.\w+) .*: (operation not (permitted|supported)|permission denied)$/.test(line);

export class ResticError extends ClusterError {
  readonly kind: Kind;
  readonly output: string;

  constructor(repository: string, lines: string[], kind = kindOf(lines.join('\n'))) {
    const { pattern, code, says, next } = causes[kind];
    const telling = kind === 'other' ? /^Fatal: |error/ : pattern;
    const line = lines.findLast((one) => telling.test(one)) ?? lines.at(-1) ?? '';
    const seen = line.replace(/^Fatal: | returned error, retrying after [^:]+/g, '').replace(/\p{C}/gu, ' ');
    super(code, `the repository ${repository} ${says}`, { seen: seen.slice(0, 500), next });
    this.kind = kind;
    this.output = lines.join('\n');
  }
}

export const failedAs = (thrown: unknown, kind: Kind): thrown is ResticError =>
  thrown instanceof ResticError && thrown.kind === kind;
