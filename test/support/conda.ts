/** Programs from conda-forge that Debian lacks. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { findProgram } from '../../scripts/lib/setup.js';
import { cache } from '../hosts/support/tree.ts';

/** Returns the path of a program that needs no other package. The first call on a machine installs it. */
export function condaProgram(name: string, version: string): string {
  const prefix = join(cache, `${name}-${version}`);
  const program = join(prefix, 'bin', name);
  if (existsSync(program)) return program;
  if (!findProgram('micromamba')) throw new Error(`this test takes ${name} from conda-forge: install micromamba`);
  execFileSync('micromamba', ['create', '-qy', '--no-deps', '-p', prefix, '-c', 'conda-forge', `${name}=${version}`]);
  return program;
}
