/** What the comparisons of updates and of deployments share. */
import { execFileSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { makePackages } from '../../scripts/package.js';
import { describeMachine } from '../machine.ts';

export interface Comparison {
  help: string;
  /** Throws if the arguments are invalid. The measurement gets an empty directory, and registers how its hosts stop. */
  parse(args: string[]): (packages: string, defer: (stop: () => Promise<void>) => void) => Promise<void>;
}

/** Packages the working tree as `this.deb`, and unless `debOnly` also as the directory `release`. */
export async function packageInto(out: string, { debOnly }: { debOnly: boolean }): Promise<void> {
  const arch = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();
  const made = await makePackages({ out, archs: [arch], debOnly });
  if (!debOnly) execFileSync('tar', ['-xpzf', made.shift() ?? '', '-C', out]);
  renameSync(made[0] ?? '', join(out, 'this.deb'));
}

export const measuredOn = (): string => `Measured on ${describeMachine()[0]}.`;
