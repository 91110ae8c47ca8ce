/** Presents an upload's directories to restic, so that a snapshot has each at its top, under its name. */
import { mkdirSync, readdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { StepInput } from '../../../services/snapshots/steps.ts';

export interface Sources {
  cwd: string;
  args: string[];
  /** restic finds the previous snapshot by its paths, so it needs help if they vary. */
  pathsVary: boolean;
}

/** restic expands variables in a file of patterns, and trims its lines. It ignores the final slash. */
const literalPattern = (path: string): string =>
  `${path.replace(/[\\*?[\]]/g, '\\$&').replace(/[$\n]/g, (one) => (one === '$' ? '$$' : `\${NEWLINE}`))}/\n`;

/**
 * restic saves a link as a link, but follows one on the way to a path that it is given. So this names each entry of
 * `dir` through a link.
 */
function linkPart(work: string, part: string, dir: string): Buffer[] {
  const names = readdirSync(dir, 'latin1');
  if (names.length === 0) mkdirSync(join(work, part));
  else symlinkSync(dir, join(work, part));
  return (names.length === 0 ? [''] : names).map((name) => Buffer.from(`${join(part, name)}\0`, 'latin1'));
}

/** `work` is an empty directory. Throws errno errors, also for a missing directory, which restic would skip. */
export function layOutSources({ dirs, order }: StepInput<'upload'> | StepInput<'upload-round'>, work: string): Sources {
  const parts = Object.entries<string>(dirs);
  const top = dirname(realpathSync(dirs.meta));
  // A sandbox mounts them side by side. `dev up` has no mounts.
  const areSiblings = parts.every(([part, dir]) => realpathSync(dir) === join(top, part));
  const cwd = areSiblings ? top : realpathSync(work);
  const targets = parts.flatMap(([part, dir]) =>
    areSiblings ? [Buffer.from(`${part}\0`)] : linkPart(work, part, dir),
  );
  const state = join(cwd, 'state/');
  const leftOut = order.leaveOut.map((path) => join(state, path, '.')).filter((path) => path.startsWith(state));
  writeFileSync(join(work, 'targets'), Buffer.concat(targets));
  writeFileSync(join(work, 'left-out'), leftOut.map(literalPattern).join(''));
  const args = ['--files-from-raw', join(work, 'targets'), '--exclude-file', join(work, 'left-out')];
  return { cwd, args, pathsVary: !areSiblings };
}
