/** Proposes HOME for an image that keeps `data` in its user's home, because the application looks for it through HOME. */
import { posix } from 'node:path';
import { belongsToHome } from '../../../services/data-layout.ts';
import { expand, lastOf, type Stage, variablesOf, workdirOf } from '../../image/dockerfile.ts';
import { writableForHome } from '../../image/home-paths.ts';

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

/** Returns the manifest's `env` and the whole of its `writable`, or null if no path of `data` lies in the home. */
export function findImageHome(
  stage: Stage,
  paths: { data: string[]; writable: string[] },
): { env: { HOME: string }; writable: string[] } | null {
  const workdir = workdirOf(stage);
  const absolute = (path: string): string => posix.resolve(workdir, path);
  const [home] = paths.data.map(absolute).flatMap((path) => {
    const found = findHome(stage, path);
    return found !== undefined && belongsToHome(path, found, workdir) ? found : [];
  });
  if (home === undefined) return null;
  const listed = [...paths.data, ...paths.writable].map(absolute);
  return { env: { HOME: home }, writable: [...paths.writable, ...writableForHome(home, [], listed)] };
}
