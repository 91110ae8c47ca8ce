/** Programs from conda-forge that Debian lacks. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { findProgram } from '../../scripts/lib/setup.js';
import { cache } from '../hosts/support/tree.ts';

/**
 * Returns the path of a program. The first call on a machine installs it.
 * @param from its package, which comes with its dependencies. Default: the package of that name, alone.
 */
export function condaProgram(name: string, version: string, from?: string): string {
  const prefix = join(cache, `${name}-${version}`);
  const program = join(prefix, 'bin', name);
  if (existsSync(program)) return program;
  if (!findProgram('micromamba')) throw new Error(`this test takes ${name} from conda-forge: install micromamba`);
  const wanted = from ? [`${from}=${version}`] : ['--no-deps', `${name}=${version}`];
  execFileSync('micromamba', ['create', '-qy', '-p', prefix, '-c', 'conda-forge', ...wanted]);
  return program;
}
