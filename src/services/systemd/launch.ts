/** Prepares a command of a release. It runs as the service's user, inside the service's sandbox. */
import { accessSync, closeSync, constants, openSync, readSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import type { HostPaths } from '../../host/managers/systemd/host-paths.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { readSpec } from '../spec.ts';
import { serviceEnvironment } from '../supervisor/launch.ts';
import { readUnitStart } from './events.ts';
import { servicePaths } from './paths.ts';

export interface Launch {
  cwd: string;
  spec: ServiceSpec;
  env: Record<string, string>;
}

/** Reads the release that the guard selected, and builds its environment. Throws if it cannot be run. */
export function readLaunch(host: HostPaths, name: string): Launch {
  const { base, events } = servicePaths(host, name);
  const start = readUnitStart(events);
  const cwd = start === null ? nodePaths(base).dist : join(nodePaths(base).releases, start.release);
  const spec = readSpec(cwd);
  if (spec === null) throw new Error(`no release of ${name} is deployed on this host`);
  const { STATE_DIRECTORY: state = '', CREDENTIALS_DIRECTORY: credentials = '/nonexistent' } = process.env;
  const env = serviceEnvironment({ state, envFile: join(credentials, 'env') }, spec, spec.port);
  // Of the package's programs, a service needs only Node.js, and only if the host has none.
  const path = [...(env.PATH ?? '').split(':').filter((dir) => dir !== host.package), join(host.package, 'bin')];
  return { cwd, spec, env: { ...(process.env as Record<string, string>), ...env, PATH: path.join(':') } };
}

const isInHome = (path: string): boolean => /^(\/home|\/root|~)\//.test(path);
const homeHint = 'Services cannot access /home or /root, so nvm and pyenv there do not work.';

/** Returns why `program` cannot be started and what to do, or '' if it can. */
export function whyNotRunnable(program: string, cwd: string, path = ''): string {
  const isPath = program.includes('/');
  const candidates = (isPath ? [''] : path.split(':')).map((dir) => resolve(cwd, dir, program));
  const found = candidates.find((file) => isFile(file, constants.X_OK));
  if (found !== undefined) {
    const interpreter = interpreterOf(found);
    if (interpreter === '' || isFile(resolve(cwd, interpreter), constants.X_OK)) return '';
    if (interpreter.endsWith('\r')) return 'it has Windows line endings. Save it with LF';
    return `its interpreter ${interpreter} was not found. ${isInHome(interpreter) ? `${homeHint} ` : ''}Install it, or change the script's first line`;
  }
  if (candidates.some((file) => isFile(file))) return 'it is not executable. Run chmod +x on it, and deploy again';
  if (!isPath && isFile(join(cwd, program))) return `not found in PATH. Write ./${program} for the file in the release`;
  const hint = !isPath || isInHome(program) ? `${homeHint} ` : '';
  return `not found${isPath ? '' : ' in PATH'}. ${hint}Install it for the whole host, or add it to the release`;
}

function isFile(path: string, access = constants.F_OK): boolean {
  try {
    accessSync(path, access);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function interpreterOf(file: string): string {
  if (!isFile(file, constants.R_OK)) return '';
  const head = Buffer.alloc(256);
  const fd = openSync(file, 'r');
  try {
    return /^#![ \t]*([^ \t\n]+)/.exec(head.toString('utf8', 0, readSync(fd, head)))?.[1] ?? '';
  } finally {
    closeSync(fd);
  }
}
