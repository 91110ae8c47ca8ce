/**
 * Detects that the base directory is gone, which stops the supervisor and its daemon. A brief disk error or remount
 * must not count, so the path must be missing or replaced in every check for several seconds.
 */
import { statSync } from 'node:fs';
import { errno } from './files.ts';

/**
 * - there: unchanged.
 * - unreadable: unknown (EIO or similar), which proves nothing.
 * - missing: the path recently disappeared or became another directory.
 * - gone: missing for long enough. This state is final.
 */
export type BaseState = 'there' | 'unreadable' | 'missing' | 'gone';

export interface BaseCheckDeps {
  base: string;
  /** Monotonic, ms. */
  nowMs(): number;
  /** How long the base must be missing to count as gone. Default 10,000. */
  goneAfterMs?: number;
  /** Whether the directory contains this process's marker. A remount can change device and inode numbers. */
  isOurs?(): boolean;
}

export interface BaseCheck {
  /** Checks once. While the base exists, this costs a single stat(2). */
  check(): BaseState;
  /** Describes the result of the last check. */
  why(): string;
}

interface Inode {
  dev: number;
  ino: number;
}

const defaultGoneAfterMs = 10_000;
/** This many checks must find it missing, so that a process that was frozen does not act on one check. */
const minChecks = 5;

/** Remembers the inode of the base now, or at the first check that finds it. */
export function createBaseCheck(deps: BaseCheckDeps): BaseCheck {
  const { base, goneAfterMs = defaultGoneAfterMs } = deps;
  let known: Inode | null = null;
  let missing: { sinceMs: number; checks: number } | null = null;
  let why = '';
  let gone = false;

  const statBase = (): Exclude<BaseState, 'gone'> => {
    let seen: Inode;
    try {
      const { dev, ino } = statSync(base);
      seen = { dev, ino };
    } catch (error) {
      const code = errno(error);
      why = `${base}: ${code || String(error)}`;
      return code === 'ENOENT' || code === 'ENOTDIR' ? 'missing' : 'unreadable';
    }
    if (known === null || (known.dev === seen.dev && known.ino === seen.ino) || deps.isOurs?.() === true) {
      known = seen;
      why = '';
      return 'there';
    }
    why = `${base} was replaced by another directory after this process started`;
    return 'missing';
  };

  const check = (): BaseState => {
    if (gone) return 'gone';
    const seen = statBase();
    if (seen !== 'missing') {
      // An error proves nothing: it neither resets nor advances the count.
      if (seen === 'there') missing = null;
      return seen;
    }
    missing ??= { sinceMs: deps.nowMs(), checks: 0 };
    missing.checks += 1;
    gone = missing.checks >= minChecks && deps.nowMs() - missing.sinceMs >= goneAfterMs;
    return gone ? 'gone' : 'missing';
  };
  check();
  return { check, why: () => why };
}
