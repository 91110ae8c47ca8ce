/** Proposes HOME for an image that keeps `data` in its user's home, because the application looks for it through HOME. */
import { posix } from 'node:path';
import { belongsToHome } from '../../../services/data-layout.ts';
import { expand, lastOf, type Stage, variablesOf, workdirOf } from '../../image/dockerfile.ts';

/** Only the image's /etc/passwd is certain, and the user may come from a base image. So a path also suggests a home. */
function findHome(stage: Stage, path: string): string | undefined {
  const variables = variablesOf(stage);
  const stated = variables.get('HOME');
  if (stated?.startsWith('/')) return posix.resolve(stated);
  const [user = ''] = expand(lastOf(stage, 'USER'), variables).split(':');
  if (user === 'root' || user === '0') return '/root';
  if (/^[a-z_]/i.test(user)) return `/home/${user}`;
  return /^\/(root|home\/[^/]+)(?=\/|$)/.exec(path)?.[0];
}

/** Returns undefined if no path of `data` lies in the home. */
export function findImageHome(stage: Stage, data: string[]): string | undefined {
  const workdir = workdirOf(stage);
  for (const path of data.map((one) => posix.resolve(workdir, one))) {
    const home = findHome(stage, path);
    if (home !== undefined && belongsToHome(path, home, workdir)) return home;
  }
  return undefined;
}
