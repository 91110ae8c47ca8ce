/** Builds the Debian package for the hosts, once per run. */
import { execFileSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { makePackages } from '../../../scripts/package.js';
import { hostTree } from '../../hosts/support/tree.ts';
import { removeDir, tempDir } from '../../support/temp.ts';

export const architecture = (): string => execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();

export async function setup({ provide }: TestProject): Promise<() => void> {
  if (process.getuid?.() !== 0) throw new Error('test:apps boots hosts, which takes root');
  const out = tempDir('packages');
  const making = makePackages({ out, archs: [architecture()], debOnly: true, level: 1 });
  const [[deb = '']] = await Promise.all([making, hostTree()]);
  renameSync(deb, join(out, 'this.deb'));
  provide('packages', out);
  return () => removeDir(out);
}
